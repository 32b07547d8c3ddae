//! The options of a durable actor type that the runtime acts on.

use std::time::Duration;

/// When a state is saved, and whether replies wait for the save.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatePolicy {
    /// Whether replies and messages wait until the changes that preceded them are committed.
    pub(crate) always: bool,
    /// The delay after which a change is saved otherwise.
    pub(crate) within: Duration,
    /// The option `transactional`, if the type has it.
    pub(crate) transactional: Option<bool>,
    /// The time without a message after which the actor is deactivated.
    pub(crate) idle: Option<Duration>,
    /// The time without a message after which the actor is deleted.
    pub(crate) expire: Option<Duration>,
    /// For how long idempotency keys are kept, if that is not the default.
    pub(crate) keep_keys: Option<Duration>,
    /// Whether the actor has fields besides its state, which a move would reset.
    pub(crate) has_unsaved_fields: bool,
    pub(crate) has_tables: bool,
    /// Whether a saved field has an opaque type, which a handler may be able to change through `&self`.
    pub(crate) has_opaque_fields: bool,
}

/// What becomes of the changes of a handler that fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnError {
    Keep,
    Undo,
    /// They are undone, and an actor that has unsaved fields is reset, because the handler may have changed those too.
    UndoAndReset,
}

impl StatePolicy {
    pub(crate) const fn may_be_reset(&self) -> bool {
        self.has_unsaved_fields && matches!(self.on_error(), OnError::UndoAndReset)
    }

    pub(crate) const fn on_error(&self) -> OnError {
        match self.transactional {
            Some(true) => OnError::Undo,
            None if self.always => OnError::UndoAndReset,
            Some(false) | None => OnError::Keep,
        }
    }
}
