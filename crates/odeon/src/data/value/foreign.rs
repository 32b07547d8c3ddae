//! Types whose JSON belongs to a library of the binding, such as pydantic's models.
//!
//! Clients send and receive that library's JSON. Between actors, such a type has Odeon's own form, which loses nothing.

use super::{Fields, Type};
use crate::data::json::newest_names::JsonText;
use odeon_protocol::frame::UnknownFields;
use serde::{
    Deserializer,
    de::{DeserializeSeed, Error},
};
use serde_json::{Value, json};
use std::{cell::Cell, fmt::Debug};

/// Converts between postcard of a type and the library's JSON. It runs the program's code.
pub trait ForeignJson: Debug + Send + Sync {
    /// Returns whether the library can read this type at all. Otherwise clients send Odeon's own form.
    fn can_read(&self) -> bool;
    /// Returns the JSON Schema of what it reads or writes, if it has one.
    fn schema(&self, direction: JsonDirection) -> Option<String>;
    /// Validates JSON.
    fn read(&self, json: &str, unknown_fields: UnknownFields) -> Result<Vec<u8>, String>;
    /// Validates a value that was read from Odeon's own form.
    fn validate(&self, bytes: &[u8]) -> Result<Vec<u8>, String>;
    /// Writes JSON.
    fn write(&self, bytes: &[u8]) -> Result<String, String>;
}

/// Whether a client sends or receives the JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonDirection {
    /// The client sends it.
    Input,
    /// The client receives it.
    Output,
}

/// The form in which JSON has its foreign types.
#[derive(Clone, Copy, Debug)]
pub enum JsonForm {
    /// The library's, from a client.
    Foreign(UnknownFields),
    /// Odeon's own, from an actor. It is not validated again.
    Own,
    /// Odeon's own, from a client. Only `migrate` reads this form.
    OwnUnchecked,
}

thread_local! {
    /// Serde's seeds would have to pass it through every level.
    static FORM: Cell<JsonForm> = const { Cell::new(JsonForm::Own) };
}

impl JsonForm {
    pub(super) fn apply_to<T>(self, read: impl FnOnce() -> T) -> T {
        let before = FORM.replace(self);
        let value = read();
        FORM.set(before);
        value
    }
}

/// Reads a foreign type from JSON. `read_own` reads it in Odeon's own form.
pub(super) fn read<'de, D: Deserializer<'de>>(
    library: &dyn ForeignJson,
    from: D,
    read_own: impl FnOnce(D) -> Result<Vec<u8>, D::Error>,
) -> Result<Vec<u8>, D::Error> {
    match FORM.get() {
        JsonForm::Foreign(unknown_fields) if library.can_read() => {
            library.read(&JsonText.deserialize(from)?, unknown_fields).map_err(Error::custom)
        }
        JsonForm::Own => read_own(from),
        JsonForm::Foreign(_) | JsonForm::OwnUnchecked => {
            library.validate(&JsonForm::Own.apply_to(|| read_own(from))?).map_err(Error::custom)
        }
    }
}

impl Type {
    /// Gives a struct or an untagged enum the JSON of a library.
    pub fn set_foreign_json(&mut self, library: Box<dyn ForeignJson>) {
        if let Self::Struct(fields) | Self::Untagged(fields) = self {
            fields.foreign = Some(library);
        }
    }

    pub(super) fn foreign_json(&self) -> Option<&dyn ForeignJson> {
        match self {
            Self::Struct(Fields { foreign, .. }) | Self::Untagged(Fields { foreign, .. }) => foreign.as_deref(),
            _ => None,
        }
    }

    /// Replaces the foreign types in the JSON Schema of this type with their library's schemas.
    pub(crate) fn insert_foreign_schemas(&self, schema: &mut Value, direction: JsonDirection) {
        if let Some(foreign) = self.foreign_json().and_then(|library| library.schema(direction)) {
            *schema = serde_json::from_str(&foreign).unwrap_or_else(|_| json!({}));
            return;
        }
        let mut within = |ty: &Self, pointer: &str| {
            schema.pointer_mut(pointer).into_iter().for_each(|part| ty.insert_foreign_schemas(part, direction));
        };
        match self {
            Self::Option(inner) => within(inner, "/anyOf/0"),
            Self::List(item) | Self::Set(item) => within(item, "/items"),
            Self::Map(entry) => within(&entry.1, "/additionalProperties"),
            Self::Tuple(items) => {
                items.iter().enumerate().for_each(|(index, item)| within(item, &format!("/prefixItems/{index}")));
            }
            Self::Struct(fields) | Self::Enum(fields) | Self::Untagged(fields) => {
                for field in fields.list.iter().filter(|field| field.ty.has_foreign_json()) {
                    let property = format!("/properties/{}", field.name);
                    within(&field.ty, &property);
                    (0..fields.list.len()).for_each(|choice| within(&field.ty, &format!("/anyOf/{choice}{property}")));
                }
            }
            _ => {}
        }
    }

    pub(super) fn has_foreign_json(&self) -> bool {
        match self {
            Self::Option(inner) | Self::List(inner) | Self::Set(inner) => inner.has_foreign_json(),
            Self::Map(entry) => entry.0.has_foreign_json() || entry.1.has_foreign_json(),
            Self::Tuple(items) => items.iter().any(Self::has_foreign_json),
            Self::Struct(fields) | Self::Enum(fields) | Self::Untagged(fields) => {
                fields.foreign.is_some() || fields.list.iter().any(|field| field.ty.has_foreign_json())
            }
            _ => false,
        }
    }
}
