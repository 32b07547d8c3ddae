//! An agent stops in order:
//!
//! 1. Names that lose nothing by it move to other hosts, while everything else here goes on.
//! 2. Workers stop; the names that are left are given up.
//! 3. It stays a moment: others still send here, and hosts that stop too need its copy for their last saves.

use super::{Controller, moves::MovePlan};
use odeon_cluster::{HostView, Liveness, names::NameContext};
use odeon_protocol::limits::STOP_GRACE;
use std::time::Duration;
use tokio::time::Instant;

/// Between two looks at how far it is.
const LOOK: Duration = Duration::from_millis(10);
/// How long it goes on giving names up once its workers have ended. It covers an election; others find new hosts when its lease ends.
const GIVE_UP_WAIT: Duration = Duration::from_secs(2);
/// In this time other hosts learn where its names are, and this one whether they stop too.
const LINGER: Duration = Duration::from_millis(300);

/// How far it is.
pub(super) struct Shutdown {
    began: Instant,
    /// When names were last on their way.
    moved: Option<Instant>,
    /// When the last worker had ended.
    emptied: Option<Instant>,
}

impl Controller {
    pub(super) fn begin_stop(&mut self) {
        // Until others know that it stops they place durable actors here, and send to those that have just left.
        let is_sent_to = self.hosts().len() > 1 && self.workers.values().any(|worker| !worker.durable.is_empty());
        self.shutdown = Some(Shutdown { began: Instant::now(), moved: is_sent_to.then(Instant::now), emptied: None });
        self.publish_facts();
        self.go_on_stopping();
    }

    fn go_on_stopping(&mut self) {
        if !self.stopping && !self.moves_names_away() {
            self.stop_workers();
        }
        self.later(LOOK, Self::go_on_stopping);
    }

    /// Whether names are still on their way to other hosts.
    fn moves_names_away(&mut self) -> bool {
        let is_late = self.shutdown.as_ref().is_none_or(|shutdown| shutdown.began.elapsed() >= STOP_GRACE);
        if is_late || self.watched.over.is_some() || self.is_alone() {
            return false;
        }
        if self.moves.len() == 0 {
            let movable = self.records.named().filter(|(_, record)| self.is_movable(record));
            let serials: Vec<_> = movable.map(|(serial, _)| *serial).collect();
            self.plan_moves(serials, MovePlan { to: None, within: STOP_GRACE });
        }
        let Some(shutdown) = &mut self.shutdown else { return false };
        if self.moves.len() > 0 {
            shutdown.moved = Some(Instant::now());
        }
        // For a moment others still send to where they were, and the workers have to give that back.
        shutdown.moved.is_some_and(|moved| moved.elapsed() < LINGER)
    }

    /// Whether the agent has stopped.
    pub(super) fn comes_to_rest(&mut self) -> bool {
        let is_empty = self.stopping && self.workers.is_empty() && self.units.is_empty();
        let Some(shutdown) = self.shutdown.as_mut().filter(|_| is_empty) else { return false };
        let waited = shutdown.emptied.get_or_insert_with(Instant::now).elapsed();
        self.publish_load();
        let mut others = self.hosts();
        others.retain(|host| host.node != self.me() && host.liveness == Liveness::Up);
        let keeps_a_replica =
            self.parts.convention.directory(|directory| directory.state_copies().now.contains(&self.me()));
        let is_needed = !others.is_empty() && !self.is_alone() && (self.moves.ended > 0 || keeps_a_replica);
        let saves_last = |host: &HostView| host.draining && host.types.is_empty() && host.load.workers > 0;
        if is_needed && waited < if others.iter().any(saves_last) { STOP_GRACE } else { LINGER } {
            return false;
        }
        let has_sent_all = !is_needed || self.parts.convention.queued() == 0;
        self.names.is_at_rest() && has_sent_all || waited >= GIVE_UP_WAIT
    }
}
