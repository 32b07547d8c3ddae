//! Carries out the steps of a [`Shutdown`], which `odeon leave` also begins.

use super::{Controller, Supervisor, admin::AdminReply, watch::is_alone};
use crate::operator::Removal;
use odeon_cluster::{
    Liveness,
    evacuation::{MoveKind, MovePlan, Neighbours, Shutdown},
};
use odeon_protocol::{Reason, api::LeaveReply, control::Refusal, limits::STOP_GRACE};
use odeon_sys::clock::now;
use std::time::Duration;
use tracing::warn;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Controller {
    /// Stops every actor, leaves the cluster and replies. The agent then exits.
    pub(super) fn leave(&self, removal: Removal, reply: AdminReply<LeaveReply>) {
        self.effects.begin(self.operator.clone().prepare_to_leave(removal), |controller, prepared| match prepared {
            Ok(()) if controller.leaving.is_none() => {
                controller.leaving = Some(reply);
                controller.parts.stop.cancel();
            }
            Ok(()) => reply(Err(Refusal::new(Reason::Protocol, "this host is already leaving"))),
            Err(why) => reply(Err(why)),
        });
    }

    /// Begins or continues the shutdown.
    pub(super) fn shut_down(&mut self) {
        let mut shutdown = self.evacuation.shutdown.unwrap_or_else(|| {
            let has_durable = self.processes.workers.values().any(|worker| !worker.durable.is_empty());
            Shutdown::new(now(), has_durable && self.hosts().len() > 1)
        });
        if self.evacuation.shutdown.replace(shutdown).is_none() {
            self.publish_facts();
            Supervisor::of(self).stop_attached();
        }
        let may_move = !self.stopping
            && shutdown.may_move(now())
            && self.watched.over.is_none()
            && !is_alone(&self.parts.convention);
        if may_move && self.evacuation.moves.awaited() == 0 {
            let movable = self.records.named().filter(|(_, record)| record.is_movable(&self.processes.workers));
            let serials: Vec<_> = movable.map(|(serial, _)| *serial).collect();
            self.plan_moves(serials, MovePlan { to: None, within: STOP_GRACE, kind: MoveKind::Required });
        }
        let waits = may_move && shutdown.waits_for_moves(now(), self.evacuation.moves.pending());
        self.evacuation.shutdown = Some(shutdown);
        if !waits && !self.stopping && self.processes.attached().is_empty() {
            self.stopping = true;
            self.publish_facts();
            self.remote_clients.close(&self.parts.kit);
            Supervisor::of(self).stop_workers();
        }
        self.effects.later(POLL_INTERVAL, Self::shut_down);
    }

    /// Returns whether the agent has stopped.
    pub(super) fn advance_shutdown(&mut self) -> bool {
        if !(self.evacuation.shutdown.is_some()
            && self.stopping
            && self.processes.workers.is_empty()
            && self.processes.units.is_empty())
        {
            return false;
        }
        self.processes.publish_load(&self.records, &self.parts);
        let convention = &self.parts.convention;
        let mut others = self.hosts();
        others.retain(|host| host.node != self.here.node && host.liveness == Liveness::Up);
        let keeps_a_replica = convention.directory(|directory| directory.state_copies().now.contains(&self.here.node));
        let has_moved = self.evacuation.moves.finished() > 0;
        let has_neighbours = !others.is_empty() && !is_alone(convention);
        let (_, held) = self.parts.router.waiting();
        let neighbours = Neighbours {
            need_this_host: has_neighbours && (has_moved || keeps_a_replica),
            are_saving: others.iter().any(|host| host.draining && host.types.is_empty() && host.load.workers > 0),
            await_frames: has_neighbours && convention.queued() > 0,
            await_held: has_neighbours && held > 0,
        };
        let has_released_names = self.names.is_quiescent();
        let shutdown = self.evacuation.shutdown.as_mut();
        let is_finished = shutdown.is_some_and(|shutdown| shutdown.is_finished(now(), neighbours, has_released_names));
        if is_finished && held > 0 {
            warn!(count = held, "dropping messages for named actors, because no other host has started these actors");
        }
        is_finished
    }
}
