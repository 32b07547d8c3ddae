//! Reads a value that another version of its type wrote, by a [`Conversion`].

use super::{Conversion, FieldStep, Plain, Shape};
use crate::limits::BODY_BYTES_MAX;
use postcard::{Deserializer as PostcardReader, de_flavors::Slice};
use serde::{
    Deserialize, Deserializer,
    de::{
        DeserializeSeed, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess, Visitor,
        value::{Error, StrDeserializer, UsizeDeserializer},
    },
};
use std::{fmt::Display, marker::PhantomData, slice};

/// The bytes that are left to be read.
pub type Postcard<'de> = PostcardReader<'de, Slice<'de>>;

/// The reason why a value is incompatible with its reader.
pub type Unfit = Error;

/// Wraps another error.
pub fn unfit(error: impl Display) -> Unfit {
    Unfit::custom(error)
}

/// Reads the next value.
///
/// # Errors
/// The bytes are not a `T`.
pub fn next<'de, T: Deserialize<'de>>(from: &mut Postcard<'de>) -> Result<T, Unfit> {
    T::deserialize(from).map_err(unfit)
}

/// Reads the length of a list or a map. It has its own limit, because items may take no bytes.
pub(super) fn length(from: &mut Postcard<'_>) -> Result<usize, Unfit> {
    Some(next(from)?).filter(|length| *length <= BODY_BYTES_MAX).ok_or_else(|| unfit("a list is too long"))
}

impl Conversion {
    /// Reads a value that takes all of these bytes.
    ///
    /// # Errors
    /// Fails if the value is incompatible with the reader's type.
    pub fn read<'de, T: Deserialize<'de>>(&'de self, bytes: &'de [u8]) -> Result<T, Unfit> {
        self.read_seed(PhantomData, bytes)
    }

    /// Does the same as [`Self::read`], for a type that is known only at run time.
    ///
    /// # Errors
    /// Fails if the value is incompatible with the reader's type.
    pub fn read_seed<'de, T: DeserializeSeed<'de>>(&'de self, seed: T, bytes: &'de [u8]) -> Result<T::Value, Unfit> {
        let mut from = Postcard::from_bytes(bytes);
        if let Self::Leading(leading) = self {
            return leading.read_next(seed, &mut from);
        }
        let value = self.read_next(seed, &mut from)?;
        match from.finalize().map_err(unfit)? {
            [] => Ok(value),
            rest => Err(unfit(format_args!("the value is followed by {} unread bytes", rest.len()))),
        }
    }

    fn read_next<'de, T: DeserializeSeed<'de>>(
        &'de self,
        seed: T,
        from: &mut Postcard<'de>,
    ) -> Result<T::Value, Unfit> {
        match self {
            Self::Same => seed.deserialize(from).map_err(unfit),
            Self::OutOfOption(inner) if next::<bool>(from)? => inner.read_next(seed, from),
            Self::OutOfOption(_) => Err(unfit("it was written as `None`, but the reader's type is not an `Option`")),
            conversion => seed.deserialize(ConvertedValue { conversion, from }),
        }
    }
}

/// Skips the next value.
pub(super) fn skip(shape: &Shape, from: &mut Postcard<'_>) -> Result<(), Unfit> {
    let many = |count: u64, items: &[&Shape], from: &mut Postcard<'_>| {
        let count = if items.iter().all(|item| item.is_empty()) { 0 } else { count };
        (0..count).try_for_each(|_| items.iter().try_for_each(|item| skip(item, from)))
    };
    match shape {
        Shape::Plain(Plain::Unit) => Ok(()),
        Shape::Plain(Plain::Bool | Plain::U8 | Plain::I8) => next::<u8>(from).map(drop),
        Shape::Plain(Plain::F32) => next::<f32>(from).map(drop),
        Shape::Plain(Plain::F64) => next::<f64>(from).map(drop),
        Shape::Plain(Plain::Char | Plain::Text | Plain::Json) => next::<&[u8]>(from).map(drop),
        // All other numbers are varints, which encode their own length.
        Shape::Plain(_) => next::<u128>(from).map(drop),
        Shape::Option(inner) => many(next::<bool>(from)?.into(), &[inner], from),
        Shape::List(item) => many(next(from)?, &[item], from),
        Shape::Array(count, item) => many((*count).into(), &[item], from),
        Shape::Map(entry) => many(next(from)?, &[&entry.0, &entry.1], from),
        Shape::Tuple(items) => items.iter().try_for_each(|item| skip(item, from)),
        Shape::Struct(fields) => fields.iter().try_for_each(|field| skip(&field.shape, from)),
        Shape::Enum(variants) => skip(&variant(variants, from)?.shape, from),
        Shape::Library(_, inner) | Shape::WasOpaque(_, inner) => skip(inner, from),
        Shape::Opaque(_) => Err(unfit("an opaque value cannot be skipped")),
    }
}

pub(super) fn variant<'a, T>(variants: &'a [T], from: &mut Postcard<'_>) -> Result<&'a T, Unfit> {
    let number: usize = next(from)?;
    variants
        .get(number)
        .ok_or_else(|| unfit(format_args!("there is no variant {number} in an enum of {} variants", variants.len())))
}

/// A number of any size.
pub(super) enum AnyNumber {
    Whole(i128),
    Float(f64),
}

pub(super) fn number(plain: Plain, from: &mut Postcard<'_>) -> Result<AnyNumber, Unfit> {
    Ok(match plain {
        Plain::F32 => AnyNumber::Float(next::<f32>(from)?.into()),
        Plain::F64 => AnyNumber::Float(next(from)?),
        Plain::U8 => AnyNumber::Whole(next::<u8>(from)?.into()),
        Plain::I8 => AnyNumber::Whole(next::<i8>(from)?.into()),
        Plain::I16 | Plain::I32 | Plain::I64 | Plain::I128 => AnyNumber::Whole(next(from)?),
        _ => AnyNumber::Whole(next::<u128>(from)?.try_into().map_err(unfit)?),
    })
}

/// The next value of some bytes.
struct ConvertedValue<'a, 'de> {
    conversion: &'de Conversion,
    from: &'a mut Postcard<'de>,
}

/// The content of an option.
struct HeldValue<V>(V);

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for HeldValue<V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        self.0.visit_some(from)
    }
}

impl<'de> Deserializer<'de> for ConvertedValue<'_, 'de> {
    type Error = Unfit;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unfit> {
        let Self { conversion, from } = self;
        let (left, items) = match conversion {
            Conversion::Number(plain) => {
                return match number(*plain, from)? {
                    AnyNumber::Float(float) => visitor.visit_f64(float),
                    AnyNumber::Whole(whole) => match (u64::try_from(whole), i64::try_from(whole)) {
                        (Ok(whole), _) => visitor.visit_u64(whole),
                        (_, Ok(whole)) => visitor.visit_i64(whole),
                        _ => visitor.visit_i128(whole),
                    },
                };
            }
            Conversion::Skip(shape) => return skip(shape, from).and_then(|()| visitor.visit_unit()),
            Conversion::List(item) => (length(from)?, slice::from_ref(&**item)),
            Conversion::Array(length, item) => (*length as usize, slice::from_ref(&**item)),
            Conversion::Tuple(items) => (items.len(), &items[..]),
            _ => return Err(not_as_its_shape()),
        };
        visitor.visit_seq(ConvertedItems { items: items.iter().cycle().take(left), from })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unfit> {
        match self.conversion {
            Conversion::Option(_) if !next::<bool>(self.from)? => visitor.visit_none(),
            Conversion::Option(inner) | Conversion::IntoOption(inner) => inner.read_next(HeldValue(visitor), self.from),
            _ => Err(not_as_its_shape()),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unfit> {
        let Conversion::Map(entry) = self.conversion else { return Err(not_as_its_shape()) };
        visitor.visit_map(ConvertedEntries { entry, left: length(self.from)?, from: self.from })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Unfit> {
        let Conversion::Struct(steps) = self.conversion else { return Err(not_as_its_shape()) };
        let names = match fields {
            ["secs", "nanos"] | ["secs_since_epoch", "nanos_since_epoch"] => fields,
            _ => &[],
        };
        visitor.visit_map(ConvertedFields { steps, names, from: self.from })
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Unfit> {
        visitor.visit_enum(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Unfit> {
        visitor.visit_newtype_struct(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct
        seq tuple tuple_struct identifier ignored_any
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

fn not_as_its_shape() -> Unfit {
    unfit("the type's `Deserialize` implementation does not match its schema")
}

struct ConvertedItems<'a, 'de> {
    items: std::iter::Take<std::iter::Cycle<slice::Iter<'de, Conversion>>>,
    from: &'a mut Postcard<'de>,
}

impl<'de> SeqAccess<'de> for ConvertedItems<'_, 'de> {
    type Error = Unfit;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Unfit> {
        self.items.next().map(|item| item.read_next(seed, self.from)).transpose()
    }
}

struct ConvertedEntries<'a, 'de> {
    entry: &'de (Conversion, Conversion),
    left: usize,
    from: &'a mut Postcard<'de>,
}

impl<'de> MapAccess<'de> for ConvertedEntries<'_, 'de> {
    type Error = Unfit;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Unfit> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        self.entry.0.read_next(seed, self.from).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Unfit> {
        self.entry.1.read_next(seed, self.from)
    }
}

/// Passes each field to serde by its index, so that the reader's name for the field does not matter.
struct ConvertedFields<'a, 'de> {
    steps: &'de [FieldStep],
    /// It is empty except for the standard library's structs, which know their fields only by name.
    names: &'static [&'static str],
    from: &'a mut Postcard<'de>,
}

impl<'de> MapAccess<'de> for ConvertedFields<'_, 'de> {
    type Error = Unfit;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Unfit> {
        while let [FieldStep::Skip(shape), rest @ ..] = self.steps {
            skip(shape, self.from)?;
            self.steps = rest;
        }
        let [FieldStep::Read { index, .. } | FieldStep::Default { index, .. }, ..] = self.steps else {
            return Ok(None);
        };
        match self.names.get(*index) {
            Some(name) => seed.deserialize(StrDeserializer::new(name)).map(Some),
            None => seed.deserialize(UsizeDeserializer::new(*index)).map(Some),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Unfit> {
        match self.steps.split_off_first() {
            Some(FieldStep::Read { name, conversion, .. }) => {
                conversion.read_next(seed, self.from).map_err(|why| unfit(format_args!("field `{name}`: {why}")))
            }
            Some(FieldStep::Default { bytes, .. }) => seed.deserialize(&mut Postcard::from_bytes(bytes)).map_err(unfit),
            Some(FieldStep::Skip(_)) | None => Err(not_as_its_shape()),
        }
    }
}

impl<'de> EnumAccess<'de> for ConvertedValue<'_, 'de> {
    type Error = Unfit;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Unfit> {
        let Conversion::Enum(variants) = self.conversion else { return Err(not_as_its_shape()) };
        let (index, conversion) = variant(variants, self.from)?.as_ref().map_err(unfit)?;
        Ok((seed.deserialize(UsizeDeserializer::new(*index))?, Self { conversion, from: self.from }))
    }
}

impl<'de> VariantAccess<'de> for ConvertedValue<'_, 'de> {
    type Error = Unfit;

    fn unit_variant(self) -> Result<(), Unfit> {
        self.newtype_variant()
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Unfit> {
        self.conversion.read_next(seed, self.from)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Unfit> {
        match self.conversion {
            Conversion::Same => self.from.tuple_variant(length, visitor).map_err(unfit),
            _ => self.deserialize_any(visitor),
        }
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value, Unfit> {
        match self.conversion {
            Conversion::Same => self.from.struct_variant(fields, visitor).map_err(unfit),
            _ => self.deserialize_struct("", fields, visitor),
        }
    }
}
