//! Carries out the moves that [`odeon_cluster::evacuation`] decides.

use super::{
    ActorRecord, Controller, Effects, Records, StopCause,
    admin::AdminReply,
    destinations::{Destinations, blocked_move},
    processes::ProcessTable,
};
use odeon_cluster::{
    HostView,
    evacuation::{Departure, Evacuation, MoveAction, MoveKind, MovePlan, MoveProgress},
    names::{NameEvent, RestartCause},
    rollout::RolloutEvent,
};
use odeon_protocol::{
    NodeId, Reason, Serial, Time, WorkerId,
    control::{Refusal, Signal},
    order::MoveReport,
};
use odeon_sys::clock::now;
use std::time::Duration;
use tracing::warn;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The interval at which a move that an operator waits for is checked.
const ANSWER_INTERVAL: Duration = Duration::from_millis(10);

/// Signals and awaits the actors that leave this host or a worker.
pub(super) struct Departures<'a> {
    effects: &'a Effects,
    records: &'a Records,
    processes: &'a ProcessTable,
    evacuation: &'a mut Evacuation,
}

impl<'a> Departures<'a> {
    pub(super) fn of(controller: &'a mut Controller) -> Self {
        Self {
            effects: &controller.effects,
            records: &controller.records,
            processes: &controller.processes,
            evacuation: &mut controller.evacuation,
        }
    }

    /// Stops the selected anonymous actors: members of troupes now, and the others at the deadline.
    pub(super) fn end_anonymous(&mut self, such: impl Fn(&ActorRecord) -> bool, deadline: Time) {
        let now = now();
        for (serial, record) in self.records.iter().filter(|(_, record)| record.name.is_none() && such(record)) {
            if let Some(signal) = self.evacuation.end_anonymous(*serial, record.troupe().is_some(), deadline, now) {
                self.effects.signal(*serial, &signal);
            }
        }
    }

    pub(super) fn on_move_declined(&mut self, process: WorkerId, serial: Serial) {
        if self.records.in_process(process, serial).is_some()
            && let Some(signal) = self.evacuation.moves.declined(serial)
        {
            self.effects.signal(serial, &signal);
        }
    }

    pub(super) fn answer_when_moved(&self, serial: Serial, report: MoveReport, reply: AdminReply<MoveReport>) {
        if let Some((name, why)) = blocked_move(serial, self.records, self.processes, &self.evacuation.moves) {
            return reply(Err(Refusal::new(Reason::NoHost, format!("{name} has not moved yet, because {why}"))));
        }
        match self.evacuation.moves.has(serial) {
            true => self.effects.later(ANSWER_INTERVAL, move |controller| {
                Departures::of(controller).answer_when_moved(serial, report, reply)
            }),
            false => reply(Ok(report)),
        }
    }
}

impl Controller {
    /// Moves actors with a global name. Those that are starting or stopping are left out.
    pub(super) fn plan_moves(&mut self, serials: impl IntoIterator<Item = Serial>, plan: MovePlan) {
        self.evacuation.moves.plan(serials, plan);
        if !self.polls_moves {
            self.poll_moves();
        }
    }

    fn poll_moves(&mut self) {
        let progress_of = |serial, name: &str| match self.records.get(&serial) {
            Some(record) if self.processes.protection_of(serial, record).is_some() => MoveProgress::Unsaved,
            Some(_) => MoveProgress::Running,
            None if self.names.is_busy(name) => MoveProgress::HandingOver,
            None => MoveProgress::Finished,
        };
        for action in self.evacuation.moves.follow(now(), progress_of) {
            match action {
                MoveAction::Kill(serial, name) => {
                    warn!(
                        name = &*name,
                        "killing an actor that did not stop in time for its move; it resumes from its last save"
                    );
                    // A worker whose handler blocks cannot report this loss itself.
                    if let Some(record) = self.records.get(&serial) {
                        self.inspector.report_lost_changes(&self.processes.unsaved_like(record));
                    }
                    self.effects.signal(serial, &Signal::Kill);
                }
                MoveAction::Finished(name, downtime) => {
                    self.parts.metrics.names_moved.add(1);
                    if self.evacuation.moves.pending() == 0 {
                        self.deployments.broadcast(&[RolloutEvent::MovesFinished]);
                    }
                    let worker = self.records.of_name(&name).next().map(|(_, record)| record.worker);
                    if let Some((worker, downtime)) = worker.zip(downtime) {
                        self.deployments
                            .tell(&self.processes, worker, |version| RolloutEvent::Moved(version, downtime));
                    }
                }
            }
        }
        let mut hosts = None;
        while let Some((serial, plan)) = self.evacuation.moves.take_planned() {
            let hosts = hosts.get_or_insert_with(|| self.hosts());
            self.begin_move(serial, plan, hosts);
        }
        self.polls_moves = self.evacuation.moves.pending() > 0;
        if self.polls_moves {
            self.effects.later(POLL_INTERVAL, Self::poll_moves);
        }
    }

    fn begin_move(&mut self, serial: Serial, plan: MovePlan, hosts: &[HostView]) -> Option<()> {
        let record = self.records.get(&serial).filter(|record| record.stops == StopCause::No && !self.stopping)?;
        let name = record.name.clone().filter(|name| !self.names.is_busy(name))?;
        // Rebalancing moves a deactivated actor like an active one, because a dormant name would count for no host.
        let becomes_dormant = self.processes.deactivated.contains(serial) && plan.kind != MoveKind::Optional;
        let kind = if becomes_dormant { MoveKind::Release } else { plan.kind };
        let signal = match kind {
            MoveKind::Release | MoveKind::Optional => Signal::NextIfFree,
            MoveKind::Required => Signal::Next,
        };
        let to = match plan.to.filter(|to| *to == self.here.node) {
            _ if becomes_dormant => self.here.node,
            // A move to another version on this host waits until that version's worker is running.
            Some(here) => self.processes.runs_type(&record.type_name).then_some(here)?,
            None => Destinations::of(self).next_host(serial, plan.to, hosts).ok()?,
        };
        if serial.is_troupe() {
            self.move_troupe(serial, to);
        } else {
            self.effects.signal(serial, &signal);
        }
        self.evacuation.moves.begin(serial, Departure { name, to, signal, within: plan.within, kind }, now());
        Some(())
    }

    /// Starts the next instance of an actor on `to`, after the previous instance has stopped.
    pub(super) fn restart_on(&mut self, record: &ActorRecord, to: NodeId) {
        match record.bid().filter(|_| to != self.here.node) {
            Some(bid) => self.on_name(NameEvent::Leaves { bid, to }),
            None => {
                self.evacuation.moves.restarted_here();
                self.name_again(record, RestartCause::Order);
            }
        }
    }
}
