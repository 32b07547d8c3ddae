//! Executes the decisions of [`odeon_cluster::names`] about global names, and feeds the results back to it.

use super::{
    ActorRecord, Controller, CreationReply, NameLookups, Placement, StopCause, Supervisor, name_host::NameHost,
    placer::HostRequest, record::Fencing, starter::Starter, troupes::TroupeEvent,
};
use odeon_cluster::{
    directory::{Answer, Claim, Command, Denied, Directory},
    names::{self, Bid, NameAction, NameEvent, RestartCause, WorkerPlace},
};
use odeon_convention::{CallError, ProposeError};
use odeon_protocol::{
    NodeId, Reason, Serial, WorkerId,
    control::Refusal,
    limits::EPOCHS_PER_GRANT,
    peer::{PeerReply, PeerRequest},
    planted::{self, Fault},
};
use odeon_router::{NamePlace, Why};
use std::{collections::VecDeque, sync::Arc};
use tracing::{debug, info, warn};

/// This host's global names, and the pending actions for them.
#[derive(Default)]
pub(super) struct HostNames {
    machine: names::Names<CreationReply>,
    actions: VecDeque<NameAction<CreationReply>>,
    /// Whether actions are being carried out. Any actions that they trigger are queued behind them.
    acting: bool,
}

impl HostNames {
    /// The actor of this host that holds the name.
    pub(super) fn held(&self, name: &str) -> Option<Serial> {
        self.machine.held(name)
    }

    pub(super) fn is_busy(&self, name: &str) -> bool {
        self.machine.is_busy(name)
    }

    pub(super) fn pending_reports(&self) -> usize {
        self.machine.pending_reports()
    }

    pub(super) fn is_quiescent(&self) -> bool {
        self.machine.is_at_rest()
    }

    /// Returns whether the policy allows another restart after a failure, and records the restart.
    pub(super) fn may_restart(&mut self, name: &Arc<str>, record: &ActorRecord) -> bool {
        self.machine.may_restart(name, record.policy.restart, odeon_sys::clock::now())
    }

    /// Returns whether the actor has restarted recently enough to count towards its policy's limit.
    pub(super) fn has_restarted(&self, name: &str, record: &ActorRecord) -> bool {
        self.machine.has_restarted(name, record.policy.restart, odeon_sys::clock::now())
    }
}

impl Controller {
    /// Handles an event that concerns a global name.
    pub(super) fn on_name(&mut self, event: NameEvent<CreationReply>) {
        let host = NameHost {
            here: self.here,
            config: &self.parts.config,
            convention: &self.parts.convention,
            router: &self.parts.router,
            capabilities: &self.capabilities,
            processes: &self.processes,
            records: &self.records,
            watched: &self.watched,
            is_stopping: self.stopping,
        };
        let actions = self.names.machine.handle(&host, odeon_sys::clock::now(), event);
        self.names.actions.extend(actions);
        if std::mem::replace(&mut self.names.acting, true) {
            return;
        }
        while let Some(action) = self.names.actions.pop_front() {
            self.act_on_name(action);
        }
        self.names.acting = false;
    }

    /// Restarts a named actor that has exited.
    pub(super) fn name_again(&mut self, record: &ActorRecord, after: RestartCause) {
        let Some(bid) = record.bid() else { return };
        match self.stopping {
            true => debug!(name = &*bid.name, "handing over a global name"),
            false if record.stops == StopCause::ToMove => {}
            false => info!(name = &*bid.name, "restarting the actor under a new epoch"),
        }
        self.on_name(NameEvent::Again { bid, after });
    }
}

/// Carrying out actions.
impl Controller {
    fn act_on_name(&mut self, action: NameAction<CreationReply>) {
        match action {
            NameAction::Read { name } => {
                NameLookups::of(self)
                    .read(name.clone(), move |controller, record| controller.on_name(NameEvent::Read { name, record }));
            }
            NameAction::ChooseHost { search, bid, spec, not } => {
                let then = move |controller: &mut Self, chosen: Result<(NodeId, HostRequest), Refusal>| {
                    let chosen = chosen.map(|(host, wanted)| (host, wanted.spec));
                    controller.on_name(NameEvent::HostChosen { search, bid, chosen });
                };
                self.choose_host(HostRequest::new(spec, not), Box::new(then));
            }
            NameAction::AskHost { name, request, host, spec, intent } => {
                let convention = self.parts.convention.clone();
                let within = names::wait_of(&spec);
                let place = PeerRequest::Place { spec: Box::new(spec), intent };
                let boot = convention.link_peer(host);
                let answer = async move { convention.call_over_link(host, boot, place, within).await };
                self.effects.begin(answer, move |controller, answer| {
                    let answer = placed(host, answer);
                    controller.on_name(NameEvent::HostAnswered { name, request, host, answer });
                });
            }
            NameAction::Offer { to, adoption } => self.offers.add(&self.effects, to, adoption),
            NameAction::Claim(bid) => self.find_worker_and_claim(bid),
            NameAction::Start { bid, seat, epoch, is_first } => {
                let fencing = if is_first { Fencing::Needless } else { Fencing::Usual };
                let record = ActorRecord { fencing, ..ActorRecord::named(&bid, epoch, seat.worker) };
                match record.policy.troupe {
                    Some(_) => self.start_named_troupe(&bid.name, seat.serial, record),
                    None => Starter::of(self).start(seat.serial, record, seat.spare_epochs),
                }
            }
            NameAction::Tell { command, then } => {
                self.effects.propose(
                    command.clone(),
                    Box::new(move |controller, answer| {
                        if let Err(error) = &answer
                            && !matches!(error, ProposeError::NoQuorum)
                        {
                            warn!(%error, ?command, "failed to update a global name in the name directory");
                        }
                        controller.on_name(NameEvent::Told { command, then, answer: answer.map_err(Refusal::from) });
                    }),
                );
            }
            NameAction::Wake { name, after, wake } => {
                self.effects.later(after, move |controller| controller.on_name(NameEvent::Woken { name, wake }));
            }
            NameAction::Reply { reply, outcome } => reply(outcome),
            NameAction::Resolved { name, place, epoch } => {
                self.watched.scan.mark(&name);
                let former = self.parts.router.resolved(&name, NamePlace { place, epoch });
                if let Some(former) = former.filter(|former| !self.here.contains(former.place)) {
                    self.watched.scan.replaced(&name, former);
                }
            }
            NameAction::Unresolved { name, epoch } => self.parts.router.unresolved(&name, epoch),
            NameAction::Missing { name, was_start, why } => {
                self.parts.router.missing(&name, was_start, &Why::not_run(why.reason, why.text));
            }
            NameAction::DropSignals { name } => self.parts.router.drop_signals(&name),
            NameAction::Hold { name, epoch, serial } => self.parts.router.stopping(&name, epoch, serial),
            NameAction::Resize { serial, size } => self.on_troupe(TroupeEvent::Resize { serial, size }),
            NameAction::LookAgain { name } => self.watched.scan.mark(&name),
        }
    }

    fn find_worker_and_claim(&mut self, bid: Bid) {
        let policy = &bid.declaration.policy;
        // The members of a troupe get dedicated processes, but the troupe itself does not.
        let own_process = policy.own_process && policy.troupe.is_none();
        let type_name = bid.declaration.type_name.clone();
        let then = move |controller: &mut Self, worker: Result<WorkerId, Refusal>| match worker {
            Ok(worker) => controller.claim_for(bid, worker),
            Err(why) => controller.on_name(NameEvent::NoWorker { bid, why }),
        };
        self.with_worker(&type_name, None, own_process, Box::new(then));
    }

    fn claim_for(&mut self, bid: Bid, worker: WorkerId) {
        let is_troupe = bid.declaration.policy.troupe.is_some();
        let serial = if is_troupe {
            Some(self.troupes.next_serial())
        } else {
            self.processes.next_serial(&self.parts.router, worker)
        };
        let Some(serial) = serial else {
            let seat = WorkerPlace { worker, serial: Serial(0), spare_epochs: 0 };
            let why = "the worker has just exited";
            return self.on_name(NameEvent::Claimed { bid, seat, answer: Err(Refusal::new(Reason::WorkerLost, why)) });
        };
        // The grant reserves epochs for reactivations.
        let may_deactivate = self.processes.may_deactivate(worker, &bid.declaration);
        let spare_epochs = if may_deactivate { EPOCHS_PER_GRANT - 1 } else { 0 };
        let seat = WorkerPlace { worker, serial, spare_epochs };
        let convention = self.parts.convention.clone();
        let generation = convention.lease().borrow().generation;
        let claim = Claim {
            request: convention.next_request(),
            name: bid.name.clone(),
            declaration: bid.declaration.clone(),
            holder: self.here.place(serial),
            generation,
            epoch_seen: bid.follows,
        };
        if planted::is(Fault::ClaimAfterStart) {
            let epoch = convention.directory(Directory::epoch) + 1;
            self.on_name(NameEvent::Claimed { bid, seat, answer: Ok(Answer::Granted { epoch, is_first: false }) });
            return self.effects.propose(Command::Claim(claim), Box::new(|_, _| {}));
        }
        self.parts.router.hold(serial);
        let command = if spare_epochs == 0 { Command::Claim(claim) } else { Command::ClaimEpochs(claim) };
        self.effects.propose(
            command,
            Box::new(move |controller, answer| {
                // A grant is void if its lease was lost in the meantime. By now the name is unplaced or belongs to another host.
                let lease = *controller.parts.convention.lease().borrow();
                let node = controller.here.node;
                let is_void = lease.generation != generation || lease.lost;
                let answer = if is_void { Ok(Answer::Denied(Denied::LeaseOver { node, generation })) } else { answer };
                controller.parts.metrics.names_granted.add(u64::from(matches!(answer, Ok(Answer::Granted { .. }))));
                let answer = answer.map_err(Refusal::from);
                controller.on_name(NameEvent::Claimed { bid, seat, answer });
                // If the name was granted, the process has been told to start the actor, so later messages arrive after that order.
                controller.parts.router.release(serial);
                if controller.records.get(&serial).is_none_or(|record| record.worker != worker) {
                    Supervisor::of(controller).release_dedicated(worker);
                }
            }),
        );
    }
}

/// Converts another host's reply to a placement request.
fn placed(host: NodeId, answer: Result<PeerReply, CallError>) -> Result<Placement, Refusal> {
    match answer {
        Ok(PeerReply::Placed { placed, place, epoch }) => Ok(Placement { placed, place, epoch }),
        Ok(PeerReply::Refused(why)) => Err(why),
        Ok(other) => Err(Refusal::new(Reason::Protocol, format!("unexpected reply from host {host}: {other:?}"))),
        Err(error) => Err(error.into()),
    }
}
