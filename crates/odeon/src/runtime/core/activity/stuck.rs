//! Finds the handlers that do not finish, by comparing scans of all actors. Handlers therefore need not read a clock.

use super::inspect::{self, Snapshot};
use crate::runtime::{core::AnyCell, live::waits_by_design, system::SystemInner};
use odeon_protocol::{
    Serial,
    api::{ActorStatus, RunningHandler, StuckHandler},
    limits::{HANDLER_STUCK, MEMBER_START_TIMEOUT},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

/// The longest-running ones are reported.
const STUCK_REPORTED: usize = 20;
/// An actor that does not run within this time is probed again in the next scan.
const PROBE_WAIT: Duration = Duration::from_millis(20);

/// The actors that were in a handler or hook during the last scan.
#[derive(Clone, Default)]
pub(crate) struct BusyActors(BTreeMap<Serial, Busy>);

#[derive(Clone, Copy)]
struct Busy {
    /// The handler, and the number of messages before it. If either changes, the actor has made progress.
    work: (Option<&'static str>, u64),
    since: Instant,
    logged: Logged,
}

/// How much the log has about a stuck handler.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Logged {
    Nothing,
    Handler,
    HandlerAndAsk,
}

impl BusyActors {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns for how long the actor has been seen without progress.
    pub(crate) fn busy_for(&self, cell: &Arc<dyn AnyCell>, now: Instant) -> Duration {
        let handled = cell.head().handled.load(Ordering::Relaxed);
        let busy = self.0.get(&cell.head().serial).filter(|busy| busy.work.1 == handled);
        busy.map_or(Duration::ZERO, |busy| now - busy.since)
    }

    /// Scans all actors, and returns the stuck ones. It blocks the thread for a moment.
    ///
    /// Each is logged once, and again if only a later scan finds the ask that it awaits.
    pub(crate) fn scan(&mut self, system: &SystemInner, now: Instant) -> Vec<StuckHandler> {
        let before = std::mem::take(&mut self.0);
        let mut stuck = Vec::new();
        for cell in system.registry.all() {
            let head = cell.head();
            let seen = inspect::snapshot(cell.head());
            // A paused actor is not stuck, because it may not run.
            if seen.running.is_none() || seen.status == ActorStatus::Paused || waits_by_design(head.kind) {
                continue;
            }
            let work = (seen.running, head.handled.load(Ordering::Relaxed));
            let same = before.get(&head.serial).filter(|busy| busy.work == work).copied();
            let busy = same.unwrap_or(Busy { work, since: now, logged: Logged::Nothing });
            self.0.insert(head.serial, busy);
            // A member may load a model for as long as a deployment waits for it.
            let is_loading = seen.status == ActorStatus::Starting && head.with_extra(|extra| extra.troupe.is_some());
            if now - busy.since >= if is_loading { MEMBER_START_TIMEOUT } else { HANDLER_STUCK } {
                stuck.push((busy.since, seen, cell));
            }
        }
        stuck.sort_by_key(|(since, _, cell)| (*since, cell.head().serial));
        stuck.truncate(STUCK_REPORTED);
        let cells: Vec<_> = stuck.iter().map(|(.., cell)| cell.clone()).collect();
        let answers = inspect::awaited(system, &cells, PROBE_WAIT);
        let describe = |((since, seen, cell), waiting_for): ((Instant, Snapshot, Arc<dyn AnyCell>), _)| {
            let running = RunningHandler {
                message: seen.running.unwrap_or_default().to_owned(),
                for_ms: (now - since).as_millis() as u64,
                waiting_for,
                blocks_thread: seen.is_on_thread,
            };
            let actor = cell.head().target();
            let type_name = cell.head().kind.name.to_owned();
            let stuck = StuckHandler { actor, type_name, mailbox: seen.mailbox, running, ..StuckHandler::default() };
            let known = if stuck.running.waiting_for.is_some() { Logged::HandlerAndAsk } else { Logged::Handler };
            if let Some(busy) = self.0.get_mut(&cell.head().serial).filter(|busy| busy.logged < known) {
                busy.logged = known;
                tracing::warn!(actor = %stuck.actor, "a handler has not finished: {}. See `odeon inspect`", stuck.running);
            }
            stuck
        };
        stuck.into_iter().zip(answers).map(describe).collect()
    }
}
