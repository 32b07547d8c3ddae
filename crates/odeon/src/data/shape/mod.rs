//! Describes the schemas (shapes) of this program's types, and reads values that other builds wrote.
//!
//! [`odeon_protocol::shape`] defines the format.

pub(crate) mod args;
#[cfg(test)]
mod json_tests;
#[cfg(test)]
mod versions;
pub(crate) mod written;

pub use odeon_protocol::shape::FieldDefault;
pub(crate) use odeon_protocol::shape::{Conversion, Plain, Shape, ShapeField};
pub(crate) use written::{WrittenAs, WrittenShape};

use crate::data::schema::Schema;
use odeon_protocol::{
    deployment::{DescribedShape, ValueDetails, ValueRole},
    limits::SHAPE_BYTES_MAX,
    shape::{
        NamedShape,
        json_schema::{self, FieldNote, FieldNotes},
        tag,
    },
    stream::STREAM_FINGERPRINT,
};
use std::collections::BTreeMap;

/// Builds the description of a type's schema (its shape), which lets other versions of the type read its values.
///
/// The `Schema` implementations that `#[data]` and `#[message]` generate use this type. You need it only for a manual implementation.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct ShapeWriter {
    bytes: Vec<u8>,
    /// The field defaults, keyed by the offset of the field's name. They are used when reading and are not part of `bytes`.
    defaults: FieldDefaults,
    notes: FieldNotes,
    /// The [marks](odeon_protocol::shape::details) by the offsets of their types. They are not part of `bytes` either.
    marks: BTreeMap<usize, &'static str>,
    /// The items of a stream, whose own shape does not depend on them.
    item: Option<DescribedShape>,
}

type FieldDefaults = BTreeMap<usize, FieldDefault>;

/// A handle to a struct, tuple or enum whose fields or variants are being written.
#[derive(Clone, Copy, Debug)]
pub struct ShapeParts {
    /// The offset at which the number of parts is stored.
    count_at: usize,
}

impl ShapeWriter {
    /// Returns the encoded shape of `T`.
    pub(crate) fn of<T: Schema>() -> Vec<u8> {
        Self::written::<T>().bytes
    }

    /// Returns the encoded shape of `T` together with its fingerprint.
    pub(crate) fn named_shape<T: Schema>() -> NamedShape {
        NamedShape { fingerprint: T::FINGERPRINT, shape: Self::of::<T>() }
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Returns `None` if the shape is too deep.
    pub(crate) fn into_shape(self) -> Option<Shape> {
        Shape::read_with_defaults(&self.bytes, &mut |offset| self.defaults.get(&offset).copied())
    }

    /// Describes a misspelled field in JSON that the type has accepted.
    pub(crate) fn into_misspelling(mut self, json: &[u8]) -> Option<String> {
        let notes = std::mem::take(&mut self.notes);
        odeon_protocol::shape::find_misspelling(&self.into_shape()?, &notes, &serde_json::from_slice(json).ok()?)
    }

    /// Returns the JSON Schema of the type.
    pub(crate) fn into_json_schema(mut self) -> serde_json::Value {
        self.insert_marks();
        let notes = std::mem::take(&mut self.notes);
        json_schema::schema(&self.into_shape().unwrap_or(Shape::Opaque(0)), &notes)
    }

    /// Returns the shape of one of this program's types, with the defaults of its fields.
    pub(crate) fn parsed<T: Schema>() -> Shape {
        Self::written::<T>().into_shape().unwrap_or(Shape::Opaque(T::FINGERPRINT))
    }

    /// Returns the shape with what an agent has to know about its defaults.
    pub(crate) fn into_described(self) -> DescribedShape {
        let offsets = |is: fn(&FieldDefault) -> bool| {
            self.defaults.iter().filter(|(_, default)| is(default)).map(|(offset, _)| *offset).collect()
        };
        let declared = offsets(|default| matches!(default, FieldDefault::Declared));
        let of_type = offsets(|default| matches!(default, FieldDefault::OfType(bytes) if bytes().is_some()));
        DescribedShape { bytes: self.bytes, declared, of_type }
    }

    /// Writes a stream of these items.
    pub(crate) fn stream(&mut self, item: Self) {
        self.known("odeon stream", STREAM_FINGERPRINT);
        self.item = Some(item.into_described());
    }

    /// Returns the items if the type is a stream.
    pub(crate) fn into_stream_item(self) -> Option<DescribedShape> {
        self.item
    }

    /// Returns the shape with its marks.
    pub(crate) fn into_details(mut self, role: ValueRole) -> ValueDetails {
        self.insert_marks();
        ValueDetails { role, shape: self.into_described(), defaults: BTreeMap::new() }
    }

    /// Returns the parsed shape with its marks, or `None` if it is too deep.
    pub(crate) fn into_marked_shape(mut self) -> Option<Shape> {
        self.insert_marks();
        Shape::read(&self.bytes)
    }

    fn insert_marks(&mut self) {
        while let Some((at, mark)) = self.marks.pop_last() {
            let mut wrapper = Self::default();
            wrapper.library(mark, |_| {});
            let later = self.defaults.split_off(&at).into_iter();
            self.defaults.extend(later.map(|(offset, default)| (offset + wrapper.bytes.len(), default)));
            let later = self.notes.split_off(&at).into_iter();
            self.notes.extend(later.map(|(offset, note)| (offset + wrapper.bytes.len(), note)));
            self.bytes.splice(at..at, wrapper.bytes);
        }
    }

    /// Marks the next type, because it does not keep every value of its shape.
    pub(crate) fn marked(&mut self, mark: &'static str) -> &mut Self {
        self.marks.insert(self.bytes.len(), mark);
        self
    }

    /// Writes a library's type, which is stored as `inner`.
    pub(crate) fn library(&mut self, name: &str, inner: impl FnOnce(&mut Self)) {
        let parts = self.begin_struct();
        self.named(parts, &format!("{}{name}", tag::LIBRARY), inner);
    }

    pub(crate) fn written<T: Schema>() -> Self {
        // All function pointers share one vtable, whereas each function item would get its own.
        let write: fn(&mut Self) = T::shape;
        Self::written_by(T::FINGERPRINT, &write)
    }

    pub(crate) fn written_by(fingerprint: u64, write: &dyn Fn(&mut Self)) -> Self {
        let mut shape = Self::default();
        write(&mut shape);
        if shape.is_full() {
            shape.bytes.clear();
            shape.marks.clear();
            shape.opaque(fingerprint);
        }
        shape
    }

    fn is_full(&self) -> bool {
        self.bytes.len() > SHAPE_BYTES_MAX
    }

    /// Writes an opaque type, which is identified only by its fingerprint.
    pub fn opaque(&mut self, fingerprint: u64) {
        self.bytes.push(tag::OPAQUE);
        self.bytes.extend(fingerprint.to_le_bytes());
    }

    /// Writes a standard library type, identified by the name from which its fingerprint is computed.
    pub(crate) fn known(&mut self, name: &str, fingerprint: u64) {
        if let Some(plain) = Plain::named(name) {
            return self.bytes.push(plain as u8);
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
        self.bytes.push(tag::OPTION);
        inner(self);
    }

    pub(crate) fn list(&mut self, inner: impl FnOnce(&mut Self)) {
        self.bytes.push(tag::LIST);
        inner(self);
    }

    pub(crate) fn map(&mut self, key: impl FnOnce(&mut Self), value: impl FnOnce(&mut Self)) {
        self.bytes.push(tag::MAP);
        key(self);
        value(self);
    }

    pub(crate) fn table(&mut self, key: impl FnOnce(&mut Self), row: impl FnOnce(&mut Self)) {
        self.library(tag::TABLE, |shape| {
            let parts = shape.begin_tuple();
            shape.item(parts, |shape| shape.array(0, |shape| shape.map(key, row)));
            shape.item(parts, Vec::<u8>::shape);
        });
    }

    pub(crate) fn array(&mut self, length: usize, inner: impl FnOnce(&mut Self)) {
        self.bytes.push(tag::ARRAY);
        self.bytes.extend(u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes());
        inner(self);
    }

    fn begin(&mut self, kind: u8) -> ShapeParts {
        self.bytes.push(kind);
        let count_at = self.bytes.len();
        self.bytes.extend([0, 0]);
        ShapeParts { count_at }
    }

    /// Begins a struct with named fields. Add the fields with [`ShapeWriter::named`].
    pub fn begin_struct(&mut self) -> ShapeParts {
        self.begin(tag::STRUCT)
    }

    /// Begins an enum. Add the variants with [`ShapeWriter::named`].
    pub fn begin_enum(&mut self) -> ShapeParts {
        self.begin(tag::ENUM)
    }

    /// Begins a tuple or a tuple struct. Add the fields with [`ShapeWriter::item`].
    pub fn begin_tuple(&mut self) -> ShapeParts {
        self.begin(tag::TUPLE)
    }

    /// Writes a type that has no fields.
    pub fn unit(&mut self) {
        self.known("unit", 0);
    }

    fn count(&mut self, parts: ShapeParts) {
        let count = &mut self.bytes[parts.count_at..parts.count_at + 2];
        let next = u16::from_le_bytes([count[0], count[1]]).saturating_add(1);
        count.copy_from_slice(&next.to_le_bytes());
    }

    /// Adds a named field or variant to `parts`. The `shape` closure writes its type.
    pub fn named(&mut self, parts: ShapeParts, name: &str, shape: impl FnOnce(&mut Self)) {
        if self.begin_named(parts, name) {
            shape(self);
        }
    }

    /// Writes the name of a field or variant, and returns whether its type has to follow.
    fn begin_named(&mut self, parts: ShapeParts, name: &str) -> bool {
        // An oversized shape is discarded anyway. Stop early, because repeatedly nested types would take too long to write.
        if self.is_full() {
            return false;
        }
        self.count(parts);
        self.bytes.extend((name.len() as u16).to_le_bytes());
        self.bytes.extend(name.as_bytes());
        true
    }

    /// Lists the other names of a field or variant, after the last one of the type. The first name is the one that was given to
    /// [`ShapeWriter::named`], and the second is its name in the code.
    #[doc(hidden)]
    pub fn names(&mut self, parts: ShapeParts, names: &[&str]) {
        self.named(parts, &format!("{}{}", tag::NAMES, names.join("|")), Self::unit);
    }

    /// Writes a type that also reads the values of the opaque type with this fingerprint.
    #[doc(hidden)]
    pub fn was_opaque(&mut self, fingerprint: u64, shape: impl FnOnce(&mut Self)) {
        let parts = self.begin_struct();
        self.named(parts, &format!("{}{fingerprint:x}", tag::WAS_OPAQUE), shape);
    }

    /// Sets the default for the next field. It is used when a value was written by a version that did not have the field.
    pub fn default_of_next(&mut self, default: FieldDefault) {
        self.defaults.insert(self.bytes.len(), default);
    }

    /// Sets the name in JSON and the doc comment of the next field or variant.
    #[doc(hidden)]
    pub fn note_of_next(&mut self, json_name: &'static str, doc: &'static str) {
        self.notes.insert(self.bytes.len(), FieldNote { json_name, doc });
    }

    /// Adds an unnamed field to `parts`. The `shape` closure writes its type.
    pub fn item(&mut self, parts: ShapeParts, shape: impl FnOnce(&mut Self)) {
        if !self.is_full() {
            self.count(parts);
            shape(self);
        }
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
        #[data(was = "bytes")]
        octets: [u8; 3],
    }

    #[test]
    fn a_shape_describes_the_fields_of_its_type() {
        let bytes = ShapeWriter::of::<Outer>();
        let Some(Shape::Struct(fields)) = Shape::read(&bytes) else { panic!("{bytes:?}") };
        let fields: Vec<_> = fields.into_iter().map(|field| (field.name, field.shape)).collect();
        let names: Vec<_> = fields.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["counts", "choice", "other", "bytes"]);
        let list = Shape::List(Shape::Plain(Plain::U64).into());
        assert_eq!(fields[0].1, Shape::Map(Box::new((Shape::Plain(Plain::Text), list))));
        let Shape::Enum(variants) = &fields[1].1 else { panic!("{fields:?}") };
        let variants: Vec<_> = variants.iter().map(|variant| (variant.name.clone(), variant.shape.clone())).collect();
        let two = Shape::Tuple(vec![Shape::Plain(Plain::U8), Shape::Plain(Plain::Text)]);
        assert_eq!(
            variants[..2],
            [("Nothing".into(), Shape::Plain(Plain::Unit)), ("One".into(), Shape::Plain(Plain::U8))]
        );
        assert_eq!(variants[2], ("Two".into(), two));
        assert!(matches!(fields[2].1, Shape::Opaque(_)));
        assert_eq!(fields[3].1, Shape::Array(3, Shape::Plain(Plain::U8).into()));
        assert_eq!(Shape::read(&bytes).map(|shape| shape.to_bytes()), Some(bytes));
    }

    #[test]
    fn an_invalid_shape_is_refused() {
        let bytes = ShapeWriter::of::<Outer>();
        for end in 0..bytes.len() {
            assert_eq!(Shape::read(&bytes[..end]), None, "cut off at {end}");
        }
        assert_eq!(Shape::read(&[&bytes[..], &[0]].concat()), None);
        assert_eq!(Shape::read(&[tag::LIST; 1000]), None, "no type is that deep");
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
        assert!(matches!(ShapeWriter::parsed::<Doubling<10, true>>(), Shape::Struct(_)));
        assert!(matches!(ShapeWriter::parsed::<Doubling<10, false>>(), Shape::Tuple(_)));
        assert_eq!(ShapeWriter::parsed::<Doubling<24, true>>(), Shape::Opaque(24));
        assert_eq!(ShapeWriter::parsed::<Doubling<24, false>>(), Shape::Opaque(24));
    }
}
