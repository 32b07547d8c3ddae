//! Checks whether a type can be sent between processes, by running its `Deserialize` implementation without any real data.
//!
//! The binary format is not self-describing, so a type that inspects the input first (`deserialize_any`) cannot be deserialized from it.
//! The macros cannot detect fields of such types, because they only see the name of a type. Running the implementation shows which
//! deserializer methods the type calls.

use serde::{
    Deserialize, Deserializer,
    de::{
        DeserializeSeed, EnumAccess, Error, IntoDeserializer, MapAccess, SeqAccess, VariantAccess, Visitor,
        value::{Error as Stopped, U32Deserializer},
    },
};
use std::cell::Cell;

/// The maximum depth to which types are inspected, because recursive types are infinitely deep.
const DEPTH_MAX: u32 = 12;
/// The maximum number of values that one pass reads.
const VALUES_MAX: u32 = 10_000;
/// The maximum number of passes over one type. Each pass picks a different variant of its enums.
const PASSES_MAX: usize = 64;

/// Returns whether a type, or a type inside it, needs a self-describing format. A type that rejects the sample values is not inspected
/// further.
pub(crate) fn needs_self_description<'de, T: Deserialize<'de>>() -> bool {
    inspect(|reader| drop(T::deserialize(reader)))
}

fn inspect(deserialize: fn(TypeReader<'_>)) -> bool {
    let seen = SeenTypes::default();
    for turn in 0..PASSES_MAX {
        seen.values.set(0);
        deserialize(TypeReader { seen: &seen, depth: 0, turn });
        if seen.needs_description.get() || turn + 1 >= seen.variants.get() {
            break;
        }
    }
    seen.needs_description.get()
}

#[derive(Default)]
struct SeenTypes {
    needs_description: Cell<bool>,
    /// The largest number of variants of any enum.
    variants: Cell<usize>,
    values: Cell<u32>,
}

#[derive(Clone, Copy)]
struct TypeReader<'a> {
    seen: &'a SeenTypes,
    depth: u32,
    turn: usize,
}

impl TypeReader<'_> {
    fn inner(self) -> Self {
        self.seen.values.set(self.seen.values.get() + 1);
        Self { depth: self.depth + 1, ..self }
    }

    /// Whether an option or a list may be non-empty.
    fn may_descend(self) -> bool {
        self.depth < DEPTH_MAX && self.seen.values.get() < VALUES_MAX
    }
}

macro_rules! plain {
    ($($read:ident $visit:ident $value:expr;)*) => {
        $(fn $read<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stopped> { visitor.$visit($value) })*
    };
}

impl<'de> Deserializer<'de> for TypeReader<'_> {
    type Error = Stopped;

    // No sample is zero, because some types reject zero.
    plain! {
        deserialize_bool visit_bool true;
        deserialize_i8 visit_i8 1;
        deserialize_i16 visit_i16 1;
        deserialize_i32 visit_i32 1;
        deserialize_i64 visit_i64 1;
        deserialize_i128 visit_i128 1;
        deserialize_u8 visit_u8 1;
        deserialize_u16 visit_u16 1;
        deserialize_u32 visit_u32 1;
        deserialize_u64 visit_u64 1;
        deserialize_u128 visit_u128 1;
        deserialize_f32 visit_f32 1.0;
        deserialize_f64 visit_f64 1.0;
        deserialize_char visit_char '1';
        deserialize_str visit_borrowed_str "1";
        deserialize_string visit_string "1".to_owned();
        deserialize_bytes visit_borrowed_bytes b"1";
        deserialize_byte_buf visit_byte_buf b"1".to_vec();
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stopped> {
        self.seen.needs_description.set(true);
        Err(Stopped::custom("the type requires a self-describing format"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stopped> {
        if self.may_descend() { visitor.visit_some(self.inner()) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stopped> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Stopped> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Stopped> {
        visitor.visit_newtype_struct(self.inner())
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stopped> {
        visitor.visit_seq(Values { reader: self, left: usize::from(self.may_descend()) })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Stopped> {
        visitor.visit_seq(Values { reader: self, left: length })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Stopped> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stopped> {
        visitor.visit_map(Values { reader: self, left: usize::from(self.may_descend()) })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stopped> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stopped> {
        self.seen.variants.set(self.seen.variants.get().max(variants.len()));
        let number = u32::try_from(self.turn % variants.len().max(1)).unwrap_or_default();
        visitor.visit_enum(Variant { reader: self, number })
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stopped> {
        visitor.visit_u32(0)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stopped> {
        visitor.visit_unit()
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A fixed number of values, or of pairs of values.
struct Values<'a> {
    reader: TypeReader<'a>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Values<'_> {
    type Error = Stopped;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Stopped> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(self.reader.inner()).map(Some)
    }
}

impl<'de> MapAccess<'de> for Values<'_> {
    type Error = Stopped;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Stopped> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Stopped> {
        seed.deserialize(self.reader.inner())
    }
}

/// One variant of an enum.
struct Variant<'a> {
    reader: TypeReader<'a>,
    number: u32,
}

impl<'a, 'de> EnumAccess<'de> for Variant<'a> {
    type Error = Stopped;
    type Variant = TypeReader<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, TypeReader<'a>), Stopped> {
        let number: U32Deserializer<Stopped> = self.number.into_deserializer();
        Ok((seed.deserialize(number)?, self.reader.inner()))
    }
}

impl<'de> VariantAccess<'de> for TypeReader<'_> {
    type Error = Stopped;

    fn unit_variant(self) -> Result<(), Stopped> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Stopped> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Stopped> {
        self.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value, Stopped> {
        self.deserialize_tuple(fields.len(), visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Address, Json};
    use std::{collections::BTreeMap, num::NonZero, time::Duration};

    /// Needs a self-describing format, like the decimals of several libraries.
    #[derive(Debug)]
    struct Decimal;

    impl<'de> Deserialize<'de> for Decimal {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            serde_json::Value::deserialize(deserializer).map(|_| Self)
        }
    }

    #[expect(dead_code, reason = "only what they hold matters")]
    #[derive(Deserialize)]
    enum Tree {
        Leaf(NonZero<u32>),
        Branches(Vec<Self>, BTreeMap<String, Box<Self>>),
        Priced { price: Option<Decimal> },
    }

    #[expect(dead_code, reason = "only what they hold matters")]
    #[derive(Deserialize)]
    enum Plain {
        Nothing,
        Again(Option<Box<Self>>, Option<Box<Self>>, Option<Box<Self>>, Vec<Self>),
        Much { json: Json, span: Duration, who: Address, text: (String, char, [u8; 4]) },
    }

    #[test]
    fn a_type_that_needs_self_description_is_found_wherever_it_is() {
        assert!(
            needs_self_description::<serde_json::Value>()
                && needs_self_description::<Tree>()
                && needs_self_description::<Vec<(u8, Decimal)>>()
        );
        assert!(!needs_self_description::<Plain>() && !needs_self_description::<()>());
    }
}
