//! Loads saved states into objects that do not run, for `System.states`.

use crate::{
    actor::attached, connection::Connection, definition::State, errors::exception, fork::ProcessLocal,
    operation::Operation,
};
use odeon::dynamic::{DynamicType, Event, FieldValue, Instance, Progress, RawTable, SavedStates, Scope};
use pyo3::{IntoPyObjectExt, prelude::*};
use std::sync::Arc;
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
        let (saved, kind) = (self.saved.get()?.clone(), self.kind);
        let copy = Arc::new(StateCopy { actor, state: self.state, connection: self.connection.clone() });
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
    connection: Arc<Connection>,
}

impl Instance for StateCopy {
    fn handle(&self, _: Event, _: &Scope) -> Progress {
        unreachable!("a copy has no mailbox")
    }

    fn write_state(&self) -> Result<Vec<FieldValue>, String> {
        attached(|py| self.state.write(self.actor.bind(py)))
    }

    fn load_state(&self, bytes: &[u8], notes: &[&[u8]], upgrade: Option<usize>) -> Result<(), String> {
        attached(|py| {
            let value = self.state.codec_of(upgrade).load(py, bytes, notes, Some(&self.connection))?;
            self.state.load.call1(py, (&self.actor, value, upgrade)).map(drop)
        })
    }

    fn tables(&self) -> Vec<RawTable> {
        self.state.tables(&self.actor)
    }
}
