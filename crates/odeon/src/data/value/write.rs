//! Serializes the postcard bytes of a value, either unchanged or as the JSON of the equivalent Rust type.

use super::Type;
use crate::data::{json::Json, shape::Plain};
use odeon_protocol::{
    Address, ExitCause,
    limits::BODY_BYTES_MAX,
    shape::{Postcard, SECRET, next},
    state::hex,
};
use serde::{
    Deserialize, Serialize, Serializer,
    de::DeserializeSeed,
    ser::{Error, SerializeMap, SerializeTuple},
};
use serde_json::value::RawValue;
use std::{
    cell::RefCell,
    time::{Duration, SystemTime},
};

pub(crate) fn serialize<S: Serializer>(ty: &Type, bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    serialize_with(ty, bytes, Hidden::ByLibrary, to)
}

/// Does the same as [`serialize`], but JSON has Odeon's own form for every type. It runs none of the program's code.
pub(super) fn serialize_own<S: Serializer>(ty: &Type, bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    serialize_with(ty, bytes, Hidden::Omitted, to)
}

/// Does the same as [`serialize_own`], but JSON includes the hidden fields.
pub(crate) fn serialize_all<S: Serializer>(ty: &Type, bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    serialize_with(ty, bytes, Hidden::Written, to)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hidden {
    /// A foreign type's library writes its JSON. Elsewhere they are omitted.
    ByLibrary,
    Omitted,
    Written,
}

fn serialize_with<S: Serializer>(ty: &Type, bytes: &[u8], hidden: Hidden, to: S) -> Result<S::Ok, S::Error> {
    if to.is_human_readable() {
        return NextValue(ty, &RefCell::new(Postcard::from_bytes(bytes)), hidden).serialize(to);
    }
    // Serde cannot write bytes without their length, but postcard writes the eight bytes of an `f64` as they are.
    let mut tuple = to.serialize_tuple(0)?;
    let (words, rest) = bytes.as_chunks();
    words.iter().try_for_each(|word| tuple.serialize_element(&f64::from_le_bytes(*word)))?;
    rest.iter().try_for_each(|byte| tuple.serialize_element(byte))?;
    tuple.end()
}

/// The next value of some bytes. Serializing it consumes it.
struct NextValue<'a, 'de>(&'a Type, &'a RefCell<Postcard<'de>>, Hidden);

impl<'de> NextValue<'_, 'de> {
    fn take<T: Deserialize<'de>, E: Error>(&self) -> Result<T, E> {
        next(&mut self.1.borrow_mut()).map_err(E::custom)
    }

    fn length<E: Error>(&self) -> Result<usize, E> {
        Some(self.take()?).filter(|length| *length <= BODY_BYTES_MAX).ok_or_else(|| E::custom("a list is too long"))
    }
}

fn copy<'de, T: Deserialize<'de> + Serialize, S: Serializer>(
    from: &NextValue<'_, 'de>,
    to: S,
) -> Result<S::Ok, S::Error> {
    from.take::<T, _>()?.serialize(to)
}

impl Serialize for NextValue<'_, '_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let part = |ty| NextValue(ty, self.1, self.2);
        match self.0 {
            ty if ty.is_unit() => to.serialize_unit(),
            ty if let (Some(library), Hidden::ByLibrary) = (ty.foreign_json(), self.2) => {
                let bytes = ty.deserialize(&mut *self.1.borrow_mut()).map_err(Error::custom)?;
                RawValue::from_string(library.write(&bytes).map_err(Error::custom)?)
                    .map_err(Error::custom)?
                    .serialize(to)
            }
            // Parsing it would round its large numbers.
            Type::Plain(Plain::Json) => {
                serde_json::from_str::<&RawValue>(self.take()?).map_err(Error::custom)?.serialize(to)
            }
            Type::Plain(plain) | Type::Restricted(plain, _) => with_plain!(plain, copy(self, to)),
            Type::Library(SECRET) if self.2 != Hidden::Written => {
                self.take::<&str, _>().and_then(|_| to.serialize_str("**********"))
            }
            Type::Parsed(_) | Type::Library(_) => copy::<&str, _>(self, to),
            Type::Reference | Type::Stream(_) => to.collect_str(&self.take::<Address, _>()?),
            Type::Duration => copy::<Duration, _>(self, to),
            Type::Time => copy::<SystemTime, _>(self, to),
            Type::ExitCause => copy::<ExitCause, _>(self, to),
            Type::Uuid => {
                let (_length, bytes): (u8, [u8; 16]) = self.take()?;
                to.serialize_str(&[0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex(&bytes[group])).join("-"))
            }
            Type::Option(inner) => self.take::<bool, _>()?.then(|| part(inner)).serialize(to),
            Type::List(item) | Type::Set(item) => to.collect_seq((0..self.length()?).map(|_| part(item))),
            Type::Map(entry) => to.collect_map((0..self.length()?).map(|_| (part(&entry.0), part(&entry.1)))),
            Type::Table(_) => self.take::<&[u8], _>().and_then(|_| to.serialize_str("(table)")),
            Type::Tuple(items) => to.collect_seq(items.iter().map(part)),
            Type::Struct(fields) => {
                let mut object = to.serialize_map(None)?;
                for field in &fields.list {
                    match &field.ty {
                        ty if field.is_hidden && self.2 != Hidden::Written => {
                            serde_json::to_writer(std::io::sink(), &part(ty)).map_err(Error::custom)?;
                        }
                        Type::Option(inner) if field.is_omittable => {
                            self.take::<bool, _>()?
                                .then(|| object.serialize_entry(field.name, &part(inner)))
                                .transpose()?;
                        }
                        ty => object.serialize_entry(field.name, &part(ty))?,
                    }
                }
                object.end()
            }
            Type::Enum(variants) | Type::Untagged(variants) => {
                let index: u32 = self.take()?;
                let variant = variants.list.get(index as usize).ok_or_else(|| Error::custom("unknown variant"))?;
                match variant.ty.is_unit() {
                    _ if matches!(self.0, Type::Untagged(_)) => part(&variant.ty).serialize(to),
                    true => to.serialize_unit_variant("", index, variant.name),
                    false => to.serialize_newtype_variant("", index, variant.name, &part(&variant.ty)),
                }
            }
        }
    }
}
