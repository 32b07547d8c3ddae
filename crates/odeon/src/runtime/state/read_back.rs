//! Checks that a serialized value of a state can be deserialized again.

use odeon_protocol::shape::Postcard;
use serde::{
    Deserializer,
    de::{DeserializeOwned, DeserializeSeed, MapAccess, Visitor, value::UsizeDeserializer},
};
use std::marker::PhantomData;

#[derive(Debug, thiserror::Error)]
pub(super) enum Unloadable {
    #[error("the value could not be loaded again, because its type needs a self-describing format. Use `odeon::Json`")]
    NeedsDescription,
    #[error(
        "the value could not be loaded again, because its `Deserialize` does not accept what its `Serialize` writes. \
         Check the type's validation and its serde attributes, such as `skip_serializing_if`"
    )]
    Rejected,
}

/// Reads `bytes` as the field of `S` at a position, or else as the whole of `S`.
pub(super) fn check<S: DeserializeOwned>(position: Option<usize>, bytes: &[u8]) -> Result<(), Unloadable> {
    let Some(position) = position else { return read(PhantomData::<S>, bytes) };
    let mut field = OneField { position, bytes, outcome: Ok(()) };
    drop(S::deserialize(&mut field));
    field.outcome
}

fn read<'de>(seed: impl DeserializeSeed<'de>, bytes: &'de [u8]) -> Result<(), Unloadable> {
    let mut from = Postcard::from_bytes(bytes);
    match seed.deserialize(&mut from).and_then(|_| from.finalize()) {
        Ok([]) => Ok(()),
        Err(postcard::Error::WontImplement) => Err(Unloadable::NeedsDescription),
        _ => Err(Unloadable::Rejected),
    }
}

/// Offers a struct one field and then fails. The struct is never built, because building or dropping an actor can have side effects.
struct OneField<'de> {
    position: usize,
    bytes: &'de [u8],
    outcome: Result<(), Unloadable>,
}

impl<'de> MapAccess<'de> for OneField<'de> {
    type Error = postcard::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> postcard::Result<Option<K::Value>> {
        seed.deserialize(UsizeDeserializer::new(self.position)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> postcard::Result<V::Value> {
        self.outcome = read(seed, self.bytes);
        Err(postcard::Error::DeserializeUnexpectedEnd)
    }
}

impl<'de> Deserializer<'de> for &mut OneField<'de> {
    type Error = postcard::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> postcard::Result<V::Value> {
        visitor.visit_map(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> postcard::Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
