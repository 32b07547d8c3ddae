//! Carries out `odeon drain`, `undrain` and `move` on the affected host. `operator` forwards the commands to it from any agent.

use super::{Controller, admin::AdminReply, destinations::Destinations, moves::Departures, unsaved::StopChecks};
use odeon_cluster::evacuation::{MoveKind, MovePlan};
use odeon_convention::{CALL_WAIT, ONE_MOVE};
use odeon_protocol::{NodeId, activity::Discard, api::DrainReport, control::Refusal, order::MoveReport};
use odeon_sys::clock::now;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tracing::info;

/// The interval at which an awaited move is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The parts that run on the affected host.
impl Controller {
    pub(super) fn drain(&mut self, within: Duration) -> DrainReport {
        info!("draining this host");
        self.evacuation.drain(within, now());
        self.reconcile_drain();
        self.publish_facts();
        self.drain_report()
    }

    pub(super) fn undrain(&mut self) -> DrainReport {
        self.evacuation.undrain();
        let workers = Vec::from_iter(self.processes.workers.keys().copied());
        StopChecks::of(self).tell_discard(&workers, Discard::Nothing);
        self.publish_facts();
        self.drain_report()
    }

    /// Moves the actors that could not leave earlier, because they were starting or no other host was suitable.
    pub(super) fn reconcile_drain(&mut self) {
        let Some((plan, deadline)) = self.evacuation.drain_orders() else { return };
        Departures::of(self).end_anonymous(|_| true, deadline);
        self.plan_moves(self.records.named().map(|(serial, _)| *serial).collect::<Vec<_>>(), plan);
    }

    /// See [`Destinations::drain_report`].
    pub(super) fn drain_report(&mut self) -> DrainReport {
        Destinations::of(self).drain_report()
    }

    /// If `to` is this host, it only waits for a move that is in progress.
    pub(super) fn move_held(&mut self, name: Arc<str>, to: NodeId, since: Instant, reply: AdminReply<MoveReport>) {
        if self.names.is_busy(&name) && since.elapsed() < CALL_WAIT {
            return self.effects.later(POLL_INTERVAL, move |controller| controller.move_held(name, to, since, reply));
        }
        let Some(serial) = self.names.held(&name) else { return reply(Ok(MoveReport::default())) };
        if to == self.here.node {
            return Departures::of(self).answer_when_moved(serial, MoveReport::default(), reply);
        }
        let hosts = self.hosts();
        if let Err(why) = Destinations::of(self).next_host(serial, Some(to), &hosts) {
            return reply(Err(Refusal::new(why.reason, format!("{name} was not moved: {why}"))));
        }
        let loses_state = self.records.get(&serial).is_some_and(|record| !record.is_movable(&self.processes.workers));
        self.plan_moves([serial], MovePlan { to: Some(to), within: ONE_MOVE, kind: MoveKind::Required });
        Departures::of(self).answer_when_moved(serial, MoveReport { anew: loses_state }, reply);
    }
}
