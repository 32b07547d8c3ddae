//! Deserializes values from another process, which may run a different build.

use super::{Conversion, Shape, ShapeWriter};
use crate::{
    data::{schema::Schema, value::Value, wire},
    error::{Error, Result},
};
use odeon_protocol::{
    Reason,
    frame::{Codec, UnknownFields},
    shape::{ChangeKind, Comparison},
};
use parking_lot::Mutex;
use std::{
    any::{TypeId, type_name},
    sync::Arc,
};

pub(crate) const UNKNOWN_SCHEMA: &str =
    "no agent knows its schema. Build both programs with this Odeon release or a later one";

/// Describes how a value was serialized.
#[derive(Clone, Debug)]
pub(crate) struct WrittenAs {
    pub(crate) codec: Codec,
    /// The fingerprint of the writer's type, or 0 if it is unknown.
    pub(crate) fingerprint: u64,
    /// The shape that the fingerprint identifies, if it is known and may be needed.
    pub(crate) shape: Option<Arc<WrittenShape>>,
    /// What happens to an unknown field if the value is JSON.
    pub(crate) unknown_fields: UnknownFields,
}

/// The shape of a writer's type.
#[derive(Debug)]
pub(crate) struct WrittenShape {
    shape: Shape,
    /// Whether a running program has sent the value. No review has compared that program's type with the reader's.
    is_sent: bool,
    /// Cached conversions to the types that this shape was read as. There is rarely more than one.
    conversions: Mutex<Vec<(Reader, Arc<Conversion>)>>,
}

/// Identifies the type as which a value is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    Rust(TypeId),
    /// The address of a [`ValueType`](crate::data::value::ValueType).
    Dynamic(usize),
}

impl WrittenAs {
    /// Describes a value that was serialized by the same type that reads it.
    pub(crate) const fn own(codec: Codec) -> Self {
        Self { codec, fingerprint: 0, shape: None, unknown_fields: UnknownFields::RefuseMisspelled }
    }

    /// Describes postcard that a type with this fingerprint and shape has written.
    pub(crate) fn shaped(fingerprint: u64, shape: Option<Shape>) -> Self {
        Self { fingerprint, shape: shape.map(|shape| Arc::new(WrittenShape::new(shape))), ..Self::own(Codec::Postcard) }
    }

    /// Does the same as [`Self::shaped`] for a value that a running program has sent.
    pub(crate) fn sent(fingerprint: u64, shape: Option<Shape>) -> Self {
        Self { shape: shape.map(|shape| Arc::new(WrittenShape::sent(shape))), ..Self::shaped(fingerprint, None) }
    }

    /// Returns `true` if a type with the fingerprint `own` needs the writer's shape to read the value.
    pub(crate) fn differs_from(&self, own: u64) -> bool {
        self.fingerprint != own && self.fingerprint != 0 && self.codec != Codec::Json
    }

    #[inline]
    pub(crate) fn read<T: Schema + 'static>(&self, bytes: &[u8]) -> Result<T> {
        if let Some(unread) = Value::instead_of(|| Ok(Value::Unread(self.clone(), bytes.to_vec()))) {
            return unread;
        }
        match &self.shape {
            _ if self.codec == Codec::Json => wire::read_json(bytes, self.unknown_fields),
            _ if !self.differs_from(T::FINGERPRINT) => wire::read(self.codec, bytes),
            Some(shape) => shape.read(bytes),
            None => Err(unsupported(type_name::<T>(), &UNKNOWN_SCHEMA)),
        }
    }
}

impl WrittenShape {
    pub(crate) fn new(shape: Shape) -> Self {
        Self { shape, is_sent: false, conversions: Mutex::default() }
    }

    /// Returns the shape of a value that a running program has sent.
    pub(crate) fn sent(shape: Shape) -> Self {
        Self { is_sent: true, ..Self::new(shape) }
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.shape.to_bytes()
    }

    #[cold]
    pub(crate) fn read<T: Schema + 'static>(&self, bytes: &[u8]) -> Result<T> {
        wire::caught_cold(&mut || {
            let conversion =
                self.conversion(Reader::Rust(TypeId::of::<T>()), type_name::<T>(), &ShapeWriter::parsed::<T>)?;
            conversion.read(bytes).map_err(|why| unsupported(type_name::<T>(), &why))
        })
    }

    /// Returns the conversion to a reader's type. `own` returns the shape of that type, and is not called if the conversion is cached.
    pub(crate) fn conversion(&self, to: Reader, type_name: &str, own: &dyn Fn() -> Shape) -> Result<Arc<Conversion>> {
        if let Some((_, known)) = self.conversions.lock().iter().find(|(known, _)| *known == to) {
            return Ok(known.clone());
        }
        let own = own();
        let conversion = Arc::new(Conversion::of_whole(&self.shape, &own).map_err(|why| unsupported(type_name, &why))?);
        if let Some(why) = self.is_sent.then(|| mistaken_field(&self.shape, &own)).flatten() {
            return Err(unsupported(type_name, &why));
        }
        self.conversions.lock().push((to, conversion.clone()));
        Ok(conversion)
    }
}

/// Describes a struct that has an unknown field, and lacks one without a declared default. The reader would take 0 for its value.
fn mistaken_field(written: &Shape, own: &Shape) -> Option<String> {
    let changes = Comparison::of_whole(written, own).ok()?.changes;
    let parent = |path: &str| path.rsplit_once('.').map(|(parent, _)| parent.to_owned());
    let mut missing = changes.iter().filter(|change| change.kind == ChangeKind::Added { is_optional_in_json: false });
    missing.find_map(|missing| {
        let mut siblings = changes.iter().filter(|change| parent(&change.path) == parent(&missing.path));
        let unknown = siblings.find(|change| change.kind == ChangeKind::Dropped)?;
        Some(format!(
            "it has the unknown field `{}` and lacks `{}`. If that is a rename, declare it with `was`. Otherwise declare a default",
            unknown.source, missing.path
        ))
    })
}

pub(crate) fn unsupported(type_name: &str, why: &dyn std::fmt::Display) -> Error {
    Error::new(Reason::Unsupported, format!("{type_name} from another build is incompatible with this build: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[crate::data]
    struct Price {
        price: u32,
    }

    #[crate::data]
    #[derive(Debug)]
    struct Cents {
        cents: u32,
    }

    #[crate::data]
    struct Defaulted {
        #[serde(default)]
        cents: u32,
    }

    #[test]
    fn a_sent_value_with_an_unknown_field_must_not_lack_one_without_a_default() {
        let shape = || Some(ShapeWriter::parsed::<Price>());
        let sent = WrittenAs::sent(Price::FINGERPRINT, shape());
        assert!(sent.read::<Cents>(&[5]).unwrap_err().to_string().contains("unknown field `price` and lacks `cents`"));
        assert!(sent.read::<Defaulted>(&[5]).is_ok());
        assert!(WrittenAs::shaped(Price::FINGERPRINT, shape()).read::<Cents>(&[5]).is_ok(), "a review has accepted it");
    }
}
