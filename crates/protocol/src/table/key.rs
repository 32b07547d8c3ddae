//! Encodes keys so that their bytes sort like their values.
//!
//! Each part of a key begins with a tag, so a key can be displayed without its type. A tuple is the sequence of its parts.
//!
//! | part | tag | followed by |
//! |---|---|---|
//! | bytes, text | 1, 2 | the bytes, with each 0 written as 0 255, and then 0 |
//! | UUID | 3 | 16 bytes |
//! | integer from 0 | 64 + n | its n significant bytes, big-endian |
//! | negative integer | 63 - n | the n significant bytes of its two's complement |

use crate::state::hex;
use bytes::Bytes;
use std::{
    fmt,
    ops::{Bound, RangeBounds},
};

const BYTES: u8 = 1;
const TEXT: u8 = 2;
const UUID: u8 = 3;
const MINUS_ONE: u8 = 63;
const ZERO: u8 = 64;
const ESCAPED: u8 = 255;

/// A key, or one element of a key that is a tuple.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyPart {
    /// An integer. Equal numbers have the same encoding, whatever their types.
    Unsigned(u128),
    /// An integer that may be negative. Decoding returns only negative numbers in this form.
    Signed(i128),
    /// A string, which sorts by its code points.
    Text(String),
    /// A byte string.
    Bytes(Vec<u8>),
    /// A UUID.
    Uuid([u8; 16]),
}

/// An encoded key. The default is below all others.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub(super) Bytes);

impl Key {
    /// Encodes a key.
    #[must_use]
    pub fn new(parts: &[KeyPart]) -> Self {
        let mut out = Vec::new();
        for part in parts {
            match part {
                KeyPart::Unsigned(number) => write_integer(&mut out, *number, false),
                KeyPart::Signed(number) => write_integer(&mut out, number.cast_unsigned(), *number < 0),
                KeyPart::Text(text) => write_escaped(&mut out, TEXT, text.as_bytes()),
                KeyPart::Bytes(bytes) => write_escaped(&mut out, BYTES, bytes),
                KeyPart::Uuid(bytes) => out.extend([UUID].iter().chain(bytes)),
            }
        }
        Self(out.into())
    }

    /// Decodes the key. Returns `None` if [`Self::new`] cannot have produced its bytes.
    #[must_use]
    pub fn parts(&self) -> Option<Vec<KeyPart>> {
        let mut rest = &self.0[..];
        let mut parts = Vec::new();
        while let Some(tag) = rest.split_off_first() {
            parts.push(match *tag {
                BYTES => KeyPart::Bytes(read_escaped(&mut rest)?),
                TEXT => KeyPart::Text(String::from_utf8(read_escaped(&mut rest)?).ok()?),
                UUID => KeyPart::Uuid(rest.split_off(..16)?.try_into().ok()?),
                ZERO.. => KeyPart::Unsigned(read_integer(&mut rest, tag - ZERO, 0)?),
                _ => KeyPart::Signed(read_integer(&mut rest, MINUS_ONE - tag, u128::MAX)?.cast_signed()),
            });
        }
        (Self::new(&parts) == *self).then_some(parts)
    }

    /// Returns the size of the encoding.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.0.len()
    }

    /// Returns the least byte string above this key, for use as a bound.
    fn successor(&self) -> Self {
        Self([&self.0[..], &[0]].concat().into())
    }
}

impl From<u64> for Key {
    fn from(number: u64) -> Self {
        Self::new(&[KeyPart::Unsigned(number.into())])
    }
}

fn write_integer(out: &mut Vec<u8>, bits: u128, is_negative: bool) {
    let skipped = (if is_negative { bits.leading_ones() } else { bits.leading_zeros() } / 8) as u8;
    out.push(if is_negative { MINUS_ONE - (16 - skipped) } else { ZERO + (16 - skipped) });
    out.extend(&bits.to_be_bytes()[skipped.into()..]);
}

fn read_integer(rest: &mut &[u8], length: u8, sign: u128) -> Option<u128> {
    Some(rest.split_off(..usize::from(length))?.iter().fold(sign, |bits, byte| bits << 8 | u128::from(*byte)))
}

fn write_escaped(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    for byte in bytes {
        out.push(*byte);
        out.extend((*byte == 0).then_some(ESCAPED));
    }
    out.push(0);
}

fn read_escaped(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let byte = *rest.split_off_first()?;
        if byte == 0 {
            let Some(after) = rest.strip_prefix(&[ESCAPED]) else { return Some(bytes) };
            *rest = after;
        }
        bytes.push(byte);
    }
}

impl fmt::Display for KeyPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsigned(number) => write!(f, "{number}"),
            Self::Signed(number) => write!(f, "{number}"),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Bytes(bytes) => write!(f, "0x{}", hex(bytes)),
            Self::Uuid(bytes) => {
                f.write_str(&[0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex(&bytes[group])).join("-"))
            }
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parts().as_deref() {
            None => write!(f, "<{}>", hex(&self.0)),
            Some([only]) => write!(f, "{only}"),
            Some(parts) => write!(f, "({})", Vec::from_iter(parts.iter().map(KeyPart::to_string)).join(", ")),
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A range of keys. The default contains all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// The inclusive lower bound.
    pub start: Key,
    /// The exclusive upper bound. The range is empty unless it is above `start`.
    pub end: Option<Key>,
}

impl KeyRange {
    /// Converts any kind of bounds.
    pub fn new(bounds: impl RangeBounds<Key>) -> Self {
        let start = match bounds.start_bound() {
            Bound::Included(key) => key.clone(),
            Bound::Excluded(key) => key.successor(),
            Bound::Unbounded => Key::default(),
        };
        let end = match bounds.end_bound() {
            Bound::Included(key) => Some(key.successor()),
            Bound::Excluded(key) => Some(key.clone()),
            Bound::Unbounded => None,
        };
        Self { start, end }
    }

    /// Returns whether the range contains no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.contains(&self.start)
    }

    /// Returns the keys that are in both ranges.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        Self { start: (&self.start).max(&other.start).clone(), end: self.end.iter().chain(&other.end).min().cloned() }
    }
}

impl RangeBounds<Key> for KeyRange {
    fn start_bound(&self) -> Bound<&Key> {
        Bound::Included(&self.start)
    }

    /// The end is never below the start, because `BTreeMap::range` would panic.
    fn end_bound(&self) -> Bound<&Key> {
        self.end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(end.max(&self.start)))
    }
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.start.size(), &self.end) {
            (0, None) => f.write_str("the whole table"),
            (0, Some(end)) => write!(f, "the keys below {end}"),
            (_, None) => write!(f, "the keys from {}", self.start),
            (_, Some(end)) => write!(f, "the keys from {} and below {end}", self.start),
        }
    }
}
