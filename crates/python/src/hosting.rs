//! Starts the systems whose actors run on a Python event loop: workers, standalone systems and test systems.

use crate::{
    connection::Connection,
    definition::ActorType,
    errors::{Seconds, exception},
    fork::ProcessLocal,
    operation::{Doorbell, Operation},
    system::System,
};
use odeon::{
    Capability, Error,
    dynamic::{DynamicSystem, HostedRunner, Interpreter},
    log, testing,
};
use parking_lot::Mutex;
use pyo3::{exceptions::PyRuntimeError, prelude::*};
use std::{cell::RefCell, path::PathBuf, sync::Arc, thread, time::SystemTime};
use tokio::sync::oneshot;

/// A system, for the actors that start in it.
pub(crate) struct Host {
    pub(crate) connection: Arc<Connection>,
    /// An `odeon.System`.
    pub(crate) system: Py<PyAny>,
}

thread_local! {
    static RUNNING: RefCell<Option<Arc<Host>>> = const { RefCell::new(None) };
}

/// Returns the system whose actors this thread is running. It is `None` on every thread of the runtime.
pub(crate) fn running_host() -> Option<Arc<Host>> {
    RUNNING.try_with(|running| running.borrow().clone()).ok()?
}

#[pyclass(frozen)]
pub(crate) struct Runner(ProcessLocal<Mutex<HostedRunner>>, Arc<Host>);

#[pymethods]
impl Runner {
    #[new]
    fn new(py: Python<'_>, native: &System, system: Py<PyAny>) -> PyResult<Self> {
        let runner =
            native.0.get(py)?.take_runner().ok_or_else(|| PyRuntimeError::new_err("the system has a runner"))?;
        Ok(Self(ProcessLocal::new(runner.into()), Arc::new(Host { connection: native.0.clone(), system })))
    }

    #[staticmethod]
    fn local(
        bell: &Doorbell,
        token: u64,
        types: Vec<Py<ActorType>>,
        capabilities: Vec<(String, CapabilityValue)>,
        states: Option<PathBuf>,
        in_memory: bool,
    ) -> PyResult<System> {
        log::start(None, "warn", log::Format::Text);
        let system = DynamicSystem::local(bell.waker(token));
        types.iter().for_each(|actor| system.register(actor.get().kind));
        let system = capabilities.into_iter().fold(system.0, |system, (key, value)| system.capability(&key, value));
        let system = if in_memory { system.in_memory() } else { system };
        let system = states.into_iter().try_fold(system, odeon::System::keep_states_in).map_err(exception)?;
        Ok(System(Connection::hosted(DynamicSystem(system))))
    }

    fn run(&self) -> PyResult<()> {
        // It is locked if a handler runs the event loop again. The outer call then finds the work.
        if let Some(runner) = self.0.get()?.try_lock() {
            let outer = RUNNING.replace(Some(self.1.clone()));
            runner.run();
            RUNNING.set(outer);
        }
        Ok(())
    }
}

#[pyclass(frozen)]
pub(crate) struct TestSystem(ProcessLocal<Arc<testing::TestSystem>>);

#[pymethods]
impl TestSystem {
    #[new]
    fn new(bell: &Doorbell, token: u64, capabilities: Vec<(String, CapabilityValue)>) -> Self {
        log::start(None, "warn", log::Format::Text);
        let test = DynamicSystem::test(bell.waker(token));
        capabilities.into_iter().for_each(|(key, value)| drop(test.clone().capability(&key, value)));
        Self(ProcessLocal::new(Arc::new(test)))
    }

    fn system(&self) -> PyResult<System> {
        Ok(System(Connection::hosted(self.dynamic()?)))
    }

    fn kill_all(&self) -> PyResult<()> {
        self.dynamic().map(|system| system.kill_all())
    }

    fn advance(&self, by: Seconds) -> PyResult<Operation> {
        let test = self.0.get()?.clone();
        Ok(Operation::until(Some(&self.dynamic()?), async move { test.advance(by.0).await }))
    }
}

impl TestSystem {
    fn dynamic(&self) -> PyResult<DynamicSystem> {
        Ok(DynamicSystem(odeon::System::clone(self.0.get()?)))
    }
}

#[derive(FromPyObject)]
enum CapabilityValue {
    Bool(bool),
    Number(f64),
    Text(String),
}

impl From<CapabilityValue> for Capability {
    fn from(value: CapabilityValue) -> Self {
        match value {
            CapabilityValue::Bool(value) => value.into(),
            CapabilityValue::Number(value) => value.into(),
            CapabilityValue::Text(value) => value.into(),
        }
    }
}

/// `odeon._worker.Program`.
#[derive(FromPyObject)]
struct Program {
    name: String,
    built: Seconds,
    types: Vec<Py<ActorType>>,
    listen: Vec<(String, String)>,
    capabilities: Vec<(String, CapabilityValue)>,
    processes: Option<usize>,
    start: Vec<String>,
}

/// Controls an `odeon::Worker` that runs on its own thread, so that it notices a lost agent even while Python is stuck.
#[pyclass(frozen)]
pub(crate) struct Worker {
    /// Completes with the system, or with `None` if the worker has ended before it had one.
    #[pyo3(get)]
    started: Py<Operation>,
    /// Completes with whether the `serve` function should run.
    #[pyo3(get)]
    may_serve: Py<Operation>,
    #[pyo3(get)]
    ended: Py<Operation>,
    stop: Trigger,
    served: Trigger,
}

type Trigger = ProcessLocal<Mutex<Option<oneshot::Sender<()>>>>;

#[pymethods]
impl Worker {
    #[new]
    fn new(py: Python<'_>, bell: &Doorbell, token: u64, program: Program) -> PyResult<Self> {
        let (started, has_started) = oneshot::channel();
        let (stop, is_stopped) = oneshot::channel();
        let (serve, may_serve) = oneshot::channel();
        let (served, has_served) = oneshot::channel();
        let (ended, has_ended) = oneshot::channel();
        let interpreter = Interpreter { event_loop: bell.waker(token), started, stop: is_stopped };
        let worker = program.into_worker(interpreter).serve(async move |_| {
            let _ = serve.send(());
            let _ = has_served.await;
            Ok(())
        });
        thread::Builder::new().name("odeon-main".to_owned()).spawn(move || drop(ended.send(worker.run())))?;
        let system =
            async { Ok(has_started.await.ok().map(|system| System(Connection::hosted(DynamicSystem(system))))) };
        Ok(Self {
            started: Py::new(py, Operation::new(None, system))?,
            may_serve: Py::new(py, Operation::new(None, async { Ok(may_serve.await.is_ok()) }))?,
            ended: Py::new(py, Operation::new(None, async { has_ended.await.map_err(Error::other)? }))?,
            stop: ProcessLocal::new(Some(stop).into()),
            served: ProcessLocal::new(Some(served).into()),
        })
    }

    #[staticmethod]
    fn is_under_agent() -> bool {
        odeon::Worker::is_under_agent()
    }

    fn stop(&self) -> PyResult<()> {
        self.stop.get().map(|stop| drop(stop.lock().take()))
    }

    /// Reports that the `serve` function has returned.
    fn served(&self) -> PyResult<()> {
        self.served.get().map(|served| drop(served.lock().take()))
    }
}

impl Program {
    fn into_worker(self, interpreter: Interpreter) -> odeon::Worker {
        let types: Vec<_> = self.types.iter().map(|actor| actor.get().kind).collect();
        let worker =
            odeon::Worker::hosted(&types, interpreter).program(self.name, SystemTime::UNIX_EPOCH + self.built.0);
        let worker = self.processes.into_iter().fold(worker.process_per_core(), odeon::Worker::processes);
        let worker = self.start.into_iter().fold(worker, odeon::Worker::start_name);
        let worker = self.listen.into_iter().fold(worker, |worker, (name, address)| worker.listen(name, address));
        self.capabilities.into_iter().fold(worker, |worker, (key, value)| worker.capability(key, value))
    }
}
