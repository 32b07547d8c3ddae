//! The Python side of a type, parsed from an `odeon._hints.Description`.

use crate::definition::leak_all;
use odeon::dynamic::{Field, Plain, Type};
use pyo3::{exceptions::PyValueError, prelude::*, types::PyString};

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
    /// A type that Python functions convert from and to a simpler one.
    Converted {
        inner: Box<Self>,
        simplify: Py<PyAny>,
        restore: Py<PyAny>,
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
}

#[derive(FromPyObject)]
struct Description<'py> {
    kind: String,
    parts: Vec<Bound<'py, PyAny>>,
    labels: Vec<Label>,
    objects: Vec<Py<PyAny>>,
}

/// The name of a field or variant.
#[derive(FromPyObject)]
struct Label {
    name: String,
    was: Vec<String>,
    default: Option<Vec<u8>>,
}

fn next<T>(items: &mut impl Iterator<Item = T>) -> PyResult<T> {
    items.next().ok_or_else(|| PyValueError::new_err("the description of a type is incomplete"))
}

impl Node {
    /// Returns the node, and the type that the runtime sees.
    pub(super) fn parse(description: &Bound<'_, PyAny>) -> PyResult<(Self, Type)> {
        let Description { kind, parts, labels, objects } = description.extract()?;
        let (nodes, types): (Vec<_>, Vec<_>) = parts.iter().map(Self::parse).collect::<PyResult<_>>()?;
        let (nodes, objects) = (&mut nodes.into_iter(), &mut objects.into_iter());
        let names: Vec<_> =
            labels.iter().map(|label| PyString::intern(description.py(), &label.name).unbind()).collect();
        let ty = runtime_type(&kind, types, labels)?;
        let node = match (&*kind, &ty) {
            ("converted" | "json" | "duration" | "time" | "uuid", _) => {
                Self::Converted { inner: next(nodes)?.into(), simplify: next(objects)?, restore: next(objects)? }
            }
            ("bytes", _) => Self::Bytes,
            ("set", _) => Self::Set(next(nodes)?.into()),
            ("choice", _) => Self::Choice(objects.collect()),
            (_, Type::Plain(plain)) => Self::Plain(*plain),
            (_, Type::Reference) => Self::Reference,
            (_, Type::ExitCause) => Self::ExitCause,
            (_, Type::Option(_)) => Self::Option(next(nodes)?.into()),
            (_, Type::List(_)) => Self::List(next(nodes)?.into()),
            (_, Type::Map(_)) => Self::Map((next(nodes)?, next(nodes)?).into()),
            (_, Type::Struct(_)) => {
                let fields = names.into_iter().zip(nodes).collect();
                Self::Record(Record { class: next(objects)?, blank: next(objects)?, setter: objects.next(), fields })
            }
            (_, Type::Enum(_)) => Self::Union(nodes.map(Self::into_record).collect::<PyResult<_>>()?),
            _ => Self::Tuple(nodes.collect()),
        };
        Ok((node, ty))
    }

    fn into_record(self) -> PyResult<Record> {
        let Self::Record(record) = self else { return Err(PyValueError::new_err("a variant must be a dataclass")) };
        Ok(record)
    }
}

fn runtime_type(kind: &str, parts: Vec<Type>, labels: Vec<Label>) -> PyResult<Type> {
    let (parts, labels) = (&mut parts.into_iter(), labels.into_iter());
    let field =
        |(Label { name, was, default }, ty)| Field { name: name.leak(), former_names: leak_all(was), ty, default };
    Ok(match kind {
        "converted" => next(parts)?,
        "duration" => Type::Duration,
        "time" => Type::Time,
        "uuid" => Type::Uuid,
        "reference" => Type::Reference,
        "exit cause" => Type::ExitCause,
        "bytes" => Type::List(Type::Plain(Plain::U8).into()),
        "option" => Type::Option(next(parts)?.into()),
        "list" | "set" => Type::List(next(parts)?.into()),
        "map" => Type::Map((next(parts)?, next(parts)?).into()),
        "tuple" => Type::Tuple(parts.collect()),
        "record" => Type::Struct(labels.zip(parts).map(field).collect()),
        "union" => Type::Enum(labels.zip(parts).map(field).collect()),
        "choice" => Type::Enum(labels.map(|label| field((label, Type::Struct([].into_iter().collect())))).collect()),
        plain => Type::Plain(next(&mut Plain::named(plain).into_iter())?),
    })
}
