//! Deserializes values from another process, which may run a different build.

use super::{Conversion, Shape, ShapeWriter};
use crate::{
    core::wire,
    dynamic::Value,
    error::{Error, Result},
    schema::Schema,
};
use odeon_protocol::{Reason, frame::Codec};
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
    /// Whether the value is JSON in which an unknown field is an error.
    pub(crate) is_strict: bool,
}

/// The shape of a writer's type.
#[derive(Debug)]
pub(crate) struct WrittenShape {
    shape: Shape,
    /// Cached conversions to the types that this shape was read as. There is rarely more than one.
    conversions: Mutex<Vec<(Reader, Arc<Conversion>)>>,
}

/// Identifies the type as which a value is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    Rust(TypeId),
    /// The address of a [`ValueType`](crate::dynamic::ValueType).
    Dynamic(usize),
}

impl WrittenAs {
    /// Describes a value that was serialized by the same type that reads it.
    pub(crate) const fn own(codec: Codec) -> Self {
        Self { codec, fingerprint: 0, shape: None, is_strict: false }
    }

    /// Describes postcard that a type with this fingerprint and shape has written.
    pub(crate) fn shaped(fingerprint: u64, shape: Option<Shape>) -> Self {
        Self { fingerprint, shape: shape.map(|shape| Arc::new(WrittenShape::new(shape))), ..Self::own(Codec::Postcard) }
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
            _ if self.is_strict => wire::read_strict_json(bytes),
            _ if !self.differs_from(T::FINGERPRINT) => wire::read(self.codec, bytes),
            Some(shape) => shape.read(bytes),
            None => Err(unsupported(type_name::<T>(), &UNKNOWN_SCHEMA)),
        }
    }
}

impl WrittenShape {
    pub(crate) fn new(shape: Shape) -> Self {
        Self { shape, conversions: Mutex::default() }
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
        let conversion =
            Arc::new(Conversion::of_whole(&self.shape, &own()).map_err(|why| unsupported(type_name, &why))?);
        self.conversions.lock().push((to, conversion.clone()));
        Ok(conversion)
    }
}

pub(crate) fn unsupported(type_name: &str, why: &dyn std::fmt::Display) -> Error {
    Error::new(Reason::Unsupported, format!("{type_name} from another build is incompatible with this build: {why}"))
}
