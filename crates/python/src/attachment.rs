//! Attaches a process that the agent has not started as a worker.

use crate::{
    connection::Connection,
    definition::ActorType,
    errors::exception,
    fork::ProcessLocal,
    operation::{Doorbell, Operation},
    system::System,
};
use odeon::dynamic;
use pyo3::prelude::*;
use std::{
    os::{fd::IntoRawFd, unix::net::UnixStream},
    path::PathBuf,
};

#[pyclass(frozen)]
pub(crate) struct Attachment(ProcessLocal<dynamic::Attachment>);

#[pymethods]
impl Attachment {
    /// The result is the attachment and a duplicate of its socket, which the caller owns.
    #[staticmethod]
    fn open(
        bell: &Doorbell,
        token: u64,
        agent: PathBuf,
        name: String,
        types: Vec<Py<ActorType>>,
    ) -> PyResult<Operation> {
        let socket = UnixStream::connect(agent)?;
        let duplicate = socket.try_clone()?;
        let types = types.iter().map(|actor| actor.get().kind).collect();
        let opened = dynamic::Attachment::open(socket.into(), name, types, bell.waker(token));
        Ok(Operation::new(None, async { Ok((Self(ProcessLocal::new(opened.await?)), duplicate.into_raw_fd())) }))
    }

    fn system(&self) -> PyResult<System> {
        Ok(System(Connection::hosted(self.0.get()?.system())))
    }

    fn stop_requested(&self) -> PyResult<Operation> {
        let requested = self.0.get()?.clone().stop_requested();
        Ok(Operation::new(None, async { Ok(requested.await) }))
    }

    fn lease(&self) -> PyResult<f64> {
        Ok(self.0.get()?.lease().as_secs_f64())
    }

    /// Returns the number of messages in the mailboxes of the worker's own actors.
    fn waiting(&self) -> PyResult<usize> {
        Ok(self.0.get()?.queued_messages())
    }

    /// The result has the name, incarnation, state and role of each host.
    fn hosts(&self) -> PyResult<Operation> {
        let attachment = self.0.get()?.clone();
        Ok(Operation::new(Some(&attachment.system()), async {
            let hosts = attachment.hosts().await?;
            Ok(Vec::from_iter(hosts.into_iter().map(|host| (host.name, host.boot, host.state, host.role))))
        }))
    }

    fn report(&self, json: &str) -> PyResult<()> {
        self.0.get()?.report(json).map_err(exception)
    }
}
