//! Tracks the durable actors of a process whose last save failed, for `odeon doctor` and for the check before a planned stop.

use super::{cell::Head, saves::ActorSaves};
use crate::{clock, error::Error, runtime::system::SystemInner};
use odeon_protocol::{
    Serial,
    activity::Discard,
    limits::MOVE_WAIT,
    planted::{self, Fault},
    state::UnsavedStates,
};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    mem,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// If the saves of many actors fail at the same time, only this many of them log an error.
const LOGGED: usize = 10;
/// A check waits this long for the saves that it has begun. That is less than the agent waits for its answer.
const SAVE_WAIT: Duration = Duration::from_millis(400);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// See the module documentation.
#[derive(Default)]
pub(crate) struct UnsavedActors {
    /// The actors whose saves fail, each with the time of its first failure.
    failing: Mutex<BTreeMap<Serial, (u64, UnsavedStates)>>,
    /// Those that have ended like that since the last report. Beyond [`LOGGED`], they are only counted by type.
    lost: Mutex<Vec<UnsavedStates>>,
    /// The actors that an operator allows to move without their changes.
    pub(crate) discard: Mutex<Discard>,
    pub(super) stop_notice: StopNotice,
}

/// Announces the stop of one actor or of a whole process (SV-8). It expires, because the command may fail after its check.
#[derive(Default)]
pub(crate) struct StopNotice(AtomicU64);

impl StopNotice {
    fn set(&self, is_given: bool) {
        self.0.store(if is_given { clock::coarse() + clock::nanos(MOVE_WAIT) } else { 0 }, Ordering::SeqCst);
    }

    #[inline]
    pub(super) fn is_given(&self) -> bool {
        let until = self.0.load(Ordering::SeqCst);
        until != 0 && clock::coarse() < until
    }
}

impl UnsavedActors {
    pub(super) fn note(&self, head: &Head, bytes: usize, error: &Error) {
        let mut all = self.failing.lock();
        let since = all.get(&head.serial).map(|(since, _)| *since);
        if since.is_none() && all.len() < LOGGED {
            tracing::error!(
                actor = %head.label(), %error,
                "failed to save an actor's state; run `odeon doctor` to see how many actors are affected"
            );
        }
        let type_name = head.kind.name.to_owned();
        let actor = head.label();
        let cause = error.text();
        let why = if cause.contains(&actor) { cause } else { format!("{actor}: {cause}") };
        let unsaved = UnsavedStates { type_name, count: 1, bytes: bytes as u64, seconds: 0, why };
        all.insert(head.serial, (since.unwrap_or_else(clock::coarse), unsaved));
    }

    /// Removes an actor, because its saves succeed again or because it was deleted.
    pub(super) fn forget(&self, head: &Head) {
        self.failing.lock().remove(&head.serial);
    }

    /// Records that an actor has ended while its saves were failing.
    pub(super) fn lose(&self, head: &Head) {
        let ended = self.failing.lock().remove(&head.serial).map(|(_, unsaved)| unsaved);
        let mut lost = self.lost.lock();
        lost.extend(ended);
        if lost.len() > LOGGED {
            let rest = lost.split_off(LOGGED);
            lost.extend(UnsavedStates::by_type(rest));
        }
    }

    pub(crate) fn take_lost(&self) -> Vec<UnsavedStates> {
        mem::take(&mut self.lost.lock())
    }

    /// Fails if an actor has ended without its last changes.
    pub(crate) fn check_nothing_lost(&self) -> Result<(), Error> {
        let causes: Vec<_> = self.take_lost().into_iter().map(|lost| lost.why).collect();
        if causes.is_empty() {
            return Ok(());
        }
        Err(Error::other(format!("the changes since the last save are lost: {}", causes.join(". Also, "))))
    }

    /// Returns the failing actors, or only one of them.
    pub(crate) fn by_type(&self, only: Option<Serial>) -> Vec<UnsavedStates> {
        let seconds = |since| Duration::from_nanos(clock::coarse().saturating_sub(since)).as_secs();
        let all = self.failing.lock();
        let selected = all.iter().filter(|(serial, _)| only.is_none_or(|only| only == **serial));
        UnsavedStates::by_type(
            selected.map(|(_, (since, one))| UnsavedStates { seconds: seconds(*since), ..one.clone() }),
        )
    }
}

/// Sets whether the replies of one actor or of all actors wait for their saves (SV-8).
pub(crate) fn hold_replies(system: &SystemInner, only: Option<Serial>, holds: bool) {
    // Otherwise the stop is going to be refused, and the actors should keep replying.
    let holds = holds && system.unsaved.by_type(only).is_empty();
    let Some(serial) = only else { return system.unsaved.stop_notice.set(holds) };
    if let Some(saves) = system.registry.get(serial).and_then(|cell| cell.head().saves.clone()) {
        saves.stop_notice.set(holds);
    }
}

/// Saves the changes of one actor or of all actors now, and returns those that cannot be saved.
pub(crate) async fn check(system: &SystemInner, only: Option<Serial>) -> Vec<UnsavedStates> {
    let until = clock::fine() + clock::nanos(SAVE_WAIT);
    let cells = only.map_or_else(|| system.registry.all(), |serial| system.registry.get(serial).into_iter().collect());
    let is_awaited = |saves: &ActorSaves, version| saves.versions().1 < version && !saves.is_failing();
    let mut awaited = Vec::new();
    for cell in cells {
        let Some(saves) = cell.head().saves.clone() else { continue };
        let (version, committed) = saves.versions();
        if committed < version && !planted::is(Fault::NoLastSave) {
            saves.make_save_due();
            // This also sends the state that was captured before a slow handler.
            saves.resume(&cell);
            awaited.push((cell, saves, version));
        }
    }
    while !awaited.is_empty() && clock::fine() < until {
        system.timers.sleep(POLL_INTERVAL).await;
        awaited.retain(|(_, saves, version)| is_awaited(saves, *version));
    }
    // A move waits for such a handler and then checks again, but a stop cannot.
    awaited.retain(|(_, saves, version)| saves.expects_stop(system) && saves.is_behind_handler(*version));
    let busy = awaited.iter().map(|(cell, ..)| {
        let why = format!("{} cannot be saved until its running handler returns", cell.head().label());
        UnsavedStates { type_name: cell.head().kind.name.to_owned(), count: 1, bytes: 0, seconds: 0, why }
    });
    UnsavedStates::by_type(system.unsaved.by_type(only).into_iter().chain(busy))
}
