//! Calls `odeon._forms`, which describes and rebuilds the objects that differ from their hints.

use pyo3::{intern, prelude::*, sync::PyOnceLock};

fn module(py: Python<'_>) -> PyResult<&Bound<'_, PyModule>> {
    static MODULE: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    Ok(MODULE.get_or_try_init(py, || py.import("odeon._forms").map(Bound::unbind))?.bind(py))
}

pub(super) fn form_of<'py>(value: &Bound<'py, PyAny>, loaded: &Bound<'py, PyAny>) -> PyResult<Option<String>> {
    module(value.py())?.call_method1(intern!(value.py(), "form_of"), (value, loaded))?.extract()
}

pub(super) fn form_in_json(value: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    module(value.py())?.call_method1(intern!(value.py(), "form_in_json"), (value,))?.extract()
}

pub(super) fn refusal_in_row(value: &Bound<'_, PyAny>, form: &str) -> PyErr {
    let refusal = module(value.py()).and_then(|module| module.call_method1("refusal_in_row", (value, form)));
    refusal.map_or_else(|error| error, PyErr::from_value)
}

pub(super) fn restore<'py>(value: &Bound<'py, PyAny>, form: &str) -> PyResult<Bound<'py, PyAny>> {
    module(value.py())?.call_method1(intern!(value.py(), "restore"), (value, form))
}
