//! Converts between Python objects and postcard.

mod audit;
mod decode;
mod encode;
mod heap;
mod json_keys;
mod node;

use crate::{connection::Connection, errors::exception, system::System};
use audit::Audit;
pub(crate) use audit::Loss;
use encode::Observer;
pub(crate) use json_keys::has_mixed_keys;
use node::Node;
use odeon::{
    ExitCause,
    dynamic::{Postcard, ValueType, put},
};
use pyo3::{exceptions::PyTypeError, prelude::*};
use std::sync::Arc;

/// The encoder and decoder for one type hint. It is never freed.
#[pyclass(frozen, from_py_object)]
#[derive(Clone, Copy)]
pub(crate) struct Codec {
    node: &'static Node,
    pub(crate) ty: &'static ValueType,
}

#[pymethods]
impl Codec {
    #[new]
    fn new(name: String, description: &Bound<'_, PyAny>) -> PyResult<Self> {
        let (node, ty) = Node::parse(description)?;
        let ty = ValueType::new(name.leak(), ty);
        if !ty.has_schema() {
            return Err(PyTypeError::new_err(format!("{} has too many fields or is nested too deeply", ty.name)));
        }
        Ok(Self { node: Box::leak(Box::new(node)), ty })
    }

    pub(crate) fn encode(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        let mut out = Vec::with_capacity(128);
        self.node.encode(value, &mut out, &mut ()).map_err(|misfit| misfit.into_error(value.py(), self.ty.name))?;
        heap::expect(out.len());
        Ok(out)
    }

    fn write_json(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        self.ty.write_json(&self.encode(value)?).map_err(exception)
    }

    fn read_json<'py>(&self, py: Python<'py>, json: &[u8], is_strict: bool) -> PyResult<Bound<'py, PyAny>> {
        self.decode(py, &self.ty.read_json(json, is_strict).map_err(exception)?, None)
    }

    /// Encodes a state: each field of a struct that has any, or else the whole value.
    pub(crate) fn encode_fields(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<Vec<u8>>> {
        self.fields(value, &mut ())
    }

    /// Does the same for a save. It also returns what the save loses, and fails if the bytes could not be loaded.
    pub(crate) fn save(&self, value: &Bound<'_, PyAny>) -> PyResult<(Vec<Vec<u8>>, Vec<Loss>)> {
        let mut audit = Audit::new(self.ty.name, self.node);
        let (fields, losses) = (self.fields(value, &mut audit)?, audit.losses());
        self.check_keys(value.py(), &fields, &losses)?;
        Ok((fields, losses))
    }

    /// Decodes a value whose references belong to this system.
    fn load<'py>(&self, py: Python<'py>, bytes: &[u8], system: &System) -> PyResult<Bound<'py, PyAny>> {
        self.decode(py, bytes, Some(&system.0))
    }
}

impl Codec {
    /// Encodes the row of a table. It also returns what the row loses, and fails if the bytes could not be read.
    pub(crate) fn save_row(&self, value: &Bound<'_, PyAny>) -> PyResult<(Vec<u8>, Vec<Loss>)> {
        let (mut out, mut audit) = (Vec::with_capacity(128), Audit::new("[]", self.node));
        self.node.encode(value, &mut out, &mut audit).map_err(|misfit| misfit.into_error(value.py(), self.ty.name))?;
        let losses = audit.losses();
        self.check_keys(value.py(), std::slice::from_ref(&out), &losses).map(|()| (out, losses))
    }

    /// A key that is loaded as another type may not be hashable.
    fn check_keys(&self, py: Python<'_>, fields: &[Vec<u8>], losses: &[Loss]) -> PyResult<()> {
        if !losses.is_empty() && self.node.has_compound_key(false) {
            self.decode(py, &fields.concat(), None).map_err(|why| {
                let advice = "Use `tuple` and `frozenset` in the type hints of keys and of the items of sets";
                PyTypeError::new_err(format!("{}. {advice}", why.value(py)))
            })?;
        }
        Ok(())
    }

    pub(crate) fn check_sendable(&self) -> PyResult<()> {
        match self.ty.has_table() {
            true => {
                Err(PyTypeError::new_err(format!("{}: a table cannot be sent. Send a list of its rows", self.ty.name)))
            }
            false => Ok(()),
        }
    }

    fn fields<'py>(
        &self,
        value: &Bound<'py, PyAny>,
        observer: &mut impl Observer<'static, 'py>,
    ) -> PyResult<Vec<Vec<u8>>> {
        let fields = match self.ty.has_fields() {
            true => self.node.encode_apart(value, observer),
            false => self.node.to_bytes(value, observer).map(|whole| vec![whole]),
        };
        fields.map_err(|misfit| misfit.into_error(value.py(), self.ty.name))
    }

    /// References in the value belong to `connection`.
    pub(crate) fn decode<'py>(
        &self,
        py: Python<'py>,
        bytes: &[u8],
        connection: Option<&Arc<Connection>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        heap::expect(bytes.len());
        decode::Decoder { py, from: Postcard::from_bytes(bytes), connection }.whole(self.node).map_err(|why| {
            // Only the caller of an ask sees this flag, and then the value is the reply.
            exception(odeon::Error::Decode {
                text: format!("{} cannot be read: {why}", self.ty.name),
                may_have_run: true,
            })
        })
    }
}

/// Returns the fields of an `odeon.ExitCause`: the variant's name, the text, and the bytes.
pub(crate) fn exit_cause(cause: &ExitCause) -> (String, String, Vec<u8>) {
    let mut bytes = Vec::new();
    put(&mut bytes, cause);
    (format!("{cause:?}").chars().take_while(char::is_ascii_alphabetic).collect(), cause.to_string(), bytes)
}
