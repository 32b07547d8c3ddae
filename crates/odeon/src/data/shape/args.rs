//! Serializes the arguments of an actor that has a record. They are stored with their shape, because a later build may read them.

use super::{Plain, Shape, ShapeWriter, WrittenShape};
use crate::{
    data::{schema::Schema, wire},
    error::Result,
};
use odeon_protocol::{
    frame::{Codec, UnknownFields},
    shape::{shaped_args, split_args},
};

pub(crate) fn write<T: Schema>(args: &T, shape: ShapeWriter) -> Result<Vec<u8>> {
    Ok(shaped_args(&shape.into_bytes(), wire::write(Codec::Postcard, args)?))
}

/// Converts a client's JSON to postcard, without the shape.
pub(crate) fn from_json<T: Schema>(json: &[u8]) -> Result<Vec<u8>> {
    wire::write(Codec::Postcard, &wire::read_json::<T>(json, UnknownFields::RefuseMisspelled)?)
}

pub(crate) fn read<T: Schema + 'static>(args: &[u8]) -> Result<T> {
    let (shape, value) = split_args(args);
    match shape.and_then(Shape::read) {
        Some(shape) => WrittenShape::new(shape).read(value),
        // The actor type had no arguments when the record was written.
        None if value.is_empty() => {
            wire::read(Codec::Postcard, value).or_else(|_| WrittenShape::new(Shape::Plain(Plain::Unit)).read(value))
        }
        None => wire::read(Codec::Postcard, value),
    }
}
