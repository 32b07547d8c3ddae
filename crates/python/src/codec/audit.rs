//! Finds the parts of a state that would be different after a restart. It looks at each object while the encoder writes it.

use super::{
    encode::{Observer, name_of},
    node::{Loaded, Node},
};
use odeon::dynamic::{BODY_BYTES_MAX, FastHash, Plain, STATE_WARNINGS_PER_TYPE_MAX};
use pyo3::{
    PyTypeInfo,
    exceptions::PyValueError,
    intern,
    prelude::*,
    types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple},
};
use std::{collections::HashMap, ptr};

/// Python's parser fails near its recursion limit of 1,000, at a depth that depends on its caller.
const JSON_DEPTH_MAX: usize = 800;

/// Something that a save loses. `odeon._description.Loss` is the same.
pub(crate) type Loss = (String, String);

pub(super) struct Audit<'a, 'py> {
    name: &'a str,
    root: &'a Node,
    /// The mutable objects by their addresses. Holding an object keeps its address from being reused.
    seen: HashMap<u64, (&'a Node, Bound<'py, PyAny>), FastHash>,
    /// Each finding has its node, the rest of its path, and its text.
    found: Vec<(&'a Node, String, String)>,
}

impl<'a, 'py> Observer<'a, 'py> for Audit<'a, 'py> {
    #[inline]
    fn see(&mut self, node: &'a Node, value: &Bound<'py, PyAny>) -> PyResult<bool> {
        match node {
            Node::Plain(Plain::Unit) | Node::Option(_) | Node::Reference | Node::ExitCause | Node::Set(_) => {}
            Node::Untagged { .. } | Node::Omittable(..) => {}
            Node::Plain(Plain::Bool) => self.expect::<PyBool>(node, value),
            Node::Plain(Plain::Char | Plain::Text | Plain::Json) => self.expect::<PyString>(node, value),
            Node::Plain(Plain::F64) if value.is_exact_instance_of::<PyFloat>() => {}
            Node::Plain(plain @ (Plain::F32 | Plain::F64)) => self.float(node, *plain, value)?,
            Node::Plain(_) if is_int(value) => {}
            Node::Plain(_) => self.expect::<PyInt>(node, value),
            Node::Bytes => self.expect::<PyBytes>(node, value),
            Node::Tuple(_) => self.expect::<PyTuple>(node, value),
            // Items may take no bytes, so the limit on the size of a state does not cover this.
            Node::List(_) if value.len().is_ok_and(|length| length > BODY_BYTES_MAX) => {
                return Err(PyValueError::new_err(format!("a list can have at most {BODY_BYTES_MAX} items")));
            }
            Node::List(_) => return Ok(self.container::<PyList>(node, value)),
            Node::Map(_) => return Ok(self.container::<PyDict>(node, value)),
            Node::Choice(choices) => {
                if let Some(choice) = choices.first() {
                    self.expect_class(node, value, &choice.bind(value.py()).get_type());
                }
            }
            Node::Record(record) if !value.get_type().is(&record.class) => {}
            Node::Record(record) => return self.object(node, record.loaded.as_ref(), value),
            Node::Union(records) => {
                let record = records.iter().find(|record| value.get_type().is(&record.class));
                return self.object(node, record.and_then(|record| record.loaded.as_ref()), value);
            }
            Node::Converted { is_json: true, .. } => self.json(node, value, 0)?,
            Node::Converted { loaded, .. } => {
                loaded.iter().for_each(|loaded| self.expect_class(node, value, loaded.cls.bind(value.py())));
                return self.object(node, loaded.as_ref(), value);
            }
        }
        Ok(true)
    }
}

/// A `bool` is equal to the `int` as which it is loaded, and has no other methods.
#[inline]
fn is_int(value: &Bound<'_, PyAny>) -> bool {
    value.is_exact_instance_of::<PyInt>() || value.is_exact_instance_of::<PyBool>()
}

impl<'a, 'py> Audit<'a, 'py> {
    pub(super) fn new(name: &'a str, root: &'a Node) -> Self {
        Self { name, root, seen: HashMap::default(), found: Vec::new() }
    }

    pub(super) fn losses(&self) -> Vec<Loss> {
        self.found.iter().map(|(node, rest, text)| (self.path(node) + rest, text.clone())).collect()
    }

    fn path(&self, node: &Node) -> String {
        format!("{}{}", self.name, self.root.path_to(node).unwrap_or_default())
    }

    #[cold]
    fn note(&mut self, node: &'a Node, rest: &str, text: impl FnOnce(&Self) -> String) {
        let is_known = self.found.iter().any(|known| ptr::eq(known.0, node) && known.1 == rest);
        if !is_known && self.found.len() < STATE_WARNINGS_PER_TYPE_MAX {
            self.found.push((node, rest.to_owned(), text(self)));
        }
    }

    #[inline]
    fn expect<T: PyTypeInfo>(&mut self, node: &'a Node, value: &Bound<'py, PyAny>) {
        if !value.is_exact_instance_of::<T>() {
            self.expect_class(node, value, &T::type_object(value.py()));
        }
    }

    fn expect_class(&mut self, node: &'a Node, value: &Bound<'py, PyAny>, class: &Bound<'py, PyAny>) {
        if !value.get_type().is(class) {
            self.note(node, "", |_| {
                let (found, loaded) = (name_of(&value.get_type()), name_of(class));
                format!(
                    "a value of the type `{found}` is loaded as `{loaded}`. Convert the value, or change the type hint"
                )
            });
        }
    }

    fn container<T: PyTypeInfo>(&mut self, node: &'a Node, value: &Bound<'py, PyAny>) -> bool {
        self.expect::<T>(node, value);
        self.is_first_visit(node, value)
    }

    fn is_first_visit(&mut self, node: &'a Node, value: &Bound<'py, PyAny>) -> bool {
        let Some((other, _)) = self.seen.insert(value.as_ptr().addr() as u64, (node, value.clone())) else {
            return true;
        };
        self.note(node, "", |audit| {
            let place =
                if ptr::eq(other, node) { "more than once".to_owned() } else { format!("as {}", audit.path(other)) };
            format!(
                "it holds the same `{}` object {place}, but a restart makes separate copies. \
                 Store a copy, or refer to the object by a key or an index",
                name_of(&value.get_type())
            )
        });
        false
    }

    fn float(&mut self, node: &'a Node, plain: Plain, value: &Bound<'py, PyAny>) -> PyResult<()> {
        if !is_int(value) && !value.is_exact_instance_of::<PyFloat>() {
            self.expect::<PyFloat>(node, value);
        } else if let Ok(wide) = value.extract::<f64>() {
            let loaded = if plain == Plain::F32 { f64::from(wide as f32) } else { wide };
            if !loaded.is_nan() && value.ne(loaded)? {
                let hint = if is_int(value) { "int" } else { "float" };
                self.note(node, "", |_| {
                    format!("a number is rounded when it is saved as {plain}. Use the type hint `{hint}`")
                });
            }
        }
        Ok(())
    }

    fn object(&mut self, node: &'a Node, loaded: Option<&Loaded>, value: &Bound<'py, PyAny>) -> PyResult<bool> {
        let (Some(loaded), py) = (loaded, value.py()) else { return Ok(true) };
        if loaded.is_mutable && !self.is_first_visit(node, value) {
            return Ok(false);
        }
        let has =
            |count| value.getattr(intern!(py, "__dict__")).and_then(|all| all.len()).is_ok_and(|all| all == count);
        if let Some(check) = loaded.check.as_ref().filter(|_| !loaded.attributes.is_some_and(has)) {
            let found = check.bind(py).call1((value,))?;
            if found.is_truthy()? {
                found.extract::<Vec<Loss>>()?.into_iter().for_each(|(rest, text)| self.note(node, &rest, |_| text));
            }
        }
        Ok(true)
    }

    fn json(&mut self, node: &'a Node, value: &Bound<'py, PyAny>, depth: usize) -> PyResult<()> {
        if depth > JSON_DEPTH_MAX {
            return Err(PyValueError::new_err(format!("JSON can be nested at most {JSON_DEPTH_MAX} deep")));
        }
        if value.is_exact_instance_of::<PyString>() || is_int(value) || value.is_none() {
            return Ok(());
        }
        if let Ok(entries) = value.cast::<PyDict>() {
            for (key, item) in self.container::<PyDict>(node, value).then_some(entries).into_iter().flatten() {
                if !key.is_exact_instance_of::<PyString>() {
                    let text = "is loaded as `str`, and replaces an equal one. Use only strings as keys in JSON";
                    self.note(node, "", |_| format!("a key of the type `{}` {text}", name_of(&key.get_type())));
                }
                self.json(node, &item, depth + 1)?;
            }
        } else if value.is_instance_of::<PyList>() || value.is_instance_of::<PyTuple>() {
            if self.container::<PyList>(node, value) {
                value.try_iter()?.try_for_each(|item| self.json(node, &item?, depth + 1))?;
            }
        } else if value.is_instance_of::<PyFloat>() {
            self.expect::<PyFloat>(node, value);
        } else if value.is_instance_of::<PyInt>() {
            self.expect::<PyInt>(node, value);
        } else {
            self.expect::<PyString>(node, value);
        }
        Ok(())
    }
}
