//! Puts [`NewestNames`] between a JSON deserializer and the derived code of one struct or enum. Nested types have their own.

use super::newest_names::{FieldName, NewestNames};
use serde::{
    Deserializer,
    de::{DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor, value::StrDeserializer},
};
use std::{any::type_name, fmt, slice};

type Names = &'static [&'static str];

/// The renamed fields of a struct or a variant.
#[derive(Debug)]
pub struct RenamedFields {
    /// The names of the variant in JSON.
    pub variant: Names,
    /// The names of each field in JSON, the oldest first.
    pub fields: &'static [Names],
}

impl RenamedFields {
    fn identify(&self, key: &str) -> Option<FieldName> {
        let age = |names: Names| names.iter().rev().position(|name| *name == key);
        self.fields.iter().enumerate().find_map(|(field, names)| Some(FieldName { field, age: age(names)? }))
    }
}

/// Wraps a deserializer, and then each of serde's objects on the way to the fields.
#[derive(Debug)]
pub struct Renaming<T>(T, &'static [RenamedFields]);

impl<'de, D: Deserializer<'de>> Renaming<D> {
    /// Wraps a deserializer of JSON. It is recognized by its error type, which wrappers such as axum's keep.
    ///
    /// # Errors
    ///
    /// Returns any other deserializer, because the values of other formats cannot be deferred without knowing their types.
    #[inline]
    pub fn of_json(from: D, renamed: &'static [RenamedFields]) -> Result<Self, D> {
        let is_json = from.is_human_readable() && type_name::<D::Error>() == type_name::<serde_json::Error>();
        if is_json { Ok(Self(from, renamed)) } else { Err(from) }
    }
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Renaming<D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_struct(name, fields, Renaming(visitor, self.1))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_enum(name, variants, Renaming(visitor, self.1))
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Renaming<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(items)
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(NewestNames::new(entries, |key| self.1.first()?.identify(key)))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.0.visit_enum(Renaming(variant, self.1))
    }
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for Renaming<A> {
    type Error = A::Error;
    type Variant = Renaming<A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, contents) = self.0.variant::<String>()?;
        let renamed = self.1.iter().find(|renamed| renamed.variant.contains(&&*name)).map_or(&[][..], slice::from_ref);
        seed.deserialize(StrDeserializer::new(&name)).map(|variant| (variant, Renaming(contents, renamed)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Renaming<A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.0.tuple_variant(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, A::Error> {
        self.0.struct_variant(fields, Renaming(visitor, self.1))
    }
}
