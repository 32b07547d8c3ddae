//! Sends a save to the state store, and brings the store's response back to the actor.

use super::{ActorSaves, machine::Save};
use crate::{
    clock,
    error::{Error, Result},
    runtime::{
        core::cell::{AnyCell, Head},
        state::read_fields,
    },
};
use odeon_cluster::workflow::placeholder::Placeholder;
use odeon_protocol::{
    Reason,
    control::Refusal,
    limits::{OVERFLOW_ROOT_BYTES_MAX, STATE_BYTES_LARGE, STATE_BYTES_MAX},
    simulated,
    state::{SaveId, StateBytes, StateSave},
    workflow::{StateTooBig, WorkflowRecord, check_state_size, size_of_fields},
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
        let written = written.map(|state| placeholder_for(head, &state).unwrap_or(state));
        let size = written.as_ref().map_or(0, Vec::len);
        if size >= STATE_BYTES_LARGE && written.as_ref().is_ok_and(|state| size_of_fields(state) >= STATE_BYTES_LARGE) {
            head.system.activity.large(head);
        }
        let bytes = written.and_then(|bytes| check_size(head, &bytes).map(|()| StateBytes::from(bytes)));
        Self { size, hash: bytes.as_ref().map_or(0, |bytes| hash_of(&bytes.0)), bytes }
    }
}

/// Returns what is stored in the place of a state while its actor does not exist (SV-10). An empty state is a deletion.
fn placeholder_for(head: &Head, state: &[u8]) -> Option<Vec<u8>> {
    head.saves.as_ref().filter(|saves| !state.is_empty() && saves.existence.hides_save())?;
    // An initial state that is too large has to fail the start.
    check_state_size(state).ok()?;
    let record = WorkflowRecord::of_state(state).ok()?.unwrap_or_default();
    Placeholder::of(&record, head.system.clock.now()).map(Placeholder::into_state)
}

pub(super) fn hash_of(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

/// Refuses a state that exceeds a limit.
pub(crate) fn check_size(head: &Head, state: &[u8]) -> Result {
    let Err(StateTooBig { bytes, limit }) = check_state_size(state) else { return Ok(()) };
    let advice = match (limit, largest_field(state)) {
        (OVERFLOW_ROOT_BYTES_MAX, _) => "Make fewer deliveries, reminders and tasks in one handler".to_owned(),
        (STATE_BYTES_MAX, Some(field)) => {
            format!(
                "Its largest field is `{field}`. Store less in it, keep its rows in a table, or split the actor into several"
            )
        }
        _ => "Store less in it, keep its rows in a table, or split it across several actors".to_owned(),
    };
    let text = format!("the state of {} is {bytes} bytes, but the limit is {limit}. {advice}", head.label());
    Err(Error::new(Reason::TooBig, text))
}

fn largest_field(state: &[u8]) -> Option<String> {
    let fields = read_fields(state).ok()?.into_iter().filter(|field| !field.name.starts_with('#'));
    let largest = fields.max_by_key(|field| field.value.len())?;
    Some(largest.aliases.into_iter().next().unwrap_or(largest.name)).filter(|name| !name.is_empty())
}

pub(super) fn send(cell: &Arc<dyn AnyCell>, save: Save, bytes: StateBytes, waiter: Option<SaveWaiter>) {
    let head = cell.head();
    let (Some(identity), Some(saves)) = (&head.identity, &head.saves) else { return };
    let size = bytes.0.len();
    head.system.saving_bytes.add(size);
    let receipt = SaveReceipt {
        cell: Arc::downgrade(cell),
        saves: saves.clone(),
        save,
        waiter,
        size,
        sent_at: clock::coarse(),
        is_answered: false,
    };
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
    sent_at: u64,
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
            system.saving_bytes.remove(self.size);
            let mean = system.commit_nanos.load(Ordering::Relaxed);
            let latency = clock::coarse().saturating_sub(self.sent_at);
            system.commit_nanos.store((3 * mean + latency) / 4, Ordering::Relaxed);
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
