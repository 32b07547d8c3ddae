//! Answers the runtime's questions about the code that the interpreter runs.

use super::{attempt::AttemptQueue, scope};
use crate::runtime::{
    backend::BoxFuture,
    binding::Binding,
    core::{cell::Head, reply::AskFacts, saves::sends::SenderRole},
    system::SystemInner,
};
use std::{any::Any, sync::Arc};

/// What the dynamic actors of one system share.
#[derive(Default)]
pub(super) struct SystemBinding {
    pub(super) attempts: AttemptQueue,
}

impl SystemBinding {
    /// Gives the system a binding unless it has one, and returns that binding.
    pub(super) fn install(system: &SystemInner) -> &Self {
        let binding: &dyn Any = &**system.binding.get_or_init(|| Box::new(Self::default()));
        binding.downcast_ref().expect("there is no other type of binding")
    }
}

impl Binding for SystemBinding {
    fn sender_role(&self, head: &Head) -> Option<SenderRole> {
        scope::sender_role(head)
    }

    fn inherit(&self, system: &Arc<SystemInner>, facts: AskFacts) -> AskFacts {
        scope::as_handler(system, facts)
    }

    fn attempts_cleaned_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.attempts.cleaned_up())
    }
}
