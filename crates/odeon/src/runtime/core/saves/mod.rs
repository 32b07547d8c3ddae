//! Saves the state of a durable actor, and holds its replies until the commit.
//!
//! `machine` and `owed` make the decisions. [`ActorSaves`] keeps them under one lock and carries the decisions out. `replies` holds the
//! replies, and `sends` the actor's own messages.
//!
//! - **SV-1.** A state is serialized between two messages, or by a handler that calls `ctx.save`. Every change leads to a save.
//! - **SV-2.** The saves under one grant are numbered in the order of their serialization, and each includes the changes of the
//!   earlier ones. An automatic save begins only after the store has responded to the previous save.
//! - **SV-3.** Without `within`, the outcome of a message leaves only after the changes that preceded it are committed.
//!   This covers replies, errors, returned tells and settlement reports, but not the error of a panic. If the changes can no
//!   longer be committed, a reply fails with `may_have_run`, and a tell of another process is returned.
//! - **SV-4.** A barrier (`fence` in the code) completes only after all replies that wait for a save. Otherwise its sender would
//!   report those messages as lost.
//! - **SV-5.** An `async` or `blocking` handler does not delay the save of earlier changes. See `capture`.
//! - **SV-6.** The save after an ask may wait for the next queued message, if that is a quick change. The save after a tell never waits,
//!   because its sender might not learn that a panic in the next handler has discarded the change. See `sharing`.
//! - **SV-7.** If a transaction's changes are undone, the replies that its handler has sent, deferred or forwarded fail. See `fate`.
//! - **SV-8.** Between the check of a planned stop and that stop, SV-3 holds for every durable actor. So a final save that fails
//!   loses no acknowledged change.
//! - **SV-9.** Without `within`, a state that cannot be saved ends its instance, and the next one starts from the last save. The messages
//!   since that save fail. With `within`, they have been acknowledged, so the actor keeps its state and refuses every change that does not repair it.
//! - **SV-10.** An actor that a message has started by its key is deleted again if all its messages are refused or undone, or if the
//!   first one causes a panic or a crash. Until one succeeds, only a placeholder with their keys and receipts is saved (WF-14). See `existence`.
//! - **SV-11.** An undo that discards a change resets an actor that has unsaved fields, unless its type says `transactional`. See `run::reset`.

mod alarm;
mod capture;
mod congestion;
mod encoding;
mod ending;
mod existence;
mod fate;
mod held;
mod machine;
mod owed;
pub(crate) mod read_check;
mod replies;
pub(crate) mod sends;
mod sharing;
mod store;
#[cfg(test)]
mod tests;

pub(crate) use alarm::{alarm, wake_after};
pub(crate) use congestion::SavingBytes;
pub(crate) use ending::Exit;
pub(crate) use existence::note_refusal;
pub(crate) use fate::{Fate, Fates};
pub(crate) use held::{HeldSlot, LazyDeferral};
pub(crate) use machine::RETRY;
pub(crate) use store::{SaveReceipt, SaveWaiter, check_size};

use super::{
    cell::{self, AnyCell, Head},
    envelope::Envelope,
    unsaved::StopNotice,
    workflow::WorkflowSlot,
};
use crate::{
    clock,
    error::{Error, Result},
    runtime::{
        state::{SavedField, StatePolicy},
        system::SystemInner,
        table::ActorTables,
    },
};
use bytes::Bytes;
use capture::{Capture, CaptureBudget};
use encoding::Encodings;
use ending::Ending;
use existence::Existence;
use machine::{Save, SaveMachine, Step, Version};
use odeon_cluster::table::Flusher;
use odeon_protocol::{Reason, workflow::is_placeholder};
use owed::OwedQueue;
use parking_lot::{Mutex, MutexGuard};
use sends::Sends;
use sharing::SaveSharing;
use std::{
    mem,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering},
    },
    time::Duration,
};
use store::Snapshot;

/// Bit of [`Head::signals`]: a save may be due, or the workflow or the tables may have work.
pub(crate) const SAVE_DUE: u8 = 4;
/// Bit of [`Head::signals`]: the actor may be idle.
pub(crate) const IDLE_DUE: u8 = 8;
/// Bit of [`CellBody::checks`](super::cell::CellBody::looks): the actor may have to wait for its saves before each message.
pub(crate) const WAITS_FOR_SAVES: u8 = 16;

/// The actor takes no more messages while this many replies and reports wait for a save.
const OWED_MAX: usize = 4096;

/// Sends a reply, or the given error in its place.
pub(crate) type LateAnswer = Box<dyn FnOnce(Option<Error>) + Send>;

/// The saves of one durable actor with a global name.
pub(crate) struct ActorSaves {
    pub(crate) policy: StatePolicy,
    pub(crate) workflow: WorkflowSlot,
    /// Each instance replaces the contents when it has loaded its state.
    pub(crate) tables: Option<Box<Mutex<ActorTables>>>,
    pub(crate) encodings: Encodings,
    pub(crate) existence: Existence,
    reads: read_check::ReadSampler,
    pub(super) stop_notice: StopNotice,
    /// Counts the calls of [`Self::may_change`], so that starting a handler takes no lock.
    changes: AtomicU64,
    /// The value of `changes` when the runner last checked whether a save is due.
    changes_checked: AtomicU64,
    /// The version after the last handler whose reply has to wait for a commit, although the actor saves lazily.
    strict_version: AtomicU64,
    sharing: SaveSharing,
    /// Whether a handler or hook is running that may wait or block.
    is_in_slow_step: AtomicBool,
    /// Whether the running handler may have sent something that is still held.
    has_open_sends: AtomicBool,
    /// Whether the running handler has saved, so that its managed message counts as handled.
    is_message_saved: AtomicBool,
    /// Whether some state of this instance could not be saved. Until then, starting a handler takes no lock.
    was_unsavable: AtomicBool,
    /// How often the actor has been reactivated under its grant.
    reactivations: AtomicU8,
    system: Weak<SystemInner>,
    state: Mutex<SavesState>,
}

struct SavesState {
    machine: SaveMachine,
    owed: OwedQueue<LateAnswer, Envelope>,
    /// The value of [`ActorSaves::changes`] that the machine knows of.
    changes: u64,
    /// The version when the last handler or hook ended.
    finished: Version,
    /// The version when the actor last spawned a task, which may know the changes so far.
    last_spawn: Version,
    sends: Option<Box<Sends>>,
    /// Whether the instance has begun to end (SN-6).
    is_leaving: bool,
    ending: Option<Box<Ending>>,
    /// Set while the actor is being reset (SV-11).
    reset_fields: Option<Box<Bytes>>,
    /// The actor has stopped taking messages and must be woken when it may continue.
    is_held: bool,
    capture: Option<Box<Capture>>,
    budget: CaptureBudget,
    fate: Option<Fate>,
    carried: Vec<SavedField>,
    /// It is set until the state has been loaded, and is true if `start` has called `ctx.save`.
    saves_after_load: Option<bool>,
    /// The number of handled messages at the last idle check.
    handled: Option<u64>,
}

type Locked<'a> = MutexGuard<'a, SavesState>;

/// Whether the running code can still change the actor after a save.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SavePoint {
    /// A handler or hook has called `ctx.save` and continues.
    MidHandler,
    /// The actor is between two messages, or its `stopping` hook has returned.
    AfterHandler,
}

impl SavesState {
    fn must_hold(&self) -> bool {
        self.machine.is_refused()
            || self.owed.len() >= OWED_MAX
            || self.sends.as_ref().is_some_and(|sends| sends.holds_messages())
    }

    fn next_step(&mut self, head: &Head, has_room: bool) -> Step {
        if head.saves.as_ref().is_some_and(|saves| saves.expects_stop(&head.system)) {
            self.machine.make_save_due();
        }
        match self.machine.next_step() {
            Step::Save if !has_room => self.machine.postpone(),
            step => step,
        }
    }

    /// Applies an event to the machine, and updates the list of actors whose saves fail.
    fn record<T>(&mut self, head: &Head, event: impl FnOnce(&mut SaveMachine) -> T) -> T {
        let was_failing = self.machine.is_failing();
        let output = event(&mut self.machine);
        if was_failing && !self.machine.is_failing() {
            head.system.unsaved.forget(head);
        }
        output
    }
}

impl ActorSaves {
    pub(crate) fn new(policy: StatePolicy, system: &Arc<SystemInner>, is_started_by_key: bool) -> Self {
        let state = SavesState {
            machine: SaveMachine::new(policy),
            owed: OwedQueue::new(),
            changes: 0,
            finished: Version::default(),
            last_spawn: Version::default(),
            sends: None,
            is_leaving: false,
            ending: None,
            reset_fields: None,
            is_held: false,
            capture: None,
            budget: CaptureBudget::default(),
            fate: None,
            carried: Vec::new(),
            saves_after_load: None,
            handled: None,
        };
        Self {
            policy,
            workflow: WorkflowSlot::default(),
            tables: policy.has_tables.then(|| Box::new(ActorTables::new(Flusher::new(0, 0), &[]).into())),
            encodings: Encodings::default(),
            existence: Existence::new(is_started_by_key),
            reads: read_check::ReadSampler::default(),
            stop_notice: StopNotice::default(),
            changes: AtomicU64::new(0),
            changes_checked: AtomicU64::new(0),
            strict_version: AtomicU64::new(0),
            sharing: SaveSharing::default(),
            is_in_slow_step: AtomicBool::new(false),
            has_open_sends: AtomicBool::new(false),
            is_message_saved: AtomicBool::new(false),
            was_unsavable: AtomicBool::new(false),
            reactivations: AtomicU8::new(0),
            system: Arc::downgrade(system),
            state: Mutex::new(state),
        }
    }

    fn lock(&self) -> Locked<'_> {
        let mut state = self.state.lock();
        let changes = self.changes.load(Ordering::Relaxed);
        if mem::replace(&mut state.changes, changes) != changes {
            state.machine.change();
        }
        state
    }

    /// Records that `start` is about to run, and that the actor has no state yet.
    pub(crate) fn begin_start(&self) {
        self.is_in_slow_step.store(true, Ordering::Relaxed);
        self.lock().saves_after_load = Some(false);
    }

    /// Returns whether a save has to wait for the load, because it would replace the stored state with the defaults.
    pub(crate) fn postpone_until_loaded(&self) -> bool {
        self.lock().saves_after_load.as_mut().map(|saves| *saves = true).is_some()
    }

    /// Records that `started` is about to run. Returns whether a save was postponed.
    pub(crate) fn end_load(&self) -> bool {
        self.may_change();
        self.lock().saves_after_load.take() == Some(true)
    }

    /// Records the state that the actor starts from, and its fields that the actor's type does not know.
    pub(crate) fn loaded(&self, state: &[u8], carried: Vec<SavedField>) {
        match is_placeholder(state) {
            true => self.existence.load_placeholder(),
            false => _ = self.existence.confirm(),
        }
        let mut saves = self.lock();
        saves.machine.loaded(store::hash_of(state));
        saves.carried = carried;
    }

    /// Returns the fields that the actor's type does not know. They are saved with the others.
    pub(crate) fn carried(&self) -> Vec<SavedField> {
        self.lock().carried.clone()
    }

    /// Records that a handler or hook begins that may change the actor. Only the actor's runner calls this, or code
    /// that excludes the runner (DY-4).
    #[inline]
    pub(crate) fn may_change(&self) {
        self.encodings.outdate();
        self.may_change_workflow();
    }

    /// Does the same as [`Self::may_change`] for a change that leaves the actor's fields alone.
    #[inline]
    pub(crate) fn may_change_workflow(&self) {
        self.changes.store(self.changes.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    /// Does the same as [`Self::may_change`] for a handler, which may need the fields from before it.
    #[inline]
    pub(crate) fn begin_handler(&self) {
        self.encodings.begin_handler();
        self.may_change_workflow();
    }

    /// Records that no handler or hook is running.
    #[inline]
    pub(crate) fn end_step(&self, head: &Head) {
        self.is_in_slow_step.store(false, Ordering::Relaxed);
        self.existence.end_handler();
        self.seal_sends(head);
    }

    /// Records that a task is about to be spawned.
    pub(crate) fn note_spawn(&self) {
        let mut state = self.lock();
        state.last_spawn = state.machine.version();
    }

    pub(crate) fn note_message_saved(&self) {
        self.is_message_saved.store(true, Ordering::Relaxed);
    }

    /// Returns whether the handler that has ended had saved after its managed message was recorded.
    pub(crate) fn take_message_saved(&self) -> bool {
        self.is_message_saved.swap(false, Ordering::Relaxed)
    }

    /// Saves the changes so far at once, also under a lazy policy. The runner then has to call [`Self::save_if_due`].
    pub(crate) fn make_save_due(&self) {
        self.lock().machine.make_save_due();
    }

    /// Returns the number of the actor's current version, and that of the latest committed one. A save contains everything that was
    /// changed before its version began.
    pub(crate) fn versions(&self) -> (u64, u64) {
        let state = self.lock();
        (state.machine.version().0, state.machine.committed().0)
    }

    /// Returns whether the actor may have changed since the last [`Self::save_if_due`].
    #[inline]
    pub(crate) fn has_changed(&self) -> bool {
        self.changes.load(Ordering::Relaxed) != self.changes_checked.load(Ordering::Relaxed)
    }

    /// Returns whether the save of the changes so far may wait for one more (SV-6).
    pub(crate) fn may_share_save(&self) -> bool {
        let changes = self.changes.load(Ordering::Relaxed) - self.changes_checked.load(Ordering::Relaxed);
        self.policy.always && self.sharing.may_wait(changes, clock::fine())
    }

    /// Saves the actor or sets its timer, as needed. The runner calls this between two messages.
    pub(crate) fn save_if_due(&self, cell: &Arc<dyn AnyCell>, write: impl FnOnce() -> Result<Vec<u8>>) {
        let buffered = self.tables.as_ref().map_or(0, |tables| tables.lock().buffered_bytes);
        let room = cell.head().system.saving_bytes.reserve(buffered);
        let mut state = self.lock();
        self.changes_checked.store(state.changes, Ordering::Relaxed);
        let version = state.machine.version();
        state.finished = version;
        state.capture.take_if(|capture| capture.version < version);
        let step = state.next_step(cell.head(), room.is_some());
        drop(state);
        match step {
            Step::Nothing => {}
            Step::SetTimer(delay) => set_timer(cell, delay),
            Step::Save => self.save_version(cell, version.0, write(), None),
        }
    }

    /// Saves a state that was serialized just now. `waiter` receives the result.
    pub(crate) fn save(
        &self,
        cell: &Arc<dyn AnyCell>,
        written: Result<Vec<u8>>,
        point: SavePoint,
        waiter: Option<SaveWaiter>,
    ) {
        self.seal_sends(cell.head());
        let version = {
            let mut state = self.lock();
            state.finished = state.machine.version();
            state.finished
        };
        if point == SavePoint::MidHandler {
            self.existence.confirm();
            self.may_change();
        }
        self.save_version(cell, version.0, written, waiter);
    }

    /// Saves the state that the actor had at `version`. The replies that need a later version keep waiting.
    pub(crate) fn save_version(
        &self,
        cell: &Arc<dyn AnyCell>,
        version: u64,
        written: Result<Vec<u8>>,
        waiter: Option<SaveWaiter>,
    ) {
        let latest = Capture { version: Version(version), snapshot: Snapshot::new(cell.head(), written) };
        let mut state = self.lock();
        if let Some(capture) = &mut state.capture {
            // A later save must not hold an earlier state (SV-2).
            **capture = latest.clone();
        }
        self.begin(state, cell, latest, waiter);
    }

    fn begin(
        &self,
        mut state: Locked<'_>,
        cell: &Arc<dyn AnyCell>,
        Capture { version, snapshot }: Capture,
        waiter: Option<SaveWaiter>,
    ) {
        let head = cell.head();
        let result = match state.machine.end_error().map_or(snapshot.bytes, Err) {
            Ok(bytes) => match state.record(head, |machine| machine.begin(version, snapshot.hash)) {
                Some(save) => {
                    drop(state);
                    return store::send(cell, save, bytes, waiter);
                }
                None => Ok(()),
            },
            Err(error) if state.machine.has_ended() => Err(error),
            Err(error) if self.policy.always => {
                state.abandon_changes(head, &error);
                Err(error)
            }
            Err(error) => {
                self.was_unsavable.store(true, Ordering::Relaxed);
                state.machine.cannot_save(version, error.clone());
                head.system.unsaved.note(head, snapshot.size, &error);
                Err(error)
            }
        };
        let must_end = state.ending.is_some();
        self.release(state, Some(head));
        if must_end || result.is_ok() && self.workflow.awaits_commit() || self.tables.is_some() {
            cell::signal(cell, SAVE_DUE);
        }
        store::notify(waiter, result);
    }

    /// Takes the store's response to a save of `size` bytes. `cell` is `None` if the actor has been dropped.
    fn answered(&self, cell: Option<&Arc<dyn AnyCell>>, save: Save, size: usize, result: &Result) {
        let event = |machine: &mut SaveMachine| machine.answered(save, result.as_ref().copied());
        let mut state = self.lock();
        let Some(cell) = cell else {
            event(&mut state.machine);
            return self.release(state, None);
        };
        let head = cell.head();
        state.record(head, event);
        if let (Err(error), true) = (result, state.machine.is_failing()) {
            head.system.unsaved.note(head, size, error);
        }
        self.release(state, Some(head));
        if result.as_ref().is_err_and(|error| error.reason() == Reason::Fenced) {
            // Another instance holds the name.
            return cell::end(cell, true);
        }
        if result.is_ok() && self.workflow.awaits_commit() || self.tables.is_some() || self.workflow.is_flushing() {
            cell::signal(cell, SAVE_DUE);
        }
        self.resume(cell);
    }

    /// Takes the next step after a timer or a response of the store. Any thread may call this.
    pub(super) fn resume(&self, cell: &Arc<dyn AnyCell>) {
        let mut state = self.lock();
        let step = state.next_step(cell.head(), cell.head().system.saving_bytes.has_room());
        if step == Step::Save
            && let Some(capture) = state.capture.as_deref().filter(|capture| state.machine.needs_save(capture.version))
        {
            let capture = capture.clone();
            self.begin(state, cell, capture, None);
            return self.resume(cell);
        }
        let may_continue = !state.must_hold() && mem::take(&mut state.is_held);
        drop(state);
        if let Step::SetTimer(delay) = step {
            set_timer(cell, delay);
        }
        if may_continue || step == Step::Save {
            cell::signal(cell, SAVE_DUE);
        }
    }

    /// Returns whether some change is neither committed nor in the save in flight.
    pub(crate) fn has_unsent_changes(&self) -> bool {
        let machine = &self.lock().machine;
        machine.is_unsent(machine.version())
    }

    /// Returns whether the last attempt to save the actor failed.
    pub(crate) fn is_failing(&self) -> bool {
        self.lock().machine.is_failing()
    }

    /// Returns whether the handler that began this version still runs, and keeps acknowledged changes from being saved.
    pub(super) fn is_behind_handler(&self, version: u64) -> bool {
        let SavesState { machine, finished, capture, .. } = &*self.lock();
        !self.policy.always
            && machine.version().0 == version
            && finished.0 < version
            && machine.is_unsent(*finished)
            && capture.is_none()
    }

    /// Returns whether only another change can let the actor be saved again.
    pub(crate) fn is_unsavable(&self) -> bool {
        let machine = &self.lock().machine;
        machine.is_failing() && !machine.is_refused()
    }

    #[inline]
    fn unsavable_error(&self) -> Option<Error> {
        self.was_unsavable.load(Ordering::Relaxed).then(|| self.lock().machine.unsavable_error())?
    }

    /// Returns whether a handler has to shrink the state, and is undone otherwise (SV-9).
    #[inline]
    pub(crate) fn is_too_large(&self) -> bool {
        self.unsavable_error().is_some_and(|error| error.reason() == Reason::TooBig)
    }

    /// Refuses a change while the acknowledged ones cannot be serialized, because it could not be undone (SV-9).
    #[inline]
    pub(crate) fn check_serializable(&self, head: &Head) -> Result {
        let Some(error) = self.unsavable_error().filter(|error| error.reason() != Reason::TooBig) else {
            return Ok(());
        };
        let actor = head.label();
        let text = format!(
            "{actor} takes no more changes, because it cannot be saved: {}. To return to its last save, run `odeon stop {actor} \
             --discard-unsaved`",
            error.text()
        );
        Err(Error::new(error.reason(), text))
    }

    /// Returns whether everything is committed and no message was handled since the previous call.
    pub(crate) fn is_idle(&self, handled: u64) -> bool {
        let has_work = self.workflow.has_work();
        let mut state = self.lock();
        state.handled.replace(handled) == Some(handled) && state.machine.is_clean() && !state.has_sends() && !has_work
    }

    /// Prepares for a deactivation. Returns the number of the last save, or `None` if some change is not committed or some message is held.
    pub(crate) fn unload(&self) -> Option<u64> {
        self.encodings.clear();
        self.workflow.close(&Error::ActorStopped { text: "the actor was deactivated".to_owned(), may_have_run: true });
        let mut state = self.lock();
        state.carried = Vec::new();
        state.handled = None;
        state.machine.last_committed().filter(|_| !state.has_sends())
    }

    /// See [`ActorTables::check_room`].
    #[inline]
    pub(crate) fn check_table_room(&self) -> Result {
        self.tables.as_ref().map_or(Ok(()), |tables| tables.lock().check_room())
    }

    pub(crate) fn reactivations(&self) -> u8 {
        self.reactivations.load(Ordering::Relaxed)
    }

    /// Gives the next instance its epoch. Its saves continue the numbers of the previous instance.
    pub(crate) fn count_reactivation(&self) {
        self.reactivations.fetch_add(1, Ordering::Relaxed);
    }

    /// Schedules the next idle check, if the type sets `idle`. Two checks in a row must find the actor idle.
    pub(crate) fn look_for_idleness(&self, cell: &Arc<dyn AnyCell>) {
        if let Some(idle) = self.policy.idle {
            wake_after(cell, idle / 2, IDLE_DUE);
        }
    }
}

fn set_timer(cell: &Arc<dyn AnyCell>, delay: Duration) {
    alarm::call_after(cell, delay, move |cell| {
        if let Some(saves) = &cell.head().saves {
            saves.lock().machine.timer_expired(delay);
            saves.resume(cell);
        }
    });
}
