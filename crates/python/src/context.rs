//! The context of an actor, its pipes and its deferred replies.

use crate::{
    actor::Class,
    codec::Codec,
    connection::Connection,
    definition::MessageType,
    errors::{Seconds, exception},
    fork::ProcessLocal,
    operation::Operation,
    reference::Ref,
    scope::Scope,
};
use odeon::dynamic::{ActorContext, DeferredReply, DynamicPipe};
use parking_lot::Mutex;
use pyo3::{exceptions::PyValueError, prelude::*};
use std::sync::Arc;

#[pyclass(frozen)]
pub(crate) struct Context {
    pub(crate) actor: ProcessLocal<ActorContext>,
    pub(crate) connection: Arc<Connection>,
    pub(crate) class: &'static Class,
}

impl Context {
    fn with<T>(&self, call: impl FnOnce(&ActorContext) -> odeon::Result<T>) -> PyResult<T> {
        call(self.actor.get()?).map_err(exception)
    }
}

#[pymethods]
impl Context {
    fn task_scope(&self) -> PyResult<Scope> {
        Ok(self.actor.get()?.task_scope().into())
    }

    fn label(&self) -> PyResult<String> {
        Ok(self.actor.get()?.label())
    }

    fn me(&self) -> PyResult<Ref> {
        Ok(Ref::new(&self.connection, self.actor.get()?.address()))
    }

    fn global_name(&self) -> PyResult<Option<&str>> {
        Ok(self.actor.get()?.global_name())
    }

    fn epoch(&self) -> PyResult<u64> {
        Ok(self.actor.get()?.epoch())
    }

    fn is_moving(&self) -> PyResult<bool> {
        Ok(self.actor.get()?.is_moving())
    }

    fn parent(&self) -> PyResult<Option<Ref>> {
        Ok(self.actor.get()?.parent().map(|parent| Ref::new(&self.connection, parent)))
    }

    fn sender(&self) -> PyResult<Option<Ref>> {
        Ok(self.with(ActorContext::sender)?.map(|sender| Ref::new(&self.connection, sender)))
    }

    fn remaining(&self) -> PyResult<Option<f64>> {
        Ok(self.with(ActorContext::remaining)?.map(|remaining| remaining.as_secs_f64()))
    }

    fn stop(&self) -> PyResult<()> {
        self.with(ActorContext::stop)
    }

    fn delete(&self) -> PyResult<()> {
        self.with(ActorContext::delete)
    }

    fn set_timer(
        &self,
        delay: Seconds,
        repeats: bool,
        kind: &MessageType,
        message: &Bound<'_, PyAny>,
    ) -> PyResult<u64> {
        self.actor.get()?.set_timer(delay.0, repeats, kind.encode(message)?).map_err(exception)
    }

    fn cancel(&self, timer: u64) -> PyResult<()> {
        self.actor.get().map(|actor| actor.cancel(timer))
    }

    fn forward(&self, to: &Ref, kind: &MessageType, message: &Bound<'_, PyAny>) -> PyResult<()> {
        self.actor.get()?.forward(to.get(message.py())?, kind.encode(message)?).map_err(exception)
    }

    fn defer(&self) -> PyResult<ReplyTo> {
        let reply = self.with(ActorContext::defer)?;
        Ok(ReplyTo(self.class.handler(reply.message)?.message.reply, ProcessLocal::new(reply)))
    }

    fn committed(&self, message: &MessageType) -> PyResult<Operation> {
        Ok(Operation::new(None, DeferredReply::committed(self.actor.get()?.clone(), message.kind)))
    }

    fn watch(&self, target: &Ref) -> PyResult<()> {
        self.with(|actor| actor.watch(target.address.clone()))
    }

    fn unwatch(&self, target: &Ref) -> PyResult<()> {
        self.with(|actor| actor.unwatch(&target.address))
    }

    fn subscribe(&self, py: Python<'_>, topic: &str, message: &MessageType) -> PyResult<Operation> {
        Ok(Operation::new(
            Some(&self.connection.get(py)?),
            self.actor.get()?.clone().subscribe(topic.into(), message.kind),
        ))
    }

    fn unsubscribe(&self, topic: &str, message: &MessageType) -> PyResult<()> {
        self.with(|actor| actor.unsubscribe(topic, message.kind))
    }

    fn save(&self) -> PyResult<Operation> {
        Ok(Operation::new(None, self.with(ActorContext::save)?))
    }

    fn remind(
        &self,
        key: &str,
        due: Seconds,
        period: Seconds,
        kind: &MessageType,
        message: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        self.actor.get()?.remind(key, due.0, period.0, kind.encode(message)?).map_err(exception)
    }

    fn remind_cron(
        &self,
        key: &str,
        expression: &str,
        zone: &str,
        kind: &MessageType,
        message: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        self.actor.get()?.remind_cron(key, expression, zone, kind.encode(message)?).map_err(|error| match error {
            odeon::Error::Other(invalid) => PyValueError::new_err(invalid.to_string()),
            other => exception(other),
        })
    }

    fn run_task(&self, key: &str, kind: &MessageType, message: &Bound<'_, PyAny>) -> PyResult<bool> {
        self.actor.get()?.run_task(key, kind.encode(message)?).map_err(exception)
    }

    fn cancel_task(&self, key: &str) -> PyResult<()> {
        self.with(|actor| actor.cancel_task(key))
    }

    fn pipe(&self) -> PyResult<Pipe> {
        Ok(Pipe(ProcessLocal::new(Mutex::new(Some(self.with(ActorContext::pipe)?)))))
    }

    fn cancel_reminder(&self, key: &str) -> PyResult<()> {
        self.with(|actor| actor.cancel_reminder(key))
    }

    fn deliver(&self, to: &Ref, kind: &MessageType, message: &Bound<'_, PyAny>) -> PyResult<()> {
        self.actor.get()?.deliver(&to.get(message.py())?, kind.encode(message)?).map_err(exception)
    }
}

#[pyclass(frozen)]
pub(crate) struct ReplyTo(Codec, ProcessLocal<DeferredReply>);

#[pymethods]
impl ReplyTo {
    fn send(&self, reply: &Bound<'_, PyAny>) -> PyResult<()> {
        self.1.get()?.complete(Ok(self.0.encode(reply)?)).map_err(exception)
    }

    fn fail(&self, text: String) -> PyResult<()> {
        self.1.get()?.complete(Err(text)).map_err(exception)
    }
}

#[pyclass(frozen)]
pub(crate) struct Pipe(ProcessLocal<Mutex<Option<DynamicPipe>>>);

#[pymethods]
impl Pipe {
    fn send(&self, kind: &MessageType, output: &Bound<'_, PyAny>) -> PyResult<()> {
        let output = kind.encode(output)?;
        self.0.get()?.lock().as_ref().map_or(Ok(()), |pipe| pipe.send(output)).map_err(exception)
    }

    fn close(&self) -> PyResult<()> {
        self.0.get().map(|pipe| drop(pipe.lock().take()))
    }
}
