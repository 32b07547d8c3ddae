//! Writes the files of a running engine again after one of them was removed.
//!
//! The engine still reads a removed file through its handle, but everything in it would be lost when the agent stops.

use super::{
    CHECKPOINT_BYTES, Engine, Outcome,
    file::{FileMeta, StateFile},
    record::Entry,
};
use odeon_protocol::ConventionId;
use odeon_sys::medium::Medium;
use std::ops::ControlFlow;

/// The memory that an entry takes without its state, roughly.
pub(super) const ENTRY_BYTES: u64 = 400;

impl Engine {
    /// Returns whether one of the open files is no longer in its folder.
    pub(crate) fn lacks_a_file(&self) -> bool {
        self.medium.size().is_none() || self.log.lacks_a_file()
    }

    /// Replaces the files with a new one that has all committed records. The engine must then be dropped and opened again.
    pub(crate) fn rewrite(&mut self, owner: ConventionId) -> Outcome {
        self.checkpoints.wait();
        let draft = self.medium.sibling("rewritten-states.redb");
        if draft.size().is_some() {
            draft.remove()?;
        }
        self.copy_to(&draft, owner).inspect_err(|_| _ = draft.remove())?;
        draft.replace(&self.medium)?;
        // The new file has another id, so a log that remains is ignored.
        self.log.discard();
        Ok(())
    }

    fn copy_to(&self, draft: &Medium, owner: ConventionId) -> Outcome {
        let file = StateFile::open(draft)?;
        let meta = FileMeta { mark: self.meta.mark, ..file.prepare(owner)? };
        let mut pending = Vec::new();
        let mut bytes = 0;
        self.layers.scan(None, |name, head| {
            let large = if head.is_large() { self.layers.state(name, head)? } else { None };
            pending.push((name.clone(), Entry { head: Some(head.clone()), large }));
            bytes += ENTRY_BYTES + head.bytes().unwrap_or(0);
            if bytes >= CHECKPOINT_BYTES {
                file.checkpoint(pending.iter().map(|(name, entry)| (name, entry)), None)?;
                pending.clear();
                bytes = 0;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        file.checkpoint(pending.iter().map(|(name, entry)| (name, entry)), Some(&meta))
    }
}
