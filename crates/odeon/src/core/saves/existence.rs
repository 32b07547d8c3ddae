//! Decides whether an actor that a message has started by its key comes to exist (SV-10).

use std::sync::atomic::{AtomicU8, Ordering};

/// No handler has run, and no state was stored.
const NEW: u8 = 0;
/// A handler of a new actor is running.
const TRYING: u8 = 1;
/// Every message so far was refused or undone.
const UNWANTED: u8 = 2;
/// This is final.
const EXISTS: u8 = 3;

/// Any thread may report a refusal. Only the runner reports the other events.
pub(crate) struct Existence(AtomicU8);

impl Existence {
    /// An actor exists from the beginning, unless a message has started it by its key.
    pub(super) const fn new(is_started_by_key: bool) -> Self {
        Self(AtomicU8::new(if is_started_by_key { NEW } else { EXISTS }))
    }

    /// Records that the actor has a stored state, or has done something that must stay.
    pub(crate) fn confirm(&self) {
        self.0.store(EXISTS, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn begin_handler(&self) {
        if self.0.load(Ordering::Relaxed) != EXISTS {
            self.0.store(TRYING, Ordering::Relaxed);
        }
    }

    pub(crate) fn undo_handler(&self) {
        self.change(TRYING, UNWANTED);
    }

    #[inline]
    pub(super) fn end_handler(&self) {
        if self.0.load(Ordering::Relaxed) == TRYING {
            self.confirm();
        }
    }

    /// Records that a message has not reached its handler. Returns whether the runner has to learn of that.
    pub(crate) fn refuse_message(&self) -> bool {
        self.change(NEW, UNWANTED)
    }

    #[inline]
    pub(crate) fn is_unwanted(&self) -> bool {
        self.0.load(Ordering::Relaxed) == UNWANTED
    }

    fn change(&self, from: u8, to: u8) -> bool {
        self.0.compare_exchange(from, to, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a message that is refused, undone or handled.
    fn is_unwanted_after(is_started_by_key: bool, messages: &str) -> bool {
        let existence = Existence::new(is_started_by_key);
        for message in messages.chars() {
            if message == 'r' {
                existence.refuse_message();
                continue;
            }
            existence.begin_handler();
            if message == 'u' {
                existence.undo_handler();
            }
            existence.end_handler();
        }
        existence.is_unwanted()
    }

    #[test]
    fn an_actor_is_unwanted_until_it_has_handled_a_message() {
        for (messages, expected) in [("", false), ("r", true), ("u", true), ("ru", true), ("uh", false), ("hru", false)]
        {
            assert_eq!(is_unwanted_after(true, messages), expected, "{messages}");
            assert!(!is_unwanted_after(false, messages));
        }
    }
}
