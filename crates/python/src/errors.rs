//! Converts errors into the exceptions of `odeon._errors`.

use odeon::dynamic::TracedFailure;
use pyo3::prelude::*;
use std::time::Duration;

/// Only a thread that is attached to the interpreter may call this.
pub(crate) fn exception(error: odeon::Error) -> PyErr {
    Python::attach(|py| {
        let traced = TracedFailure::of(&error);
        let plain = traced.map(|traced| odeon::Error::Handler(traced.text.clone()));
        let error = plain.as_ref().unwrap_or(&error);
        let traceback = traced.map(|traced| &traced.traceback);
        let parts = (
            error.kind(),
            odeon::chain(error),
            error.may_have_run(),
            error.is_temporary(),
            error.http_status(),
            traceback,
        );
        let made = py.import("odeon._errors").and_then(|errors| errors.call_method1("from_native", parts));
        made.map_or_else(|error| error, PyErr::from_value)
    })
}

/// A duration that Python passes as seconds. `odeon._durations` has checked its range.
#[derive(Clone, Copy)]
pub(crate) struct Seconds(pub(crate) Duration);

impl FromPyObject<'_, '_> for Seconds {
    type Error = PyErr;

    fn extract(seconds: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        // The runtime rounds up to milliseconds, which would turn the error of a float into a whole one.
        Ok(Self(Duration::from_micros((seconds.extract::<f64>()? * 1e6).round() as u64)))
    }
}

impl From<Seconds> for Duration {
    fn from(seconds: Seconds) -> Self {
        seconds.0
    }
}
