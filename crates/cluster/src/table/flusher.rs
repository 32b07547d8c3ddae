//! Decides when one instance of an actor flushes its tables. It runs one flush at a time, of the table with the largest buffer.

use super::{Flush, FlushOutcome, TableError, TableId, TableRoot, Tree};
use odeon_protocol::{
    Backoff, Time,
    limits::{TABLE_BUFFERS_BYTES, TABLE_FLUSH_BYTES},
    planted::{self, Fault, scaled},
    state::SaveId,
};
use std::{collections::BTreeMap, time::Duration};

const RETRY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// The position of the instance's count of reactivations in the numbers of its saves and tables.
const REACTIVATION_SHIFT: u32 = 48;

/// The progress of the actor's own saves.
#[derive(Clone, Copy, Debug)]
pub struct Versions {
    /// The version of the state that will contain a change which is made now.
    pub next: u64,
    /// The latest committed version.
    pub committed: u64,
}

/// The next action of an actor with tables.
#[derive(Debug)]
pub enum FlushStep {
    /// Poll again after the next handler, commit or outcome of a flush.
    Wait,
    /// Do the same, and also poll at this time.
    RetryAt(Time),
    /// A root has changed. Save the state, and poll again after its commit.
    Save,
    /// Run the flush in the background, pass its outcome to [`Flusher::finish`], and poll again.
    Run(Flush),
}

/// Whether an actor may run a handler that can change its tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pressure {
    /// The buffers have room.
    Accept,
    /// The message waits, because a flush will make room.
    Hold,
    /// The message is refused, because the flush that would make room has failed with this error.
    Refuse(TableError),
}

#[derive(Debug)]
struct Failure {
    error: TableError,
    retry_at: Time,
    backoff: Backoff,
}

/// See the module documentation. It has to be kept outside the actor's state, because a rollback must not reset its counter (TB-3).
#[derive(Debug)]
pub struct Flusher {
    /// The id that was last given to a flush or a table.
    last_id: SaveId,
    is_running: bool,
    outcome: Option<FlushOutcome>,
    /// The version that has to be committed before the next flush (TB-2, TB-6).
    awaited: u64,
    failures: BTreeMap<TableId, Failure>,
}

impl Flusher {
    /// Creates the flusher of an instance that has just loaded a committed state. No two instances may have the same arguments.
    ///
    /// `epoch` is that of the actor's own saves, which stays the same across reactivations.
    #[must_use]
    pub fn new(epoch: u64, reactivations: u8) -> Self {
        let last_id = SaveId { epoch, number: u64::from(reactivations) << REACTIVATION_SHIFT };
        Self { last_id, is_running: false, outcome: None, awaited: 0, failures: BTreeMap::new() }
    }

    /// Does the same for the table into which the instance's workflow overflows. Its ids differ from those of the other flusher.
    #[must_use]
    pub fn of_overflow(epoch: u64, reactivations: u8) -> Self {
        let mut flusher = Self::new(epoch, reactivations);
        flusher.last_id.number |= 1 << (REACTIVATION_SHIFT - 1);
        flusher
    }

    /// Keeps the outcome of the running flush for the next poll. It may be called during a handler.
    pub fn finish(&mut self, outcome: FlushOutcome) {
        self.is_running = false;
        self.outcome = Some(outcome);
    }

    /// Returns the next action, given all tables of the actor. It may be called only between two handlers (TB-5).
    pub fn poll(&mut self, tables: &mut [&mut TableRoot], versions: Versions, now: Time) -> FlushStep {
        if self.install(tables, now) {
            return self.save(versions, Fault::FlushBeforeRoot);
        }
        if self.is_running || versions.committed < self.awaited {
            return FlushStep::Wait;
        }
        // Many small buffers can fill an actor together.
        let threshold = if is_full(tables) { 0 } else { scaled(TABLE_FLUSH_BYTES) };
        let is_due =
            |root: &TableRoot| root.buffered_bytes() > threshold || root.tree.iter().any(|tree| !tree.dead.is_empty());
        self.failures.retain(|id, _| tables.iter().any(|root| root.id() == Some(*id) && is_due(root)));
        let ready = tables
            .iter_mut()
            .filter(|root| is_due(root) && self.failure(root).is_none_or(|failure| failure.retry_at <= now));
        let Some(root) = ready.max_by_key(|root| root.buffered_bytes()) else {
            return self
                .failures
                .values()
                .map(|failure| failure.retry_at)
                .min()
                .map_or(FlushStep::Wait, FlushStep::RetryAt);
        };
        if !(planted::is(Fault::FlushReusesId) && self.failure(root).is_some()) {
            self.last_id.number += 1;
        }
        let begin = if root.buffered_bytes() > threshold { Flush::new } else { Flush::without_changes };
        let Some(flush) = begin(root, self.last_id) else {
            root.tree = Some(Tree::new(TableId { epoch: self.last_id.epoch, number: self.last_id.number }));
            return self.save(versions, Fault::PagesBeforeTableId);
        };
        self.is_running = true;
        FlushStep::Run(flush)
    }

    /// Returns whether the actor may change its tables further.
    #[must_use]
    pub fn pressure(&self, tables: &[&mut TableRoot]) -> Pressure {
        match tables.iter().max_by_key(|root| root.buffered_bytes()).filter(|_| is_full(tables)) {
            None => Pressure::Accept,
            Some(largest) => {
                self.failure(largest).map_or(Pressure::Hold, |failure| Pressure::Refuse(failure.error.clone()))
            }
        }
    }

    /// Takes the outcome of a flush, and returns whether it has changed a root. It has no effect on a table that was cleared meanwhile.
    fn install(&mut self, tables: &mut [&mut TableRoot], now: Time) -> bool {
        let Some(outcome) = self.outcome.take() else { return false };
        let id = outcome.table();
        let mut backoff = self.failures.remove(&id).map_or(RETRY, |failure| failure.backoff);
        let Some(root) = tables.iter_mut().find(|root| root.id() == Some(id)) else { return false };
        let Err(error) = outcome.install(root) else { return true };
        self.failures.insert(id, Failure { error, retry_at: now + backoff.next_delay(), backoff });
        false
    }

    fn save(&mut self, versions: Versions, skips_wait: Fault) -> FlushStep {
        if !planted::is(skips_wait) {
            self.awaited = versions.next;
        }
        FlushStep::Save
    }

    fn failure(&self, root: &TableRoot) -> Option<&Failure> {
        self.failures.get(&root.id()?)
    }
}

fn is_full(tables: &[&mut TableRoot]) -> bool {
    tables.iter().map(|root| root.buffered_bytes()).sum::<usize>() >= scaled(TABLE_BUFFERS_BYTES)
}
