//! The sources that Python iterates over: inboxes, subscriptions, keys and returned messages.

use crate::{
    actor::Returned,
    codec::Codec,
    connection::Connection,
    fork::ProcessLocal,
    operation::{Doorbell, Operation},
};
use odeon::dynamic;
use parking_lot::Mutex;
use pyo3::{IntoPyObjectExt, prelude::*};
use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker},
};
use tokio::sync::Mutex as AsyncMutex;

#[pyclass(frozen)]
pub(crate) struct Receiver {
    shared: ProcessLocal<Arc<Shared>>,
    codec: Codec,
    connection: Arc<Connection>,
}

struct Shared {
    /// The source has room for one waker, so concurrent readers take turns.
    turn: AsyncMutex<()>,
    /// The source until it is closed, and the waker of its reader.
    open: Mutex<Option<(dynamic::Receiver, Waker)>>,
}

type Next = Option<Result<Vec<u8>, u64>>;

impl Shared {
    fn poll(&self, cx: &mut Context<'_>) -> Poll<Next> {
        let Some((source, reader)) = &mut *self.open.lock() else { return Poll::Ready(None) };
        reader.clone_from(cx.waker());
        source.poll_next(cx)
    }
}

fn to_python(py: Python<'_>, next: Next, codec: Codec, connection: &Arc<Connection>) -> PyResult<Py<PyAny>> {
    match next {
        Some(Ok(bytes)) => codec.decode(py, &bytes, Some(connection)).map(Bound::unbind),
        Some(Err(missed)) => missed.into_py_any(py),
        None => Ok(py.None()),
    }
}

impl Receiver {
    pub(crate) fn new(source: dynamic::Receiver, codec: Codec, connection: Arc<Connection>) -> Self {
        let shared = Shared { turn: AsyncMutex::new(()), open: Mutex::new(Some((source, Waker::noop().clone()))) };
        Self { shared: ProcessLocal::new(Arc::new(shared)), codec, connection }
    }
}

#[pymethods]
impl Receiver {
    /// The result is a message, the number of missed messages, or `None` at the end.
    fn next(&self) -> PyResult<Operation> {
        let shared = self.shared.get()?.clone();
        let codec = self.codec;
        let connection = self.connection.clone();
        let next = async move {
            let _turn = shared.turn.lock().await;
            Ok(poll_fn(|cx| shared.poll(cx)).await)
        };
        Ok(Operation::converting(None, next, move |py, next| to_python(py, next, codec, &connection)))
    }

    /// Does the same as polling `next`, with less overhead. It is for an inbox with one reader.
    fn poll(&self, py: Python<'_>, bell: &Doorbell) -> PyResult<Option<(Py<PyAny>,)>> {
        let polled = self.shared.get()?.poll(&mut Context::from_waker(&bell.waker(0)));
        let Poll::Ready(next) = polled else { return Ok(None) };
        Ok(Some((to_python(py, next, self.codec, &self.connection)?,)))
    }

    fn waiting(&self) -> PyResult<usize> {
        Ok(self.shared.get()?.open.lock().as_ref().map_or(0, |(source, _)| source.waiting()))
    }

    fn close(&self) {
        if let Some((_, reader)) = self.shared.own().and_then(|shared| shared.open.lock().take()) {
            reader.wake();
        }
    }
}

#[pyclass(frozen)]
pub(crate) struct Keys(pub(crate) ProcessLocal<Arc<AsyncMutex<odeon::Keys>>>, pub(crate) Arc<Connection>);

#[pymethods]
impl Keys {
    fn next(&self, py: Python<'_>) -> PyResult<Operation> {
        let keys = self.0.get()?.clone();
        Ok(Operation::new(Some(&self.1.get(py)?), async move { keys.lock().await.next().await }))
    }
}

#[pyclass(frozen)]
pub(crate) struct Returns(
    pub(crate) ProcessLocal<Arc<AsyncMutex<odeon::ReturnedMessages>>>,
    pub(crate) Arc<Connection>,
);

#[pymethods]
impl Returns {
    /// Returns the next message if there is one and no call of `next` is waiting.
    fn try_next(&self) -> PyResult<Option<Returned>> {
        let back = self.0.get()?.try_lock().ok().and_then(|mut returns| returns.try_next());
        Ok(back.map(|back| Returned(back.into(), self.1.clone())))
    }

    fn missed(&self) -> PyResult<Operation> {
        let returns = self.0.get()?.clone();
        Ok(Operation::new(None, async move { Ok(returns.lock().await.missed()) }))
    }

    fn next(&self) -> PyResult<Operation> {
        let returns = self.0.get()?.clone();
        let connection = self.1.clone();
        Ok(Operation::new(None, async move {
            Ok(returns.lock().await.next().await.map(|back| Returned(back.into(), connection)))
        }))
    }
}
