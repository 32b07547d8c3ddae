//! Calls the handlers and hooks of a Python actor.
//!
//! A plain `def` handler is called directly. Everything else goes to `odeon._instance.Instance`, which reports back through a
//! [`Completion`].

use crate::{
    codec::{Codec, exit_cause},
    connection::Connection,
    context::Context,
    definition::{MessageType, State},
    errors::exception,
    fork::ProcessLocal,
    hosting::running_host,
    reference::Ref,
};
use odeon::dynamic::{
    self, ActorContext, DynamicMessage, Event, Failure, FieldValue, Instance, Progress, RawTable, Restore,
    ReturnedMessage, Scope, TracedFailure,
};
use parking_lot::Mutex;
use pyo3::{IntoPyObjectExt, exceptions::PyTypeError, intern, prelude::*, types::PyString};
use std::sync::Arc;
use tokio::sync::oneshot;

pub(crate) struct Class {
    pub(crate) args: Codec,
    pub(crate) handlers: Vec<Handler>,
    pub(crate) state: Option<State>,
    pub(crate) instantiate: Py<PyAny>,
}

/// `odeon._definition.Handler`.
#[derive(FromPyObject)]
pub(crate) struct Handler {
    pub(crate) message: MessageType,
    function: Py<PyAny>,
    /// Takes a decoded message and its JSON, and returns the validated message.
    validate: Py<PyAny>,
    pub(crate) reads: bool,
    pub(crate) is_inline: bool,
}

impl Class {
    pub(crate) fn handler(&self, kind: &dynamic::MessageType) -> PyResult<&Handler> {
        let found = self.handlers.iter().find(|handler| handler.message.kind == kind);
        found.ok_or_else(|| PyTypeError::new_err(format!("there is no handler for {}", kind.name)))
    }
}

pub(crate) struct PythonInstance {
    class: &'static Class,
    connection: Arc<Connection>,
    /// An `odeon._instance.Instance`.
    instance: Py<PyAny>,
    /// The user's object.
    actor: Py<PyAny>,
    /// The method `run` of the instance's `contextvars.Context`. All actors share a thread, but not their context variables.
    run: Py<PyAny>,
}

impl PythonInstance {
    pub(crate) fn create(class: &'static Class, actor: ActorContext) -> Result<Arc<dyn Instance>, String> {
        let host = running_host().ok_or("Python actors only run in `odeon.run` and `odeon.local`")?;
        attached(|py| {
            let context = Context { actor: ProcessLocal::new(actor), connection: host.connection.clone(), class };
            let instance = class.instantiate.call1(py, (&host.system, context))?;
            let actor = instance.getattr(py, intern!(py, "actor"))?;
            let run = instance.getattr(py, intern!(py, "variables"))?.getattr(py, intern!(py, "run"))?;
            Ok(Arc::new(Self { class, connection: host.connection.clone(), instance, actor, run }) as _)
        })
    }

    fn on_message(&self, py: Python<'_>, message: &DynamicMessage, scope: &Scope) -> PyResult<Progress> {
        let Handler { message: MessageType { body, reply, .. }, function, is_inline, validate, .. } =
            self.class.handler(message.kind)?;
        let fields = match message.fields() {
            Ok(fields) => fields,
            Err(why) => return Ok(Progress::Done(Err(Failure::Invalid(why.text())))),
        };
        let function = function.bind(py);
        let decoded = body.decode(py, &fields, Some(&self.connection));
        let message = match &message.json {
            None => decoded?,
            Some(json) => match decoded.and_then(|decoded| validate.bind(py).call1((decoded, &json.text[..]))) {
                Ok(valid) => valid,
                Err(why) => return Ok(Progress::Done(Err(Failure::Invalid(why.value(py).to_string())))),
            },
        };
        if !is_inline {
            return self.delegate(intern!(py, "handle"), (function, &message), scope, Some(*reply));
        }
        let result = self.run.bind(py).call1((function, &self.actor, &message));
        match result.and_then(|result| encode_reply(Some(*reply), &result, scope)) {
            Ok(bytes) => Ok(Progress::Done(Ok(bytes))),
            Err(error) => {
                let call = (function, (message,)).into_bound_py_any(py)?;
                self.delegate(intern!(py, "fail"), (&call, error.into_value(py).bind(py)), scope, None)
            }
        }
    }

    fn on_event(&self, py: Python<'_>, event: Event, scope: &Scope) -> PyResult<Progress> {
        let none = || py.None().into_bound(py);
        let (hook, argument) = match event {
            Event::Message(message) => return self.on_message(py, &message, scope),
            Event::Start(args, json) => {
                let args = self.class.args.decode(py, &args, Some(&self.connection))?;
                ("start", (args, json.as_deref()).into_bound_py_any(py)?)
            }
            Event::Started => ("started", none()),
            Event::Returned(back) => ("returned", Returned(back, self.connection.clone()).into_bound_py_any(py)?),
            Event::ChildExited(exit) => (
                "child_exited",
                (Ref::new(&self.connection, exit.child), exit_cause(&exit.cause)).into_bound_py_any(py)?,
            ),
            Event::Stopping => ("stopping", none()),
            Event::CancelTasks => ("cancel_tasks", none()),
        };
        self.delegate(intern!(py, "hook"), (&PyString::new(py, hook), &argument), scope, None)
    }

    fn delegate<'py>(
        &self,
        method: &Bound<'py, PyString>,
        (first, second): (&Bound<'py, PyAny>, &Bound<'py, PyAny>),
        scope: &Scope,
        reply: Option<Codec>,
    ) -> PyResult<Progress> {
        let (sender, completed) = oneshot::channel();
        let completion = Completion { reply, call: ProcessLocal::new((scope.clone(), Mutex::new(Some(sender)))) };
        let py = method.py();
        self.run.call1(py, (self.instance.getattr(py, method)?, first, second, completion))?;
        let abandoned = |_| Err(Failure::Crash("the handler's task was destroyed".to_owned()));
        Ok(Progress::Pending(Box::pin(async move { completed.await.unwrap_or_else(abandoned) })))
    }

    fn state(&self) -> Result<&State, &'static str> {
        self.class.state.as_ref().ok_or("the actor is not durable")
    }
}

/// The calling thread holds the interpreter's lock already, because Python has called into Rust.
pub(crate) fn attached<T>(call: impl FnOnce(Python<'_>) -> PyResult<T>) -> Result<T, String> {
    Python::attach(|py| call(py).map_err(|error| error.to_string()))
}

fn encode_reply(codec: Option<Codec>, result: &Bound<'_, PyAny>, scope: &Scope) -> PyResult<Vec<u8>> {
    codec.filter(|_| scope.owes_reply()).map_or(Ok(Vec::new()), |codec| codec.encode(result))
}

impl Instance for PythonInstance {
    fn handle(&self, event: Event, scope: &Scope) -> Progress {
        attached(|py| self.on_event(py, event, scope)).unwrap_or_else(|text| Progress::Done(Err(Failure::Error(text))))
    }

    fn write_state(&self) -> Result<Vec<FieldValue>, String> {
        let state = self.state()?;
        attached(|py| state.write(self.actor.bind(py)))
    }

    fn load_state(&self, bytes: &[u8], notes: &[&[u8]], upgrade: Option<usize>) -> Result<(), String> {
        let state = self.state()?;
        attached(|py| {
            let value = state.codec_of(upgrade).load(py, bytes, notes, Some(&self.connection))?;
            self.run.call1(py, (&state.load, &self.actor, value, upgrade)).map(drop)
        })
    }

    fn tables(&self) -> Vec<RawTable> {
        self.state().map(|state| state.tables(&self.actor)).unwrap_or_default()
    }

    fn field_name(&self, field: usize) -> String {
        attached(|py| self.instance.call_method1(py, "field_name", (field,))?.extract(py))
            .unwrap_or_else(|_| field.to_string())
    }

    /// Errors are ignored, because the runtime checks the restored state and otherwise loads it from its bytes.
    fn remember_field(&self, field: usize) -> Option<Restore> {
        let restore = attached(|py| self.instance.call_method1(py, intern!(py, "remember_field"), (field,))).ok()?;
        Some(Box::new(move || drop(attached(|py| restore.call0(py).map(drop)))))
    }

    fn ended(&self) {
        if running_host().is_some() {
            Python::attach(|py| {
                drop(self.instance.call_method0(py, "ended").map_err(|error| error.write_unraisable(py, None)))
            });
        }
    }
}

/// Finishes a handler or hook. Only the first result counts.
#[pyclass(frozen)]
pub(crate) struct Completion {
    reply: Option<Codec>,
    call: ProcessLocal<(Scope, Mutex<Option<oneshot::Sender<dynamic::Completion>>>)>,
}

impl Completion {
    fn finish(&self, completion: dynamic::Completion) -> PyResult<()> {
        // The actor may have been killed.
        drop(self.call.get()?.1.lock().take().map(|sender| sender.send(completion)));
        Ok(())
    }
}

#[pymethods]
impl Completion {
    fn scope(&self) -> PyResult<crate::scope::Scope> {
        Ok(self.call.get()?.0.clone().into())
    }

    fn succeed(&self, result: &Bound<'_, PyAny>) -> PyResult<()> {
        self.finish(Ok(encode_reply(self.reply, result, &self.call.get()?.0)?))
    }

    fn fail(&self, text: &Bound<'_, PyString>, traceback: &Bound<'_, PyString>, is_crash: bool) -> PyResult<()> {
        let [text, traceback] = [text, traceback].map(|text| text.to_string_lossy().into_owned());
        self.finish(Err(if is_crash {
            Failure::Crash(text)
        } else {
            Failure::Traced(TracedFailure { text, traceback })
        }))
    }

    fn not_found(&self) -> PyResult<()> {
        self.finish(Err(Failure::NotFound))
    }
}

#[pyclass(frozen)]
pub(crate) struct Returned(pub(crate) ReturnedMessage, pub(crate) Arc<Connection>);

#[pymethods]
impl Returned {
    fn parts(&self) -> (Ref, PyErr, bool, u32) {
        (Ref::new(&self.1, self.0.to.clone()), exception(self.0.error.clone()), self.0.may_have_run, self.0.count)
    }

    fn is_a(&self, message: &MessageType) -> bool {
        self.0.is(message.kind)
    }

    fn read<'py>(&self, py: Python<'py>, message: &MessageType) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.0.read(message.kind).map(|bytes| message.body.decode(py, &bytes, Some(&self.1))).transpose()
    }
}
