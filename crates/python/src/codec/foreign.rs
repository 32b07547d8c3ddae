//! Lets the runtime call the Python code that reads and writes a type's JSON, or computes a default.

use crate::actor::attached;
use odeon::dynamic::{DefaultFactory, ForeignJson, JsonDirection, UnknownFields};
use pyo3::prelude::*;

/// A function that returns a new default, already encoded.
#[derive(Debug)]
pub(super) struct PythonFactory(pub(super) Py<PyAny>);

impl DefaultFactory for PythonFactory {
    fn compute(&self) -> Result<Vec<u8>, String> {
        attached(|py| self.0.call0(py)?.extract(py))
    }
}

/// An `odeon._model_json.ModelJson`.
#[derive(Debug)]
pub(super) struct PythonJson(pub(super) Py<PyAny>);

/// Returns the text of an exception without its class.
fn without_class<T>(call: impl FnOnce(Python<'_>) -> PyResult<T>) -> Result<T, String> {
    Python::attach(|py| call(py).map_err(|error| error.value(py).to_string()))
}

impl ForeignJson for PythonJson {
    fn can_read(&self) -> bool {
        without_class(|py| self.0.getattr(py, "can_read")?.extract(py)).unwrap_or(true)
    }

    fn schema(&self, direction: JsonDirection) -> Option<String> {
        let is_input = direction == JsonDirection::Input;
        without_class(|py| self.0.call_method1(py, "schema", (is_input,))?.extract(py)).ok()
    }

    fn read(&self, json: &str, unknown_fields: UnknownFields) -> Result<Vec<u8>, String> {
        let is_strict =
            (unknown_fields != UnknownFields::RefuseMisspelled).then_some(unknown_fields == UnknownFields::Refuse);
        without_class(|py| self.0.call_method1(py, "read", (json, is_strict))?.extract(py))
    }

    fn validate(&self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        without_class(|py| self.0.call_method1(py, "validate", (bytes,))?.extract(py))
    }

    fn write(&self, bytes: &[u8]) -> Result<String, String> {
        without_class(|py| self.0.call_method1(py, "write", (bytes,))?.extract(py))
    }
}
