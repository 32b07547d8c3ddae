//! The description of a type. Its schema and fingerprint are those that `#[data]` gives the equivalent Rust type.

use crate::data::{
    schema::{Fingerprint, Schema},
    shape::{FieldDefault, Plain, ShapeWriter},
};
use odeon_protocol::{
    Address, ExitCause,
    shape::{TextFormat, details::SET},
    stream::STREAM_FINGERPRINT,
};
use std::time::{Duration, SystemTime};

const UUID: &str = "uuid::Uuid";

/// A type that is known at run time. Unlike a shape, it also determines the JSON form of its values.
#[derive(Debug)]
pub enum Type {
    /// A type without parts.
    Plain(Plain),
    /// A type without parts, and the [mark](odeon_protocol::shape::details) that lists the values which its reader accepts.
    Restricted(Plain, &'static str),
    /// A `String` that its reader parses.
    Parsed(TextFormat),
    /// An `ActorRef`.
    Reference,
    /// A `ReplyStream` of these items. Its value is the address of its source.
    Stream(Box<Self>),
    /// A library's type with this name, which is stored as a string.
    Library(&'static str),
    /// A `Duration`.
    Duration,
    /// A `SystemTime`.
    Time,
    /// A `uuid::Uuid`.
    Uuid,
    /// An `ExitCause`.
    ExitCause,
    /// An `Option`.
    Option(Box<Self>),
    /// A `Vec`.
    List(Box<Self>),
    /// A `Vec` of whose equal items its reader keeps one.
    Set(Box<Self>),
    /// A map, with its key and value.
    Map(Box<(Self, Self)>),
    /// A table, with its key and row. Its value is the bytes of its root.
    Table(Box<(Self, Self)>),
    /// A tuple.
    Tuple(Vec<Self>),
    /// A struct. Without fields it is a unit struct.
    Struct(Fields),
    /// An enum. The type of each variant is a [`Self::Struct`].
    Enum(Fields),
    /// An enum whose variants can have any type, and have no tag in JSON.
    Untagged(Fields),
}

/// A field of a struct, or a variant of an enum.
#[derive(Debug)]
pub struct Field {
    /// Its name in the code.
    pub name: &'static str,
    /// Its former names, oldest first.
    pub former_names: Vec<&'static str>,
    /// Its type.
    pub ty: Type,
    /// The bytes of its declared default.
    pub default: Option<Vec<u8>>,
    /// Whether that default may differ from run to run, as a random id does.
    pub is_default_computed: bool,
    /// Computes that default again for each value of an earlier version that lacks the field.
    pub default_factory: Option<Box<dyn DefaultFactory>>,
    /// Whether an older value without it is unreadable. Otherwise it gets the default of its type, such as 0.
    pub is_required: bool,
    /// Another name that JSON input may use.
    pub alias: Option<String>,
    /// Whether only an export shows it.
    pub is_hidden: bool,
    /// Whether it is an option that JSON leaves out if it is empty.
    pub is_omittable: bool,
}

/// Computes the default of a field.
pub trait DefaultFactory: std::fmt::Debug + Send + Sync {
    /// Returns a new default as postcard of the field's type.
    fn compute(&self) -> Result<Vec<u8>, String>;
}

/// The fields of a struct, or the variants of an enum.
#[derive(Debug)]
pub struct Fields {
    pub(super) list: Vec<Field>,
    /// Serde needs the names in this form.
    pub(super) names: &'static [&'static str],
    pub(super) foreign: Option<Box<dyn super::ForeignJson>>,
}

impl FromIterator<Field> for Fields {
    fn from_iter<I: IntoIterator<Item = Field>>(fields: I) -> Self {
        let list = Vec::from_iter(fields);
        Self { names: list.iter().map(|field| field.name).collect::<Vec<_>>().leak(), list, foreign: None }
    }
}

impl Field {
    pub(super) fn stored_name(&self) -> &'static str {
        self.former_names.first().unwrap_or(&self.name)
    }
}

impl Type {
    pub(crate) fn is_unit(&self) -> bool {
        matches!(self, Self::Plain(Plain::Unit)) || matches!(self, Self::Struct(fields) if fields.list.is_empty())
    }

    pub(super) fn fingerprint(&self) -> u64 {
        self.fingerprint_as("struct")
    }

    fn fingerprint_as(&self, struct_kind: &str) -> u64 {
        let unnamed = |kind, parts: &[&Self]| {
            parts.iter().fold(Fingerprint::new(kind), |sum, part| sum.part("", part.fingerprint())).finish()
        };
        let named = |kind, fields: &Fields, inner| {
            let add = |sum: Fingerprint, field: &Field| sum.part(field.stored_name(), field.ty.fingerprint_as(inner));
            fields.list.iter().fold(Fingerprint::new(kind), add).finish()
        };
        match self {
            Self::Plain(plain) | Self::Restricted(plain, _) => Fingerprint::leaf(&plain.to_string()),
            Self::Parsed(_) => String::FINGERPRINT,
            Self::Reference => Fingerprint::leaf("odeon reference"),
            Self::Stream(_) => STREAM_FINGERPRINT,
            Self::Library(name) => Fingerprint::leaf(name),
            Self::Duration => Duration::FINGERPRINT,
            Self::Time => SystemTime::FINGERPRINT,
            Self::Uuid => Fingerprint::leaf(UUID),
            Self::ExitCause => ExitCause::FINGERPRINT,
            Self::Option(inner) => unnamed("option", &[inner]),
            Self::List(item) | Self::Set(item) => unnamed("seq", &[item]),
            Self::Map(entry) => unnamed("map", &[&entry.0, &entry.1]),
            Self::Table(entry) => Fingerprint::table(entry.0.fingerprint(), entry.1.fingerprint()),
            Self::Tuple(items) => unnamed("tuple", &Vec::from_iter(items)),
            Self::Struct(fields) => named(struct_kind, fields, "struct"),
            Self::Enum(variants) | Self::Untagged(variants) => named("enum", variants, "variant"),
        }
    }

    pub(super) fn write_shape(&self, shape: &mut ShapeWriter) {
        match self {
            _ if self.is_unit() => shape.unit(),
            Self::Plain(plain) => shape.known(&plain.to_string(), 0),
            Self::Restricted(plain, mark) => shape.marked(mark).known(&plain.to_string(), 0),
            Self::Reference => Address::shape(shape),
            Self::Stream(item) => {
                shape.stream(ShapeWriter::written_by(item.fingerprint(), &|shape| item.write_shape(shape)))
            }
            Self::Library(name) => shape.library(name, String::shape),
            Self::Duration => Duration::shape(shape),
            Self::Time => SystemTime::shape(shape),
            Self::ExitCause => ExitCause::shape(shape),
            Self::Uuid => shape.library(UUID, Vec::<u8>::shape),
            Self::Parsed(format) => String::shape(shape.marked(format.name())),
            Self::Set(item) => shape.marked(SET).list(|shape| item.write_shape(shape)),
            Self::Option(inner) => shape.option(|shape| inner.write_shape(shape)),
            Self::List(item) => shape.list(|shape| item.write_shape(shape)),
            Self::Map(entry) => shape.map(|shape| entry.0.write_shape(shape), |shape| entry.1.write_shape(shape)),
            Self::Table(entry) => shape.table(|shape| entry.0.write_shape(shape), |shape| entry.1.write_shape(shape)),
            Self::Tuple(items) => {
                let parts = shape.begin_tuple();
                items.iter().for_each(|item| shape.item(parts, |shape| item.write_shape(shape)));
            }
            Self::Struct(fields) => fields.write_shape(shape, true),
            Self::Enum(variants) | Self::Untagged(variants) => variants.write_shape(shape, false),
        }
    }

    /// Returns the value of a field that an older build did not have, and that declares no default.
    fn default(&self) -> fn() -> Option<Vec<u8>> {
        match self {
            _ if self.is_unit() => || Some(Vec::new()),
            Self::Plain(Plain::F32) => || Some(vec![0; 4]),
            Self::Plain(Plain::F64) => || Some(vec![0; 8]),
            Self::Plain(Plain::Json) => || Some(b"\x04null".to_vec()),
            Self::Plain(Plain::Char) => || Some(vec![1, 0]),
            Self::Plain(_) | Self::Parsed(_) | Self::Option(_) | Self::List(_) | Self::Set(_) | Self::Map(_) => {
                || Some(vec![0])
            }
            Self::Duration => || Some(vec![0; 2]),
            _ => || None,
        }
    }
}

impl Fields {
    fn write_shape(&self, shape: &mut ShapeWriter, is_struct: bool) {
        let parts = if is_struct { shape.begin_struct() } else { shape.begin_enum() };
        for field in &self.list {
            if is_struct {
                let of_type = FieldDefault::OfType(if field.is_required { || None } else { field.ty.default() });
                shape.default_of_next(if field.default.is_some() { FieldDefault::Declared } else { of_type });
            }
            shape.named(parts, field.stored_name(), |shape| field.ty.write_shape(shape));
        }
        for field in &self.list {
            if let Some((oldest, later)) = field.former_names.split_first() {
                shape.names(parts, &[&[*oldest, field.name], later].concat());
            }
        }
    }
}
