//! The system behind a Python `System` and its references. A client connects at its first use, and again after a fork.

use crate::{
    errors::exception,
    fork::{ProcessLocal, inherited},
};
use odeon::{System, dynamic::DynamicSystem};
use parking_lot::Mutex;
use pyo3::prelude::*;
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    runtime::{Builder, Runtime},
    time::timeout,
};

pub(crate) enum Agent {
    Socket(PathBuf),
    Remote { addresses: String, token: String },
}

/// A system, and for a client the runtime on which it has connected.
type Established = (DynamicSystem, Option<Runtime>);

pub(crate) struct Connection {
    /// `None` if the system runs actors in this process.
    pub(crate) agent: Option<Agent>,
    /// It is only locked while the interpreter's lock is held, so a fork never finds it locked.
    system: Mutex<Option<ProcessLocal<Established>>>,
}

impl Connection {
    pub(crate) fn hosted(system: DynamicSystem) -> Arc<Self> {
        Arc::new(Self { agent: None, system: Mutex::new(Some(ProcessLocal::new((system, None)))) })
    }

    pub(crate) fn client(agent: Agent) -> Arc<Self> {
        Arc::new(Self { agent: Some(agent), system: Mutex::default() })
    }

    /// Returns the system if this process has one already.
    pub(crate) fn established(&self) -> Option<DynamicSystem> {
        Some(self.system.lock().as_ref()?.own()?.0.clone())
    }

    pub(crate) fn get(&self, py: Python<'_>) -> PyResult<DynamicSystem> {
        if let Some(system) = self.established() {
            return Ok(system);
        }
        let agent = self.agent.as_ref().ok_or_else(inherited)?;
        let runtime = match agent {
            Agent::Socket(_) => Builder::new_current_thread().enable_time().build()?,
            // It keeps running, because it serves the QUIC endpoint.
            Agent::Remote { .. } => Builder::new_multi_thread().worker_threads(1).enable_all().build()?,
        };
        let system = DynamicSystem(connect(py, &runtime, agent)?);
        if let Some(of_other_thread) = self.established() {
            py.detach(|| runtime.block_on(system.0.stop()));
            return Ok(of_other_thread);
        }
        *self.system.lock() = Some(ProcessLocal::new((system.clone(), Some(runtime))));
        Ok(system)
    }
}

fn connect(py: Python<'_>, runtime: &Runtime, agent: &Agent) -> PyResult<System> {
    let mut connecting = Box::pin(async {
        match agent {
            Agent::Socket(path) => System::connect_light(path).await,
            Agent::Remote { addresses, token } => System::connect_remote(addresses, token).await,
        }
    });
    loop {
        match py.detach(|| runtime.block_on(async { timeout(Duration::from_millis(50), &mut connecting).await })) {
            Ok(connected) => return connected.map_err(exception),
            Err(_) => py.check_signals()?,
        }
    }
}
