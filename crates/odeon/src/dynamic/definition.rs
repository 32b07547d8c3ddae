//! Actor types that are defined at run time.

use super::{ActorContext, DynamicActor, DynamicTask, Instance, StateDefinition};
use crate::{
    data::value::ValueType,
    error::Result,
    runtime::{
        actor::AsyncHooks,
        binding::{DynamicClass, DynamicHandler, FinishArgs},
        core::{ActorType, types::DynamicParts},
        supervision::Options,
    },
};
use odeon_cluster::requirement::Requirement;
use odeon_protocol::control::OnStop;
use std::{fmt, sync::Arc};

/// Creates an instance, which then gets [`Event::Start`](super::Event::Start).
pub type Factory = Box<dyn Fn(ActorContext) -> Result<Arc<dyn Instance>, String> + Send + Sync>;

/// The equivalent of a type with `#[actor]`.
pub struct ActorDefinition {
    /// The type's name.
    pub name: &'static str,
    /// Its former names, oldest first.
    pub former_names: Vec<&'static str>,
    /// Its options. `blocking` must be off, because it would run the actor on another thread.
    pub options: Options,
    /// The type of its arguments.
    pub args: &'static ValueType,
    /// The names of its constructor's parameters.
    pub parameters: Vec<String>,
    /// Finishes the arguments that were read from JSON.
    pub finish_args: FinishArgs,
    /// Its handlers, for messages with distinct names.
    pub handlers: Vec<DynamicHandler>,
    /// Its durable tasks.
    pub tasks: Vec<DynamicTask>,
    /// The hooks that may await.
    pub async_hooks: AsyncHooks,
    /// See [`Actor::HAS_RETURNED_HOOK`](crate::Actor::HAS_RETURNED_HOOK).
    pub has_returned_hook: bool,
    /// Its state, if it is durable.
    pub state: Option<StateDefinition>,
    /// Creates its instances.
    pub factory: Factory,
}

impl ActorDefinition {
    fn into_parts(mut self) -> DynamicParts {
        // A renamed type keeps its oldest name, because that is a part of its global names.
        let (name, aliases) = match self.former_names.split_first() {
            Some((oldest, later)) => (*oldest, &*[&[self.name], later].concat().leak()),
            None => (self.name, &[][..]),
        };
        if self.state.is_some() {
            self.options.on_stop = OnStop::Dormant;
        }
        DynamicParts {
            name,
            aliases,
            options: self.options,
            async_hooks: self.async_hooks,
            has_returned_hook: self.has_returned_hook,
            class: DynamicClass {
                args: self.args,
                parameters: self.parameters,
                finish_args: self.finish_args,
                factory: Box::new(self.factory),
            },
            durable: self.state.map(StateDefinition::into_durable),
            tasks: self.tasks.into_iter().map(Into::into).collect(),
            handlers: self.handlers,
        }
    }
}

impl fmt::Debug for ActorDefinition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// An actor type.
#[derive(Clone, Copy, Debug)]
pub struct DynamicType(pub(crate) &'static ActorType);

impl DynamicType {
    /// Defines an actor type, which is never freed. Fails if its requirement cannot be parsed.
    pub fn new(definition: ActorDefinition) -> Result<Self, String> {
        if !definition.options.requires.is_empty() {
            definition.options.requires.parse::<Requirement>().map_err(|error| error.to_string())?;
        }
        Ok(Self(ActorType::dynamic::<DynamicActor>(definition.into_parts())))
    }
}
