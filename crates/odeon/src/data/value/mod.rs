//! Values whose type is known only at run time. They are kept as postcard bytes.

/// Calls a generic function with the Rust type of a [`Plain`](crate::data::shape::Plain).
macro_rules! with_plain {
    ($plain:expr, $call:ident $arguments:tt) => {
        with_plain!(@ $plain, $call $arguments, Unit (), Bool bool, U8 u8, U16 u16, U32 u32, U64 u64, U128 u128, I8 i8, I16 i16,
            I32 i32, I64 i64, I128 i128, F32 f32, F64 f64, Char char, Text String, Json Json)
    };
    (@ $plain:expr, $call:ident $arguments:tt, $($variant:ident $type:ty),*) => {
        match $plain { $(Plain::$variant => $call::<$type, _> $arguments,)* }
    };
}

mod defaults;
mod description;
mod foreign;
mod migrate;
mod nested;
mod read;
#[cfg(test)]
pub(crate) mod tests;
mod write;

pub use description::{DefaultFactory, Field, Fields, Type};
pub use foreign::{ForeignJson, JsonDirection, JsonForm};
pub(crate) use write::{serialize, serialize_all};

use crate::{
    data::{
        json,
        schema::{Fingerprint, Schema},
        shape::{
            Shape, ShapeWriter, WrittenAs,
            written::{Reader, UNKNOWN_SCHEMA, unsupported},
        },
        wire,
    },
    error::{Error, Result},
};
use odeon_protocol::{
    Reason,
    frame::{Codec, UnknownFields},
    shape::NamedShape,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{
    any::{Any, TypeId},
    fmt::Display,
    ptr,
};

/// Appends a value as postcard.
///
/// # Panics
///
/// Panics if the value cannot be serialized, so use it only for simple types.
#[inline]
pub fn put<T: Serialize + ?Sized>(out: &mut Vec<u8>, value: &T) {
    wire::append_postcard(value, out).expect("a simple type can be serialized");
}

/// The type of a message, a reply, arguments or a state.
#[derive(Debug)]
pub struct ValueType {
    /// Its name in error messages.
    pub name: &'static str,
    pub(crate) ty: Type,
    pub(crate) fingerprint: u64,
    /// Whether reading and writing the JSON of a client runs the program's code.
    pub has_foreign_json: bool,
}

impl ValueType {
    /// Defines a type. It is never freed.
    #[must_use]
    pub fn new(name: &'static str, ty: Type) -> &'static Self {
        Box::leak(Box::new(Self { name, fingerprint: ty.fingerprint(), has_foreign_json: ty.has_foreign_json(), ty }))
    }

    pub(crate) fn shape(&self) -> ShapeWriter {
        ShapeWriter::written_by(self.fingerprint, &|shape| self.ty.write_shape(shape))
    }

    pub(crate) fn named_shape(&self) -> NamedShape {
        NamedShape { fingerprint: self.fingerprint, shape: self.shape().into_bytes() }
    }

    pub(crate) fn parsed_shape(&self) -> Shape {
        self.shape().into_shape().unwrap_or(Shape::Opaque(self.fingerprint))
    }

    /// Returns whether the type is small and shallow enough to have a schema.
    #[must_use]
    pub fn has_schema(&self) -> bool {
        matches!(self.ty, Type::ExitCause | Type::Stream(_)) || !matches!(self.parsed_shape(), Shape::Opaque(_))
    }

    /// Returns whether the type is a table or contains one, in which case it cannot be sent.
    #[must_use]
    pub fn has_table(&self) -> bool {
        self.parsed_shape().has_table()
    }

    /// Returns whether a state of this type is saved as separate fields.
    #[must_use]
    pub fn has_fields(&self) -> bool {
        matches!(self.ty, Type::Struct(_) | Type::Duration | Type::Time) && !self.ty.is_unit()
    }

    /// Converts a value to postcard of this type.
    pub(crate) fn read(&'static self, written: &WrittenAs, bytes: &[u8]) -> Result<Vec<u8>> {
        match (written.codec, &written.shape) {
            (Codec::Json, _) => self.read_stored_json(bytes, written.unknown_fields),
            (Codec::Raw | Codec::Cbor, _) => Err(self.cannot("be deserialized", &"its codec is not supported")),
            _ if !written.differs_from(self.fingerprint) => Ok(bytes.to_vec()),
            (_, Some(shape)) => shape
                .conversion(Reader::Dynamic(ptr::from_ref(self).addr()), self.name, &|| self.parsed_shape())?
                .read_seed(&self.ty, bytes)
                .map_err(|why| unsupported(self.name, &why)),
            (_, None) => Err(unsupported(self.name, &UNKNOWN_SCHEMA)),
        }
    }

    /// Converts a client's JSON to postcard.
    pub fn read_json(&self, json: &[u8], unknown_fields: UnknownFields) -> Result<Vec<u8>> {
        self.read_json_as(JsonForm::Foreign(unknown_fields), json, unknown_fields)
    }

    /// Converts JSON whose foreign types have the given form.
    pub fn read_json_as(&self, form: JsonForm, json: &[u8], unknown_fields: UnknownFields) -> Result<Vec<u8>> {
        let unreadable = |why: &dyn Display| self.cannot("be deserialized from JSON", why);
        let (bytes, unknown) = form.apply_to(|| json::decode_seed(&self.ty, json)).map_err(|why| unreadable(&why))?;
        let judge = |field: String| json::judge_unknown(unknown_fields, self.name, &field, json, &|| self.shape());
        unknown.map_or(Ok(()), judge).map(|()| bytes).map_err(|why| unreadable(&why))
    }

    /// Converts postcard to the JSON that a client gets.
    pub fn write_json(&'static self, bytes: &[u8]) -> Result<Vec<u8>> {
        json::encode(&Value::Typed(self, bytes.to_vec())).map_err(|why| self.cannot("be serialized as JSON", &why))
    }

    /// Converts postcard to JSON in [`JsonForm::Own`], without secrets and hidden fields.
    pub fn write_own_json(&self, bytes: &[u8]) -> Result<Vec<u8>> {
        let mut json = serde_json::Serializer::new(Vec::new());
        write::serialize_own(&self.ty, bytes, &mut json).map_err(|why| self.cannot("be serialized as JSON", &why))?;
        Ok(json.into_inner())
    }

    fn cannot(&self, what: &str, why: &dyn Display) -> Error {
        Error::new(Reason::Decode, format!("{} cannot {what}: {why}", self.name))
    }
}

/// The Rust type of every dynamic reply and of all dynamic arguments.
#[derive(Clone, Debug)]
pub enum Value {
    /// Postcard of this type.
    Typed(&'static ValueType, Vec<u8>),
    /// The same for arguments, with the JSON from which they were read, so that the binding can validate them.
    FromJson(&'static ValueType, Vec<u8>, Box<[u8]>),
    /// Bytes as they have arrived. Only their final reader knows its type, so `WrittenAs::read` leaves them unchanged.
    #[expect(private_interfaces, reason = "only this crate creates and reads values")]
    Unread(WrittenAs, Vec<u8>),
}

impl Value {
    /// Returns whether `T` is this type. It compiles to a constant, so generic code can use it at no cost to other types.
    #[inline(always)]
    pub(crate) fn is<T: 'static>() -> bool {
        TypeId::of::<T>() == TypeId::of::<Self>()
    }

    /// Returns the result of `make` if `T` is this type.
    #[inline(always)]
    pub(crate) fn instead_of<T: 'static>(make: impl FnOnce() -> Result<Self>) -> Option<Result<T>> {
        if !Self::is::<T>() {
            return None;
        }
        (&mut Some(make()) as &mut dyn Any).downcast_mut().and_then(Option::take)
    }

    /// Returns the value as postcard of the reader's type.
    pub(crate) fn read_as(self, own: &'static ValueType) -> Result<Vec<u8>> {
        match self {
            Self::Typed(ty, bytes) if ty.fingerprint == own.fingerprint => Ok(bytes),
            Self::Typed(ty, bytes) => own.read(&WrittenAs::shaped(ty.fingerprint, Some(ty.parsed_shape())), &bytes),
            Self::FromJson(ty, bytes, _) => Self::Typed(ty, bytes).read_as(own),
            Self::Unread(written, bytes)
                if written.codec == Codec::Postcard && !written.differs_from(own.fingerprint) =>
            {
                Ok(bytes)
            }
            Self::Unread(written, bytes) => own.read(&written, &bytes),
        }
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Typed(ty, bytes) | Self::FromJson(ty, bytes, _) => serialize(&ty.ty, bytes, to),
            Self::Unread(..) => Err(serde::ser::Error::custom("the type of the value is unknown")),
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom("the type of the value is unknown"))
    }
}

impl Schema for Value {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon dynamic value");
}
