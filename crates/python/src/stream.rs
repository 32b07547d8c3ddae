//! Both ends of a streaming reply.

use crate::{
    codec::Codec, connection::Connection, context::Context, errors::exception, fork::ProcessLocal,
    operation::Operation, reference::Ref,
};
use odeon::dynamic;
use parking_lot::Mutex;
use pyo3::{exceptions::PyRuntimeError, prelude::*, types::PyBytes};
use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

#[pyclass(frozen)]
pub(crate) struct StreamType {
    kind: dynamic::StreamType,
    item: Codec,
    batch: Codec,
}

#[pymethods]
impl StreamType {
    #[new]
    fn new(item: Codec, batch: Codec) -> PyResult<Self> {
        item.check_sendable().map(|()| Self { kind: dynamic::StreamType::new(item.ty, batch.ty), item, batch })
    }

    fn produce(&self, context: &Context) -> PyResult<(Ref, Producer)> {
        let (source, producer) = self.kind.produce(context.actor.get()?).map_err(exception)?;
        Ok((
            Ref::new(&context.connection, source),
            Producer(ProcessLocal::new(Some(Arc::new(producer)).into()), self.item),
        ))
    }

    fn consume(&self, py: Python<'_>, source: &Ref) -> PyResult<Consumer> {
        let open = Arc::new(Mutex::new(Some((self.kind.consume(source.get(py)?), Waker::noop().clone()))));
        Ok(Consumer { open: ProcessLocal::new(open), batch: self.batch, connection: source.connection()?.clone() })
    }
}

#[pyclass(frozen)]
pub(crate) struct Producer(ProcessLocal<Mutex<Option<Arc<dynamic::Producer>>>>, Codec);

impl Producer {
    fn get(&self) -> PyResult<Arc<dynamic::Producer>> {
        self.0.get()?.lock().clone().ok_or_else(|| PyRuntimeError::new_err("the stream is closed"))
    }
}

#[pymethods]
impl Producer {
    fn encode(&self, item: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        self.1.encode(item)
    }

    /// Sends encoded items. The result is `False` if the stream was cancelled.
    fn send(&self, items: Vec<Bound<'_, PyBytes>>) -> PyResult<Operation> {
        let producer = self.get()?;
        let items = Vec::from_iter(items.iter().map(|item| item.as_bytes().to_vec()));
        Ok(Operation::new(None, async move {
            for item in items {
                if producer.send(item).await.is_err() {
                    return Ok(false);
                }
            }
            Ok(true)
        }))
    }

    fn end(&self, failure: Option<String>) -> PyResult<()> {
        self.get().map(|producer| producer.end(failure))
    }

    fn cancelled(&self) -> PyResult<Operation> {
        self.get().map(|producer| Operation::until(None, async move { producer.cancelled().await }))
    }

    fn close(&self) {
        drop(self.0.own().and_then(|producer| producer.lock().take()));
    }
}

/// The consumer until it is closed, and the waker of its reader.
type Open = Mutex<Option<(dynamic::Consumer, Waker)>>;

#[pyclass(frozen)]
pub(crate) struct Consumer {
    open: ProcessLocal<Arc<Open>>,
    batch: Codec,
    connection: Arc<Connection>,
}

#[pymethods]
impl Consumer {
    /// The result is a list of items and whether they are the last, or `None` if the stream is closed.
    fn next(&self, py: Python<'_>) -> PyResult<Operation> {
        let open = self.open.get()?.clone();
        let codec = self.batch;
        let connection = self.connection.clone();
        let batch = poll_fn(move |cx| {
            let Some((consumer, reader)) = &mut *open.lock() else { return Poll::Ready(Ok(None)) };
            reader.clone_from(cx.waker());
            consumer.poll_batch(cx).map_ok(Some)
        });
        Ok(Operation::converting(Some(&self.connection.get(py)?), batch, move |py, batch| match batch {
            Some(bytes) => codec.decode(py, &bytes, Some(&connection)).map(Bound::unbind),
            None => Ok(py.None()),
        }))
    }

    fn close(&self) {
        if let Some((_, reader)) = self.open.own().and_then(|open| open.lock().take()) {
            reader.wake();
        }
    }
}
