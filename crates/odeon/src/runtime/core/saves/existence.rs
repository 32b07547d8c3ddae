//! Decides whether an actor that a message has started by its key comes to exist (SV-10).

use super::{ActorSaves, SAVE_DUE, alarm, check_size};
use crate::{
    error::Result,
    runtime::core::cell::{self, AnyCell},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    time::Duration,
};

/// How long the placeholder of a new actor waits for the message that has started it.
const PLACEHOLDER_DELAY: Duration = Duration::from_millis(50);

/// No handler has run, and nothing was stored.
const NEW: u8 = 0;
/// The first handler of a new actor is running.
const FIRST: u8 = 1;
/// The instance has started from a placeholder, and has had no message.
const HIDDEN: u8 = 2;
/// Every message so far was refused or undone.
const UNWANTED: u8 = 3;
/// A handler is running after such messages.
const TRYING_AGAIN: u8 = 4;
/// The same as `NEW`, but this instance has saved a placeholder or is about to.
const WAITING: u8 = 5;
/// This is final.
const EXISTS: u8 = 6;

/// Any thread may report a refusal. Only the runner reports the other events.
pub(crate) struct Existence(AtomicU8);

impl Existence {
    /// An actor exists from the beginning, unless a message has started it by its key.
    pub(super) const fn new(is_started_by_key: bool) -> Self {
        Self(AtomicU8::new(if is_started_by_key { NEW } else { EXISTS }))
    }

    /// Records that the actor has a stored state, or has done something that must stay. Returns whether a placeholder has to be replaced.
    pub(super) fn confirm(&self) -> bool {
        matches!(self.0.swap(EXISTS, Ordering::Relaxed), WAITING | HIDDEN | UNWANTED)
    }

    pub(super) fn load_placeholder(&self) {
        self.change(NEW, HIDDEN);
    }

    /// Returns whether a placeholder has to be replaced if the handler succeeds.
    #[inline]
    fn begin_handler(&self) -> bool {
        let next = |now| match now {
            NEW | WAITING => Some(FIRST),
            HIDDEN | UNWANTED => Some(TRYING_AGAIN),
            _ => None,
        };
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok_and(|before| before != NEW)
    }

    pub(crate) fn undo_handler(&self) {
        if self.is_trying() {
            self.0.store(UNWANTED, Ordering::Relaxed);
        }
    }

    #[inline]
    pub(super) fn end_handler(&self) {
        if self.is_trying() {
            self.confirm();
        }
    }

    /// Records that a message has not reached its handler. Returns whether the runner has to learn of that.
    pub(crate) fn refuse_message(&self) -> bool {
        [NEW, WAITING, HIDDEN].into_iter().any(|from| self.change(from, UNWANTED))
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.get() == EXISTS
    }

    #[inline]
    pub(crate) fn is_unwanted(&self) -> bool {
        self.get() == UNWANTED
    }

    /// Returns whether the save that begins stores a placeholder instead of the state. It does so before the first message too, so that a
    /// crash during that message leaves no actor.
    pub(super) fn hides_save(&self) -> bool {
        self.change(NEW, WAITING);
        matches!(self.get(), WAITING | HIDDEN | UNWANTED)
    }

    /// Returns whether the running handler has the first message of this name.
    pub(crate) fn is_in_first_handler(&self) -> bool {
        self.get() == FIRST
    }

    /// Returns whether the running handler decides if the actor exists.
    #[inline]
    pub(crate) fn is_trying(&self) -> bool {
        matches!(self.get(), FIRST | TRYING_AGAIN)
    }

    #[inline]
    fn get(&self) -> u8 {
        self.0.load(Ordering::Relaxed)
    }

    fn change(&self, from: u8, to: u8) -> bool {
        self.0.compare_exchange(from, to, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }
}

impl ActorSaves {
    /// Records that the handler of a message begins, which creates the actor unless it is undone (SV-10).
    #[inline]
    pub(crate) fn begin_message(&self) {
        if self.existence.begin_handler() {
            self.replace_placeholder();
        }
    }

    /// Lets the placeholder of a new actor wait briefly. The first message then usually replaces it, which saves a sync.
    ///
    /// `write` is only called to check the initial state, because one that cannot be saved has to fail the start.
    pub(crate) fn defer_placeholder(&self, cell: &Arc<dyn AnyCell>, write: impl FnOnce() -> Result<Vec<u8>>) {
        let may_wait = self.policy.always && self.existence.get() == NEW && !self.has_sends();
        if !may_wait
            || write().and_then(|state| check_size(cell.head(), &state)).is_err()
            || !self.lock().machine.defer()
        {
            return;
        }
        self.existence.change(NEW, WAITING);
        alarm::call_after(cell, PLACEHOLDER_DELAY, |cell| {
            if let Some(saves) = &cell.head().saves {
                saves.lock().machine.end_deferral();
                saves.resume(cell);
            }
        });
    }

    /// Records that the actor exists, whatever becomes of its messages.
    pub(crate) fn confirm_existence(&self) {
        if self.existence.confirm() {
            self.replace_placeholder();
        }
    }

    /// Lists would miss the actor until its next save, also if it has not changed or has `within`.
    #[cold]
    fn replace_placeholder(&self) {
        self.may_change_workflow();
        self.make_save_due();
    }
}

/// Records that a message for this cell has been refused before it reached the mailbox (SV-10).
#[cold]
pub(crate) fn note_refusal(cell: &Arc<dyn AnyCell>) {
    if cell.head().saves.as_ref().is_some_and(|saves| saves.existence.refuse_message()) {
        cell::signal(cell, SAVE_DUE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The letter `p` loads a placeholder. Each other one is a message that is refused, undone or handled.
    fn after(is_started_by_key: bool, events: &str) -> Existence {
        let existence = Existence::new(is_started_by_key);
        for event in events.chars() {
            match event {
                'p' => existence.load_placeholder(),
                'r' => _ = existence.refuse_message(),
                _ => {
                    existence.begin_handler();
                    if event == 'u' {
                        existence.undo_handler();
                    }
                    existence.end_handler();
                }
            }
        }
        existence
    }

    #[test]
    fn an_actor_is_unwanted_until_it_has_handled_a_message() {
        for events in ["r", "u", "ru", "pr", "pu"] {
            assert!(after(true, events).is_unwanted(), "{events}");
            assert!(!after(false, events).hides_save(), "{events}");
        }
        for events in ["h", "uh", "hru", "ph"] {
            assert!(!after(true, events).hides_save(), "{events}");
        }
    }

    #[test]
    fn an_instance_is_hidden_while_it_waits_for_its_message() {
        assert!(!after(true, "").begin_handler(), "no placeholder was saved");
        for events in ["", "p"] {
            let existence = after(true, events);
            assert!(existence.hides_save() && !existence.is_unwanted());
            assert!(existence.begin_handler());
            assert_eq!(existence.is_in_first_handler(), events.is_empty());
        }
    }
}
