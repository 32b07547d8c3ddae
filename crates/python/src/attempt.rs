//! One attempt of a durable task. `odeon._attempts` runs it.

use crate::{
    connection::Connection, definition::MessageType, errors::Seconds, fork::ProcessLocal, operation::Operation,
    scope::Scope,
};
use odeon::dynamic::{AttemptError, DynamicAttempt, ErrorKind};
use pyo3::{prelude::*, types::PyString};
use std::sync::Arc;

#[pyclass(frozen)]
pub(crate) struct Attempt(pub(crate) ProcessLocal<DynamicAttempt>, pub(crate) Arc<Connection>);

#[pymethods]
impl Attempt {
    fn function(&self) -> PyResult<usize> {
        Ok(self.0.get()?.function)
    }

    fn parts(&self) -> PyResult<(&str, &str, &str, u32)> {
        let task = &self.0.get()?.task;
        Ok((task.id(), task.key(), task.actor(), task.attempt()))
    }

    /// Returns `None` after it has ended the attempt, if the input cannot be decoded.
    fn input<'py>(&self, py: Python<'py>, kind: &MessageType) -> PyResult<Option<Bound<'py, PyAny>>> {
        let attempt = self.0.get()?;
        let unreadable =
            |error| AttemptError::new(ErrorKind::Unsupported, &format!("this build cannot read the input: {error}"));
        Ok(kind
            .body
            .decode(py, &attempt.input, Some(&self.1))
            .map_err(|error| attempt.finish(Err(unreadable(error))))
            .ok())
    }

    fn scope(&self) -> PyResult<Scope> {
        Ok(self.0.get()?.scope.clone().into())
    }

    fn sleep(&self, duration: Seconds) -> PyResult<Operation> {
        let task = self.0.get()?.task.clone();
        Ok(Operation::until(None, async move { task.sleep(duration.0).await }))
    }

    fn ended(&self) -> PyResult<Operation> {
        Ok(Operation::until(None, self.0.get()?.ended()))
    }

    fn note_cleaned_up(&self) -> PyResult<()> {
        self.0.get().map(DynamicAttempt::note_cleaned_up)
    }

    /// `kind` is `None` if the result is not a message.
    fn succeed(&self, kind: Option<MessageType>, result: &Bound<'_, PyAny>) -> PyResult<()> {
        let message = match kind {
            Some(kind) => kind.encode(result).map(Some).map_err(|error| error.to_string()),
            None if result.is_none() => Ok(None),
            None => Err(format!("a task has to return a message or None, not {}", result.get_type().name()?)),
        };
        self.0.get().map(|attempt| attempt.finish(message.map_err(|why| AttemptError::unusable_result(&why))))
    }

    fn fail(&self, text: &Bound<'_, PyString>, is_permanent: bool) -> PyResult<()> {
        let kind = if is_permanent { ErrorKind::Permanent } else { ErrorKind::Temporary };
        self.0.get().map(|attempt| attempt.finish(Err(AttemptError::new(kind, &text.to_string_lossy()))))
    }
}
