//! Values of the model's types. They are written and read as `#[derive(Serialize, Deserialize)]` does it.

use super::model::{Member, Random, Type};
use odeon_protocol::shape::Plain;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeSeed, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor},
};
use std::{collections::BTreeMap, fmt};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    /// A number or a boolean in quarters, so that every type represents it exactly.
    Quarters(i128),
    Text(String),
    Option(Option<Box<Self>>),
    /// A list or a tuple.
    Items(Vec<Self>),
    Map(Vec<(String, Self)>),
    /// By the identity of the field.
    Struct(BTreeMap<u32, Self>),
    Variant(u32, Box<Self>),
}

fn put(value: &impl Serialize, out: &mut Vec<u8>) {
    out.extend(postcard::to_stdvec(value).unwrap());
}

impl Value {
    pub(super) fn random(of: &Type, random: &mut Random) -> Self {
        match of {
            Type::Plain(Plain::Text) => Self::Text(format!("text {}", random.below(100))),
            Type::Plain(plain) => {
                let wholes = [0, 1, 100, 200, -3, 70_000, (1 << 24) + 1, 1 << 40, (1 << 53) + 1, -(1 << 40)];
                loop {
                    let quarters = wholes[random.below(wholes.len())] * 4 + i128::from(random.below(4) == 0);
                    let value = Self::Quarters(quarters);
                    let mut bytes = Vec::new();
                    value.write(of, &mut bytes);
                    let read =
                        Reader(&Type::Plain(*plain)).deserialize(&mut postcard::Deserializer::from_bytes(&bytes));
                    if read.as_ref() == Ok(&value) {
                        return value;
                    }
                }
            }
            Type::Option(inner) => Self::Option((random.below(4) > 0).then(|| Self::random(inner, random).into())),
            Type::List(item) => Self::Items((0..random.below(3)).map(|_| Self::random(item, random)).collect()),
            Type::Map(value) => {
                Self::Map((0..random.below(3)).map(|key| (key.to_string(), Self::random(value, random))).collect())
            }
            Type::Tuple(items) => Self::Items(items.iter().map(|item| Self::random(item, random)).collect()),
            Type::Struct(fields) => {
                Self::Struct(fields.iter().map(|field| (field.id, Self::random(&field.of, random))).collect())
            }
            Type::Enum(variants) => {
                let variant = &variants[random.below(variants.len())];
                Self::Variant(variant.id, Self::random(&variant.of, random).into())
            }
        }
    }

    /// Returns the bytes of each field of a struct.
    pub(super) fn field_bytes(&self, of: &Type) -> Vec<Vec<u8>> {
        let (Self::Struct(values), Type::Struct(fields)) = (self, of) else { panic!("{self:?} is not a struct") };
        let bytes = |field: &Member| {
            let mut out = Vec::new();
            values[&field.id].write(&field.of, &mut out);
            out
        };
        fields.iter().map(bytes).collect()
    }

    fn write(&self, of: &Type, out: &mut Vec<u8>) {
        match (self, of) {
            (Self::Quarters(quarters), Type::Plain(plain)) => match plain {
                Plain::Bool => put(&(*quarters != 0), out),
                Plain::U8 | Plain::I8 => out.push((quarters / 4) as u8),
                Plain::F32 => put(&(*quarters as f32 / 4.0), out),
                Plain::F64 => put(&(*quarters as f64 / 4.0), out),
                Plain::I32 | Plain::I64 => put(&((quarters / 4) as i64), out),
                _ => put(&((quarters / 4) as u64), out),
            },
            (Self::Text(text), _) => put(text, out),
            (Self::Option(value), Type::Option(inner)) => {
                put(&value.is_some(), out);
                value.iter().for_each(|value| value.write(inner, out));
            }
            (Self::Items(values), Type::List(item)) => {
                put(&values.len(), out);
                values.iter().for_each(|value| value.write(item, out));
            }
            (Self::Items(values), Type::Tuple(items)) => {
                values.iter().zip(items).for_each(|(value, item)| value.write(item, out))
            }
            (Self::Map(entries), Type::Map(of)) => {
                put(&entries.len(), out);
                for (key, value) in entries {
                    put(key, out);
                    value.write(of, out);
                }
            }
            (Self::Struct(_), _) => out.extend(self.field_bytes(of).concat()),
            (Self::Variant(id, value), Type::Enum(variants)) => {
                let index = variants.iter().position(|variant| variant.id == *id).unwrap();
                put(&index, out);
                value.write(&variants[index].of, out);
            }
            _ => panic!("{self:?} is not a {of:?}"),
        }
    }

    /// Returns whether every part of this value is in the other one, if that has a place for it.
    pub(super) fn survives_in(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Option(Some(before)), Self::Option(Some(after))) if before.survives_in(after) => true,
            (Self::Option(Some(before)), after) if before.survives_in(after) => true,
            (before, Self::Option(Some(after))) => before.survives_in(after),
            (Self::Items(before), Self::Items(after)) => {
                before.len() == after.len() && before.iter().zip(after).all(|(before, after)| before.survives_in(after))
            }
            (Self::Map(before), Self::Map(after)) => {
                before.len() == after.len()
                    && before
                        .iter()
                        .zip(after)
                        .all(|(before, after)| before.0 == after.0 && before.1.survives_in(&after.1))
            }
            (Self::Struct(before), Self::Struct(after)) => {
                before.iter().all(|(id, before)| after.get(id).is_none_or(|after| before.survives_in(after)))
            }
            (Self::Variant(id, before), Self::Variant(other, after)) => id == other && before.survives_in(after),
            _ => self == other,
        }
    }
}

/// Reads a value of this type.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a Type);

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        let whole = |number: i128| Value::Quarters(number * 4);
        let float = |number: f64| Value::Quarters((number * 4.0) as i128);
        match self.0 {
            Type::Plain(Plain::Bool) => bool::deserialize(from).map(i128::from).map(whole),
            Type::Plain(Plain::U8) => u8::deserialize(from).map(i128::from).map(whole),
            Type::Plain(Plain::U16) => u16::deserialize(from).map(i128::from).map(whole),
            Type::Plain(Plain::U32) => u32::deserialize(from).map(i128::from).map(whole),
            Type::Plain(Plain::U64) => u64::deserialize(from).map(i128::from).map(whole),
            Type::Plain(Plain::I8) => i8::deserialize(from).map(i128::from).map(whole),
            Type::Plain(Plain::I32) => i32::deserialize(from).map(i128::from).map(whole),
            Type::Plain(Plain::I64) => i64::deserialize(from).map(i128::from).map(whole),
            Type::Plain(Plain::F32) => f32::deserialize(from).map(f64::from).map(float),
            Type::Plain(Plain::F64) => f64::deserialize(from).map(float),
            Type::Plain(_) => String::deserialize(from).map(Value::Text),
            Type::Option(_) => from.deserialize_option(self),
            Type::List(_) => from.deserialize_seq(self),
            Type::Map(_) => from.deserialize_map(self),
            Type::Tuple(items) => from.deserialize_tuple(items.len(), self),
            Type::Struct(fields) => from.deserialize_struct("", &[""; 8][..fields.len()], self),
            Type::Enum(_) => from.deserialize_enum("", &[], self),
        }
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Option(None))
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        let Type::Option(inner) = self.0 else { return Err(D::Error::custom("it is not an option")) };
        Ok(Value::Option(Some(Reader(inner).deserialize(from)?.into())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut next = |of| from.next_element_seed(Reader(of));
        let mut required = |of| next(of)?.ok_or_else(|| A::Error::custom("an item is missing"));
        match self.0 {
            Type::Tuple(items) => items.iter().map(required).collect::<Result<_, _>>().map(Value::Items),
            Type::Struct(fields) => fields
                .iter()
                .map(|field| Ok((field.id, required(&field.of)?)))
                .collect::<Result<_, _>>()
                .map(Value::Struct),
            Type::List(item) => {
                std::iter::from_fn(|| next(item).transpose()).collect::<Result<_, _>>().map(Value::Items)
            }
            _ => Err(A::Error::custom("it is not a sequence")),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        match self.0 {
            Type::Map(value) => {
                let next = || from.next_entry_seed(std::marker::PhantomData::<String>, Reader(value)).transpose();
                std::iter::from_fn(next).collect::<Result<_, _>>().map(Value::Map)
            }
            Type::Struct(fields) => {
                // A field that was not written keeps this fixed default.
                let mut values: BTreeMap<_, _> =
                    fields.iter().map(|field| (field.id, Value::random(&field.of, &mut Random::new(0)))).collect();
                while let Some(index) = from.next_key::<usize>()? {
                    values.insert(fields[index].id, from.next_value_seed(Reader(&fields[index].of))?);
                }
                Ok(Value::Struct(values))
            }
            _ => Err(A::Error::custom("it is not a map")),
        }
    }

    fn visit_enum<A: EnumAccess<'de>>(self, from: A) -> Result<Value, A::Error> {
        let Type::Enum(variants) = self.0 else { return Err(A::Error::custom("it is not an enum")) };
        let (index, content) = from.variant::<usize>()?;
        Ok(Value::Variant(variants[index].id, content.newtype_variant_seed(Reader(&variants[index].of))?.into()))
    }
}
