//! Builds a Python object from postcard.

use super::{
    exit_cause, free_form,
    node::{Kind, Node, Record},
    restore::Restorer,
};
use crate::{connection::Connection, reference::Ref};
use odeon::dynamic::{BODY_BYTES_MAX, Plain, Postcard};
use pyo3::{
    IntoPyObjectExt,
    exceptions::PyValueError,
    prelude::*,
    types::{PyDict, PyList, PyTuple},
};
use serde::Deserialize;
use std::{fmt::Display, sync::Arc};

/// Dicts share at most this many of their first keys.
const SHARED_KEYS_MAX: usize = 64;

pub(super) struct Decoder<'a, 'py> {
    pub(super) py: Python<'py>,
    pub(super) from: Postcard<'a>,
    pub(super) connection: Option<&'a Arc<Connection>>,
    /// It is set for a state that has notes.
    pub(super) restorer: Option<Restorer<'py>>,
    /// The latest key at each position of a dict. The dicts in a list usually have the same ones, and share them as they do after `json.loads`.
    pub(super) keys: Vec<(&'a str, Bound<'py, PyAny>)>,
}

impl<'a, 'py> Decoder<'a, 'py> {
    pub(super) fn whole(mut self, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        let value = self.value(node)?;
        if self.from.finalize().is_ok_and(<[u8]>::is_empty) {
            Ok(value)
        } else {
            Err(PyValueError::new_err("trailing bytes"))
        }
    }

    pub(super) fn next<T: Deserialize<'a>>(&mut self) -> PyResult<T> {
        T::deserialize(&mut self.from).map_err(|why| PyValueError::new_err(why.to_string()))
    }

    fn object<T: Deserialize<'a> + IntoPyObject<'py>>(&mut self) -> PyResult<Bound<'py, PyAny>> {
        self.next::<T>()?.into_bound_py_any(self.py)
    }

    /// Items may take no bytes, so the end of the input would not bound a list.
    fn length(&mut self) -> PyResult<usize> {
        Some(self.next()?)
            .filter(|length| *length <= BODY_BYTES_MAX)
            .ok_or_else(|| PyValueError::new_err("a list is too long"))
    }

    fn variant<'n, T>(&mut self, variants: &'n [T]) -> PyResult<&'n T> {
        variants.get(self.next::<usize>()?).ok_or_else(|| PyValueError::new_err("unknown variant"))
    }

    #[inline]
    fn value(&mut self, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        let value = self.read(node)?;
        match &mut self.restorer {
            Some(restorer) => restorer.finish(node, value),
            None => Ok(value),
        }
    }

    fn read(&mut self, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        let py = self.py;
        match &node.kind {
            Kind::Plain(plain) => self.plain(*plain),
            Kind::Bytes => self.object::<&[u8]>(),
            Kind::Reference => Ref::new(self.connection, self.next()?).into_bound_py_any(py),
            Kind::ExitCause => exit_cause(&self.next()?).into_bound_py_any(py),
            Kind::Option(inner) => self.next::<bool>()?.then(|| self.value(inner)).transpose()?.into_bound_py_any(py),
            Kind::Omittable(inner, absent) => match self.next()? {
                true => self.value(inner),
                false => Ok(absent.bind(py).clone()),
            },
            Kind::Untagged { variants, .. } => self.variant(variants).and_then(|variant| self.value(variant)),
            Kind::List(item) | Kind::Set(item) => {
                let list = PyList::empty(py);
                (0..self.length()?).try_for_each(|_| list.append(self.value(item)?))?;
                Ok(list.into_any())
            }
            Kind::Map(entry) => {
                let dict = PyDict::new(py);
                for position in 0..self.length()? {
                    dict.set_item(self.key(&entry.0, position)?, self.value(&entry.1)?)?;
                }
                Ok(dict.into_any())
            }
            Kind::Tuple(items) => {
                let items = items.iter().map(|item| self.value(item)).collect::<PyResult<Vec<_>>>()?;
                Ok(PyTuple::new(py, items)?.into_any())
            }
            Kind::Record(record) => self.record(record),
            Kind::Choice(choices) => Ok(self.variant(&choices.all)?.bind(py).clone()),
            Kind::Union(records) => self.variant(records).and_then(|record| self.record(record)),
            Kind::Model(model) => model.read(self),
            Kind::Converted { is_json: true, restore, .. } => {
                let text = self.next::<&str>()?;
                free_form::read_scalar(py, text).unwrap_or_else(|| restore.bind(py).call1((text,)))
            }
            Kind::Converted { inner, restore, .. } => restore.bind(py).call1((self.read(inner)?,)),
        }
    }

    fn key(&mut self, node: &Node, position: usize) -> PyResult<Bound<'py, PyAny>> {
        if !matches!(node.kind, Kind::Plain(Plain::Text)) || self.restorer.is_some() || position >= SHARED_KEYS_MAX {
            return self.value(node);
        }
        let text = self.next::<&str>()?;
        if let Some((_, key)) = self.keys.get(position).filter(|(latest, _)| *latest == text) {
            return Ok(key.clone());
        }
        let key = text.into_bound_py_any(self.py)?;
        match self.keys.get_mut(position) {
            Some(latest) => *latest = (text, key.clone()),
            None => self.keys.push((text, key.clone())),
        }
        Ok(key)
    }

    pub(super) fn field(&mut self, name: impl Display, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        self.value(node).map_err(|why| PyValueError::new_err(format!("field `{name}`: {}", why.value(self.py))))
    }

    fn record(&mut self, record: &Record) -> PyResult<Bound<'py, PyAny>> {
        let object = record.blank.bind(self.py).call0()?;
        for (name, node) in &record.fields {
            let value = self.field(name, node)?;
            match &record.setter {
                Some(setter) => drop(setter.bind(self.py).call1((&object, name, value))?),
                None => object.setattr(name, value)?,
            }
        }
        Ok(object)
    }

    fn plain(&mut self, plain: Plain) -> PyResult<Bound<'py, PyAny>> {
        match plain {
            Plain::Unit => Ok(self.py.None().into_bound(self.py)),
            Plain::Bool => self.object::<bool>(),
            Plain::U8 => self.object::<u8>(),
            Plain::I8 => self.object::<i8>(),
            Plain::U16 | Plain::U32 | Plain::U64 => self.object::<u64>(),
            Plain::I16 | Plain::I32 | Plain::I64 => self.object::<i64>(),
            Plain::U128 => self.object::<u128>(),
            Plain::I128 => self.object::<i128>(),
            Plain::F32 => self.object::<f32>(),
            Plain::F64 => self.object::<f64>(),
            Plain::Char | Plain::Text | Plain::Json => self.object::<&str>(),
        }
    }
}
