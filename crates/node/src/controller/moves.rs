//! Carries out the moves that [`odeon_cluster::evacuation`] decides.

use super::{ActorRecord, Controller, StopCause, enqueue, placer::HostRequest};
use odeon_cluster::{
    HostView,
    evacuation::{Departure, MoveAction, MoveKind, MovePlan, MoveProgress},
    names::{NameEvent, RestartCause},
    rollout::RolloutEvent,
};
use odeon_protocol::{
    NodeId, Reason, Serial, Time, WorkerId,
    control::{Refusal, Signal},
    peer::{Adoption, PeerReply, PeerRequest},
};
use odeon_sys::clock::now;
use std::{collections::BTreeMap, mem, time::Duration};
use tracing::warn;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The time for the next host to start the actors. After that, the directory tells whether it has their names.
const OFFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts of the moves that are not decisions.
#[derive(Default)]
pub(super) struct MoveTraffic {
    /// Names that were handed over. They go to each host in one request.
    offers: BTreeMap<NodeId, Vec<Adoption>>,
    is_polled: bool,
}

impl Controller {
    /// Moves actors with a global name. Those that are starting or stopping are left out.
    pub(super) fn plan_moves(&mut self, serials: impl IntoIterator<Item = Serial>, plan: MovePlan) {
        self.evacuation.moves.plan(serials, plan);
        if !self.move_traffic.is_polled {
            self.poll_moves();
        }
    }

    /// Stops the selected anonymous actors: members of troupes now, and the others at the deadline.
    pub(super) fn end_anonymous(&mut self, such: impl Fn(&ActorRecord) -> bool, deadline: Time) {
        let now = now();
        for (serial, record) in self.records.iter().filter(|(_, record)| record.name.is_none() && such(record)) {
            if let Some(signal) = self.evacuation.end_anonymous(*serial, record.troupe().is_some(), deadline, now) {
                self.signal(*serial, &signal);
            }
        }
    }

    /// Chooses the next host for an actor that leaves this host. If `to` is set, only that host is considered.
    pub(super) fn next_host(
        &mut self,
        serial: Serial,
        to: Option<NodeId>,
        hosts: &[HostView],
    ) -> Result<NodeId, Refusal> {
        let bid = self.records.get(&serial).and_then(ActorRecord::bid);
        let mut spec = bid.ok_or_else(|| Refusal::new(Reason::NoSuchActor, "the actor has just exited"))?.spec();
        if let Some(on) = &spec.on {
            return Err(Refusal::new(Reason::NoHost, format!("it was created to run on {on} only")));
        }
        spec.on = to.map(|to| self.parts.convention.host_name(to));
        let mut not = self.evacuation.moves.avoided(now());
        not.retain(|_| to.is_none());
        not.insert(self.here.node);
        let Some(behind) = self.hosts_behind(serial, hosts) else {
            return self.placer.choose(&HostRequest::new(spec, not), hosts, &self.processes);
        };
        not.extend(behind);
        self.placer.choose(&HostRequest::new(spec, not), hosts, &self.processes).map_err(|_| {
            let text = "it runs a version that is not on all hosts, and the earlier version could lose its values. Finish \
                        the rollout or roll it back first. See `odeon deployments`";
            Refusal::new(Reason::NoHost, text)
        })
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
                    self.signal(serial, &Signal::Kill);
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
        self.move_traffic.is_polled = self.evacuation.moves.pending() > 0;
        if self.move_traffic.is_polled {
            self.later(POLL_INTERVAL, Self::poll_moves);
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
            None => self.next_host(serial, plan.to, hosts).ok()?,
        };
        if serial.is_troupe() {
            self.move_troupe(serial, to);
        } else {
            self.signal(serial, &signal);
        }
        self.evacuation.moves.begin(serial, Departure { name, to, signal, within: plan.within, kind }, now());
        Some(())
    }

    pub(super) fn on_move_declined(&mut self, process: WorkerId, serial: Serial) {
        if self.records.in_process(process, serial).is_some()
            && let Some(signal) = self.evacuation.moves.declined(serial)
        {
            self.signal(serial, &signal);
        }
    }

    /// Starts the next instance of an actor on `to`, after the previous instance has stopped.
    pub(super) fn restart_on(&mut self, record: &ActorRecord, to: NodeId) {
        match record.bid().filter(|_| to != self.here.node) {
            Some(bid) => self.on_name(NameEvent::Leaves { bid, to }),
            None => self.name_again(record, RestartCause::Order),
        }
    }

    /// Asks a host to adopt a name, together with those that follow in this turn of the loop.
    pub(super) fn offer(&mut self, to: NodeId, adoption: Adoption) {
        if self.move_traffic.offers.is_empty() {
            enqueue(&self.events, |controller| controller.send_offers());
        }
        self.move_traffic.offers.entry(to).or_default().push(adoption);
    }

    fn send_offers(&mut self) {
        for (to, adoptions) in mem::take(&mut self.move_traffic.offers) {
            self.call(
                to,
                PeerRequest::Adopt(adoptions.clone()),
                OFFER_TIMEOUT,
                Box::new(move |controller, answer| {
                    let refused = match answer {
                        Ok(PeerReply::Adopted { refused }) => {
                            for (name, why) in &refused {
                                warn!(
                                    name = &**name,
                                    host = controller.parts.convention.host_name(to),
                                    "the actor failed to start on its new host: {why}"
                                );
                            }
                            refused.len()
                        }
                        _ => adoptions.len(),
                    };
                    if refused > 0 {
                        controller.rebalancing.decisions.refused(to, now());
                    }
                    if refused == adoptions.len() {
                        controller.evacuation.moves.avoid(to, now());
                    }
                    for Adoption { name, epoch, .. } in adoptions {
                        controller.on_name(NameEvent::Offered { name, epoch });
                    }
                }),
            );
        }
    }
}
