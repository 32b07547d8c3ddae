//! The Python side of a type, parsed from an `odeon._hints.Description`.

use super::{
    choices::Choices,
    foreign::{PythonFactory, PythonJson},
    model::Model,
    notes::{Place, Step},
};
use crate::definition::leak_all;
use odeon::dynamic::{Field, Plain, TextFormat, Type};
use pyo3::{exceptions::PyValueError, prelude::*, types::PyString};

pub(super) struct Node {
    pub(super) kind: Kind,
    /// The index of its [`Place`].
    pub(super) place: usize,
}

pub(super) enum Kind {
    Plain(Plain),
    Bytes,
    Reference,
    ExitCause,
    Option(Box<Node>),
    List(Box<Node>),
    /// A list whose items are sorted by their bytes, so that equal sets have equal bytes in every process.
    Set(Box<Node>),
    Map(Box<(Node, Node)>),
    Tuple(Vec<Node>),
    Record(Record),
    Model(Box<Model>),
    /// The members of an `Enum`, or the strings of a `Literal`.
    Choice(Choices),
    Union(Vec<Record>),
    /// A union of any types. `choose` returns the index of a value's variant.
    Untagged {
        variants: Vec<Node>,
        choose: Py<PyAny>,
    },
    /// An option whose absence is this object, because `None` may be one of its values.
    Omittable(Box<Node>, Py<PyAny>),
    /// A type that Python functions convert from and to a simpler one.
    Converted {
        inner: Box<Node>,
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
    pub(super) has_custom_code: bool,
}

#[derive(FromPyObject)]
struct Description<'py> {
    kind: String,
    parts: Vec<Bound<'py, PyAny>>,
    labels: Vec<Label>,
    objects: Vec<Py<PyAny>>,
    loaded: Option<Loaded>,
    json: Option<Py<PyAny>>,
}

/// The name of a field or variant.
#[derive(FromPyObject)]
struct Label {
    name: String,
    was: Vec<String>,
    default: Option<Vec<u8>>,
    is_default_computed: bool,
    default_factory: Option<Py<PyAny>>,
    is_required: bool,
    alias: Option<String>,
    is_hidden: bool,
    is_omittable: bool,
}

fn next<T>(items: &mut impl Iterator<Item = T>) -> PyResult<T> {
    items.next().ok_or_else(|| PyValueError::new_err("the description of a type is incomplete"))
}

impl Node {
    /// Returns the node, and the type that the runtime sees. It adds its own place and those within it to `places`.
    pub(super) fn parse(description: &Bound<'_, PyAny>, at: &Place, places: &mut Vec<Place>) -> PyResult<(Self, Type)> {
        let Description { kind, parts, labels, objects, loaded, json } = description.extract()?;
        let place = places.len();
        places.push(Place { is_wrapper: matches!(&*kind, "option" | "omittable" | "untagged"), ..at.clone() });
        let parse_part = |(index, part)| {
            let mut within = at.clone();
            if at.steps.is_empty() {
                within.field = index;
            }
            within.steps.extend(step(&kind, &labels, index));
            Self::parse(part, &within, places)
        };
        let (nodes, types): (Vec<_>, Vec<_>) = parts.iter().enumerate().map(parse_part).collect::<PyResult<_>>()?;
        let nodes = &mut nodes.into_iter();
        let objects = &mut objects.into_iter();
        let names: Vec<_> =
            labels.iter().map(|label| PyString::intern(description.py(), &label.name).unbind()).collect();
        let mut ty = runtime_type(&kind, types, labels)?;
        json.into_iter().for_each(|json| ty.set_foreign_json(Box::new(PythonJson(json))));
        let kind = match (&*kind, &ty) {
            ("converted" | "json" | "duration" | "time" | "uuid" | "decimal" | "date" | "library", _) => {
                Kind::Converted {
                    inner: next(nodes)?.into(),
                    simplify: next(objects)?,
                    restore: next(objects)?,
                    loaded,
                    is_json: kind == "json",
                }
            }
            ("table", _) => Kind::Converted {
                inner: Self { kind: Kind::Bytes, place }.into(),
                simplify: next(objects)?,
                restore: next(objects)?,
                loaded,
                is_json: false,
            },
            ("untagged", _) => Kind::Untagged { variants: nodes.collect(), choose: next(objects)? },
            ("omittable", _) => Kind::Omittable(next(nodes)?.into(), next(objects)?),
            ("bytes", _) => Kind::Bytes,
            ("set", _) => Kind::Set(next(nodes)?.into()),
            ("choice", _) => Kind::Choice(Choices::new(description.py(), objects.collect())),
            ("model", _) => {
                let class = next(objects)?.extract(description.py())?;
                Kind::Model(Box::new(Model { class, fields: next(nodes)?.into_record()?.fields, loaded }))
            }
            (_, Type::Plain(plain) | Type::Restricted(plain, _)) => Kind::Plain(*plain),
            (_, Type::Reference | Type::Stream(_)) => Kind::Reference,
            (_, Type::ExitCause) => Kind::ExitCause,
            (_, Type::Option(_)) => Kind::Option(next(nodes)?.into()),
            (_, Type::List(_)) => Kind::List(next(nodes)?.into()),
            (_, Type::Map(_)) => Kind::Map((next(nodes)?, next(nodes)?).into()),
            (_, Type::Struct(_)) => {
                let fields = names.into_iter().zip(nodes).collect();
                Kind::Record(Record {
                    class: next(objects)?,
                    blank: next(objects)?,
                    setter: objects.next(),
                    fields,
                    loaded,
                })
            }
            (_, Type::Enum(_)) => Kind::Union(nodes.map(Self::into_record).collect::<PyResult<_>>()?),
            _ => Kind::Tuple(nodes.collect()),
        };
        Ok((Self { kind, place }, ty))
    }

    pub(super) const fn is_json(&self) -> bool {
        matches!(self.kind, Kind::Converted { is_json: true, .. })
    }

    /// Returns whether no other objects are within its own.
    pub(super) fn is_leaf(&self) -> bool {
        match &self.kind {
            Kind::Converted { inner, .. } => inner.is_leaf(),
            kind => matches!(kind, Kind::Plain(_) | Kind::Bytes | Kind::Reference | Kind::Choice(_)),
        }
    }

    /// Returns the name of one of the fields of a state.
    pub(super) fn field_name(&self, field: usize) -> Option<&Py<PyString>> {
        match &self.kind {
            Kind::Record(record) => record.fields.get(field).map(|(name, _)| name),
            Kind::Model(model) => model.fields.get(field).map(|(name, _)| name),
            Kind::Converted { inner, .. } => inner.field_name(field),
            _ => None,
        }
    }

    fn into_record(self) -> PyResult<Record> {
        let Kind::Record(record) = self.kind else {
            return Err(PyValueError::new_err("a variant must be a dataclass"));
        };
        Ok(record)
    }
}

/// Returns the step from a type to one of its parts. An option or a conversion takes none, so that a later version can add it.
fn step(kind: &str, labels: &[Label], part: usize) -> Option<Step> {
    match kind {
        "record" | "union" | "untagged" => {
            labels.get(part).map(|label| [std::slice::from_ref(&label.name), &label.was].concat())
        }
        "list" | "set" | "map" | "tuple" | "table" => Some(vec![part.to_string()]),
        _ => None,
    }
}

fn runtime_type(kind: &str, parts: Vec<Type>, labels: Vec<Label>) -> PyResult<Type> {
    let parts = &mut parts.into_iter();
    let mut labels = labels.into_iter();
    let field = |(label, ty): (Label, Type)| Field {
        name: label.name.leak(),
        former_names: leak_all(label.was),
        ty,
        default: label.default,
        is_default_computed: label.is_default_computed,
        default_factory: label.default_factory.map(|factory| Box::new(PythonFactory(factory)) as _),
        is_required: label.is_required,
        alias: label.alias,
        is_hidden: label.is_hidden,
        is_omittable: label.is_omittable,
    };
    Ok(match kind {
        "converted" | "model" => next(parts)?,
        "duration" => Type::Duration,
        "time" => Type::Time,
        "uuid" => Type::Uuid,
        "decimal" => Type::Parsed(TextFormat::Decimal),
        "date" => Type::Parsed(TextFormat::Date),
        "reference" => Type::Reference,
        "exit cause" => Type::ExitCause,
        "bytes" => Type::List(Type::Plain(Plain::U8).into()),
        "stream" => Type::Stream(next(parts)?.into()),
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
