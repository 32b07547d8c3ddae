//! Writes a Python object as postcard, and checks that it matches its type hint.

use super::{
    free_form,
    node::{Kind, Node, Record},
};
use crate::reference::Ref;
use odeon::dynamic::{Plain, put};
use pyo3::{
    exceptions::{PyOverflowError, PyTypeError, PyValueError},
    prelude::*,
    types::{PyByteArray, PyBytes, PyDict, PyList, PyString, PyTuple},
};
use serde::Serialize;
use std::fmt::Display;

pub(super) type Encoded<T = ()> = Result<T, Box<Misfit>>;

/// A value that does not match its hint, and its path, such as `.items[2]`.
pub(super) struct Misfit {
    path: String,
    cause: PyErr,
}

impl Misfit {
    pub(super) fn within(mut self: Box<Self>, step: impl Display) -> Box<Self> {
        self.path.insert_str(0, &step.to_string());
        self
    }

    pub(super) fn into_error(self, py: Python<'_>, root: &str) -> PyErr {
        let text = format!("{root}{}: {}", self.path, self.cause.value(py));
        if self.cause.is_instance_of::<PyValueError>(py) {
            PyValueError::new_err(text)
        } else {
            PyTypeError::new_err(text)
        }
    }
}

impl From<PyErr> for Box<Misfit> {
    fn from(cause: PyErr) -> Self {
        Self::new(Misfit { path: String::new(), cause })
    }
}

/// Looks at each object after it has been written, in the order in which the decoder builds them.
pub(super) trait Observer<'py> {
    const IS_ACTIVE: bool;

    fn see(&mut self, node: &Node, value: &Bound<'py, PyAny>) -> PyResult<()>;
}

/// Messages are not observed.
impl Observer<'_> for () {
    const IS_ACTIVE: bool = false;

    #[inline(always)]
    fn see(&mut self, _: &Node, _: &Bound<'_, PyAny>) -> PyResult<()> {
        Ok(())
    }
}

/// Returns a dictionary that iterates in the order of this one. An `OrderedDict` has an order of its own.
pub(super) fn entries_of<'py>(entries: &Bound<'py, PyDict>) -> PyResult<Bound<'py, PyDict>> {
    match entries.is_exact_instance_of::<PyDict>() {
        true => Ok(entries.clone()),
        false => Ok(entries.py().get_type::<PyDict>().call1((entries,))?.cast_into()?),
    }
}

pub(super) fn name_of(class: &Bound<'_, PyAny>) -> String {
    class.getattr("__name__").map_or_else(|_| "?".to_owned(), |name| name.to_string())
}

pub(super) fn shown(value: &Bound<'_, PyAny>) -> String {
    value.repr().map_or_else(|_| "the value".to_owned(), |text| text.to_string().chars().take(60).collect())
}

pub(super) fn expected(what: impl Display, value: &Bound<'_, PyAny>) -> Box<Misfit> {
    let found = if value.is_none() { "None".to_owned() } else { name_of(&value.get_type()) };
    PyTypeError::new_err(format!("expected {what}, but got {found}")).into()
}

fn out_of_range(plain: Plain, value: &Bound<'_, PyAny>) -> Box<Misfit> {
    let hint = if plain == Plain::I64 { "int, which has 64 bits".to_owned() } else { format!("odeon.{plain}") };
    PyValueError::new_err(format!("{} is out of range for {hint}", shown(value))).into()
}

impl Node {
    #[inline]
    pub(super) fn encode<'py>(
        &self,
        value: &Bound<'py, PyAny>,
        out: &mut Vec<u8>,
        observer: &mut impl Observer<'py>,
    ) -> Encoded {
        self.write(value, out, observer)?;
        Ok(observer.see(self, value)?)
    }

    fn write<'py>(&self, value: &Bound<'py, PyAny>, out: &mut Vec<u8>, observer: &mut impl Observer<'py>) -> Encoded {
        match &self.kind {
            Kind::Plain(plain) => encode_plain(*plain, value, out)?,
            Kind::Bytes => match (value.cast::<PyBytes>(), value.cast::<PyByteArray>()) {
                (Ok(bytes), _) => put_bytes(out, bytes.as_bytes()),
                (_, Ok(bytes)) => put_bytes(out, &bytes.to_vec()),
                _ => return Err(expected("bytes", value)),
            },
            Kind::Reference => put(out, &value.cast::<Ref>().map_err(|_| expected("Ref", value))?.get().address),
            Kind::ExitCause => out.extend(value.extract::<Vec<u8>>()?),
            Kind::Option(_) if value.is_none() => out.push(0),
            Kind::Omittable(_, absent) if value.is(absent) => out.push(0),
            Kind::Untagged { variants, choose } => {
                let index: usize = choose.bind(value.py()).call1((value,))?.extract()?;
                put(out, &index);
                variants[index].encode(value, out, observer)?;
            }
            Kind::Option(inner) | Kind::Omittable(inner, _) => {
                out.push(1);
                inner.encode(value, out, observer)?;
            }
            Kind::List(item) => {
                let items = sequence(value, "list")?;
                put(out, &items.len());
                encode_items(std::iter::repeat(&**item), &items, out, observer)?;
            }
            Kind::Set(item) => encode_set(item, value, out, observer)?,
            Kind::Map(entry) => encode_map(entry, value, out, observer)?,
            Kind::Tuple(nodes) => {
                let items = sequence(value, "tuple")?;
                if items.len() != nodes.len() {
                    return Err(PyTypeError::new_err(format!(
                        "expected {} items, but got {}",
                        nodes.len(),
                        items.len()
                    ))
                    .into());
                }
                encode_items(nodes.iter(), &items, out, observer)?;
            }
            Kind::Record(record) => record.each_field(value, |node, field| node.encode(field, out, observer))?,
            Kind::Choice(choices) => {
                let Some(index) = choices.position(value) else {
                    let all: Vec<_> = choices.all.iter().map(|choice| shown(choice.bind(value.py()))).collect();
                    return Err(
                        PyValueError::new_err(format!("{} is not one of {}", shown(value), all.join(", "))).into()
                    );
                };
                put(out, &index);
            }
            Kind::Union(records) => {
                let Some(index) = records.iter().position(|record| value.get_type().is(&record.class)) else {
                    let all: Vec<_> = records.iter().map(|record| name_of(record.class.bind(value.py()))).collect();
                    return Err(expected(all.join(" | "), value));
                };
                put(out, &index);
                records[index].each_field(value, |node, field| node.encode(field, out, observer))?;
            }
            Kind::Model(model) => model.write(value, out, observer, |_| {})?,
            Kind::Converted { is_json: true, .. } if free_form::write(value, out) => {}
            Kind::Converted { inner, simplify, .. } => {
                inner.write(&simplify.bind(value.py()).call1((value,))?, out, observer)?
            }
        }
        Ok(())
    }

    pub(super) fn to_bytes<'py>(
        &self,
        value: &Bound<'py, PyAny>,
        observer: &mut impl Observer<'py>,
    ) -> Encoded<Vec<u8>> {
        let mut out = Vec::new();
        self.encode(value, &mut out, observer).map(|()| out)
    }

    /// Encodes each field of a type that the runtime sees as a struct.
    pub(super) fn encode_apart<'py>(
        &self,
        value: &Bound<'py, PyAny>,
        observer: &mut impl Observer<'py>,
    ) -> Encoded<Vec<Vec<u8>>> {
        let fields = self.write_apart(value, observer)?;
        observer.see(self, value)?;
        Ok(fields)
    }

    fn write_apart<'py>(&self, value: &Bound<'py, PyAny>, observer: &mut impl Observer<'py>) -> Encoded<Vec<Vec<u8>>> {
        match &self.kind {
            Kind::Record(record) => {
                let mut fields = Vec::with_capacity(record.fields.len());
                record
                    .each_field(value, |node, field| node.to_bytes(field, observer).map(|bytes| fields.push(bytes)))?;
                Ok(fields)
            }
            Kind::Model(model) => {
                let mut fields = Vec::with_capacity(model.fields.len());
                model.write(value, &mut Vec::new(), observer, |bytes| fields.push(std::mem::take(bytes)))?;
                Ok(fields)
            }
            Kind::Converted { inner, simplify, .. } => {
                inner.write_apart(&simplify.bind(value.py()).call1((value,))?, observer)
            }
            // The seconds and nanoseconds of a time or a duration.
            Kind::Tuple(nodes) => {
                nodes.iter().zip(sequence(value, "tuple")?).map(|(node, item)| node.to_bytes(&item, observer)).collect()
            }
            _ => Err(expected("a value with fields", value)),
        }
    }
}

impl Record {
    fn each_field<'py>(
        &self,
        value: &Bound<'py, PyAny>,
        mut write: impl FnMut(&Node, &Bound<'py, PyAny>) -> Encoded,
    ) -> Encoded {
        // An instance of a subclass would silently lose its own fields. The copy of an actor's state is of the class `blank`.
        if !value.get_type().is(&self.class) && !value.get_type().is(&self.blank) {
            return Err(expected(name_of(self.class.bind(value.py())), value));
        }
        self.fields.iter().try_for_each(|(name, node)| {
            let written = value.getattr(name).map_err(Box::from).and_then(|field| write(node, &field));
            written.map_err(|misfit| misfit.within(format_args!(".{name}")))
        })
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, &bytes.len());
    out.extend_from_slice(bytes);
}

/// Returns a snapshot, because another thread could change a list after its length has been written.
fn sequence<'py>(value: &Bound<'py, PyAny>, what: &str) -> Encoded<Bound<'py, PyTuple>> {
    match value.cast::<PyList>() {
        Ok(list) => Ok(list.to_tuple()),
        Err(_) => value.cast::<PyTuple>().cloned().map_err(|_| expected(what, value)),
    }
}

fn encode_items<'a, 'py>(
    nodes: impl Iterator<Item = &'a Node>,
    items: &Bound<'py, PyTuple>,
    out: &mut Vec<u8>,
    observer: &mut impl Observer<'py>,
) -> Encoded {
    for (index, (node, item)) in nodes.zip(items).enumerate() {
        node.encode(&item, out, observer).map_err(|misfit| misfit.within(format_args!("[{index}]")))?;
    }
    Ok(())
}

fn encode_set<'py, O: Observer<'py>>(
    node: &Node,
    value: &Bound<'py, PyAny>,
    out: &mut Vec<u8>,
    observer: &mut O,
) -> Encoded {
    let with_bytes = |item: Bound<'py, PyAny>| node.to_bytes(&item, &mut ()).map(|bytes| (bytes, item));
    let mut items = sequence(value, "set")?.iter().map(with_bytes).collect::<Encoded<Vec<_>>>()?;
    items.sort_unstable_by(|one, other| one.0.cmp(&other.0));
    put(out, &items.len());
    for (bytes, item) in &items {
        if O::IS_ACTIVE && !node.is_leaf() {
            // The observer has to see the parts in the stored order.
            node.encode(item, out, observer)?;
        } else {
            out.extend(bytes);
            observer.see(node, item)?;
        }
    }
    Ok(())
}

fn encode_map<'py>(
    (keys, values): &(Node, Node),
    value: &Bound<'py, PyAny>,
    out: &mut Vec<u8>,
    observer: &mut impl Observer<'py>,
) -> Encoded {
    let entries = entries_of(value.cast::<PyDict>().map_err(|_| expected("dict", value))?)?;
    put(out, &entries.len());
    for (key, value) in entries {
        keys.encode(&key, out, observer).map_err(|misfit| misfit.within(format_args!(", key {}", shown(&key))))?;
        values.encode(&value, out, observer).map_err(|misfit| misfit.within(format_args!("[{}]", shown(&key))))?;
    }
    Ok(())
}

fn encode_plain(plain: Plain, value: &Bound<'_, PyAny>, out: &mut Vec<u8>) -> Encoded {
    match plain {
        Plain::Unit => value.is_none().then_some(()).ok_or_else(|| expected("None", value)),
        Plain::Bool => value.extract::<bool>().map(|value| out.push(value.into())).map_err(|_| expected("bool", value)),
        Plain::U8 => number::<u8>(plain, value, out),
        Plain::U16 => number::<u16>(plain, value, out),
        Plain::U32 => number::<u32>(plain, value, out),
        Plain::U64 => number::<u64>(plain, value, out),
        Plain::U128 => number::<u128>(plain, value, out),
        Plain::I8 => number::<i8>(plain, value, out),
        Plain::I16 => number::<i16>(plain, value, out),
        Plain::I32 => number::<i32>(plain, value, out),
        Plain::I64 => number::<i64>(plain, value, out),
        Plain::I128 => number::<i128>(plain, value, out),
        Plain::F32 if value.extract::<f64>().is_ok_and(|wide| wide.is_finite() && !(wide as f32).is_finite()) => {
            Err(out_of_range(plain, value))
        }
        Plain::F32 => number::<f32>(plain, value, out),
        Plain::F64 => number::<f64>(plain, value, out),
        Plain::Char | Plain::Text | Plain::Json => {
            put_bytes(out, value.cast::<PyString>().map_err(|_| expected("str", value))?.to_str()?.as_bytes());
            Ok(())
        }
    }
}

fn number<T>(plain: Plain, value: &Bound<'_, PyAny>, out: &mut Vec<u8>) -> Encoded
where
    T: Serialize + for<'a, 'py> FromPyObject<'a, 'py, Error = PyErr>,
{
    value.extract::<T>().map(|number| put(out, &number)).map_err(|error| {
        if error.is_instance_of::<PyOverflowError>(value.py()) {
            return out_of_range(plain, value);
        }
        expected(if matches!(plain, Plain::F32 | Plain::F64) { "float" } else { "int" }, value)
    })
}
