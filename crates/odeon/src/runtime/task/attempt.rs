//! Runs a task function once, on the system's I/O threads and fenced like its actor.

use super::{Task, TaskKind};
use crate::{
    clock,
    error::panic_text,
    runtime::{
        context::untyped,
        core::{AnyCell, cell, saves::SAVE_DUE, workflow::written_as},
        system::SystemInner,
    },
};
use odeon_cluster::workflow::{
    StoredTask, StoredValue,
    tasks::{AttemptError, AttemptResult, ErrorKind, check_size},
};
use odeon_protocol::state::StateBytes;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    future::poll_fn,
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    task::Poll,
};
use tokio::task::AbortHandle;

/// An attempt, as its actor holds it. Dropping it cancels the attempt, and discards its result.
pub(crate) struct Attempt {
    pub(crate) task: Task,
    future: AbortHandle,
}

/// What the attempts of one actor share.
#[derive(Default)]
pub(crate) struct AttemptGroup {
    /// The [`AttemptState::turn`] of each function, by the address of its description.
    turns: BTreeMap<usize, Arc<tokio::sync::Mutex<()>>>,
    /// The keys of the attempts that have a result.
    ended: Option<EndedKeys>,
}

type EndedKeys = Arc<Mutex<Vec<Arc<str>>>>;

impl AttemptGroup {
    /// Returns the keys of the attempts that have ended since the previous call.
    pub(crate) fn take_ended(&self) -> Vec<Arc<str>> {
        self.ended.as_ref().map(|ended| mem::take(&mut *ended.lock())).unwrap_or_default()
    }
}

/// The data that an attempt shares with its actor.
pub(crate) struct AttemptState {
    pub(crate) kind: &'static TaskKind,
    pub(crate) cell: Weak<dyn AnyCell>,
    pub(crate) system: Arc<SystemInner>,
    pub(super) id: String,
    pub(super) key: Arc<str>,
    pub(super) actor: String,
    pub(super) number: u32,
    /// It is shared by the actor's attempts of this function. See [`ConcurrencyLimit`](super::limit::ConcurrencyLimit).
    pub(super) turn: Arc<tokio::sync::Mutex<()>>,
    /// When it times out. It is empty while the attempt is queued, and `None` if it was withdrawn before it began.
    begun: OnceLock<Option<u64>>,
    /// The end of a running [`Task::sleep`], or 0.
    pub(super) sleeps_until: AtomicU64,
    result: Mutex<Option<AttemptResult>>,
}

impl Attempt {
    /// Queues an attempt. The actor is signalled when it has ended.
    pub(crate) fn begin(
        cell: &Arc<dyn AnyCell>,
        kind: &'static TaskKind,
        key: Arc<str>,
        stored: &StoredTask,
        shape: StateBytes,
        group: &mut AttemptGroup,
    ) -> Self {
        let task = Task(Arc::new(AttemptState {
            kind,
            cell: Arc::downgrade(cell),
            system: cell.head().system.clone(),
            id: stored.id.to_string(),
            key: stored.former_key.clone().unwrap_or_else(|| key.clone()),
            actor: cell.head().label(),
            number: stored.attempts,
            turn: group.turns.entry(std::ptr::from_ref(kind).addr()).or_default().clone(),
            begun: OnceLock::new(),
            sleeps_until: AtomicU64::new(0),
            result: Mutex::new(None),
        }));
        let ended = group.ended.get_or_insert_default().clone();
        let run = run(task.clone(), stored.input.value.clone(), shape, move || ended.lock().push(key));
        let future = untyped::spawn(cell.clone(), Box::pin(run));
        Self { task, future: future.abort_handle() }
    }

    pub(crate) fn take_result(&self) -> Option<AttemptResult> {
        self.task.0.result.lock().take()
    }

    /// Keeps a queued attempt from beginning. Returns `false` if it is too late for that.
    pub(crate) fn withdraw(&self) -> bool {
        self.task.0.begun.get_or_init(|| None).is_none()
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.future.abort();
    }
}

impl AttemptState {
    pub(crate) fn has_begun(&self) -> bool {
        matches!(self.begun.get(), Some(Some(_)))
    }

    /// Returns whether nothing but the actors' clock can let the attempt continue.
    pub(crate) fn is_asleep(&self) -> bool {
        let Some(Some(deadline)) = self.begun.get() else { return false };
        self.system.clock.monotonic() < self.sleeps_until.load(Ordering::SeqCst).min(*deadline)
    }
}

async fn run(task: Task, input: StoredValue, shape: StateBytes, note_end: impl FnOnce()) {
    let AttemptState { kind, system, begun, result, cell, .. } = &*task.0;
    let _permit = system.tasks.limit(kind).acquire(&task.0).await;
    let deadline = system.clock.monotonic().saturating_add(clock::nanos(kind.options.timeout));
    let timeout = system.clock.timers.sleep_until(deadline);
    if begun.set(Some(deadline)).is_err() {
        return;
    }
    let outcome = tokio::select! {
        biased;
        outcome = catch_panic(call(&task, &input, &shape)) => outcome.and_then(check_size),
        () = timeout => {
            let text = format!("the attempt has exceeded the task's `timeout` of {:?}", kind.options.timeout);
            Err(AttemptError::new(ErrorKind::Temporary, &text))
        }
    };
    *result.lock() = Some(outcome);
    note_end();
    cell.upgrade().iter().for_each(|cell| cell::signal(cell, SAVE_DUE));
}

async fn call(task: &Task, input: &StoredValue, shape: &StateBytes) -> AttemptResult {
    let AttemptState { kind, system, .. } = &*task.0;
    let future = system.tasks.body(kind)(&written_as(input, shape, kind.fingerprint), &input.bytes.0, task.clone());
    future
        .map_err(|error| {
            AttemptError::new(ErrorKind::Unsupported, &format!("this build cannot read the input: {}", error.text()))
        })?
        .await
}

async fn catch_panic(future: impl Future<Output = AttemptResult>) -> AttemptResult {
    let mut future = pin!(future);
    poll_fn(|cx| {
        catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(cx))).unwrap_or_else(|panic| {
            Poll::Ready(Err(AttemptError::new(
                ErrorKind::Temporary,
                &format!("the task panicked: {}", panic_text(&*panic)),
            )))
        })
    })
    .await
}
