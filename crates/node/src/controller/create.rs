//! Creates an actor: chooses a host, a worker on that host and a serial number, and then starts the actor.

use super::{
    Controller, CreationReply, Effects, Placement, Supervisor, placer::HostRequest, starter::Starter,
    troupes::TroupeEvent,
};
use crate::workers::UnitOrder;
use odeon_cluster::names::{NameEvent, wait_of};
use odeon_convention::CallError;
use odeon_protocol::{
    Direct, NodeId, Reason, WorkerId,
    activity::JsonArgs,
    address::check_name,
    control::{Refusal, Spec, WireCodec},
    failure_detail::ARGS_REJECTED,
    limits::ARGS_BYTES_MAX,
    peer::{Intent, PeerReply, PeerRequest},
};
use std::{collections::BTreeSet, time::Duration};

/// How many hosts are tried for one actor.
const HOSTS_TRIED: usize = 4;

/// Extra time for the round trip of a request to another host.
const ANSWER_SLACK: Duration = Duration::from_secs(2);

/// The kind of an actor without a global name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unnamed {
    Anonymous,
    /// A member of a troupe of this host. It prefers this host, unless the troupe is spread.
    Member,
}

/// Called with the worker for an actor, or with the reason why there is none.
type WithWorker = Box<dyn FnOnce(&mut Controller, Result<WorkerId, Refusal>) + Send>;

/// Processes that are being started for one actor each.
#[derive(Default)]
pub(super) struct Dedicated(std::collections::BTreeMap<u32, WithWorker>);

impl Controller {
    /// Places and starts an actor, or finds the one that holds the name.
    pub(super) fn create(&mut self, mut spec: Spec, reply: CreationReply) {
        if spec.codec != WireCodec::Json || spec.args == b"null" || check(&spec).is_err() {
            return self.create_as_given(spec, reply);
        }
        // JSON would be read again at each start, with the defaults and the aliases of another build, and no review could check it.
        let args = JsonArgs { type_name: spec.type_name.to_string(), json: String::from_utf8_lossy(&spec.args).into() };
        self.effects.begin(self.reporter.observer().convert_args(args), move |controller, converted| {
            match converted {
                Some(Err(why)) => {
                    return reply(Err(Refusal::new(Reason::StartFailed, format!("{ARGS_REJECTED}: {why}"))));
                }
                Some(Ok(args)) if spec.global_name.is_some() => {
                    spec.args = args;
                    spec.codec = WireCodec::Postcard;
                }
                Some(Ok(_)) | None => {}
            }
            controller.create_as_given(spec, reply);
        });
    }

    fn create_as_given(&mut self, spec: Spec, reply: CreationReply) {
        if let Err(why) = check(&spec) {
            return reply(Err(why));
        }
        if self.stopping {
            return reply(Err(Refusal::new(Reason::Unreachable, "the agent is stopping")));
        }
        let reply = self.children.track_remote(&self.effects, &spec, reply);
        if self.processes.types.wants_troupe(&spec) {
            let policy = self.processes.types.policy_of(&spec);
            return self.on_troupe(TroupeEvent::Create { spec: Box::new(spec), policy, reply });
        }
        match spec.global_name.clone() {
            Some(name) => self.on_name(NameEvent::Create { name, spec, reply }),
            None => self.place_unnamed(Unnamed::Anonymous, spec, BTreeSet::new(), reply),
        }
    }

    /// Places an anonymous actor or a troupe member on the best host. `not` holds the hosts that refused it.
    pub(super) fn place_unnamed(&mut self, kind: Unnamed, spec: Spec, not: BTreeSet<NodeId>, reply: CreationReply) {
        let prefers_here = kind == Unnamed::Member && !self.troupes.is_spread(spec.parent.serial);
        let wanted = HostRequest { own: prefers_here.then_some(self.here.node), ..HostRequest::new(spec, not) };
        self.choose_host(
            wanted,
            Box::new(move |controller, chosen| match chosen {
                Ok((host, wanted)) if host == controller.here.node => controller.place_here(wanted.spec, reply),
                Ok((host, wanted)) => wanted.place_on(&controller.effects, host, kind, reply),
                Err(why) => reply(Err(why)),
            }),
        );
    }

    /// Places an anonymous actor or a troupe member on this host.
    pub(super) fn place_here(&mut self, spec: Spec, reply: CreationReply) {
        let is_from_command = spec.codec == WireCodec::Json && spec.parent.is_none();
        self.place_here_then(spec, move |controller, placed| match placed {
            Ok(placement) if is_from_command => controller.awaited_starts.add(&controller.effects, placement, reply),
            placed => reply(placed),
        });
    }

    /// Does the same as [`Self::place_here`], and calls `then` before any other event is handled.
    pub(super) fn place_here_then(
        &mut self,
        spec: Spec,
        then: impl FnOnce(&mut Self, Result<Placement, Refusal>) + Send + 'static,
    ) {
        if let Err(why) = self.capabilities.check(&spec, &self.processes.types, &self.parts.config) {
            return then(self, Err(why));
        }
        let policy = self.processes.types.policy_of(&spec);
        let type_name = spec.type_name.clone();
        self.with_worker(
            &type_name,
            spec.parent.some().filter(|parent| parent.serial.is_troupe()),
            policy.own_process,
            Box::new(move |controller, worker| {
                let placed = worker.and_then(|worker| {
                    let started = Starter::of(controller).start_unnamed(&spec, policy, worker);
                    if started.is_err() {
                        Supervisor::of(controller).release_dedicated(worker);
                    }
                    started
                });
                then(controller, placed);
            }),
        );
    }
}

impl HostRequest {
    /// Asks another host to place an actor. If that host refuses, another one is chosen.
    fn place_on(self, effects: &Effects, host: NodeId, kind: Unnamed, reply: CreationReply) {
        let Self { spec, not, .. } = self;
        let request = PeerRequest::Place { spec: Box::new(spec.clone()), intent: Intent::Create };
        effects.call(
            host,
            request,
            answered_within(&spec),
            Box::new(move |controller, answer| match answer {
                Ok(PeerReply::Placed { placed, place, epoch }) => reply(Ok(Placement { placed, place, epoch })),
                Ok(PeerReply::Refused(why)) | Err(CallError::Refused(why)) => {
                    match may_try_another(&why) && not.len() < HOSTS_TRIED {
                        true => controller.place_unnamed(kind, spec, with(not, host), reply),
                        false => reply(Err(why)),
                    }
                }
                Ok(other) => {
                    reply(Err(Refusal::new(Reason::Protocol, format!("unexpected reply from host {host}: {other:?}"))))
                }
                Err(error) if !error.may_have_run() && not.len() < HOSTS_TRIED => {
                    controller.place_unnamed(kind, spec, with(not, host), reply);
                }
                Err(error) => reply(Err(error.into())),
            }),
        );
    }
}

/// Workers for actors.
impl Controller {
    /// Calls `then` with a worker that runs the type. Starts a dedicated process if `own_process` is set.
    pub(super) fn with_worker(&mut self, type_name: &str, troupe: Option<Direct>, own_process: bool, then: WithWorker) {
        let Some(worker) = self.processes.pick_worker(type_name, troupe, &self.records) else {
            let text = format!("no worker on host {} runs the type {type_name}", self.parts.config.name);
            return then(self, Err(Refusal::new(Reason::NoSuchType, text)));
        };
        if !own_process {
            return then(self, Ok(worker));
        }
        let command = self
            .processes
            .workers
            .get(&worker)
            .and_then(|worker| self.processes.units.get(&worker.unit))
            .map(|unit| unit.launch.clone());
        let Some(command) = command else {
            return then(self, Err(Refusal::new(Reason::NoSuchType, "its worker is stopping")));
        };
        let unit = self.processes.start_unit(&self.parts.kit, command, true);
        self.dedicated.0.insert(unit, then);
    }

    pub(super) fn dedicated_ready(&mut self, unit: u32, worker: WorkerId) {
        match self.dedicated.0.remove(&unit) {
            Some(then) => then(self, Ok(worker)),
            None => Supervisor::of(self).order(unit, UnitOrder::Stop),
        }
    }

    pub(super) fn dedicated_failed(&mut self, unit: u32, why: &str) {
        if let Some(then) = self.dedicated.0.remove(&unit) {
            then(
                self,
                Err(Refusal::new(Reason::StartFailed, format!("the actor's dedicated process failed to start: {why}"))),
            );
        }
    }
}

fn check(spec: &Spec) -> Result<(), Refusal> {
    if let Some(name) = &spec.global_name {
        check_name(name).map_err(|error| Refusal::new(Reason::Protocol, error.to_string()))?;
    }
    if spec.args.len() > ARGS_BYTES_MAX {
        let text = format!(
            "the arguments of {} are {} bytes, which exceeds the limit of {ARGS_BYTES_MAX}",
            spec.type_name,
            spec.args.len()
        );
        return Err(Refusal::new(Reason::TooBig, text));
    }
    Ok(())
}

/// Returns whether another host might accept a request that was refused for this reason.
pub(super) fn may_try_another(why: &Refusal) -> bool {
    matches!(why.reason, Reason::NoHost | Reason::NoSuchType | Reason::WorkerLost | Reason::Unreachable)
}

/// Returns how long to wait for another host's reply. This exceeds [`wait_of`], because that host stops the new actor only if placing it
/// took longer than that, counted from when it received the request.
fn answered_within(spec: &Spec) -> Duration {
    wait_of(spec) + ANSWER_SLACK
}

fn with(mut not: BTreeSet<NodeId>, node: NodeId) -> BTreeSet<NodeId> {
    not.insert(node);
    not
}
