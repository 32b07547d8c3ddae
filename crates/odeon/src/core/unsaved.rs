//! Tracks the durable actors of a process whose last save failed, for the agent's metrics and for `odeon doctor`.

use super::{cell::Head, clock};
use crate::error::Error;
use odeon_protocol::{Serial, state::UnsavedStates};
use parking_lot::Mutex;
use std::{collections::BTreeMap, time::Duration};

/// If the saves of many actors fail at the same time, only this many of them log an error.
const LOGGED: usize = 10;

/// The actors whose saves fail, each with the time of its first failure.
#[derive(Default)]
pub(crate) struct UnsavedActors(Mutex<BTreeMap<Serial, (u64, UnsavedStates)>>);

impl UnsavedActors {
    pub(super) fn note(&self, head: &Head, bytes: usize, error: &Error) {
        let mut all = self.0.lock();
        let since = all.get(&head.serial).map(|(since, _)| *since);
        if since.is_none() && all.len() < LOGGED {
            tracing::error!(
                actor = %head.label(), %error,
                "failed to save an actor's state; run `odeon doctor` to see how many actors are affected"
            );
        }
        let (type_name, why) = (head.kind.name.to_owned(), error.text());
        let unsaved = UnsavedStates { type_name, count: 1, bytes: bytes as u64, seconds: 0, why };
        all.insert(head.serial, (since.unwrap_or_else(clock::coarse), unsaved));
    }

    /// Removes an actor, because its saves succeed again or because it has stopped.
    pub(super) fn forget(&self, head: &Head) {
        self.0.lock().remove(&head.serial);
    }

    pub(crate) fn by_type(&self) -> Vec<UnsavedStates> {
        let seconds = |since| Duration::from_nanos(clock::coarse().saturating_sub(since)).as_secs();
        UnsavedStates::by_type(
            self.0.lock().values().map(|(since, one)| UnsavedStates { seconds: seconds(*since), ..one.clone() }),
        )
    }

    /// Records that the actor has ended with changes that could not be saved.
    pub(crate) fn lose(&self, head: &Head) {
        self.forget(head);
    }
}
