//! Converts between a key and the postcard encoding of its value. Rust, Python and the command line therefore share one conversion.

use super::{Key, KeyPart};
use crate::{
    control::encode,
    shape::{Plain, Postcard, Shape, next},
};

const UUID: &str = "uuid::Uuid";

impl Key {
    /// Converts a serialized value. Returns `None` if it is malformed, or if its type cannot be a key.
    #[must_use]
    pub fn of_value(shape: &Shape, value: &[u8]) -> Option<Self> {
        let mut parts = Vec::new();
        read(shape, &mut Postcard::from_bytes(value), &mut parts).map(|()| Self::new(&parts))
    }

    /// Returns the serialized value, or `None` if the key does not have this type.
    #[must_use]
    pub fn to_value(&self, shape: &Shape) -> Option<Vec<u8>> {
        let mut parts = self.parts()?.into_iter();
        write(shape, &mut parts).filter(|_| parts.next().is_none())
    }
}

fn read(shape: &Shape, from: &mut Postcard<'_>, parts: &mut Vec<KeyPart>) -> Option<()> {
    let part = match shape {
        Shape::Tuple(items) => return items.iter().try_for_each(|item| read(item, from, parts)),
        Shape::Plain(Plain::U8) => KeyPart::Unsigned(next::<u8>(from).ok()?.into()),
        Shape::Plain(Plain::I8) => KeyPart::Signed(next::<i8>(from).ok()?.into()),
        // Larger integers are varints, whose bytes do not depend on their width.
        Shape::Plain(Plain::U16 | Plain::U32 | Plain::U64 | Plain::U128) => KeyPart::Unsigned(next(from).ok()?),
        Shape::Plain(Plain::I16 | Plain::I32 | Plain::I64 | Plain::I128) => KeyPart::Signed(next(from).ok()?),
        Shape::Plain(Plain::Text) => KeyPart::Text(next(from).ok()?),
        Shape::List(item) if **item == Shape::Plain(Plain::U8) => KeyPart::Bytes(next::<&[u8]>(from).ok()?.to_vec()),
        Shape::Library(name, _) if name == UUID => KeyPart::Uuid(next::<&[u8]>(from).ok()?.try_into().ok()?),
        _ => return None,
    };
    parts.push(part);
    Some(())
}

fn write(shape: &Shape, parts: &mut dyn Iterator<Item = KeyPart>) -> Option<Vec<u8>> {
    if let Shape::Tuple(items) = shape {
        return Some(items.iter().map(|item| write(item, parts)).collect::<Option<Vec<_>>>()?.concat());
    }
    let signed = |part| match part {
        KeyPart::Signed(number) => Some(number),
        KeyPart::Unsigned(number) => number.try_into().ok(),
        _ => None,
    };
    Some(match (shape, parts.next()?) {
        (Shape::Plain(Plain::U8), KeyPart::Unsigned(number)) => vec![number.try_into().ok()?],
        (Shape::Plain(Plain::I8), part) => encode(&i8::try_from(signed(part)?).ok()?),
        (Shape::Plain(Plain::U16 | Plain::U32 | Plain::U64 | Plain::U128), KeyPart::Unsigned(number)) => {
            encode(&number)
        }
        (Shape::Plain(Plain::I16 | Plain::I32 | Plain::I64 | Plain::I128), part) => encode(&signed(part)?),
        (Shape::Plain(Plain::Text), KeyPart::Text(text)) => encode(&text),
        (Shape::List(_), KeyPart::Bytes(bytes)) => encode(&bytes),
        (Shape::Library(..), KeyPart::Uuid(bytes)) => encode(&bytes.to_vec()),
        _ => return None,
    })
}
