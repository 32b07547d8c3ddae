//! A parsed shape, and its bytes.
//!
//! ```text
//! 0 to 16  a `Plain`            21 n A …         a tuple
//! 17 A     an option            22 n (name A) …  a struct
//! 18 A     a list               23 n (name A) …  an enum; a variant's A is its content
//! 19 A B   a map                24 f             opaque, with its fingerprint
//! 20 n A   an array of n
//! ```
//!
//! Here `n` is a `u16`, but a `u32` for an array. A name is a `u16` and that many bytes of UTF-8, and `f` is a `u64`. All are
//! little-endian.
//!
//! Deployed workers cannot parse new tags, so later additions use reserved names that do not change the bytes of a value:
//!
//! - A unit field or variant `#names|STORED|CURRENT|FORMER…` lists the other names of the field `STORED`.
//! - A struct whose only field is `#type:NAME` is a library type, such as a UUID.
//! - The library type `odeon::Table` is a tuple of an array of no maps, which has the types of its keys and rows, and the bytes of its root.
//! - A struct whose only field is `#was-opaque:HEX` also reads the values of that opaque type.

use std::fmt;

/// The maximum nesting of types.
const DEPTH_MAX: usize = 64;

/// The first bytes of shapes, and the reserved names.
#[expect(missing_docs, reason = "the documentation of the module `tree` lists them")]
pub mod tag {
    pub const OPTION: u8 = 17;
    pub const LIST: u8 = 18;
    pub const MAP: u8 = 19;
    pub const ARRAY: u8 = 20;
    pub const TUPLE: u8 = 21;
    pub const STRUCT: u8 = 22;
    pub const ENUM: u8 = 23;
    pub const OPAQUE: u8 = 24;

    pub const NAMES: &str = "#names|";
    pub const LIBRARY: &str = "#type:";
    pub const TABLE: &str = "odeon::Table";
    pub const WAS_OPAQUE: &str = "#was-opaque:";
}

/// A type without parts. Its discriminant is its byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the Rust types of the same names")]
pub enum Plain {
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
    /// JSON as a string.
    Json,
}

/// Every plain type at its discriminant, with the name from which its fingerprint is computed.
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

impl Plain {
    /// Returns the type with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        PLAIN.iter().find(|(known, _)| *known == name).map(|(_, plain)| *plain)
    }
}

impl fmt::Display for Plain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PLAIN[*self as usize].0)
    }
}

/// The schema of a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A type without parts.
    Plain(Plain),
    /// An option.
    Option(Box<Self>),
    /// A sequence or a set.
    List(Box<Self>),
    /// A map, with its key and value.
    Map(Box<(Self, Self)>),
    /// An array, with its length.
    Array(u32, Box<Self>),
    /// A tuple.
    Tuple(Vec<Self>),
    /// A struct with named fields.
    Struct(Vec<ShapeField>),
    /// An enum.
    Enum(Vec<ShapeField>),
    /// A type that is known only by its fingerprint.
    Opaque(u64),
    /// A library type with its name. It is never converted to another type.
    Library(String, Box<Self>),
    /// A type that was opaque before, with that fingerprint.
    WasOpaque(u64, Box<Self>),
}

/// A field of a struct, or a variant of an enum.
#[derive(Clone, Debug)]
pub struct ShapeField {
    /// The name under which it is stored. After a rename this is its oldest name, so that every version of the program finds it.
    pub name: String,
    /// Its name in the code, and then its other former names. Empty if `name` is its only name.
    pub aliases: Vec<String>,
    /// Its type.
    pub shape: Shape,
    /// Its value if the writer did not have it. This is not part of the bytes.
    pub default: Option<FieldDefault>,
    /// The position of its name in the bytes from which it was parsed.
    pub offset: usize,
}

/// The value of a field that the writer did not have.
#[derive(Clone, Copy, Debug)]
pub enum FieldDefault {
    /// `#[serde(default)]` provides it.
    Declared,
    /// Returns the bytes of its type's `Default`, if the type has one.
    OfType(fn() -> Option<Vec<u8>>),
}

impl ShapeField {
    /// Creates a field with one name and no default.
    #[must_use]
    pub fn new(name: impl Into<String>, shape: Shape) -> Self {
        Self { name: name.into(), aliases: Vec::new(), shape, default: None, offset: 0 }
    }

    /// Returns its name in the code.
    #[must_use]
    pub fn current_name(&self) -> &str {
        self.aliases.first().unwrap_or(&self.name)
    }
}

/// Aliases and defaults do not affect the bytes of a value, so they are not compared.
impl PartialEq for ShapeField {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.shape) == (&other.name, &other.shape)
    }
}

impl Eq for ShapeField {}

/// Returns the reserved name that lists the aliases of a field.
pub(super) fn names_entry(name: &str, aliases: &[String]) -> String {
    format!("{}{name}|{}", tag::NAMES, aliases.join("|"))
}

/// Returns the field and the aliases that a reserved name lists.
pub(super) fn parse_names_entry(entry: &str) -> Option<(&str, Vec<String>)> {
    let (name, aliases) = entry.strip_prefix(tag::NAMES)?.split_once('|')?;
    Some((name, aliases.split('|').map(str::to_owned).collect()))
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(plain) => plain.fmt(f),
            Self::Option(inner) => write!(f, "an option of {inner}"),
            Self::List(item) => write!(f, "a list of {item}"),
            Self::Map(entry) => write!(f, "a map from {} to {}", entry.0, entry.1),
            Self::Array(length, item) => write!(f, "an array of {length} {item}"),
            Self::Tuple(items) => write!(f, "a tuple of {}", items.len()),
            Self::Struct(_) => f.write_str("a struct"),
            Self::Enum(_) => f.write_str("an enum"),
            Self::Opaque(fingerprint) => write!(f, "the opaque type {fingerprint:x}"),
            Self::Library(name, _) => f.write_str(name),
            Self::WasOpaque(_, inner) => inner.fmt(f),
        }
    }
}

impl Shape {
    /// Parses a shape whose fields have no defaults. Returns `None` if the bytes are not a shape.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        Self::read_with_defaults(bytes, &mut |_| None)
    }

    /// Parses a shape. `default_at` gets the offset of each field's name, and returns the field's default.
    pub fn read_with_defaults(bytes: &[u8], default_at: &mut dyn FnMut(usize) -> Option<FieldDefault>) -> Option<Self> {
        let mut parser = Parser { rest: bytes, length: bytes.len(), default_at };
        parser.shape(0).filter(|_| parser.rest.is_empty())
    }

    /// Returns the bytes that [`Self::read`] parses.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Plain(plain) => out.push(*plain as u8),
            Self::Option(inner) | Self::List(inner) => {
                out.push(if matches!(self, Self::Option(_)) { tag::OPTION } else { tag::LIST });
                inner.write(out);
            }
            Self::Map(entry) => {
                out.push(tag::MAP);
                entry.0.write(out);
                entry.1.write(out);
            }
            Self::Array(length, item) => {
                out.push(tag::ARRAY);
                out.extend(length.to_le_bytes());
                item.write(out);
            }
            Self::Tuple(items) => {
                write_head(out, tag::TUPLE, items.len());
                items.iter().for_each(|item| item.write(out));
            }
            Self::Struct(fields) => write_fields(out, tag::STRUCT, fields),
            Self::Enum(variants) => write_fields(out, tag::ENUM, variants),
            Self::Opaque(fingerprint) => {
                out.push(tag::OPAQUE);
                out.extend(fingerprint.to_le_bytes());
            }
            Self::Library(name, inner) => {
                write_head(out, tag::STRUCT, 1);
                write_field(out, &format!("{}{name}", tag::LIBRARY), inner);
            }
            Self::WasOpaque(fingerprint, inner) => {
                write_head(out, tag::STRUCT, 1);
                write_field(out, &format!("{}{fingerprint:x}", tag::WAS_OPAQUE), inner);
            }
        }
    }

    /// Returns the shape without aliases, so that every field has only its stored name.
    #[must_use]
    pub fn without_aliases(&self) -> Self {
        let mut shape = self.clone();
        shape.edit_fields(|field| field.aliases.clear());
        shape
    }

    /// Returns whether two shapes differ only in which of two fields has reused a name. They then have the same fingerprint.
    #[must_use]
    pub fn is_mistaken_for(&self, other: &Self) -> bool {
        let [mut one, mut two] = [self.clone(), other.clone()];
        [&mut one, &mut two]
            .into_iter()
            .for_each(|shape| shape.edit_fields(|field| field.name = field.name.replace("#2", "")));
        self != other && one == two && self.to_bytes().len() == other.to_bytes().len()
    }

    fn edit_fields(&mut self, edit: fn(&mut ShapeField)) {
        match self {
            Self::Plain(_) | Self::Opaque(_) | Self::Library(..) => {}
            Self::Option(inner) | Self::List(inner) | Self::Array(_, inner) | Self::WasOpaque(_, inner) => {
                inner.edit_fields(edit)
            }
            Self::Map(entry) => [&mut entry.0, &mut entry.1].into_iter().for_each(|shape| shape.edit_fields(edit)),
            Self::Tuple(items) => items.iter_mut().for_each(|shape| shape.edit_fields(edit)),
            Self::Struct(fields) | Self::Enum(fields) => fields.iter_mut().for_each(|field| {
                edit(field);
                field.shape.edit_fields(edit);
            }),
        }
    }

    /// Returns the fields of a struct. A unit struct has none.
    #[must_use]
    pub fn fields(&self) -> Option<&[ShapeField]> {
        match self {
            Self::Struct(fields) => Some(fields),
            Self::Plain(Plain::Unit) => Some(&[]),
            _ => None,
        }
    }

    /// Returns the types of the keys and the rows, if this is a table.
    #[must_use]
    pub fn table(&self) -> Option<&(Self, Self)> {
        if let Self::Library(name, inner) = self
            && name == tag::TABLE
            && let Self::Tuple(parts) = &**inner
            && let [Self::Array(0, map), _] = &parts[..]
            && let Self::Map(entry) = &**map
        {
            return Some(entry);
        }
        None
    }

    /// Returns whether this is a table, or contains one.
    #[must_use]
    pub fn has_table(&self) -> bool {
        self.contains(|shape| shape.table().is_some())
    }

    /// Returns whether only the type itself can tell where a value ends.
    #[must_use]
    pub fn has_opaque(&self) -> bool {
        self.contains(|shape| matches!(shape, Self::Opaque(_)))
    }

    fn contains(&self, is_wanted: fn(&Self) -> bool) -> bool {
        let within = |part: &Self| part.contains(is_wanted);
        match self {
            _ if is_wanted(self) => true,
            Self::Plain(_) | Self::Opaque(_) => false,
            Self::Option(inner) | Self::List(inner) | Self::Array(_, inner) => within(inner),
            Self::Library(_, inner) | Self::WasOpaque(_, inner) => within(inner),
            Self::Map(entry) => within(&entry.0) || within(&entry.1),
            Self::Tuple(items) => items.iter().any(within),
            Self::Struct(fields) | Self::Enum(fields) => fields.iter().any(|field| within(&field.shape)),
        }
    }

    /// Returns whether its values take no bytes.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Plain(Plain::Unit) | Self::Array(0, _) => true,
            Self::Array(_, inner) | Self::Library(_, inner) | Self::WasOpaque(_, inner) => inner.is_empty(),
            Self::Tuple(items) => items.iter().all(Self::is_empty),
            Self::Struct(fields) => fields.iter().all(|field| field.shape.is_empty()),
            _ => false,
        }
    }
}

fn write_head(out: &mut Vec<u8>, tag: u8, count: usize) {
    out.push(tag);
    out.extend((count as u16).to_le_bytes());
}

fn write_field(out: &mut Vec<u8>, name: &str, shape: &Shape) {
    out.extend((name.len() as u16).to_le_bytes());
    out.extend(name.as_bytes());
    shape.write(out);
}

fn write_fields(out: &mut Vec<u8>, tag: u8, fields: &[ShapeField]) {
    let renamed = || fields.iter().filter(|field| !field.aliases.is_empty());
    write_head(out, tag, fields.len() + renamed().count());
    fields.iter().for_each(|field| write_field(out, &field.name, &field.shape));
    renamed().for_each(|field| write_field(out, &names_entry(&field.name, &field.aliases), &Shape::Plain(Plain::Unit)));
}

struct Parser<'a> {
    rest: &'a [u8],
    length: usize,
    default_at: &'a mut dyn FnMut(usize) -> Option<FieldDefault>,
}

impl<'a> Parser<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count)?;
        self.rest = rest;
        Some(taken)
    }

    fn count(&mut self) -> Option<u16> {
        Some(u16::from_le_bytes(self.take(2)?.try_into().ok()?))
    }

    fn fields(&mut self, depth: usize) -> Option<Vec<ShapeField>> {
        let mut fields = Vec::<ShapeField>::new();
        for _ in 0..self.count()? {
            let offset = self.length - self.rest.len();
            let default = (self.default_at)(offset);
            let length = self.count()?;
            let name = str::from_utf8(self.take(length.into())?).ok()?;
            let shape = self.shape(depth)?;
            match parse_names_entry(name).filter(|_| shape == Shape::Plain(Plain::Unit)) {
                Some((name, aliases)) => {
                    if let Some(field) = fields.iter_mut().find(|field| field.name == name) {
                        field.aliases = aliases;
                    }
                }
                None => fields.push(ShapeField { default, offset, ..ShapeField::new(name, shape) }),
            }
        }
        Some(fields)
    }

    fn shape(&mut self, depth: usize) -> Option<Shape> {
        if depth > DEPTH_MAX {
            return None;
        }
        let inner = depth + 1;
        Some(match *self.take(1)?.first()? {
            tag::OPTION => Shape::Option(self.shape(inner)?.into()),
            tag::LIST => Shape::List(self.shape(inner)?.into()),
            tag::MAP => Shape::Map(Box::new((self.shape(inner)?, self.shape(inner)?))),
            tag::ARRAY => {
                let length = u32::from_le_bytes(self.take(4)?.try_into().ok()?);
                Shape::Array(length, self.shape(inner)?.into())
            }
            tag::TUPLE => Shape::Tuple((0..self.count()?).map(|_| self.shape(inner)).collect::<Option<_>>()?),
            tag::STRUCT => struct_or_marker(self.fields(inner)?),
            tag::ENUM => Shape::Enum(self.fields(inner)?),
            tag::OPAQUE => Shape::Opaque(u64::from_le_bytes(self.take(8)?.try_into().ok()?)),
            plain => Shape::Plain(PLAIN.get(usize::from(plain))?.1),
        })
    }
}

fn struct_or_marker(fields: Vec<ShapeField>) -> Shape {
    if let [ShapeField { name, shape, .. }] = &fields[..] {
        if let Some(library) = name.strip_prefix(tag::LIBRARY) {
            return Shape::Library(library.to_owned(), shape.clone().into());
        }
        if let Some(Ok(fingerprint)) = name.strip_prefix(tag::WAS_OPAQUE).map(|hex| u64::from_str_radix(hex, 16)) {
            return Shape::WasOpaque(fingerprint, shape.clone().into());
        }
    }
    Shape::Struct(fields)
}
