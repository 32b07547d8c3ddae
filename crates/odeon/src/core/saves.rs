//! When the state of a durable actor is saved, and what waits for that.
//!
//! - **SV-1.** A state is written between two messages, or by a handler that asks for it.
//! - **SV-2.** Saves of one instance are numbered in the order in which they were written, and each holds what the ones before
//!   did. Of the automatic ones the next is begun when the one before has been answered.
//! - **SV-3.** Of an actor that is saved `always`, answers and settled reports leave once a save has been kept that was written
//!   after them. Where none can be any more, they fail, and say that the message may have run.
//! - **SV-4.** A fence ends after them: its sender takes for lost what has not ended before it.

use super::{
    cell::{self, AnyCell, Head},
    clock,
    envelope::{Envelope, MessageOrigin},
    timers::Expire,
};
use crate::{
    error::{Error, Result},
    state::{SavedField, StatePolicy},
    system::SystemInner,
};
use odeon_protocol::{
    Reason,
    control::Refusal,
    limits::{STATE_BYTES_MAX, STATES_SAVING_BYTES},
    planted::{self, Fault},
    simulated,
    state::{SaveId, StateSave},
};
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    hash::{DefaultHasher, Hash, Hasher},
    mem,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};
use tokio::sync::oneshot;

/// Bits of [`Head::signals`]: a save may be due; the actor may be idle.
pub(crate) const SAVE_DUE: u8 = 4;
/// See [`SAVE_DUE`].
pub(crate) const IDLE_DUE: u8 = 8;
/// Beside them in [`CellBody::looks`](super::cell::CellBody::looks): it may have to wait for its saves before each message.
pub(crate) const WAITS_FOR_SAVES: u8 = 16;

/// After a save that failed, the next one comes after this.
pub(crate) const RETRY: Duration = Duration::from_millis(500);
/// Answers and reports that wait for a save before the actor takes no more messages.
const OWED_MAX: usize = 4096;

/// What is known of the saves of one durable actor with a global name.
pub(crate) struct ActorSaves {
    pub(crate) policy: StatePolicy,
    /// The actor may be other than it was last written.
    changed: AtomicBool,
    state: Arc<Mutex<SavesState>>,
}

#[derive(Default)]
struct SavesState {
    /// The last save that was written.
    number: u64,
    /// The last one that was answered, and whether it was not kept.
    answered: u64,
    failed: bool,
    /// The hash of what the last save held, unless that failed.
    held: Option<u64>,
    /// A timer is set for the next one.
    planned: bool,
    /// The answer to the save that is under way is to wake the actor.
    wakes: bool,
    /// Why the actor cannot be saved as it is.
    unsavable: Option<Error>,
    carried: Vec<SavedField>,
    owed: VecDeque<Owed>,
    /// Messages handled when it was last looked at for being idle.
    handled: Option<u64>,
    /// Receipts that send what was owed just now, outside the lock, and the fences that wait for them.
    releasing: u32,
    fences: Vec<Envelope>,
}

/// What leaves once that save is kept.
struct Owed {
    number: u64,
    answer: Option<LateAnswer>,
    /// Dropped, it reports the message settled.
    _origin: MessageOrigin,
    /// They came after it, and end by being dropped.
    fences: Vec<Envelope>,
}

/// Answers, or fails with that error.
pub(crate) type LateAnswer = Box<dyn FnOnce(Option<Error>) + Send>;

impl SavesState {
    const fn is_under_way(&self) -> bool {
        self.answered < self.number
    }

    /// Takes what waits for saves up to that one.
    fn release(&mut self, number: u64) -> Vec<Owed> {
        let count = self.owed.iter().take_while(|owed| owed.number <= number).count();
        self.owed.drain(..count).collect()
    }
}

fn release(owed: impl IntoIterator<Item = Owed>, error: Option<&Error>) {
    for Owed { answer, .. } in owed {
        if let Some(answer) = answer {
            answer(error.cloned());
        }
    }
}

fn hash_of(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

impl ActorSaves {
    pub(crate) fn new(policy: StatePolicy) -> Self {
        Self { policy, changed: AtomicBool::new(false), state: Arc::default() }
    }

    /// A message, or something else that may change the actor, begins.
    pub(crate) fn may_change(&self) {
        self.changed.store(true, Ordering::Relaxed);
    }

    /// Something has ended that may have changed the actor. Answers whether it is to be saved now.
    #[inline]
    pub(crate) fn is_due(&self, cell: &Arc<dyn AnyCell>) -> bool {
        self.changed.load(Ordering::Relaxed) && self.plan(cell)
    }

    fn plan(&self, cell: &Arc<dyn AnyCell>) -> bool {
        let mut state = self.state.lock();
        if state.planned {
            return false;
        }
        if state.is_under_way() {
            state.wakes = true;
            return false;
        }
        if self.policy.always && !state.failed {
            return true;
        }
        state.planned = true;
        let span = if state.failed { RETRY } else { self.policy.within };
        drop(state);
        wake_after(cell, span, SAVE_DUE);
        false
    }

    /// The timer has rung, or a save was answered. Answers whether the actor is to be saved now.
    pub(crate) fn is_due_after_signal(&self, cell: &Arc<dyn AnyCell>) -> bool {
        let mut state = self.state.lock();
        let was_planned = mem::take(&mut state.planned) && !state.is_under_way();
        drop(state);
        if was_planned { self.changed.load(Ordering::Relaxed) } else { self.is_due(cell) }
    }

    /// Whether the actor takes no more messages for now: too much waits for its saves. It is woken when that is over.
    pub(crate) fn holds_messages(&self) -> bool {
        self.policy.always && {
            let mut state = self.state.lock();
            let holds = state.failed || state.owed.len() >= OWED_MAX;
            state.wakes |= holds;
            holds
        }
    }

    /// Whether the last save was not kept, or could not be made.
    pub(crate) fn is_failing(&self) -> bool {
        let state = self.state.lock();
        state.failed || state.unsavable.is_some()
    }

    /// Fields that the actor's type does not know, to be saved with the others.
    pub(crate) fn carried(&self) -> Vec<SavedField> {
        self.state.lock().carried.clone()
    }

    /// The actor begins with this state.
    pub(crate) fn loaded(&self, state: &[u8], carried: Vec<SavedField>) {
        let mut saves = self.state.lock();
        (saves.held, saves.carried) = (Some(hash_of(state)), carried);
    }

    /// Saves all that the actor is now, between two messages.
    pub(crate) fn save_all(&self, cell: &Arc<dyn AnyCell>, write: impl FnOnce() -> Result<Vec<u8>>) {
        if cell.head().system.saving_bytes.load(Ordering::Relaxed) > STATES_SAVING_BYTES {
            // Others first: together they would fill the agent's memory.
            self.state.lock().planned = true;
            return wake_after(cell, RETRY / 10, SAVE_DUE);
        }
        self.save(cell, write(), true, None);
    }

    /// Saves what was written just now, unless the last save holds the same. `waiter` learns what came of it. `is_all` if nothing
    /// is in the middle of changing the actor.
    pub(crate) fn save(
        &self,
        cell: &Arc<dyn AnyCell>,
        written: Result<Vec<u8>>,
        is_all: bool,
        waiter: Option<SaveWaiter>,
    ) {
        let head = cell.head();
        let Some(identity) = &head.identity else { return };
        let size = written.as_ref().map_or(0, Vec::len);
        let written = written.and_then(|bytes| check_size(head, bytes));
        let mut state = self.state.lock();
        if is_all {
            // Under the lock: what is answered meanwhile waits for this save.
            self.changed.store(false, Ordering::Relaxed);
        }
        let bytes = match written {
            Ok(bytes) => bytes,
            Err(error) => {
                let owed = state.owed.iter().take_while(|owed| owed.number <= state.number).count();
                let lost = state.owed.split_off(owed);
                state.unsavable = Some(error.clone());
                head.system.unsaved.note(head, size, &error);
                drop(state);
                release(lost, Some(&error.clone().having_run(true)));
                return answer(waiter, &Err(error));
            }
        };
        let hash = hash_of(&bytes);
        let is_held = state.held == Some(hash) && !state.is_under_way();
        state.held = Some(hash);
        if state.unsavable.take().is_some() {
            head.system.unsaved.forget(head);
        }
        state.number += 1;
        let number = state.number;
        if is_held {
            state.answered = number;
            let owed = state.release(number);
            drop(state);
            release(owed, None);
            return answer(waiter, &Ok(()));
        }
        drop(state);
        head.system.saving_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        let receipt = SaveReceipt {
            cell: Arc::downgrade(cell),
            system: Arc::downgrade(&head.system),
            saves: self.state.clone(),
            number,
            waiter,
            bytes: bytes.len(),
            answered: false,
        };
        let save = StateSave {
            name: identity.name.clone(),
            id: SaveId { epoch: identity.epoch, number },
            type_name: head.kind.name.into(),
            at: unix_now(),
            state: Some(bytes.into()),
        };
        head.system.outside().save_state(save, receipt);
    }

    /// What is answered now, or reported settled, leaves at once, or when the save that it needs is kept.
    pub(crate) fn owe(&self, answer: Option<LateAnswer>, origin: MessageOrigin) {
        let mut state = self.state.lock();
        let number = state.number + u64::from(self.changed.load(Ordering::Relaxed));
        if (number > state.answered || state.failed) && !planted::is(Fault::AnswerBeforeSave) {
            return state.owed.push_back(Owed { number, answer, _origin: origin, fences: Vec::new() });
        }
        let error = state.unsavable.clone().map(|error| error.having_run(true));
        drop(state);
        answer.into_iter().for_each(|answer| answer(error.clone()));
        drop(origin);
    }

    /// A fence has had its turn (SV-4).
    #[cold]
    pub(crate) fn end_fence(&self, fence: Envelope) {
        let mut state = self.state.lock();
        if let Some(last) = state.owed.back_mut().filter(|_| !planted::is(Fault::FenceBeforeSave)) {
            last.fences.push(fence);
        } else if state.releasing > 0 {
            state.fences.push(fence);
        }
    }

    /// The actor has ended: what no save holds fails. The last one may still be kept.
    pub(crate) fn end(&self, head: &Head) {
        let mut state = self.state.lock();
        head.system.unsaved.forget(head);
        let number = if state.is_under_way() { state.number } else { 0 };
        let saved = state.release(number);
        let lost = mem::replace(&mut state.owed, saved.into());
        drop(state);
        let text = format!("{} ended before its state was saved", head.label());
        release(lost, Some(&Error::ActorStopped { text, may_have_run: true }));
    }

    /// Whether nothing has happened since this was last asked, and all is saved.
    pub(crate) fn is_idle(&self, handled: u64) -> bool {
        let mut state = self.state.lock();
        let is_quiet = state.handled.replace(handled) == Some(handled);
        is_quiet
            && !self.changed.load(Ordering::Relaxed)
            && !state.is_under_way()
            && !state.failed
            && state.unsavable.is_none()
    }

    /// Has it looked at again whether the actor is idle, if it ever rests: two looks in a row have to find it so.
    pub(crate) fn look_for_idleness(&self, cell: &Arc<dyn AnyCell>) {
        if let Some(idle) = self.policy.idle {
            wake_after(cell, idle / 2, IDLE_DUE);
        }
    }
}

fn answer(waiter: Option<SaveWaiter>, result: &Result) {
    // Whoever waited may have given up.
    waiter.into_iter().for_each(|waiter| drop(waiter.send(result.clone())));
}

fn check_size(head: &Head, bytes: Vec<u8>) -> Result<Vec<u8>> {
    if bytes.len() <= STATE_BYTES_MAX {
        return Ok(bytes);
    }
    let text = format!(
        "the state of {} has {} bytes, allowed are {STATE_BYTES_MAX}: keep less in it, or spread it over several actors",
        head.label(),
        bytes.len()
    );
    Err(Error::new(Reason::TooBig, text))
}

fn unix_now() -> u64 {
    let now = simulated::wall_time().or_else(|| SystemTime::UNIX_EPOCH.elapsed().ok());
    now.unwrap_or_default().as_secs()
}

/// Who waits for one save.
pub(crate) type SaveWaiter = oneshot::Sender<Result>;

/// To be answered by whoever was given a state to keep; dropped, the save has failed.
pub(crate) struct SaveReceipt {
    cell: Weak<dyn AnyCell>,
    system: Weak<SystemInner>,
    saves: Arc<Mutex<SavesState>>,
    number: u64,
    waiter: Option<SaveWaiter>,
    bytes: usize,
    answered: bool,
}

impl SaveReceipt {
    /// It is kept, or not, and why.
    pub(crate) fn answer(mut self, result: Result<(), Refusal>) {
        self.end(result.map_err(Error::from));
    }

    fn end(&mut self, result: Result) {
        if mem::replace(&mut self.answered, true) {
            return;
        }
        if let Some(system) = self.system.upgrade() {
            system.saving_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        }
        let cell = self.cell.upgrade().filter(|cell| !cell.head().is_over());
        let is_fenced = result.as_ref().is_err_and(|error| error.reason() == Reason::Fenced);
        let mut saves = self.saves.lock();
        if self.number > saves.answered {
            match (cell.as_ref().map(|cell| cell.head()), &result) {
                (Some(head), Err(error)) => head.system.unsaved.note(head, self.bytes, error),
                (Some(head), Ok(())) if saves.failed && saves.unsavable.is_none() => head.system.unsaved.forget(head),
                _ => {}
            }
            (saves.answered, saves.failed) = (self.number, result.is_err());
        }
        let owed = match &result {
            Ok(()) => saves.release(self.number),
            Err(_) if is_fenced || cell.is_none() => saves.owed.drain(..).collect(),
            // The next save holds what this one did.
            Err(_) => Vec::new(),
        };
        let wakes = mem::take(&mut saves.wakes) || result.is_err();
        if result.is_err() {
            saves.held = None;
        }
        saves.releasing += 1;
        drop(saves);
        release(owed, result.as_ref().err().map(|error| error.clone().having_run(true)).as_ref());
        let fences = {
            let mut saves = self.saves.lock();
            saves.releasing -= 1;
            (saves.releasing == 0).then(|| mem::take(&mut saves.fences))
        };
        drop(fences);
        if let Some(cell) = &cell {
            if let (Err(_), Some(saves)) = (&result, &cell.head().saves) {
                saves.may_change();
            }
            match is_fenced {
                // Another instance holds the name: nothing that this one does counts any more.
                true => cell::end(cell, true),
                false if wakes => cell::signal(cell, SAVE_DUE),
                false => {}
            }
        }
        answer(self.waiter.take(), &result);
    }
}

impl Drop for SaveReceipt {
    fn drop(&mut self) {
        self.end(Err(Error::new(Reason::Unreachable, "whoever keeps states has ended")));
    }
}

/// Sets bits of the actor's signals after a while.
pub(crate) fn wake_after(cell: &Arc<dyn AnyCell>, span: Duration, signal: u8) {
    let alarm = Arc::new(SaveAlarm { cell: Arc::downgrade(cell), signal });
    cell.head().system.timers.arm(clock::fine().saturating_add(clock::nanos(span)), alarm);
}

struct SaveAlarm {
    cell: Weak<dyn AnyCell>,
    signal: u8,
}

impl Expire for SaveAlarm {
    fn expire(self: Arc<Self>) {
        if let Some(cell) = self.cell.upgrade() {
            cell::signal(&cell, self.signal);
        }
    }

    fn is_over(&self) -> bool {
        self.cell.strong_count() == 0
    }
}
