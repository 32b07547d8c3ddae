//! Runs the steps of an actor's coroutines and blocking handlers.

use crate::{fork::ProcessLocal, operation::Operation};
use odeon::dynamic;
use pyo3::prelude::*;

#[pyclass(frozen)]
pub(crate) struct Scope(ProcessLocal<dynamic::Scope>);

impl From<dynamic::Scope> for Scope {
    fn from(scope: dynamic::Scope) -> Self {
        Self(ProcessLocal::new(scope))
    }
}

type Stepped<'py> = PyResult<Option<(Bound<'py, PyAny>,)>>;

#[pymethods]
impl Scope {
    #[staticmethod]
    fn current() -> Option<Self> {
        dynamic::Scope::current().map(Self::from)
    }

    fn instance_id(&self) -> PyResult<usize> {
        Ok(self.0.get()?.actor.id())
    }

    fn is_named(&self) -> PyResult<bool> {
        Ok(self.0.get()?.actor.global_name().is_some())
    }

    fn has_ended(&self) -> PyResult<bool> {
        Ok(self.0.get()?.actor.has_ended())
    }

    /// Returns the function's result in a tuple, or `None` if the actor is paused or has ended.
    fn step<'py>(&self, function: &Bound<'py, PyAny>, argument: &Bound<'py, PyAny>) -> Stepped<'py> {
        self.0.get()?.step_on_loop(|| Ok((function.call1((argument,))?,))).ok().transpose()
    }

    /// Does the same as `step` on the actor's own thread.
    fn step_blocking<'py>(&self, function: &Bound<'py, PyAny>) -> Stepped<'py> {
        self.0.get()?.step_on_thread(|| Ok((function.call0()?,))).ok().transpose()
    }

    /// Does the same as `step` for a cancelled task whose actor has ended.
    fn clean_up<'py>(&self, function: &Bound<'py, PyAny>, argument: &Bound<'py, PyAny>) -> Stepped<'py> {
        self.0.get()?.clean_up(|| Ok((function.call1((argument,))?,))).transpose()
    }

    fn cleanup_seconds(&self) -> PyResult<f64> {
        Ok(self.0.get()?.cleanup_duration().as_secs_f64())
    }

    fn log_cut_cleanup(&self, function: &str) -> PyResult<()> {
        self.0.get().map(|scope| scope.log_cut_cleanup(function))
    }

    fn enter(&self, function: &Bound<'_, PyAny>) -> PyResult<()> {
        self.0.get()?.enter(|| function.call0()).map(drop)
    }

    fn resumed(&self) -> PyResult<Operation> {
        Ok(Operation::until(None, self.0.get()?.clone().resumed()))
    }

    fn count_task(&self) -> PyResult<TaskGuard> {
        Ok(TaskGuard { _guard: ProcessLocal::new(self.0.get()?.count_task()) })
    }
}

#[pyclass(frozen)]
pub(crate) struct TaskGuard {
    _guard: ProcessLocal<dynamic::TaskGuard>,
}
