//! Reads the arguments that release 0.1 has stored as JSON.

use super::{JsonForm, ValueType};
use crate::error::Result;
use odeon_protocol::frame::UnknownFields;

impl ValueType {
    /// Does the same as [`Self::read_json`], but also accepts Odeon's own form of a foreign type, which that release has stored.
    pub(crate) fn read_stored_json(&self, json: &[u8], unknown_fields: UnknownFields) -> Result<Vec<u8>> {
        if !self.has_foreign_json {
            return self.read_json(json, unknown_fields);
        }
        let read = |form| self.read_json_as(form, json, unknown_fields);
        read(JsonForm::Foreign(UnknownFields::RefuseMisspelled))
            .or_else(|error| read(JsonForm::OwnUnchecked).map_err(|_| error))
    }
}
