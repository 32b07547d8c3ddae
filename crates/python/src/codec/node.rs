//! The Python side of a type, parsed from an `odeon._hints.Description`.

use crate::definition::leak_all;
use odeon::dynamic::{Field, Plain, TextFormat, Type};
use pyo3::{exceptions::PyValueError, prelude::*, types::PyString};
use std::fmt::Display;

pub(super) enum Node {
    Plain(Plain),
    Bytes,
    Reference,
    ExitCause,
    Option(Box<Self>),
    List(Box<Self>),
    /// A list whose items are sorted by their bytes, so that equal sets have equal bytes in every process.
    Set(Box<Self>),
    Map(Box<(Self, Self)>),
    Tuple(Vec<Self>),
    Record(Record),
    /// The members of an `Enum`, or the strings of a `Literal`.
    Choice(Vec<Py<PyAny>>),
    Union(Vec<Record>),
    /// A union of any types. `choose` returns the index of a value's variant.
    Untagged {
        variants: Vec<Self>,
        choose: Py<PyAny>,
    },
    /// An option whose absence is this object, because `None` may be one of its values.
    Omittable(Box<Self>, Py<PyAny>),
    /// A type that Python functions convert from and to a simpler one.
    Converted {
        inner: Box<Self>,
        simplify: Py<PyAny>,
        restore: Py<PyAny>,
        loaded: Option<Loaded>,
        is_json: bool,
    },
}

/// An object with attributes.
pub(super) struct Record {
    pub(super) class: Py<PyAny>,
    /// Returns an object without attributes.
    pub(super) blank: Py<PyAny>,
    /// Replaces `setattr`, for a frozen class.
    pub(super) setter: Option<Py<PyAny>>,
    pub(super) fields: Vec<(Py<PyString>, Node)>,
    pub(super) loaded: Option<Loaded>,
}

/// `odeon._description.Loaded`.
#[derive(FromPyObject)]
pub(super) struct Loaded {
    pub(super) cls: Py<PyAny>,
    pub(super) is_mutable: bool,
    pub(super) check: Option<Py<PyAny>>,
    pub(super) attributes: Option<usize>,
}

#[derive(FromPyObject)]
struct Description<'py> {
    kind: String,
    parts: Vec<Bound<'py, PyAny>>,
    labels: Vec<Label>,
    objects: Vec<Py<PyAny>>,
    loaded: Option<Loaded>,
}

/// The name of a field or variant.
#[derive(FromPyObject)]
struct Label {
    name: String,
    was: Vec<String>,
    default: Option<Vec<u8>>,
    is_default_computed: bool,
    is_required: bool,
    alias: Option<String>,
    is_hidden: bool,
    is_omittable: bool,
}

fn next<T>(items: &mut impl Iterator<Item = T>) -> PyResult<T> {
    items.next().ok_or_else(|| PyValueError::new_err("the description of a type is incomplete"))
}

impl Node {
    /// Returns the node, and the type that the runtime sees.
    pub(super) fn parse(description: &Bound<'_, PyAny>) -> PyResult<(Self, Type)> {
        let Description { kind, parts, labels, objects, loaded } = description.extract()?;
        let (nodes, types): (Vec<_>, Vec<_>) = parts.iter().map(Self::parse).collect::<PyResult<_>>()?;
        let (nodes, objects) = (&mut nodes.into_iter(), &mut objects.into_iter());
        let names: Vec<_> =
            labels.iter().map(|label| PyString::intern(description.py(), &label.name).unbind()).collect();
        let ty = runtime_type(&kind, types, labels)?;
        let node = match (&*kind, &ty) {
            ("converted" | "json" | "duration" | "time" | "uuid" | "decimal" | "date" | "library", _) => {
                Self::Converted {
                    inner: next(nodes)?.into(),
                    simplify: next(objects)?,
                    restore: next(objects)?,
                    loaded,
                    is_json: kind == "json",
                }
            }
            ("table", _) => Self::Converted {
                inner: Self::Bytes.into(),
                simplify: next(objects)?,
                restore: next(objects)?,
                loaded,
                is_json: false,
            },
            ("untagged", _) => Self::Untagged { variants: nodes.collect(), choose: next(objects)? },
            ("omittable", _) => Self::Omittable(next(nodes)?.into(), next(objects)?),
            ("bytes", _) => Self::Bytes,
            ("set", _) => Self::Set(next(nodes)?.into()),
            ("choice", _) => Self::Choice(objects.collect()),
            (_, Type::Plain(plain) | Type::Restricted(plain, _)) => Self::Plain(*plain),
            (_, Type::Reference | Type::Stream) => Self::Reference,
            (_, Type::ExitCause) => Self::ExitCause,
            (_, Type::Option(_)) => Self::Option(next(nodes)?.into()),
            (_, Type::List(_)) => Self::List(next(nodes)?.into()),
            (_, Type::Map(_)) => Self::Map((next(nodes)?, next(nodes)?).into()),
            (_, Type::Struct(_)) => {
                let fields = names.into_iter().zip(nodes).collect();
                Self::Record(Record {
                    class: next(objects)?,
                    blank: next(objects)?,
                    setter: objects.next(),
                    fields,
                    loaded,
                })
            }
            (_, Type::Enum(_)) => Self::Union(nodes.map(Self::into_record).collect::<PyResult<_>>()?),
            _ => Self::Tuple(nodes.collect()),
        };
        Ok((node, ty))
    }

    /// Returns the path of a node below this one, such as `.orders[*].paid`.
    pub(super) fn path_to(&self, target: &Self) -> Option<String> {
        let within = |step: &dyn Display, node: &Self| node.path_to(target).map(|rest| format!("{step}{rest}"));
        let in_record = |of: &Record| of.fields.iter().find_map(|(name, node)| within(&format_args!(".{name}"), node));
        match self {
            _ if std::ptr::eq(self, target) => Some(String::new()),
            Self::Option(inner) | Self::Omittable(inner, _) | Self::Converted { inner, .. } => inner.path_to(target),
            Self::List(item) | Self::Set(item) => within(&"[*]", item),
            Self::Map(entry) => within(&".(key)", &entry.0).or_else(|| within(&"[*]", &entry.1)),
            Self::Tuple(items) => items.iter().enumerate().find_map(|(at, item)| within(&format_args!("[{at}]"), item)),
            Self::Record(record) => in_record(record),
            Self::Untagged { variants, .. } => variants.iter().find_map(|variant| variant.path_to(target)),
            Self::Union(records) => records.iter().find_map(in_record),
            Self::Plain(_) | Self::Bytes | Self::Reference | Self::ExitCause | Self::Choice(_) => None,
        }
    }

    /// Returns whether loading has to hash a record or JSON, which can fail although the saved object had a hash.
    pub(super) fn has_compound_key(&self, is_key: bool) -> bool {
        let in_record = |of: &Record| is_key || of.fields.iter().any(|(_, node)| node.has_compound_key(false));
        match self {
            Self::Converted { is_json: true, .. } => is_key,
            Self::Option(inner) | Self::Omittable(inner, _) | Self::List(inner) | Self::Converted { inner, .. } => {
                inner.has_compound_key(is_key)
            }
            Self::Set(item) => item.has_compound_key(true),
            Self::Map(entry) => is_key || entry.0.has_compound_key(true) || entry.1.has_compound_key(false),
            Self::Tuple(items) | Self::Untagged { variants: items, .. } => {
                items.iter().any(|item| item.has_compound_key(is_key))
            }
            Self::Record(record) => in_record(record),
            Self::Union(records) => records.iter().any(in_record),
            Self::Plain(_) | Self::Bytes | Self::Reference | Self::ExitCause | Self::Choice(_) => false,
        }
    }

    fn into_record(self) -> PyResult<Record> {
        let Self::Record(record) = self else { return Err(PyValueError::new_err("a variant must be a dataclass")) };
        Ok(record)
    }
}

fn runtime_type(kind: &str, parts: Vec<Type>, labels: Vec<Label>) -> PyResult<Type> {
    let (parts, mut labels) = (&mut parts.into_iter(), labels.into_iter());
    let field = |(label, ty): (Label, Type)| Field {
        name: label.name.leak(),
        former_names: leak_all(label.was),
        ty,
        default: label.default,
        is_default_computed: label.is_default_computed,
        is_required: label.is_required,
        alias: label.alias,
        is_hidden: label.is_hidden,
        is_omittable: label.is_omittable,
    };
    Ok(match kind {
        "converted" => next(parts)?,
        "duration" => Type::Duration,
        "time" => Type::Time,
        "uuid" => Type::Uuid,
        "decimal" => Type::Parsed(TextFormat::Decimal),
        "date" => Type::Parsed(TextFormat::Date),
        "reference" => Type::Reference,
        "exit cause" => Type::ExitCause,
        "bytes" => Type::List(Type::Plain(Plain::U8).into()),
        "stream" => Type::Stream,
        "library" => Type::Library(next(&mut labels)?.name.leak()),
        "untagged" => Type::Untagged(labels.zip(parts).map(field).collect()),
        "option" | "omittable" => Type::Option(next(parts)?.into()),
        "set" => Type::Set(next(parts)?.into()),
        "list" => Type::List(next(parts)?.into()),
        "map" => Type::Map((next(parts)?, next(parts)?).into()),
        "table" => Type::Table((next(parts)?, next(parts)?).into()),
        "tuple" => Type::Tuple(parts.collect()),
        "record" => Type::Struct(labels.zip(parts).map(field).collect()),
        "union" => Type::Enum(labels.zip(parts).map(field).collect()),
        "choice" => Type::Enum(labels.map(|label| field((label, Type::Struct([].into_iter().collect())))).collect()),
        plain => {
            let plain = next(&mut Plain::named(plain).into_iter())?;
            labels.next().map_or(Type::Plain(plain), |mark| Type::Restricted(plain, mark.name.leak()))
        }
    })
}
