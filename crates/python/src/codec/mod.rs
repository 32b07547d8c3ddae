//! Converts between Python objects and postcard.

mod decode;
mod encode;
mod node;

use crate::{connection::Connection, errors::exception};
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
        self.node.encode(value, &mut out).map_err(|misfit| misfit.into_error(value.py(), self.ty.name))?;
        Ok(out)
    }

    fn write_json(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        self.ty.write_json(&self.encode(value)?).map_err(exception)
    }

    fn read_json<'py>(&self, py: Python<'py>, json: &[u8], is_strict: bool) -> PyResult<Bound<'py, PyAny>> {
        self.decode(py, &self.ty.read_json(json, is_strict).map_err(exception)?, None)
    }
}

impl Codec {
    /// Encodes a state: each field of a struct that has any, or else the whole value.
    pub(crate) fn encode_fields(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<Vec<u8>>> {
        match self.node {
            Node::Record(record) if !record.fields.is_empty() => {
                record.encode_apart(value).map_err(|misfit| misfit.into_error(value.py(), self.ty.name))
            }
            _ => Ok(vec![self.encode(value)?]),
        }
    }

    /// References in the value belong to `connection`.
    pub(crate) fn decode<'py>(
        &self,
        py: Python<'py>,
        bytes: &[u8],
        connection: Option<&Arc<Connection>>,
    ) -> PyResult<Bound<'py, PyAny>> {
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
