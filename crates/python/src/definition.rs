//! Defines message and actor types. The Python package has already inspected and checked their classes.

use crate::{
    actor::{Class, Handler, PythonInstance, attached},
    codec::Codec,
    errors::Seconds,
    table::Table,
};
use odeon::{
    OnStop, Options,
    dynamic::{
        self, ActorDefinition, AsyncHooks, DynamicHandler, DynamicMessage, DynamicTask, DynamicType, MessageDefinition,
        StateDefinition, TaskOptions,
    },
};
use pyo3::{exceptions::PyValueError, prelude::*};

/// Types live as long as the process, and so do their names.
pub(crate) fn leak_all(names: Vec<String>) -> Vec<&'static str> {
    names.into_iter().map(|name| &*name.leak()).collect()
}

pub(crate) const fn on_stop(is_dormant: bool) -> OnStop {
    if is_dormant { OnStop::Dormant } else { OnStop::Free }
}

#[pyclass(frozen, from_py_object)]
#[derive(Clone, Copy)]
pub(crate) struct MessageType {
    pub(crate) kind: &'static dynamic::MessageType,
    pub(crate) body: Codec,
    pub(crate) reply: Codec,
}

/// `odeon._message.MessageOptions`.
#[derive(FromPyObject)]
struct MessageOptions {
    name: String,
    was: Vec<String>,
    doc: String,
    idempotent: bool,
    internal: bool,
}

#[pymethods]
impl MessageType {
    #[new]
    fn new(options: MessageOptions, body: Codec, reply: Codec, validates_json: bool) -> PyResult<Self> {
        body.check_sendable().and(reply.check_sendable())?;
        let kind = dynamic::MessageType::new(MessageDefinition {
            name: options.name.leak(),
            former_names: leak_all(options.was).leak(),
            doc: options.doc.leak(),
            body: body.ty,
            reply: reply.ty,
            is_idempotent: options.idempotent,
            is_internal: options.internal,
            validates_json,
        });
        Ok(Self { kind, body, reply })
    }
}

impl MessageType {
    pub(crate) fn encode(&self, message: &Bound<'_, PyAny>) -> PyResult<DynamicMessage> {
        Ok(DynamicMessage::new(self.kind, self.body.encode(message)?))
    }
}

/// `odeon._actor.ActorOptions`.
#[derive(FromPyObject)]
struct ActorOptions {
    name: String,
    was: Vec<String>,
    mailbox: Option<usize>,
    restart: Option<(u32, Seconds)>,
    is_dormant_on_stop: bool,
    troupe: Option<(u32, u32)>,
    own_process: bool,
    requires: String,
    stops_last: bool,
    stateless: bool,
    always: bool,
    transactional: Option<bool>,
    within: Option<Seconds>,
    idle: Option<Seconds>,
    expire: Option<Seconds>,
    keep_keys: Option<Seconds>,
    purge: Vec<String>,
}

/// `odeon._definition.Definition`.
#[derive(FromPyObject)]
struct Definition {
    options: ActorOptions,
    args: Codec,
    parameters: Vec<String>,
    finish_args: Py<PyAny>,
    handlers: Vec<Handler>,
    tasks: Vec<TaskFunction>,
    hooks: Py<PyAny>,
    state: Option<State>,
    instantiate: Py<PyAny>,
}

/// `odeon._task_functions.TaskFunction`.
#[derive(FromPyObject)]
struct TaskFunction {
    number: usize,
    message: MessageType,
    timeout: Option<Seconds>,
    attempts: Option<u32>,
    concurrency: Option<u32>,
}

impl TaskFunction {
    fn for_runtime(self) -> DynamicTask {
        let options = TaskOptions {
            timeout: self.timeout.map_or(TaskOptions::DEFAULT.timeout, Into::into),
            attempts: self.attempts.unwrap_or(TaskOptions::DEFAULT.attempts),
            concurrency: self.concurrency.unwrap_or(TaskOptions::DEFAULT.concurrency),
        };
        DynamicTask { input: self.message.kind, options, function: self.number }
    }
}

/// `odeon._state.State`.
#[derive(FromPyObject)]
pub(crate) struct State {
    pub(crate) codec: Codec,
    pub(crate) earlier: Vec<Codec>,
    has_unsaved_fields: bool,
    pub(crate) get: Py<PyAny>,
    pub(crate) load: Py<PyAny>,
    tables: Py<PyAny>,
    pub(crate) blank_for_trial: Py<PyAny>,
    pub(crate) needs_start: Py<PyAny>,
}

impl State {
    /// Returns the codec of the state, or of one of its earlier types.
    pub(crate) fn codec_of(&self, upgrade: Option<usize>) -> Codec {
        upgrade.map_or(self.codec, |index| self.earlier[index])
    }

    /// Errors are ignored, because the save of the same attributes reports them.
    pub(crate) fn tables(&self, actor: &Py<PyAny>) -> Vec<dynamic::RawTable> {
        let tables = Python::attach(|py| self.tables.call1(py, (actor,))?.extract::<Vec<Table>>(py));
        tables.unwrap_or_default().into_iter().map(|table| table.0).collect()
    }

    /// Encodes an actor's state for a save.
    pub(crate) fn write(&self, actor: &Bound<'_, PyAny>) -> PyResult<Vec<dynamic::FieldValue>> {
        self.codec.save(&self.get.bind(actor.py()).call1((actor,))?)
    }
}

#[pyclass(frozen)]
pub(crate) struct ActorType {
    pub(crate) kind: DynamicType,
    pub(crate) args: Codec,
    pub(crate) state: Option<&'static State>,
}

#[pymethods]
impl ActorType {
    #[new]
    fn new(py: Python<'_>, definition: Definition) -> PyResult<Self> {
        let Definition { options, args, parameters, finish_args, handlers, tasks, hooks, state, instantiate } =
            definition;
        args.check_sendable()?;
        let class: &'static Class = Box::leak(Box::new(Class { args, handlers, state, instantiate }));
        let handler =
            |of: &Handler| DynamicHandler { message: of.message.kind, reads: of.reads, awaits: !of.is_inline };
        let kind = DynamicType::new(ActorDefinition {
            options: options.for_runtime(),
            state: class.state.as_ref().map(|state| options.for_state(state)),
            name: options.name.leak(),
            former_names: leak_all(options.was),
            args: args.ty,
            parameters,
            finish_args: Box::new(move |args, json| {
                attached(|py| finish_args.call1(py, (&args[..], json))?.extract(py))
            }),
            handlers: class.handlers.iter().map(handler).collect(),
            tasks: tasks.into_iter().map(TaskFunction::for_runtime).collect(),
            async_hooks: AsyncHooks { stopping: true, returned: true, child_exited: true },
            has_returned_hook: hooks.bind(py).contains("returned")?,
            factory: Box::new(move |context| PythonInstance::create(class, context)),
        });
        Ok(Self { kind: kind.map_err(PyValueError::new_err)?, args, state: class.state.as_ref() })
    }
}

impl ActorOptions {
    fn for_runtime(&self) -> Options {
        let mut options = Options::default().on_stop(on_stop(self.is_dormant_on_stop));
        if let Some(capacity) = self.mailbox {
            options = options.mailbox(capacity);
        }
        options = self.restart.into_iter().fold(options, |options, (max, within)| options.restart(max, within.0));
        options = self.troupe.into_iter().fold(options, |options, (max, idle)| options.troupe(max, idle));
        options.own_process = self.own_process;
        options.stops_last = self.stops_last;
        options.stateless = self.stateless;
        options.requires(self.requires.clone().leak())
    }

    fn for_state(&self, state: &'static State) -> StateDefinition {
        StateDefinition {
            state: state.codec.ty,
            upgrade_from: state.earlier.iter().map(|earlier| earlier.ty).collect(),
            purge: self.purge.clone(),
            always: self.always,
            transactional: self.transactional,
            within: self.within.map(Into::into),
            idle: self.idle.map(Into::into),
            expire: self.expire.map(Into::into),
            keep_keys: self.keep_keys.map(Into::into),
            has_unsaved_fields: state.has_unsaved_fields,
            blank: state,
        }
    }
}
