//! Writes a Python object as postcard, and checks that it matches its type hint.

use super::node::{Node, Record};
use crate::reference::Ref;
use odeon::dynamic::{Plain, put};
use pyo3::{
    exceptions::{PyOverflowError, PyTypeError, PyValueError},
    prelude::*,
    types::{PyByteArray, PyBytes, PyDict, PyList, PyString, PyTuple},
};
use serde::Serialize;
use std::fmt::Display;

type Encoded<T = ()> = Result<T, Box<Misfit>>;

/// A value that does not match its hint, and its path, such as `.items[2]`.
pub(super) struct Misfit {
    path: String,
    cause: PyErr,
}

impl Misfit {
    fn within(mut self: Box<Self>, step: impl Display) -> Box<Self> {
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

/// Looks at each object before it is written.
pub(super) trait Observer<'a, 'py> {
    /// Returns whether it also wants to see the object's parts.
    fn see(&mut self, node: &'a Node, value: &Bound<'py, PyAny>) -> PyResult<bool>;
}

/// Messages are not observed.
impl Observer<'_, '_> for () {
    #[inline(always)]
    fn see(&mut self, _: &Node, _: &Bound<'_, PyAny>) -> PyResult<bool> {
        Ok(true)
    }
}

pub(super) fn name_of(class: &Bound<'_, PyAny>) -> String {
    class.getattr("__name__").map_or_else(|_| "?".to_owned(), |name| name.to_string())
}

fn shown(value: &Bound<'_, PyAny>) -> String {
    value.repr().map_or_else(|_| "the value".to_owned(), |text| text.to_string().chars().take(60).collect())
}

fn expected(what: impl Display, value: &Bound<'_, PyAny>) -> Box<Misfit> {
    let found = if value.is_none() { "None".to_owned() } else { name_of(&value.get_type()) };
    PyTypeError::new_err(format!("expected {what}, but got {found}")).into()
}

fn out_of_range(plain: Plain, value: &Bound<'_, PyAny>) -> Box<Misfit> {
    let hint = if plain == Plain::I64 { "int, which has 64 bits".to_owned() } else { format!("odeon.{plain}") };
    PyValueError::new_err(format!("{} is out of range for {hint}", shown(value))).into()
}

impl Node {
    #[inline]
    pub(super) fn encode<'a, 'py>(
        &'a self,
        value: &Bound<'py, PyAny>,
        out: &mut Vec<u8>,
        observer: &mut impl Observer<'a, 'py>,
    ) -> Encoded {
        if observer.see(self, value)? { self.write(value, out, observer) } else { self.write(value, out, &mut ()) }
    }

    fn write<'a, 'py>(
        &'a self,
        value: &Bound<'py, PyAny>,
        out: &mut Vec<u8>,
        observer: &mut impl Observer<'a, 'py>,
    ) -> Encoded {
        match self {
            Self::Plain(plain) => encode_plain(*plain, value, out)?,
            Self::Bytes => match (value.cast::<PyBytes>(), value.cast::<PyByteArray>()) {
                (Ok(bytes), _) => put_bytes(out, bytes.as_bytes()),
                (_, Ok(bytes)) => put_bytes(out, &bytes.to_vec()),
                _ => return Err(expected("bytes", value)),
            },
            Self::Reference => put(out, &value.cast::<Ref>().map_err(|_| expected("Ref", value))?.get().address),
            Self::ExitCause => out.extend(value.extract::<Vec<u8>>()?),
            Self::Option(_) if value.is_none() => out.push(0),
            Self::Omittable(_, absent) if value.is(absent) => out.push(0),
            Self::Untagged { variants, choose } => {
                let index: usize = choose.bind(value.py()).call1((value,))?.extract()?;
                put(out, &index);
                variants[index].encode(value, out, observer)?;
            }
            Self::Option(inner) | Self::Omittable(inner, _) => {
                out.push(1);
                inner.encode(value, out, observer)?;
            }
            Self::List(item) => {
                let items = sequence(value, "list")?;
                put(out, &items.len());
                encode_items(std::iter::repeat(&**item), &items, out, observer)?;
            }
            Self::Set(item) => {
                let mut items = sequence(value, "set")?
                    .iter()
                    .map(|one| item.to_bytes(&one, observer))
                    .collect::<Encoded<Vec<_>>>()?;
                items.sort_unstable();
                put(out, &items.len());
                items.iter().for_each(|bytes| out.extend(bytes));
            }
            Self::Map(entry) => encode_map(entry, value, out, observer)?,
            Self::Tuple(nodes) => {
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
            Self::Record(record) => record.each_field(value, |node, field| node.encode(field, out, observer))?,
            Self::Choice(choices) => {
                let Some(index) = choices.iter().position(|choice| value.eq(choice).unwrap_or(false)) else {
                    let all: Vec<_> = choices.iter().map(|choice| shown(choice.bind(value.py()))).collect();
                    return Err(
                        PyValueError::new_err(format!("{} is not one of {}", shown(value), all.join(", "))).into()
                    );
                };
                put(out, &index);
            }
            Self::Union(records) => {
                let Some(index) = records.iter().position(|record| value.get_type().is(&record.class)) else {
                    let all: Vec<_> = records.iter().map(|record| name_of(record.class.bind(value.py()))).collect();
                    return Err(expected(all.join(" | "), value));
                };
                put(out, &index);
                records[index].each_field(value, |node, field| node.encode(field, out, observer))?;
            }
            Self::Converted { inner, simplify, .. } => {
                inner.write(&simplify.bind(value.py()).call1((value,))?, out, observer)?
            }
        }
        Ok(())
    }

    pub(super) fn to_bytes<'a, 'py>(
        &'a self,
        value: &Bound<'py, PyAny>,
        observer: &mut impl Observer<'a, 'py>,
    ) -> Encoded<Vec<u8>> {
        let mut out = Vec::new();
        self.encode(value, &mut out, observer).map(|()| out)
    }

    /// Encodes each field of a type that the runtime sees as a struct.
    pub(super) fn encode_apart<'a, 'py>(
        &'a self,
        value: &Bound<'py, PyAny>,
        observer: &mut impl Observer<'a, 'py>,
    ) -> Encoded<Vec<Vec<u8>>> {
        observer.see(self, value)?;
        match self {
            Self::Record(record) => {
                let mut fields = Vec::with_capacity(record.fields.len());
                record
                    .each_field(value, |node, field| node.to_bytes(field, observer).map(|bytes| fields.push(bytes)))?;
                Ok(fields)
            }
            Self::Converted { inner, simplify, .. } => {
                inner.encode_apart(&simplify.bind(value.py()).call1((value,))?, observer)
            }
            // The seconds and nanoseconds of a time or a duration.
            Self::Tuple(nodes) => {
                nodes.iter().zip(sequence(value, "tuple")?).map(|(node, item)| node.to_bytes(&item, observer)).collect()
            }
            _ => Err(expected("a value with fields", value)),
        }
    }
}

impl Record {
    fn each_field<'a, 'py>(
        &'a self,
        value: &Bound<'py, PyAny>,
        mut write: impl FnMut(&'a Node, &Bound<'py, PyAny>) -> Encoded,
    ) -> Encoded {
        // An instance of a subclass would silently lose its own fields.
        if !value.get_type().is(&self.class) {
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
    observer: &mut impl Observer<'a, 'py>,
) -> Encoded {
    for (index, (node, item)) in nodes.zip(items).enumerate() {
        node.encode(&item, out, observer).map_err(|misfit| misfit.within(format_args!("[{index}]")))?;
    }
    Ok(())
}

fn encode_map<'a, 'py>(
    (keys, values): &'a (Node, Node),
    value: &Bound<'py, PyAny>,
    out: &mut Vec<u8>,
    observer: &mut impl Observer<'a, 'py>,
) -> Encoded {
    let entries = value.cast::<PyDict>().map_err(|_| expected("dict", value))?;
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
