//! Tracks the durable actors of a process whose last save failed, for `odeon doctor` and for the check before a planned stop.

use super::{
    cell::{self, Head},
    clock,
    saves::{ActorSaves, SAVE_DUE},
};
use crate::{error::Error, system::SystemInner};
use odeon_protocol::{Serial, activity::Discard, state::UnsavedStates};
use parking_lot::Mutex;
use std::{collections::BTreeMap, mem, time::Duration};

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
    /// Those that have ended like that since the last report, by type.
    lost: Mutex<Vec<UnsavedStates>>,
    /// The actors that an operator allows to move without their changes.
    pub(crate) discard: Mutex<Discard>,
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
        let (type_name, actor, cause) = (head.kind.name.to_owned(), head.label(), error.text());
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
        *lost = UnsavedStates::by_type(mem::take(&mut *lost).into_iter().chain(ended));
    }

    pub(crate) fn take_lost(&self) -> Vec<UnsavedStates> {
        mem::take(&mut self.lost.lock())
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

/// Saves the changes of one actor or of all actors now, and returns those that cannot be saved.
pub(crate) async fn check(system: &SystemInner, only: Option<Serial>) -> Vec<UnsavedStates> {
    let until = clock::fine() + clock::nanos(SAVE_WAIT);
    let cells = only.map_or_else(|| system.registry.all(), |serial| system.registry.get(serial).into_iter().collect());
    let is_awaited = |saves: &ActorSaves, version| saves.versions().1 < version && !saves.is_failing();
    let mut awaited = Vec::new();
    for cell in cells {
        let Some(saves) = cell.head().saves.clone() else { continue };
        let (version, committed) = saves.versions();
        if committed < version {
            saves.urge();
            cell::signal(&cell, SAVE_DUE);
            awaited.push((saves, version));
        }
    }
    while !awaited.is_empty() && clock::fine() < until {
        system.timers.sleep(POLL_INTERVAL).await;
        awaited.retain(|(saves, version)| is_awaited(saves, *version));
    }
    system.unsaved.by_type(only)
}
