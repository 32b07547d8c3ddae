//! Shows quickly that JSON has no field which its models do not know. `odeon._model_json` examines only the texts for which this fails.

use super::node::{Kind, Node};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// Returns `false` if an object may have an unknown field.
pub(super) fn has_only_known_keys(node: &Node, json: &str) -> bool {
    KnownKeys(node).deserialize(&mut serde_json::Deserializer::from_str(json)).is_ok()
}

struct KnownKeys<'a>(&'a Node);

impl<'de> DeserializeSeed<'de> for KnownKeys<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        match &self.0.kind {
            _ if self.0.is_leaf() => from.deserialize_ignored_any(IgnoredAny).map(drop),
            Kind::Option(inner) | Kind::Converted { inner, .. } => KnownKeys(inner).deserialize(from),
            _ => from.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for KnownKeys<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("known keys")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let (Kind::List(item) | Kind::Set(item)) = &self.0.kind else { return Err(Error::custom("not a list")) };
        while items.next_element_seed(KnownKeys(item))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        while let Some(key) = entries.next_key::<&str>()? {
            let node = match &self.0.kind {
                Kind::Map(entry) => Some(&entry.1),
                Kind::Model(model) => {
                    model.class.json_keys.as_ref().and_then(|keys| Some(&model.fields[*keys.get(key)?].1))
                }
                _ => None,
            };
            entries.next_value_seed(KnownKeys(node.ok_or_else(|| Error::custom("an unknown key"))?))?;
        }
        Ok(())
    }
}
