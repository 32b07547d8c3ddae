//! Keeps the encoding of an actor's fields, so that one change is encoded once for its check, its save and the next undo.

use crate::error::Result;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// It stays empty unless the actor has a handler that can be undone.
#[derive(Default)]
pub(crate) struct Encodings {
    /// Whether no code has run since `latest` that may have changed the fields.
    is_current: AtomicBool,
    /// Whether that was the case when the running handler began.
    was_current: AtomicBool,
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    latest: Bytes,
    /// The fields to which the running handler returns if it is undone.
    checkpoint: Option<Result<Bytes>>,
    /// Whether the running handler has saved, so that an undo keeps its earlier changes.
    has_advanced: bool,
}

impl Encodings {
    #[inline]
    pub(super) fn outdate(&self) {
        self.is_current.store(false, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn begin_handler(&self) {
        self.was_current.store(self.is_current.load(Ordering::Relaxed), Ordering::Relaxed);
        self.outdate();
    }

    /// Returns the encoding of the fields, if they cannot have changed since it was made.
    pub(crate) fn current(&self) -> Option<Bytes> {
        self.is_current.load(Ordering::Relaxed).then(|| self.kept.lock().latest.clone())
    }

    pub(crate) fn set_current(&self, fields: Bytes) {
        self.kept.lock().latest = fields;
        self.is_current.store(true, Ordering::Relaxed);
    }

    /// Remembers the fields at the beginning of a handler. `encode` is called only if they may have changed.
    pub(crate) fn begin_checkpoint(&self, encode: impl FnOnce() -> Result<Bytes>) {
        let fields = match self.was_current.swap(false, Ordering::Relaxed) {
            true => Ok(self.kept.lock().latest.clone()),
            false => encode(),
        };
        self.kept.lock().checkpoint = Some(fields);
    }

    /// Does the same for a handler that only reads, given the present fields.
    pub(super) fn set_checkpoint(&self, fields: Bytes) {
        self.kept.lock().checkpoint = Some(Ok(fields));
    }

    /// Makes an undo of the running handler return to these fields.
    pub(crate) fn advance_checkpoint(&self, fields: &Bytes) {
        let mut kept = self.kept.lock();
        if kept.checkpoint.is_some() {
            kept.checkpoint = Some(Ok(fields.clone()));
            kept.has_advanced = true;
        }
    }

    pub(crate) fn has_advanced_checkpoint(&self) -> bool {
        self.kept.lock().has_advanced
    }

    pub(crate) fn checkpoint(&self) -> Option<Result<Bytes>> {
        self.kept.lock().checkpoint.clone()
    }

    pub(crate) fn take_checkpoint(&self) -> Option<Result<Bytes>> {
        let mut kept = self.kept.lock();
        kept.has_advanced = false;
        kept.checkpoint.take()
    }

    pub(super) fn clear(&self) {
        self.outdate();
        *self.kept.lock() = Kept::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpoint_of_next_handler(encodings: &Encodings) -> Bytes {
        encodings.begin_handler();
        encodings.begin_checkpoint(|| Ok("encoded again".into()));
        encodings.take_checkpoint().unwrap().unwrap()
    }

    #[test]
    fn an_encoding_is_reused_until_other_code_may_have_changed_the_fields() {
        let encodings = Encodings::default();
        encodings.set_current("kept".into());
        assert_eq!(encodings.current().unwrap(), "kept");
        assert_eq!(checkpoint_of_next_handler(&encodings), "kept");
        assert_eq!(encodings.current(), None);
        assert_eq!(checkpoint_of_next_handler(&encodings), "encoded again");
        encodings.set_current("kept".into());
        encodings.outdate();
        assert_eq!(checkpoint_of_next_handler(&encodings), "encoded again");
    }
}
