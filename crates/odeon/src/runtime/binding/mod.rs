//! What the runtime knows about actors in other languages: their messages, their arguments, and the code that a thread runs for them.
//!
//! The module `dynamic` has the actors themselves, and implements [`Binding`].

mod class;
mod message;

pub(crate) use class::DynamicClass;
pub use class::FinishArgs;
pub use message::{ClientJson, DynamicHandler, DynamicMessage, MessageDefinition, MessageType};

use super::{
    backend::BoxFuture,
    core::{cell::Head, reply::AskFacts, saves::sends::SenderRole},
    system::SystemInner,
};
use std::{any::Any, sync::Arc};

/// Reports on the code that an interpreter runs outside of an actor's turn. A system has one from its first dynamic actor on.
pub(crate) trait Binding: Any + Send + Sync {
    /// Returns the part of this actor that the thread is running, if it is a dynamic actor.
    fn sender_role(&self, head: &Head) -> Option<SenderRole>;

    /// Adds the deadline, trace and waiting callers of the handler that this thread is running, if there is one.
    fn inherit(&self, system: &Arc<SystemInner>, facts: AskFacts) -> AskFacts;

    /// Waits until the interpreter has finished the attempts of tasks that it has fetched.
    fn attempts_cleaned_up(&self) -> BoxFuture<'_, ()>;
}

/// Makes an ask from a step of a dynamic handler inherit from that handler.
pub(crate) fn as_handler(system: &Arc<SystemInner>, facts: AskFacts) -> AskFacts {
    match system.binding.get() {
        Some(binding) => binding.inherit(system, facts),
        None => facts,
    }
}

/// See [`Binding::attempts_cleaned_up`].
pub(crate) async fn attempts_cleaned_up(system: &SystemInner) {
    if let Some(binding) = system.binding.get() {
        binding.attempts_cleaned_up().await;
    }
}
