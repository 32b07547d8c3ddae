//! The shape of a type, as data: what a later version of it needs to read what an earlier one has written.
//!
//! Values are written without the names of their fields (postcard): only who has their shape can read them. So the shape is
//! kept with what is kept for long.
//!
//! ```text
//! 0 to 16  one of `PLAIN`       21 n A …         a tuple
//! 17 A     an option            22 n (name A) …  a struct
//! 18 A     a list               23 n (name A) …  an enum; a variant's A is what it holds
//! 19 A B   a map                24 f             unknown, but for its fingerprint
//! 20 n A   an array of n
//! ```
//!
//! Here `n` is a `u16`, but for an array a `u32`; a name is a `u16` and so many bytes of UTF-8; `f` is a `u64`; all little-endian.

pub(crate) mod args;
mod conversion;
pub(crate) mod json;
mod read;
#[cfg(test)]
mod versions;
mod written;

pub(crate) use conversion::{Conversion, FieldStep};
pub(crate) use read::{Postcard, Unfit, unfit};
pub(crate) use written::{WrittenAs, WrittenShape};

use crate::schema::Schema;
use odeon_protocol::{limits::SHAPE_BYTES_MAX, shape::NamedShape};
use std::{collections::BTreeMap, fmt};

/// Types within types.
const DEPTH_MAX: usize = 64;

const OPTION: u8 = 17;
const LIST: u8 = 18;
const MAP: u8 = 19;
const ARRAY: u8 = 20;
const TUPLE: u8 = 21;
const STRUCT: u8 = 22;
const ENUM: u8 = 23;
const OPAQUE: u8 = 24;

/// A type without parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plain {
    Unit,
    Bool,
    U8,
    U16,
    U32,
    U64,
    U128,
    I8,
    I16,
    I32,
    I64,
    I128,
    F32,
    F64,
    Char,
    Text,
    /// JSON as text.
    Json,
}

/// Each at its number, with the name that its fingerprint is made of.
const PLAIN: [(&str, Plain); 17] = [
    ("unit", Plain::Unit),
    ("bool", Plain::Bool),
    ("u8", Plain::U8),
    ("u16", Plain::U16),
    ("u32", Plain::U32),
    ("u64", Plain::U64),
    ("u128", Plain::U128),
    ("i8", Plain::I8),
    ("i16", Plain::I16),
    ("i32", Plain::I32),
    ("i64", Plain::I64),
    ("i128", Plain::I128),
    ("f32", Plain::F32),
    ("f64", Plain::F64),
    ("char", Plain::Char),
    ("string", Plain::Text),
    ("json", Plain::Json),
];

/// Writes the shape of a type; `#[data]` and `#[message]` call it.
#[derive(Debug, Default)]
pub struct ShapeWriter {
    bytes: Vec<u8>,
    /// By where the field's name begins. They are for reading, and no part of the bytes.
    defaults: FieldDefaults,
}

type FieldDefaults = BTreeMap<usize, FieldDefault>;

/// What a field is where the writer of a value did not have it.
#[derive(Clone, Copy, Debug)]
pub enum FieldDefault {
    /// What `#[serde(default)]` says.
    Declared,
    /// The bytes of its type's `Default`, if the type has one.
    OfType(fn() -> Option<Vec<u8>>),
}

/// A struct, tuple or enum whose parts are being written.
#[derive(Clone, Copy, Debug)]
pub struct ShapeParts {
    /// Where their number stands.
    count_at: usize,
}

impl ShapeWriter {
    /// The shape of a type.
    pub(crate) fn of<T: Schema>() -> Vec<u8> {
        Self::written::<T>().bytes
    }

    /// The same, with its fingerprint.
    pub(crate) fn named_shape<T: Schema>() -> NamedShape {
        NamedShape { fingerprint: T::FINGERPRINT, shape: Self::of::<T>() }
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Nothing if it is too deep.
    pub(crate) fn into_shape(self) -> Option<Shape> {
        ShapeBytes { defaults: self.defaults, ..ShapeBytes::new(&self.bytes) }.shape(0)
    }

    pub(crate) fn written<T: Schema>() -> Self {
        let mut shape = Self::default();
        T::shape(&mut shape);
        if shape.is_full() {
            shape.bytes.clear();
            shape.opaque(T::FINGERPRINT);
        }
        shape
    }

    fn is_full(&self) -> bool {
        self.bytes.len() > SHAPE_BYTES_MAX
    }

    /// A type that is known by its fingerprint alone.
    pub fn opaque(&mut self, fingerprint: u64) {
        self.bytes.push(OPAQUE);
        self.bytes.extend(fingerprint.to_le_bytes());
    }

    /// A type of the standard library, by the name that its fingerprint is made of.
    pub(crate) fn known(&mut self, name: &str, fingerprint: u64) {
        if let Some(number) = PLAIN.iter().position(|(plain, _)| *plain == name) {
            return self.bytes.push(number as u8);
        }
        match name {
            "duration" => self.structure(&[("secs", "u64"), ("nanos", "u32")]),
            "system time" => self.structure(&[("secs_since_epoch", "u64"), ("nanos_since_epoch", "u32")]),
            "ipv4" => self.array(4, |shape| shape.known("u8", 0)),
            "ipv6" => self.array(16, |shape| shape.known("u8", 0)),
            "ip" => self.choice(&[("V4", "ipv4"), ("V6", "ipv6")]),
            "ipv4 socket address" => self.tuple(&["ipv4", "u16"]),
            "ipv6 socket address" => self.tuple(&["ipv6", "u16"]),
            "socket address" => self.choice(&[("V4", "ipv4 socket address"), ("V6", "ipv6 socket address")]),
            "odeon place" => self.structure(&[("node", "u64"), ("boot", "u64"), ("serial", "u64")]),
            "odeon named address" => {
                self.structure(&[("name", "string"), ("starts", "bool"), ("hint", "odeon place"), ("epoch", "u64")]);
            }
            "odeon reply-to" => self.tuple(&["odeon place", "u64", "bool", "u32"]),
            "odeon address" | "odeon reference" => {
                self.choice(&[("Direct", "odeon place"), ("Named", "odeon named address"), ("Troupe", "odeon place")]);
            }
            _ => self.opaque(fingerprint),
        }
    }

    fn structure(&mut self, fields: &[(&str, &str)]) {
        let parts = self.begin_struct();
        fields.iter().for_each(|(name, field)| self.named(parts, name, |shape| shape.known(field, 0)));
    }

    fn choice(&mut self, variants: &[(&str, &str)]) {
        let parts = self.begin_enum();
        variants.iter().for_each(|(name, variant)| self.named(parts, name, |shape| shape.known(variant, 0)));
    }

    fn tuple(&mut self, items: &[&str]) {
        let parts = self.begin_tuple();
        items.iter().for_each(|item| self.item(parts, |shape| shape.known(item, 0)));
    }

    pub(crate) fn option(&mut self, inner: impl FnOnce(&mut Self)) {
        self.bytes.push(OPTION);
        inner(self);
    }

    pub(crate) fn list(&mut self, inner: impl FnOnce(&mut Self)) {
        self.bytes.push(LIST);
        inner(self);
    }

    pub(crate) fn map(&mut self, key: impl FnOnce(&mut Self), value: impl FnOnce(&mut Self)) {
        self.bytes.push(MAP);
        key(self);
        value(self);
    }

    pub(crate) fn array(&mut self, length: usize, inner: impl FnOnce(&mut Self)) {
        self.bytes.push(ARRAY);
        self.bytes.extend(u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes());
        inner(self);
    }

    fn begin(&mut self, kind: u8) -> ShapeParts {
        self.bytes.push(kind);
        let count_at = self.bytes.len();
        self.bytes.extend([0, 0]);
        ShapeParts { count_at }
    }

    /// A struct with named fields; they follow by [`ShapeWriter::named`].
    pub fn begin_struct(&mut self) -> ShapeParts {
        self.begin(STRUCT)
    }

    /// An enum; its variants follow by [`ShapeWriter::named`].
    pub fn begin_enum(&mut self) -> ShapeParts {
        self.begin(ENUM)
    }

    /// A tuple, or a struct whose fields have no names; they follow by [`ShapeWriter::item`].
    pub fn begin_tuple(&mut self) -> ShapeParts {
        self.begin(TUPLE)
    }

    /// A type without parts.
    pub fn unit(&mut self) {
        self.known("unit", 0);
    }

    fn count(&mut self, parts: ShapeParts) {
        let count = &mut self.bytes[parts.count_at..parts.count_at + 2];
        let next = u16::from_le_bytes([count[0], count[1]]).saturating_add(1);
        count.copy_from_slice(&next.to_le_bytes());
    }

    /// The next field or variant.
    pub fn named(&mut self, parts: ShapeParts, name: &str, shape: impl FnOnce(&mut Self)) {
        // What is too large is thrown away at the end; types that hold each other many times would take for ever.
        if !self.is_full() {
            self.count(parts);
            self.bytes.extend((name.len() as u16).to_le_bytes());
            self.bytes.extend(name.as_bytes());
            shape(self);
        }
    }

    /// Says what the next field is where the writer of a value did not have it.
    pub fn default_of_next(&mut self, default: FieldDefault) {
        self.defaults.insert(self.bytes.len(), default);
    }

    /// The next part without a name.
    pub fn item(&mut self, parts: ShapeParts, shape: impl FnOnce(&mut Self)) {
        if !self.is_full() {
            self.count(parts);
            shape(self);
        }
    }
}

/// A shape that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Plain(Plain),
    Option(Box<Self>),
    List(Box<Self>),
    Map(Box<(Self, Self)>),
    Array(u32, Box<Self>),
    Tuple(Vec<Self>),
    Struct(Vec<ShapeField>),
    Enum(Vec<(String, Self)>),
    /// With its fingerprint.
    Opaque(u64),
}

/// A field of a struct.
#[derive(Clone, Debug)]
pub(crate) struct ShapeField {
    pub(crate) name: String,
    pub(crate) shape: Shape,
    /// Known only of this program's own types.
    default: Option<FieldDefault>,
}

impl PartialEq for ShapeField {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.shape) == (&other.name, &other.shape)
    }
}

impl Eq for ShapeField {}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(plain) => f.write_str(PLAIN[*plain as usize].0),
            Self::Option(inner) => write!(f, "an option of {inner}"),
            Self::List(item) => write!(f, "a list of {item}"),
            Self::Map(entry) => write!(f, "a map from {} to {}", entry.0, entry.1),
            Self::Array(length, item) => write!(f, "an array of {length} {item}"),
            Self::Tuple(items) => write!(f, "a tuple of {}", items.len()),
            Self::Struct(_) => f.write_str("a struct"),
            Self::Enum(_) => f.write_str("an enum"),
            Self::Opaque(fingerprint) => write!(f, "the opaque type {fingerprint:x}"),
        }
    }
}

impl Shape {
    /// The shape of one of this program's types, with the defaults of its fields.
    pub(crate) fn of<T: Schema>() -> Self {
        ShapeWriter::written::<T>().into_shape().unwrap_or(Self::Opaque(T::FINGERPRINT))
    }

    /// Nothing if it is none.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let mut from = ShapeBytes::new(bytes);
        let shape = from.shape(0)?;
        from.bytes.is_empty().then_some(shape)
    }

    /// The fields of a struct with names, each with its shape's bytes; nothing if it is none.
    pub(crate) fn fields_of(bytes: &[u8]) -> Option<Vec<(String, Vec<u8>)>> {
        let mut from = ShapeBytes::new(bytes);
        if from.take(1)? != [STRUCT] {
            return None;
        }
        let count = from.number()?;
        (0..count)
            .map(|_| {
                let name = from.name()?;
                let before = from.bytes;
                from.shape(1)?;
                Some((name, before[..before.len() - from.bytes.len()].to_vec()))
            })
            .collect()
    }
}

struct ShapeBytes<'a> {
    bytes: &'a [u8],
    /// Of all bytes, read or not.
    length: usize,
    defaults: FieldDefaults,
}

impl<'a> ShapeBytes<'a> {
    const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, length: bytes.len(), defaults: FieldDefaults::new() }
    }

    fn field(&mut self, depth: usize) -> Option<ShapeField> {
        let default = self.defaults.remove(&(self.length - self.bytes.len()));
        Some(ShapeField { name: self.name()?, shape: self.shape(depth)?, default })
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(count)?;
        self.bytes = rest;
        Some(taken)
    }

    fn number(&mut self) -> Option<u16> {
        Some(u16::from_le_bytes(self.take(2)?.try_into().ok()?))
    }

    fn name(&mut self) -> Option<String> {
        let length = self.number()?;
        String::from_utf8(self.take(length.into())?.to_vec()).ok()
    }

    fn named(&mut self, depth: usize) -> Option<Vec<(String, Shape)>> {
        let count = self.number()?;
        (0..count).map(|_| Some((self.name()?, self.shape(depth)?))).collect()
    }

    fn shape(&mut self, depth: usize) -> Option<Shape> {
        if depth > DEPTH_MAX {
            return None;
        }
        let inner = depth + 1;
        Some(match *self.take(1)?.first()? {
            OPTION => Shape::Option(self.shape(inner)?.into()),
            LIST => Shape::List(self.shape(inner)?.into()),
            MAP => Shape::Map(Box::new((self.shape(inner)?, self.shape(inner)?))),
            ARRAY => {
                let length = u32::from_le_bytes(self.take(4)?.try_into().ok()?);
                Shape::Array(length, self.shape(inner)?.into())
            }
            TUPLE => {
                let count = self.number()?;
                Shape::Tuple((0..count).map(|_| self.shape(inner)).collect::<Option<_>>()?)
            }
            STRUCT => Shape::Struct((0..self.number()?).map(|_| self.field(inner)).collect::<Option<_>>()?),
            ENUM => Shape::Enum(self.named(inner)?),
            OPAQUE => Shape::Opaque(u64::from_le_bytes(self.take(8)?.try_into().ok()?)),
            plain => Shape::Plain(PLAIN.get(usize::from(plain))?.1),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[crate::data]
    struct Inner {
        when: std::time::Duration,
        who: Option<crate::Address>,
    }

    #[crate::data]
    enum Choice {
        Nothing,
        One(u8),
        Two(u8, String),
        Named { inner: Inner },
    }

    #[crate::data]
    struct Outer {
        counts: BTreeMap<String, Vec<u64>>,
        choice: Choice,
        #[data(opaque = "v1")]
        other: (u8, i8),
        bytes: [u8; 3],
    }

    #[test]
    fn a_shape_says_what_a_type_is_made_of() {
        let bytes = ShapeWriter::of::<Outer>();
        let Some(Shape::Struct(fields)) = Shape::read(&bytes) else { panic!("{bytes:?}") };
        let fields: Vec<_> = fields.into_iter().map(|field| (field.name, field.shape)).collect();
        let names: Vec<_> = fields.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["counts", "choice", "other", "bytes"]);
        let list = Shape::List(Shape::Plain(Plain::U64).into());
        assert_eq!(fields[0].1, Shape::Map(Box::new((Shape::Plain(Plain::Text), list))));
        let Shape::Enum(variants) = &fields[1].1 else { panic!("{fields:?}") };
        let two = Shape::Tuple(vec![Shape::Plain(Plain::U8), Shape::Plain(Plain::Text)]);
        assert_eq!(
            variants[..2],
            [("Nothing".into(), Shape::Plain(Plain::Unit)), ("One".into(), Shape::Plain(Plain::U8))]
        );
        assert_eq!(variants[2], ("Two".into(), two));
        assert!(matches!(fields[2].1, Shape::Opaque(_)));
        assert_eq!(fields[3].1, Shape::Array(3, Shape::Plain(Plain::U8).into()));
        let parts = Shape::fields_of(&bytes).unwrap();
        for ((name, part), (other, field)) in parts.iter().zip(&fields) {
            assert_eq!((name, Shape::read(part).as_ref()), (other, Some(field)));
        }
    }

    #[test]
    fn what_is_no_shape_is_refused() {
        let bytes = ShapeWriter::of::<Outer>();
        for end in 0..bytes.len() {
            assert_eq!(Shape::read(&bytes[..end]), None, "cut off at {end}");
        }
        assert_eq!(Shape::read(&[&bytes[..], &[0]].concat()), None);
        assert_eq!(Shape::read(&[LIST; 1000]), None, "no type is that deep");
    }

    /// A binary tree with 2^DEPTH leaves. Its shape is written by hand, because the equivalent nested generic type takes the
    /// type checker minutes and many gigabytes.
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Doubling<const DEPTH: u32, const NAMED: bool>;

    impl<const DEPTH: u32, const NAMED: bool> Doubling<DEPTH, NAMED> {
        fn write(shape: &mut ShapeWriter, depth: u32) {
            assert!(shape.bytes.len() < 2 * SHAPE_BYTES_MAX, "the writer continues after it has reached the limit");
            if depth == 0 {
                return u8::shape(shape);
            }
            let parts = if NAMED { shape.begin_struct() } else { shape.begin_tuple() };
            for name in ["left", "right"] {
                match NAMED {
                    true => shape.named(parts, name, |shape| Self::write(shape, depth - 1)),
                    false => shape.item(parts, |shape| Self::write(shape, depth - 1)),
                }
            }
        }
    }

    impl<const DEPTH: u32, const NAMED: bool> Schema for Doubling<DEPTH, NAMED> {
        const FINGERPRINT: u64 = DEPTH as u64;

        fn shape(shape: &mut ShapeWriter) {
            Self::write(shape, DEPTH);
        }
    }

    #[test]
    fn a_shape_above_the_size_limit_becomes_opaque_without_being_written_in_full() {
        assert!(matches!(Shape::of::<Doubling<10, true>>(), Shape::Struct(_)));
        assert!(matches!(Shape::of::<Doubling<10, false>>(), Shape::Tuple(_)));
        assert_eq!(Shape::of::<Doubling<24, true>>(), Shape::Opaque(24));
        assert_eq!(Shape::of::<Doubling<24, false>>(), Shape::Opaque(24));
    }
}
