//! Lists the defaults of a state's fields, for the review of a deployment.

use super::{Type, ValueType, write::serialize_own};
use odeon_protocol::hash::fnv1a;
use std::collections::BTreeMap;

/// A longer default is cut off, and identified by its hash.
const SHOWN_BYTES: usize = 60;

impl ValueType {
    pub(crate) fn shown_defaults(&self) -> BTreeMap<String, String> {
        let mut defaults = BTreeMap::new();
        self.ty.list_defaults("", &mut defaults);
        defaults
    }
}

impl Type {
    fn list_defaults(&self, prefix: &str, found: &mut BTreeMap<String, String>) {
        match self {
            Self::Option(inner) | Self::List(inner) | Self::Set(inner) => inner.list_defaults(prefix, found),
            Self::Map(entry) | Self::Table(entry) => entry.1.list_defaults(prefix, found),
            Self::Tuple(items) => {
                items.iter().enumerate().for_each(|(at, item)| item.list_defaults(&format!("{prefix}{at}."), found));
            }
            Self::Struct(fields) | Self::Enum(fields) | Self::Untagged(fields) => {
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
        let json = serialize_own(self, bytes, serde_json::value::Serializer);
        let text = json.map_or_else(|_| format!("the bytes {bytes:?}"), |json| json.to_string());
        if text.len() <= SHOWN_BYTES {
            return text;
        }
        format!("{}… (hash {:08x})", &text[..text.floor_char_boundary(SHOWN_BYTES)], fnv1a(&text) as u32)
    }
}
