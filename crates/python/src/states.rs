//! Loads saved states into objects that do not run, for `System.states` and for the trials of a review.

use crate::{
    actor::attached, connection::Connection, definition::State, errors::exception, fork::ProcessLocal,
    operation::Operation,
};
use odeon::dynamic::{BlankFactory, DynamicType, Event, FieldValue, Instance, Progress, RawTable, SavedStates, Scope};
use pyo3::{IntoPyObjectExt, prelude::*};
use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::Mutex;

#[pyclass(frozen)]
pub(crate) struct States {
    pub(crate) saved: ProcessLocal<Arc<Mutex<SavedStates>>>,
    pub(crate) kind: DynamicType,
    pub(crate) state: &'static State,
    pub(crate) connection: Arc<Connection>,
}

#[pymethods]
impl States {
    /// Loads the next state into `actor`, and returns its key.
    fn next(&self, py: Python<'_>, actor: Py<PyAny>) -> PyResult<Operation> {
        let saved = self.saved.get()?.clone();
        let kind = self.kind;
        let copy = Arc::new(StateCopy::new(actor, self.state, Some(self.connection.clone())));
        let next = async move { saved.lock().await.next().await };
        Ok(Operation::converting(Some(&self.connection.get(py)?), next, move |py, next| {
            let key = next.map(|(key, state)| kind.read_copy(copy, &key, &state.0).map(|()| key));
            key.transpose().map_err(exception)?.into_py_any(py)
        }))
    }
}

struct StateCopy {
    actor: Py<PyAny>,
    state: &'static State,
    /// A trial has none.
    connection: Option<Arc<Connection>>,
    has_missed_its_start: AtomicBool,
}

impl StateCopy {
    const fn new(actor: Py<PyAny>, state: &'static State, connection: Option<Arc<Connection>>) -> Self {
        Self { actor, state, connection, has_missed_its_start: AtomicBool::new(false) }
    }

    /// Notes whether a failure has occurred only because `__init__` has not run. `error` is `None` if the state is being written.
    fn note_failure(&self, py: Python<'_>, error: Option<&PyErr>) {
        let error = error.map(|error| error.value(py));
        if self.state.needs_start.call1(py, (&self.actor, error)).and_then(|needs| needs.extract(py)).unwrap_or(false) {
            self.has_missed_its_start.store(true, Ordering::Relaxed);
        }
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.codec.ty.name)
    }
}

impl BlankFactory for State {
    fn make(&'static self) -> Result<Arc<dyn Instance>, String> {
        attached(|py| Ok(Arc::new(StateCopy::new(self.blank_for_trial.call0(py)?, self, None)) as _))
    }
}

impl Instance for StateCopy {
    fn handle(&self, _: Event, _: &Scope) -> Progress {
        unreachable!("a copy has no mailbox")
    }

    fn write_state(&self) -> Result<Vec<FieldValue>, String> {
        attached(|py| self.state.write(self.actor.bind(py)).inspect_err(|_| self.note_failure(py, None)))
    }

    fn load_state(&self, bytes: &[u8], notes: &[&[u8]], upgrade: Option<usize>) -> Result<(), String> {
        attached(|py| {
            let value = self.state.codec_of(upgrade).load(py, bytes, notes, self.connection.as_ref())?;
            self.state
                .load
                .call1(py, (&self.actor, value, upgrade))
                .map(drop)
                .inspect_err(|error| self.note_failure(py, Some(error)))
        })
    }

    fn has_missed_its_start(&self) -> bool {
        self.has_missed_its_start.load(Ordering::Relaxed)
    }

    fn tables(&self) -> Vec<RawTable> {
        self.state.tables(&self.actor)
    }
}
