//! Shows each sent value to `odeon._read_rows`, so that a row which a handler has changed and sent does not count as lost.

use pyo3::{intern, prelude::*, sync::PyOnceLock};

/// A context variable with the rows that the running handler has read. It is only set in a program that has a table.
static READ_ROWS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();

#[pyfunction]
pub(crate) fn report_sent_values_to(variable: Bound<'_, PyAny>) {
    READ_ROWS.get_or_init(variable.py(), || variable.clone().unbind());
}

#[inline]
pub(super) fn report(value: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = value.py();
    let Some(variable) = READ_ROWS.get(py) else { return Ok(()) };
    let rows = variable.bind(py).call_method0(intern!(py, "get"))?;
    if !rows.is_none() {
        rows.call_method1(intern!(py, "release"), (value,))?;
    }
    Ok(())
}
