//! The time in which a worker that a deployment has replaced may finish its slow work.
//!
//! There is one deadline for the whole process. A host moves only some names at a time, so a period for each actor would add up.

use super::{AnyCell, MailboxEntry, cell, saves::alarm};
use crate::{
    clock,
    runtime::{live::runtime_actor::STREAM_TYPE, system::SystemInner},
};
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// See the module documentation.
#[derive(Default)]
pub(crate) struct Grace {
    /// The deadline, or 0 unless the worker was replaced.
    until: AtomicU64,
    /// The first deadline. The agent extends the period for troupe members, but a move has its own timeout.
    moves_until: OnceLock<u64>,
    /// Whether the worker's `serve` function is running.
    pub(crate) is_serving: AtomicBool,
}

impl Grace {
    pub(crate) fn set(&self, left: Duration) {
        let until = clock::fine().saturating_add(clock::nanos(left));
        self.until.store(until, Ordering::Relaxed);
        self.moves_until.get_or_init(|| until);
    }

    pub(crate) fn left(&self) -> Duration {
        Duration::from_nanos(self.until.load(Ordering::Relaxed).saturating_sub(clock::fine()))
    }

    /// Returns until when named actors may postpone their moves, or `None` unless the worker was replaced.
    pub(super) fn moves_until(&self) -> Option<u64> {
        self.moves_until.get().copied()
    }
}

/// Returns whether the exit of the process would cut off a web request, a deferred reply, a stream or a pipe.
pub(crate) fn has_open_requests(system: &SystemInner) -> bool {
    let is_open = |cell: &Arc<dyn AnyCell>| {
        cell.head().kind.name == STREAM_TYPE
            || cell.head().extra.lock().as_ref().is_some_and(|extra| extra.has_open_requests())
    };
    system.grace.is_serving.load(Ordering::Relaxed) && system.ends_service.load(Ordering::Relaxed)
        || system.registry.all().iter().any(is_open)
}

/// Lets a troupe member that was replaced finish its open requests. If it returns `true`, the member is told to stop again later.
#[cold]
pub(crate) fn postpones_stop(cell: &Arc<dyn AnyCell>) -> bool {
    let head = cell.head();
    let system = &cell.head().system;
    let is_piped = |entry: &MailboxEntry| matches!(entry, MailboxEntry::Piped(_));
    let postpones = !system.grace.left().is_zero()
        && !system.is_stopping()
        && head.with_extra(|extra| extra.troupe.is_some())
        && (head.with_extra(|extra| extra.has_open_requests()) || head.inbox.lock().queue.iter().any(is_piped));
    if postpones {
        system.timers.arm(clock::fine() + clock::nanos(POLL_INTERVAL), alarm(cell, |cell| cell::end(cell, false)));
    }
    postpones
}
