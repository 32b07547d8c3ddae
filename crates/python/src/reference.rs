//! References, and the members of a troupe.

use crate::{
    connection::Connection,
    definition::MessageType,
    errors::{Seconds, exception},
    fork::ProcessLocal,
    operation::Operation,
};
use odeon::{
    Address, Error, TellError,
    dynamic::{AskOptions, Reference, TroupeMembers},
};
use parking_lot::Mutex;
use pyo3::prelude::*;
use std::{sync::Arc, task::Poll};

#[pyclass(frozen)]
pub(crate) struct Ref {
    pub(crate) address: Address,
    /// `None` if the reference was decoded outside a system.
    connection: Option<Arc<Connection>>,
    bound: Mutex<Option<ProcessLocal<Reference>>>,
}

impl Ref {
    pub(crate) fn new<'a>(connection: impl Into<Option<&'a Arc<Connection>>>, address: Address) -> Self {
        Self { address, connection: connection.into().cloned(), bound: Mutex::default() }
    }

    pub(crate) fn connection(&self) -> PyResult<&Arc<Connection>> {
        let unbound =
            || Error::Unbound(format!("{} was read from JSON. Use `system.reference(ref.address)`", self.address));
        self.connection.as_ref().ok_or_else(|| exception(unbound()))
    }

    pub(crate) fn get(&self, py: Python<'_>) -> PyResult<Reference> {
        if let Some(bound) = self.bound.lock().as_ref().and_then(ProcessLocal::own) {
            return Ok(bound.clone());
        }
        let bound = self.connection()?.get(py)?.reference(self.address.clone());
        *self.bound.lock() = Some(ProcessLocal::new(bound.clone()));
        Ok(bound)
    }
}

#[pymethods]
impl Ref {
    fn address(&self) -> String {
        self.address.to_string()
    }

    fn global_name(&self) -> Option<&str> {
        self.address.name().map(|name| &**name)
    }

    fn try_tell(&self, py: Python<'_>, kind: &MessageType, message: &Bound<'_, PyAny>) -> PyResult<()> {
        self.get(py)?.try_tell(kind.encode(message)?).map(drop).map_err(|refused| exception(refused.error))
    }

    /// Returns an operation if the caller has to wait, either for capacity or to let other tasks run.
    fn tell(&self, py: Python<'_>, kind: &MessageType, message: &Bound<'_, PyAny>) -> PyResult<Option<Operation>> {
        let to = self.get(py)?;
        match to.try_tell(kind.encode(message)?) {
            Ok(should_yield) => Ok(should_yield.then(|| Operation::until(None, yield_once()))),
            Err(TellError { message, error: Error::Full(_) | Error::Fenced { .. } }) => {
                Ok(Some(Operation::new(Some(&self.connection()?.get(py)?), to.tell(message))))
            }
            Err(refused) => Err(exception(refused.error)),
        }
    }

    fn ask(
        &self,
        kind: &MessageType,
        message: &Bound<'_, PyAny>,
        timeout: Option<Seconds>,
        retry: bool,
        key: Option<&str>,
    ) -> PyResult<Operation> {
        let py = message.py();
        let connection = self.connection()?.clone();
        let reply = kind.reply;
        let options = AskOptions { timeout: timeout.map(Into::into), retry, idempotency_key: key.map(Into::into) };
        let ask = self.get(py)?.ask(kind.encode(message)?, options);
        Ok(Operation::converting(Some(&connection.get(py)?), ask, move |py, bytes| {
            reply.decode(py, &bytes, Some(&connection)).map(Bound::unbind)
        }))
    }

    fn end(&self, py: Python<'_>, kill: bool) -> PyResult<()> {
        self.get(py).map(|to| to.end(kill))
    }

    fn members(&self, py: Python<'_>) -> PyResult<Members> {
        let connection = self.connection()?.clone();
        Ok(Members(ProcessLocal::new(connection.get(py)?.members(self.get(py)?)), connection))
    }
}

fn yield_once() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    std::future::poll_fn(move |cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}

#[pyclass(frozen)]
pub(crate) struct Members(ProcessLocal<TroupeMembers>, Arc<Connection>);

#[pymethods]
impl Members {
    fn by_key(&self, py: Python<'_>, key: String) -> PyResult<Operation> {
        let member = self.0.get()?.clone().by_key(key);
        let connection = self.1.clone();
        Ok(Operation::new(Some(&self.1.get(py)?), async move { Ok(Ref::new(&connection, member.await?)) }))
    }

    fn all(&self, py: Python<'_>) -> PyResult<Operation> {
        let members = self.0.get()?.clone().list();
        let connection = self.1.clone();
        Ok(Operation::new(Some(&self.1.get(py)?), async move {
            Ok(members.await?.into_iter().map(|member| Ref::new(&connection, member)).collect::<Vec<_>>())
        }))
    }
}
