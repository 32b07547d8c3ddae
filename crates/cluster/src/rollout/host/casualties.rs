//! Remembers the named actors that have failed in a version other than the current one, so that a revert starts them again.
//!
//! Such an actor is dormant. Without a message, its timers and tasks would stay stopped in the version that works.

use odeon_protocol::{deployment::WorkerVersion, limits::NAMES_MAX};
use std::{collections::BTreeMap, sync::Arc};

/// The names, each with the version in which it has failed.
#[derive(Debug, Default)]
pub(super) struct Casualties(BTreeMap<Arc<str>, Arc<WorkerVersion>>);

impl Casualties {
    pub(super) fn add(&mut self, name: Arc<str>, version: Arc<WorkerVersion>) {
        if self.0.len() < NAMES_MAX {
            self.0.insert(name, version);
        }
    }

    /// Forgets the failures of the current version. Its actors wait for a message, as after any other failure.
    pub(super) fn forget_in(&mut self, current: &Arc<WorkerVersion>) {
        self.0.retain(|_, version| version != current);
    }

    /// Takes the names that have failed in another version than the one that now takes the actors.
    pub(super) fn take_for(&mut self, offered: &Arc<WorkerVersion>) -> Vec<Arc<str>> {
        self.0.extract_if(.., |_, version| version != offered).map(|(name, _)| name).collect()
    }
}
