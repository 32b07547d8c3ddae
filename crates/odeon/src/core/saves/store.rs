//! Sends a save to the state store, and brings the store's response back to the actor.

use super::{ActorSaves, machine::Save};
use crate::{
    core::cell::{AnyCell, Head},
    error::{Error, Result},
};
use odeon_protocol::{
    Reason,
    control::Refusal,
    limits::STATE_BYTES_MAX,
    simulated,
    state::{SaveId, StateBytes, StateSave},
};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    mem,
    sync::{Arc, Weak, atomic::Ordering},
    time::SystemTime,
};
use tokio::sync::oneshot;

/// Receives the result of one save.
pub(crate) type SaveWaiter = oneshot::Sender<Result>;

pub(super) fn notify(waiter: Option<SaveWaiter>, result: Result) {
    if let Some(waiter) = waiter {
        // The receiver may have stopped waiting.
        drop(waiter.send(result));
    }
}

/// A serialized state, or the reason why the actor cannot be saved.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) size: usize,
    pub(super) hash: u64,
    pub(super) bytes: Result<StateBytes>,
}

impl Snapshot {
    pub(super) fn new(head: &Head, written: Result<Vec<u8>>) -> Self {
        let size = written.as_ref().map_or(0, Vec::len);
        let bytes = if size <= STATE_BYTES_MAX { written.map(StateBytes::from) } else { Err(too_big(head, size)) };
        Self { size, hash: bytes.as_ref().map_or(0, |bytes| hash_of(&bytes.0)), bytes }
    }
}

pub(super) fn hash_of(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

fn too_big(head: &Head, size: usize) -> Error {
    let text = format!(
        "the state of {} is {size} bytes, but the limit is {STATE_BYTES_MAX}. Store less in it, or split it \
         across several actors",
        head.label()
    );
    Error::new(Reason::TooBig, text)
}

pub(super) fn send(cell: &Arc<dyn AnyCell>, save: Save, bytes: StateBytes, waiter: Option<SaveWaiter>) {
    let head = cell.head();
    let (Some(identity), Some(saves)) = (&head.identity, &head.saves) else { return };
    let size = bytes.0.len();
    head.system.saving_bytes.fetch_add(size, Ordering::Relaxed);
    let receipt =
        SaveReceipt { cell: Arc::downgrade(cell), saves: saves.clone(), save, waiter, size, is_answered: false };
    let request = StateSave {
        name: identity.name.clone(),
        id: SaveId { epoch: identity.epoch, number: save.number },
        type_name: head.kind.name.into(),
        at: unix_now(),
        // A state is never empty, so no bytes stand for its deletion.
        state: (size > 0).then_some(bytes),
    };
    head.system.backend().save_state(request, receipt);
}

fn unix_now() -> u64 {
    let now = simulated::wall_time().or_else(|| SystemTime::UNIX_EPOCH.elapsed().ok());
    now.unwrap_or_default().as_secs()
}

/// The store reports the result of a save through its receipt. Dropping the receipt fails the save.
pub(crate) struct SaveReceipt {
    cell: Weak<dyn AnyCell>,
    saves: Arc<ActorSaves>,
    save: Save,
    waiter: Option<SaveWaiter>,
    size: usize,
    is_answered: bool,
}

impl SaveReceipt {
    /// Reports that the save was committed, or why it was refused.
    pub(crate) fn answer(mut self, result: Result<(), Refusal>) {
        self.end(result.map_err(Error::from));
    }

    fn end(&mut self, result: Result) {
        if mem::replace(&mut self.is_answered, true) {
            return;
        }
        if let Some(system) = self.saves.system.upgrade() {
            system.saving_bytes.fetch_sub(self.size, Ordering::Relaxed);
        }
        self.saves.answered(self.cell.upgrade().as_ref(), self.save, self.size, &result);
        notify(self.waiter.take(), result);
    }
}

impl Drop for SaveReceipt {
    fn drop(&mut self) {
        if !self.is_answered {
            self.end(Err(Error::new(Reason::Unreachable, "the connection to the state store was closed")));
        }
    }
}
