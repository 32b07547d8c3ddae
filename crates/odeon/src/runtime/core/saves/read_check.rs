//! Finds the changes that a handler with `&self` makes through a `Cell` or a `Mutex`. No save would follow them.
//!
//! Such types have no schema, so only a state with an opaque field is checked.

use crate::runtime::{core::cell::Head, state::read_fields};
use std::{
    any::Any,
    sync::atomic::{AtomicUsize, Ordering},
};

/// A state up to this size is checked on every call.
const SMALL_BYTES_MAX: usize = 4096;
/// After the check of a larger state, one call is skipped for each of this many bytes.
const BYTES_PER_SKIP: usize = 64;

/// Decides which calls of one actor are checked, so that the average cost does not grow with its state.
#[derive(Default)]
pub(crate) struct ReadSampler {
    skips: AtomicUsize,
}

impl ReadSampler {
    fn is_due(&self) -> bool {
        let skips = self.skips.load(Ordering::Relaxed);
        self.skips.store(skips.saturating_sub(1), Ordering::Relaxed);
        skips == 0
    }

    fn note_unchanged(&self, state_bytes: usize) {
        let skips = if state_bytes > SMALL_BYTES_MAX { state_bytes / BYTES_PER_SKIP } else { 0 };
        self.skips.store(skips, Ordering::Relaxed);
    }
}

/// The check of one call. The earlier fields are the actor's checkpoint, which `ctx.save` advances.
#[derive(Debug)]
pub(crate) struct ReadCheck(());

impl ReadCheck {
    #[inline]
    pub(crate) fn begin(head: &Head, actor: &dyn Any) -> Option<Self> {
        let saves = head.saves.as_ref().filter(|saves| saves.policy.has_opaque_fields && saves.reads.is_due())?;
        saves.encodings.set_checkpoint(head.encode_fields(actor).ok()?.into());
        Some(Self(()))
    }

    /// Undoes a change that the handler has not saved, and returns the handler's error if there was one.
    pub(crate) fn end(self, head: &Head, actor: &mut dyn Any, message: &str) -> Option<String> {
        let saves = head.saves.as_ref()?;
        let before = saves.encodings.take_checkpoint()?.ok()?;
        let after = head.encode_fields(actor).unwrap_or_default();
        if after == before {
            saves.reads.note_unchanged(before.len());
            return None;
        }
        let change = format!(
            "the handler of {message} takes `&self`, but has changed {}, so the change was undone. Let it take `&mut self`",
            changed_field(&before, &after)
                .map_or_else(|| "the state".to_owned(), |name| format!("the saved field `{name}`"))
        );
        if let Err(why) = head.kind.state()?.read(actor, &before) {
            panic!("cannot undo the handler after its error ({change}): {why}");
        }
        Some(change)
    }
}

fn changed_field(before: &[u8], after: &[u8]) -> Option<String> {
    let mut fields = read_fields(before).ok()?.into_iter().zip(read_fields(after).ok()?);
    let (field, _) = fields.find(|(before, after)| before != after)?;
    Some(field.aliases.into_iter().next().unwrap_or(field.name)).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_state_is_always_checked_and_a_large_one_in_proportion_to_its_size() {
        for (bytes, checks) in [(0, 1010), (SMALL_BYTES_MAX, 1010), (100 * BYTES_PER_SKIP, 10)] {
            let sampler = ReadSampler::default();
            let due = (0..1010).filter(|_| sampler.is_due()).inspect(|_| sampler.note_unchanged(bytes));
            assert_eq!(due.count(), checks, "{bytes} bytes");
        }
    }
}
