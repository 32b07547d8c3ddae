//! Hashes a message so that equal values have the same hash, however they were built or written.
//!
//! The hashes are stored with idempotency keys, so a change of these rules makes Odeon refuse repeats after an upgrade.

use crate::data::shape::{Plain, Shape, ShapeWriter};
use odeon_protocol::{
    Address,
    hash::{fnv1a, fnv1a_from},
    limits::BODY_BYTES_MAX,
    shape::{ShapeField, TextFormat, details::SET},
};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// Hashes postcard of a shape that has its marks. Returns `None` if the bytes do not match the shape, or a part of the value is opaque.
pub(super) fn of_postcard(shape: &Shape, bytes: &[u8]) -> Option<u64> {
    let mut walk = Walk { rest: bytes, reference: ShapeWriter::parsed::<Address>() };
    walk.value(shape).filter(|_| walk.rest.is_empty())
}

/// Hashes a value with an opaque part, whose maps show only in its JSON.
///
/// JSON cannot tell some values apart, such as NaN and infinity. The hash therefore also covers the bytes, but not their order.
pub(super) fn of_opaque(json: &[u8], bytes: &[u8]) -> u64 {
    let mut sorted = bytes.to_vec();
    sorted.sort_unstable();
    fnv1a_from(of_json_text(json), &sorted)
}

fn of_bytes(bytes: &[u8]) -> u64 {
    fnv1a_from(fnv1a(""), bytes)
}

fn of_parts(parts: impl IntoIterator<Item = u64>) -> u64 {
    parts.into_iter().fold(fnv1a("parts"), add)
}

fn add(hash: u64, part: u64) -> u64 {
    fnv1a_from(hash, &part.to_le_bytes())
}

fn of_entries(entries: BTreeMap<u64, u64>) -> u64 {
    of_parts(entries.into_iter().flat_map(<[u64; 2]>::from))
}

fn of_float(number: f64) -> u64 {
    // The addition turns -0 into 0.
    if number.is_nan() { f64::NAN.to_bits() } else { (number + 0.0).to_bits() }
}

fn of_json_text(text: &[u8]) -> u64 {
    serde_json::from_slice(text).ok().as_ref().and_then(of_json).unwrap_or_else(|| of_bytes(text))
}

/// Returns `None` if parsing may have rounded an integer.
fn of_json(value: &Value) -> Option<u64> {
    Some(match value {
        Value::Array(items) => add(fnv1a("["), of_parts(items.iter().map(of_json).collect::<Option<Vec<_>>>()?)),
        Value::Object(entries) => {
            of_entries(entries.iter().map(|(key, value)| Some((fnv1a(key), of_json(value)?))).collect::<Option<_>>()?)
        }
        Value::Number(number) if number.is_f64() && number.as_f64()?.abs() >= i64::MAX as f64 => return None,
        plain => fnv1a(&plain.to_string()),
    })
}

/// Each step reads one value, and returns its hash.
struct Walk<'a> {
    rest: &'a [u8],
    /// The shape of an actor reference, whose last known location is not a part of its value.
    reference: Shape,
}

impl<'a> Walk<'a> {
    fn take<T: Deserialize<'a>>(&mut self) -> Option<T> {
        let (value, rest) = postcard::take_from_bytes(self.rest).ok()?;
        self.rest = rest;
        Some(value)
    }

    fn length(&mut self) -> Option<usize> {
        self.take().filter(|length| *length <= BODY_BYTES_MAX)
    }

    fn value(&mut self, shape: &Shape) -> Option<u64> {
        match shape {
            Shape::Plain(plain) => self.plain(*plain),
            Shape::Option(inner) => {
                let is_some: bool = self.take()?;
                self.items(is_some.into(), inner)
            }
            Shape::List(item) => {
                let length = self.length()?;
                self.items(length, item)
            }
            Shape::Array(length, item) => self.items(*length as usize, item),
            Shape::Tuple(items) => items.iter().try_fold(0, |hash, item| Some(add(hash, self.value(item)?))),
            Shape::Map(entry) => self.entries(&entry.0, &entry.1),
            Shape::Struct(fields) => self.fields(fields),
            Shape::Enum(_) if *shape == self.reference => Some(fnv1a(&self.take::<Address>()?.to_string())),
            Shape::Enum(variants) => {
                let variant = variants.get(self.take::<usize>()?)?;
                Some(add(fnv1a(&variant.name), self.value(&variant.shape)?))
            }
            Shape::Library(mark, inner) => match (&**inner, TextFormat::named(mark)) {
                (Shape::List(item), _) if mark == SET => self.entries(item, &Shape::Plain(Plain::Unit)),
                (_, Some(format)) => Some(fnv1a(&format.normalize(self.take()?)?)),
                _ => self.value(inner),
            },
            Shape::WasOpaque(_, inner) => self.value(inner),
            Shape::Opaque(_) => None,
        }
    }

    fn plain(&mut self, plain: Plain) -> Option<u64> {
        Some(match plain {
            Plain::Unit => 0,
            Plain::Bool | Plain::U8 | Plain::I8 => self.take::<u8>()?.into(),
            Plain::F32 => of_float(self.take::<f32>()?.into()),
            Plain::F64 => of_float(self.take()?),
            Plain::Char | Plain::Text => of_bytes(self.take()?),
            Plain::Json => of_json_text(self.take()?),
            // All other numbers are varints.
            _ => of_bytes(&self.take::<u128>()?.to_le_bytes()),
        })
    }

    fn items(&mut self, length: usize, item: &Shape) -> Option<u64> {
        let mut hash = add(0, length as u64);
        for _ in 0..length {
            let before = self.rest.len();
            hash = add(hash, self.value(item)?);
            // Items without bytes are all equal, and a sender could claim any number of them.
            if self.rest.len() == before {
                break;
            }
        }
        Some(hash)
    }

    /// Reads a map or a set. Of equal keys, the last one counts.
    fn entries(&mut self, key: &Shape, value: &Shape) -> Option<u64> {
        let mut entries = BTreeMap::new();
        for _ in 0..self.length()?.min(self.rest.len() + 1) {
            entries.insert(self.value(key)?, self.value(value)?);
        }
        Some(of_entries(entries))
    }

    /// Leaves out fields that are zero or empty, so that a repeat still matches after a deployment has added a field.
    fn fields(&mut self, fields: &[ShapeField]) -> Option<u64> {
        let mut entries = BTreeMap::new();
        for field in fields {
            let before = self.rest;
            let hash = self.value(&field.shape)?;
            let is_zero = before[..before.len() - self.rest.len()].iter().all(|byte| *byte == 0);
            if !is_zero && !matches!((&field.shape, hash), (Shape::Plain(Plain::F32 | Plain::F64), 0)) {
                entries.insert(fnv1a(&field.name), hash);
            }
        }
        Some(of_entries(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Json, Schema};
    use odeon_protocol::Direct;
    use std::collections::BTreeSet;

    /// Hashes a value as if its bytes were those of a `T`.
    fn hash_as<T: Schema>(value: &impl serde::Serialize) -> u64 {
        let shape = ShapeWriter::written::<T>().into_marked_shape().unwrap();
        of_postcard(&shape, &postcard::to_stdvec(value).unwrap()).unwrap()
    }

    fn hash<T: Schema>(value: T) -> u64 {
        hash_as::<T>(&value)
    }

    #[test]
    fn order_counts_in_a_list_but_not_in_a_map_or_a_set() {
        let map = |entries: &[(&str, u8)]| hash_as::<BTreeMap<String, u8>>(&entries);
        assert_eq!(map(&[("a", 1), ("b", 2)]), map(&[("b", 2), ("a", 1)]));
        assert_ne!(map(&[("a", 1), ("b", 2)]), map(&[("a", 2), ("b", 1)]));
        assert_ne!(map(&[("a", 1), ("a", 2)]), map(&[("a", 2), ("a", 1)]));
        assert_eq!(hash_as::<BTreeSet<u8>>(&vec![1_u8, 2]), hash_as::<BTreeSet<u8>>(&vec![2_u8, 1, 2]));
        assert_ne!(hash(vec![1, 2]), hash(vec![2, 1]));
        assert_ne!(hash(vec![vec![1], vec![]]), hash(vec![vec![], vec![1]]));
        assert_ne!(hash(vec![(); 2]), hash(vec![(); 3]));
        assert_ne!(hash(Some(None::<u8>)), hash(None::<Option<u8>>));
    }

    #[test]
    fn free_form_json_is_compared_by_value_without_rounding() {
        let json = |text: &str| hash_as::<Json>(&text);
        assert_eq!(json(r#"{"a": [1, {"x": 1, "y": 2}], "b": null}"#), json(r#"{"b":null,"a":[1,{"y":2,"x":1}]}"#));
        let different = ["[]", "{}", "1", r#""1""#, "[1]", "100000000000000000000", "100000000000000000001"];
        assert_eq!(BTreeSet::from(different.map(json)).len(), different.len());
    }

    #[test]
    fn a_reference_is_compared_without_its_location() {
        let located = Address::Named { name: "a/b".into(), starts: true, hint: Direct::NONE, epoch: 7 };
        assert_eq!(hash(located), hash(Address::named("a/b", true)));
        assert_ne!(hash(Address::named("a/c", true)), hash(Address::named("a/b", true)));
    }

    #[test]
    fn an_added_field_counts_only_if_it_is_set() {
        #[crate::data]
        struct Before {
            cents: u64,
        }
        #[crate::data]
        struct After {
            rate: f64,
            cents: u64,
        }
        assert_eq!(hash(Before { cents: 5 }), hash(After { rate: -0.0, cents: 5 }));
        assert_ne!(hash(Before { cents: 5 }), hash(After { rate: 0.5, cents: 5 }));
    }

    #[test]
    fn an_opaque_value_is_compared_by_its_json_and_its_bytes() {
        assert_eq!(of_postcard(&Shape::Opaque(1), &[]), None);
        assert_eq!(of_opaque(br#"{"a":1,"b":2}"#, b"a1b2"), of_opaque(br#"{"b":2,"a":1}"#, b"b2a1"));
        assert_ne!(of_opaque(br#"{"a":1,"b":2}"#, b"a1b2"), of_opaque(br#"{"a":2,"b":1}"#, b"a2b1"));
        assert_ne!(of_opaque(b"null", &f64::NAN.to_le_bytes()), of_opaque(b"null", &f64::INFINITY.to_le_bytes()));
    }

    #[test]
    fn golden_vector() {
        let value =
            (BTreeMap::from([("a".to_owned(), vec![Some(1.5_f32)])]), Ok::<_, ()>(-3), std::time::Duration::MAX);
        assert_eq!(hash(value), 11_074_327_295_292_056_203);
    }
}
