//! Tracks the lifecycle of actors as they start, stop, exit or are lost with their worker.

use super::{
    ActorRecord, Controller, StopCause, Supervisor,
    deployments::failure_of,
    starter::Starter,
    troupes::{Successors, TroupeEvent},
};
use odeon_cluster::{
    names::{NameEvent, NameFate, NamedExit, RestartCause, allows},
    rollout::RolloutEvent,
    tiers::Release,
};
use odeon_protocol::{
    Address, Direct, ExitCause, Reason, Serial, WorkerId,
    control::{OnStop, Refusal, Signal, WireCodec, encode},
};
use odeon_sys::clock::now;
use std::sync::Arc;

/// The details that a worker reports about an actor's exit, besides the cause.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActorEnding {
    pub(super) not_found: bool,
    pub(super) told_to_stop: bool,
}

impl Controller {
    pub(super) fn on_started(&mut self, process: WorkerId, serial: Serial) {
        self.deployments.tell(&self.processes, process, |_| RolloutEvent::ActorSettled(serial));
        let Some(record) = self.records.in_process(process, serial) else { return };
        if let Some(name) = record.name.clone() {
            let epoch = record.epoch;
            self.on_name(NameEvent::Started { name, serial, epoch });
        } else {
            self.awaited_starts.started(serial);
            Successors::of(self).member_started(serial);
        }
    }

    pub(super) fn on_stopping(&mut self, process: WorkerId, serial: Serial, failed: Option<String>) {
        let process_stops = self.stopping || self.processes.workers.get(&process).is_some_and(|worker| worker.stopping);
        let Some(record) = self.records.get_mut(&serial).filter(|record| record.worker == process) else { return };
        record.stops = match self.evacuation.moves.stopping(serial, now()) {
            true => StopCause::ToMove,
            false if process_stops => StopCause::WithProcess,
            false => StopCause::ByItself,
        };
        let name = record.name.clone();
        let epoch = record.epoch;
        let troupe = record.troupe();
        if let Some(name) = name {
            self.on_name(NameEvent::Stopping { name, serial, epoch });
        }
        if let Some(troupe) = troupe {
            // The member's unhandled messages are returned next, and they trigger the creation of another member.
            if let Some(why) = failed {
                self.on_troupe(TroupeEvent::MemberFailed { troupe, why });
            }
            self.on_troupe(TroupeEvent::MemberEnded { troupe, member: self.here.place(serial) });
        }
    }

    pub(super) fn on_ended(&mut self, process: WorkerId, serial: Serial, cause: ExitCause, ending: ActorEnding) {
        if self.records.in_process(process, serial).is_none() {
            return;
        }
        let Some(mut record) = self.records.remove(serial) else { return };
        self.parts.metrics.records.set(self.records.len() as u64);
        let place = self.here.place(serial);
        let is_drained = self.evacuation.ended(serial);
        self.deployments.tell(&self.processes, process, |_| RolloutEvent::ActorSettled(serial));
        if !ending.not_found
            && let Some(failure) =
                self.parts.convention.directory(|directory| failure_of(directory, &record, serial, &cause))
        {
            self.deployments.tell(&self.processes, process, |version| RolloutEvent::ActorFailed(version, failure));
            if let Some(name) = record.name.clone() {
                self.deployments.tell(&self.processes, process, |version| RolloutEvent::NameFailed(version, name));
            }
        }
        let cause = match cause {
            ExitCause::Stopped | ExitCause::Killed if is_drained => ExitCause::Drained,
            cause => record.cause(cause),
        };
        if record.is_durable(&self.processes.workers) {
            // Its name may have been declared by a version in which the type was not durable.
            record.policy.on_stop = OnStop::Dormant;
        }
        match record.name.clone() {
            Some(name) => {
                match self.processes.end_deactivation(process, serial) {
                    Some(release) => {
                        self.parts.router.release(serial);
                        self.parts.metrics.store.actors_archived.add(u64::from(release == Release::Archive));
                        let to = self.evacuation.moves.optional_next_host(serial, &cause, ending.told_to_stop);
                        match to.filter(|_| release == Release::Dormant) {
                            Some(to) => self.restart_on(&record, to),
                            // Apart from rebalancing, only a message starts a deactivated actor again.
                            None => self.on_name(record.released(&name, release)),
                        }
                    }
                    None => self.named_ended(&name, serial, record, cause, ending),
                }
                self.watched.report_names_stopped(&self.records, &self.parts.convention);
            }
            // Restart a failed anonymous actor in place. This does not apply to troupe members, because a troupe creates a new member when
            // it needs one. A worker restarts an actor by itself if it can serialize the arguments again.
            None if record.troupe().is_none()
                && record.codec != WireCodec::Postcard
                && !ending.told_to_stop
                && record.is_restartable_after(&cause)
                && allows(record.policy.restart, &mut record.restarts, now())
                && !self.stopping =>
            {
                Starter::of(self).start(serial, ActorRecord { stops: StopCause::No, ..record }, 0);
            }
            None => {
                if let Some(troupe) = record.troupe() {
                    self.member_ended(serial, &record);
                    self.on_troupe(TroupeEvent::MemberEnded { troupe, member: place });
                }
                Supervisor::of(self).release_dedicated(record.worker);
                self.awaited_starts.ended(serial, &cause);
                self.child_exited(record.parent, record.address(place), cause);
            }
        }
    }

    fn named_ended(
        &mut self,
        name: &Arc<str>,
        serial: Serial,
        record: ActorRecord,
        cause: ExitCause,
        ending: ActorEnding,
    ) {
        Supervisor::of(self).release_dedicated(record.worker);
        self.parts.router.release(serial);
        let moves = &self.evacuation.moves;
        let worker = self.processes.workers.get(&record.worker);
        let exit = NamedExit {
            cause: &cause,
            stops: record.stops,
            not_found: ending.not_found,
            told_to_stop: ending.told_to_stop,
            is_deleted: record.is_deleted,
            is_restartable: record.is_restartable_after(&cause),
            has_restarted: self.names.has_restarted(name, &record),
            is_released: moves.is_released(serial, &cause),
            next_host: moves.next_host(serial, &cause, ending.told_to_stop),
            is_unfit: record.unfit.is_some(),
            is_worker_stopping: worker.is_some_and(|worker| worker.stopping && !worker.dedicated),
            is_agent_stopping: self.stopping,
            is_fenced: self.watched.names_are_lost,
        };
        let event = match exit.fate(|| self.names.may_restart(name, &record)) {
            NameFate::Restart(after) => return self.name_again(&record, after),
            NameFate::Move(to) => return self.restart_on(&record, to),
            NameFate::Release => return self.on_name(record.released(name, Release::Dormant)),
            NameFate::StartFailed(text) => {
                let reason = if ending.not_found { Reason::NoSuchActor } else { Reason::StartFailed };
                let why = Refusal::new(reason, format!("{name}: {text}"));
                NameEvent::StartFailed { name: name.clone(), epoch: record.epoch, why }
            }
            NameFate::Unfit => record.bid().map_or_else(|| record.stopped(name), |bid| NameEvent::Unfit { bid }),
            NameFate::Stopped => record.stopped(name),
        };
        self.on_name(event);
        self.child_exited(record.parent, record.address(self.here.place(serial)), cause);
    }

    /// Handles the loss of a worker and of all its actors.
    pub(super) fn actors_lost(&mut self, process: WorkerId, cause: &ExitCause) {
        let lost = self.records.take(|record| record.worker == process);
        self.parts.metrics.records.set(self.records.len() as u64);
        let gone = |parent: Direct, controller: &Self| {
            controller.here.contains(parent) && controller.parts.router.process_of(parent).is_none()
        };
        for (serial, record) in lost {
            self.evacuation.ended(serial);
            self.deployments.broadcast(&[RolloutEvent::ActorSettled(serial)]);
            let place = self.here.place(serial);
            if !gone(record.parent, self) {
                self.child_exited(record.parent, record.address(place), cause.clone());
            }
            let was_deactivated = self.processes.end_deactivation(process, serial).is_some();
            match (&record.name, record.troupe()) {
                (Some(name), _) if was_deactivated => self.on_name(record.released(name, Release::Dormant)),
                (Some(name), _)
                    if record.is_deleted || record.stops == StopCause::ByItself && record.unfit.is_none() =>
                {
                    self.on_name(record.stopped(name));
                }
                (Some(_), _) => self.name_again(&record, RestartCause::Loss),
                (None, Some(troupe)) => {
                    self.member_ended(serial, &record);
                    self.on_troupe(TroupeEvent::MemberEnded { troupe, member: place });
                }
                (None, None) => {}
            }
        }
    }

    /// Stops or kills the actor or troupe at this address.
    pub(super) fn end(&mut self, target: &Address, kill: bool) {
        self.end_behind(Direct::NONE, 0, target, kill);
    }

    /// Like `end`, but the signal travels like a message and follows everything that the sender has sent in the flow.
    pub(super) fn end_behind(&mut self, sender: Direct, flow: u32, target: &Address, kill: bool) {
        let body = encode(&if kill { Signal::Kill } else { Signal::Stop });
        match target {
            Address::Direct(place) if self.troupes.keeps(*place) => self.end_troupe(*place, kill),
            Address::Direct(place) => self.parts.router.signal_behind(sender, flow, *place, None, &body),
            Address::Named { name, .. } => {
                self.parts.router.signal_behind(sender, flow, Direct::NONE, Some(name), &body)
            }
            Address::Troupe(troupe) => self.end_troupe(*troupe, kill),
        }
    }
}
