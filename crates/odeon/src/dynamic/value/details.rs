//! Describes the parts of a type that its shape does not show, for the review of a deployment.

use super::{Type, ValueType, serialize};
use crate::{dynamic::ActorDefinition, shape::ShapeWriter};
use odeon_protocol::{
    deployment::{ValueDetails, ValueRole},
    hash::fnv1a,
};
use std::collections::BTreeMap;

/// A longer default is cut off, and identified by its hash.
const SHOWN_BYTES: usize = 60;

impl ActorDefinition {
    pub(crate) fn details(&self) -> Vec<ValueDetails> {
        let mut all = vec![self.args.details(ValueRole::Args)];
        if let Some(state) = &self.state {
            all.push(state.state.details(ValueRole::State));
            all.extend(state.upgrade_from.iter().enumerate().map(|(at, ty)| ty.details(ValueRole::Upgrade(at))));
        }
        for message in self.handlers.iter().map(|handler| handler.message) {
            let names = message.former_names.iter().chain([&message.name]);
            all.extend(names.map(|name| message.body.details(ValueRole::Message(fnv1a(name)))));
        }
        all
    }
}

impl ValueType {
    fn details(&self, role: ValueRole) -> ValueDetails {
        let shape =
            ShapeWriter::written_by(self.fingerprint, |shape| self.ty.write_shape(shape, true)).into_described();
        let mut defaults = BTreeMap::new();
        if role == ValueRole::State {
            self.ty.list_defaults("", &mut defaults);
        }
        ValueDetails { role, shape, defaults }
    }
}

impl Type {
    fn list_defaults(&self, prefix: &str, found: &mut BTreeMap<String, String>) {
        match self {
            Self::Option(inner) | Self::List(inner) | Self::Set(inner) => inner.list_defaults(prefix, found),
            Self::Map(entry) => entry.1.list_defaults(prefix, found),
            Self::Tuple(items) => {
                items.iter().enumerate().for_each(|(at, item)| item.list_defaults(&format!("{prefix}{at}."), found));
            }
            Self::Struct(fields) | Self::Enum(fields) => {
                for field in &fields.list {
                    let default = field.default.as_ref().filter(|_| !field.is_default_computed);
                    found.extend(default.map(|bytes| (format!("{prefix}{}", field.name), field.ty.show(bytes))));
                    field.ty.list_defaults(&format!("{prefix}{}.", field.name), found);
                }
            }
            _ => {}
        }
    }

    fn show(&self, bytes: &[u8]) -> String {
        let json = serialize(self, bytes, serde_json::value::Serializer);
        let text = json.map_or_else(|_| format!("the bytes {bytes:?}"), |json| json.to_string());
        if text.len() <= SHOWN_BYTES {
            return text;
        }
        format!("{}… (hash {:08x})", &text[..text.floor_char_boundary(SHOWN_BYTES)], fnv1a(&text) as u32)
    }
}
