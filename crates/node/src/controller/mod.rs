//! The agent's control plane: a single event loop that owns the state of processes, actors, global names and troupes (pools).
//!
//! ```text
//! router ────────┐                       ┌──▶ router (table, names, control messages)
//! units ─────────┼─▶ one queue ─▶ loop ──┼──▶ units (stop, restart)
//! other agents ──┤                ▲      └──▶ convention (proposals, requests to other agents)
//! HTTP, admin ───┘                └── continuations: what a proposal or request came to
//! ```
//!
//! [`Controller`] dispatches the events, and connects the state machines that trigger each other: names, troupes, moves and rollouts.
//! Other work belongs to the part that owns its state. Work that needs several parts belongs to a type that borrows only those, such as
//! [`Supervisor`] or [`StateRequests`]. Such a type cannot call back into the controller, except by a continuation.
//!
//! - **CT-1.** The loop waits only for its queue. It starts slow operations in the background and handles their results as continuations.
//! - **CT-2.** Every request gets exactly one reply.
//! - **CT-3.** A name is claimed before its actor is started. If the claim does not lead to an actor, the name is released.

pub(crate) mod admin;
mod awaited_starts;
mod capabilities;
mod children;
mod choosing;
mod create;
mod creation_reply;
mod deployments;
mod destinations;
mod drain;
mod effects;
mod ends;
mod event;
mod facts;
mod handle;
mod here;
mod hosts;
mod imports;
mod inspector;
mod lists;
mod losses;
mod moves;
mod name_host;
mod name_lookups;
mod names;
mod observe;
mod offers;
mod orders;
mod peers;
mod pending_notices;
mod placer;
mod processes;
mod rebalance;
mod record;
mod records;
mod remote;
mod reports;
mod shapes;
mod shutdown;
mod starter;
mod states;
mod tick;
mod tiers;
mod troupes;
mod types;
mod unfit;
mod unsaved;
mod watch;

use crate::{
    config::AgentConfig,
    dead_letters::DeadLetterHub,
    doctor,
    end::AgentEnd,
    observe::{events::EventLog, metrics::Metrics, traces::Tracer},
    operator::{OperatorService, ScheduledBackups},
    recovery::BackupStreams,
    topics::HostTopics,
    workers::{self, WorkerEvent, listeners::Listeners},
};
use admin::AdminReply;
use admin::transfers::Transfer;
use effects::{Effects, enqueue};
use event::{Continuation, ControllerEvent};
use facts::HostFacts;
pub(crate) use handle::ControllerHandle;
use here::Here;
use name_lookups::NameLookups;
pub(crate) use odeon_cluster::names::Placement;
use odeon_cluster::{
    evacuation::Evacuation,
    names::{NameEvent, StopCause},
    rollout::RolloutEvent,
};
use odeon_convention::{BootEnd, ConventionHandle};
use odeon_protocol::{
    DeadLetter, WorkerId,
    access::Access,
    api::EventKind,
    api::LeaveReply,
    control::{Refusal, Signal, ToAgent, decode},
};
use odeon_router::{RouterEvent, RouterHandle};
use odeon_store::{Operations, StateKeeper};
use odeon_sys::queue::Queue;
pub(crate) use peers::AgentPeerService;
use processes::{Admission, Supervisor};
use record::ActorRecord;
use records::Records;
use states::{StateLoad, StateRequests};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tiers::Tiers;
use tokio::{sync::watch as channel, time};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
pub(crate) use watch::is_alone;

/// The interval of periodic work, such as resizing troupes and publishing this host's load.
const TICK: Duration = Duration::from_millis(500);
/// The delay before an unacknowledged notification is resent to another agent.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// How the loop ended.
pub(crate) struct Finish {
    pub(crate) ended: Result<(), AgentEnd>,
    /// If the host is leaving its cluster, the reply to the `leave` command.
    pub(crate) leaves: Option<AdminReply<LeaveReply>>,
    pub(crate) event_log: crate::observe::events::EventLog,
}

/// Called once with the result of a creation.
pub(crate) type CreationReply = Box<dyn FnOnce(Result<Placement, Refusal>) + Send>;

/// Everything that outlives the loop or is shared with it.
pub(crate) struct Parts {
    pub(crate) config: Arc<AgentConfig>,
    pub(crate) convention: ConventionHandle,
    pub(crate) router: RouterHandle,
    pub(crate) states: StateKeeper,
    pub(crate) workflows: crate::workflows::Workflows,
    pub(crate) builds: crate::builds::BuildStore,
    pub(crate) schemas: crate::deployments::schemas::SchemaFile,
    pub(crate) kit: workers::Kit,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) event_log: EventLog,
    pub(crate) tracer: Tracer,
    /// The number of CPU cores of this machine.
    pub(crate) cores: u32,
    pub(crate) interpreters: Arc<crate::builds::Interpreters>,
    /// Cancelled to stop the agent.
    pub(crate) stop: CancellationToken,
    /// `None` once every configured worker is registered. Until then, what the agent is waiting for.
    pub(crate) registered: channel::Sender<Option<String>>,
    /// The log filter that an operator has set, or `None` for the original filter.
    pub(crate) log_level: channel::Sender<Option<String>>,
}

/// The loop's state. See the module documentation.
pub(crate) struct Controller {
    parts: Parts,
    here: Here,
    events: Arc<Queue<ControllerEvent>>,
    effects: Effects,
    listeners: Listeners,
    capabilities: capabilities::HostCapabilities,
    processes: processes::ProcessTable,
    remote_clients: remote::RemoteClients,
    shapes: shapes::KeptShapes,
    records: Records,
    names: names::HostNames,
    deployments: deployments::Deployments,
    fetches: crate::builds::Fetches,
    evacuation: Evacuation,
    /// Whether the next check of the moves is scheduled.
    polls_moves: bool,
    offers: offers::Offers,
    rebalancing: rebalance::Rebalancing,
    topics: HostTopics,
    /// Cancelled when the link of a process closes that has sent an operator's request.
    closings: BTreeMap<WorkerId, CancellationToken>,
    troupes: troupes::Troupes,
    dedicated: create::Dedicated,
    awaited_starts: awaited_starts::AwaitedStarts,
    placer: placer::Placer<choosing::WithHost>,
    children: children::Children,
    losses: losses::Losses,
    listings: processes::ActorListings,
    dead_letters: DeadLetterHub,
    inspector: inspector::Inspector,
    reporter: reports::Reporter,
    watchers: hosts::Watchers,
    watched: watch::Watched,
    /// Held while the disk is being checked.
    disk: doctor::DiskTurn,
    operator: OperatorService,
    /// Its workers were told to stop.
    stopping: bool,
    /// Set if the host will leave the cluster once everything has stopped.
    leaving: Option<AdminReply<LeaveReply>>,
}

impl Controller {
    pub(crate) fn new(parts: Parts, handle: &ControllerHandle) -> Self {
        let events = handle.events.clone();
        let listeners = Listeners::new(parts.config.worker_listen.clone(), parts.config.worker_host);
        let watched = watch::Watched::new(&parts.convention);
        let capabilities = capabilities::HostCapabilities::new(parts.config.capabilities.clone());
        let fetches = deployments::start_fetching(&parts, &events);
        parts.states.start_archiving(parts.config.tiers.dormant_max, parts.metrics.store.clone());
        let queue = events.clone();
        parts.workflows.start(parts.stop.clone(), move || {
            enqueue(&queue, |controller| controller.processes.tell_clock(&controller.parts))
        });
        let samples = crate::observe::resources::sample(
            parts.config.data.clone(),
            parts.metrics.clone(),
            parts.convention.clone(),
        );
        tokio::spawn(odeon_sys::task::boxed(parts.stop.clone().run_until_cancelled_owned(samples)));
        let version = concat!("started with Odeon ", env!("CARGO_PKG_VERSION"));
        parts.event_log.record(crate::observe::events::event(EventKind::AgentStarted, &parts.config.name, version));
        let here = Here { node: parts.convention.me(), boot: parts.convention.boot() };
        let troupes = troupes::Troupes::new(here, parts.config.name.clone());
        let mut controller = Self {
            deployments: deployments::Deployments::new(parts.config.name.clone()),
            inspector: inspector::Inspector::new(&parts),
            reporter: reports::Reporter::new(&parts),
            placer: placer::Placer::new(parts.config.name.clone()),
            closings: BTreeMap::new(),
            topics: HostTopics::new(&parts.convention, &parts.router),
            operator: OperatorService {
                convention: parts.convention.clone(),
                states: parts.states.clone(),
                builds: parts.builds.clone(),
                event_log: parts.event_log.clone(),
                operations: Operations::default(),
                backup_streams: BackupStreams::default(),
                move_targets: Default::default(),
            },
            dead_letters: DeadLetterHub::new(&parts.convention, &parts.router, &parts.metrics),
            effects: Effects {
                here,
                router: parts.router.clone(),
                convention: parts.convention.clone(),
                events: events.clone(),
            },
            parts,
            here,
            events,
            listeners,
            capabilities,
            processes: processes::ProcessTable::default(),
            remote_clients: remote::RemoteClients::default(),
            shapes: shapes::KeptShapes::default(),
            records: Records::default(),
            names: names::HostNames::default(),
            evacuation: Evacuation::default(),
            polls_moves: false,
            offers: offers::Offers::default(),
            rebalancing: rebalance::Rebalancing::default(),
            fetches,
            troupes,
            dedicated: create::Dedicated::default(),
            awaited_starts: awaited_starts::AwaitedStarts::default(),
            children: children::Children::default(),
            losses: losses::Losses::default(),
            listings: processes::ActorListings::default(),
            watchers: hosts::Watchers::default(),
            watched,
            disk: doctor::DiskTurn::default(),
            stopping: false,
            leaving: None,
        };
        for command in controller.parts.config.clone().workers.clone() {
            controller.processes.start_unit(&controller.parts.kit, command, false);
        }
        controller.report_registered();
        // Publish now, because workers may register later or never.
        controller.capabilities_changed();
        controller
    }

    /// Runs until the agent has stopped.
    pub(crate) async fn run(mut self) -> Finish {
        let events = self.events.clone();
        let stop = self.parts.stop.clone();
        if let Some(schedule) = self.parts.config.backups.clone() {
            ScheduledBackups::start(self.operator.clone(), schedule, self.parts.metrics.clone(), stop.clone());
        }
        let mut ticks = time::interval(TICK);
        let mut watched = self.watched.take_receivers();
        while !self.advance_shutdown() {
            tokio::select! {
                () = stop.cancelled(), if self.evacuation.shutdown.is_none() => self.shut_down(),
                batch = events.take() => batch.into_iter().for_each(|event| self.handle(event)),
                change = watched.next() => self.on_change(change),
                _ = ticks.tick() => self.on_tick(),
            }
        }
        // Background work that finishes later would queue references to the rest of the agent, which would then never be freed.
        events.close();
        let ended = match self.watched.over {
            // A host that is leaving does not rejoin.
            Some(BootEnd::BootOver) if self.leaving.is_none() => Err(AgentEnd::BootOver),
            Some(BootEnd::Failed) => Err(AgentEnd::Failed),
            Some(BootEnd::Superseded) => Err(AgentEnd::Superseded),
            Some(BootEnd::OldCopy) => Err(AgentEnd::OldCopy),
            Some(BootEnd::VoterIsOldCopy) => Err(AgentEnd::VoterIsOldCopy),
            Some(BootEnd::Forked) => Err(AgentEnd::Forked),
            Some(_) if self.leaving.is_none() => Err(AgentEnd::NotMember),
            _ => Ok(()),
        };
        Finish { ended, leaves: self.leaving, event_log: self.parts.event_log.clone() }
    }

    fn handle(&mut self, event: ControllerEvent) {
        match event {
            ControllerEvent::Router(event) => self.on_router_event(event),
            ControllerEvent::Worker(event) => self.on_worker_event(event),
            ControllerEvent::Peer { from, request, reply } => self.on_peer_request(from, request, reply),
            ControllerEvent::Reachable { node, reachable } => {
                info!(host = self.parts.convention.host_name(node), reachable, "link state changed");
                self.parts.router.set_reachable(node, reachable);
            }
            ControllerEvent::Done(Continuation(then)) => then(self),
        }
    }

    fn on_router_event(&mut self, event: RouterEvent) {
        match event {
            RouterEvent::Control { process, body, waits } => {
                self.on_control(process, &body);
                drop(waits);
            }
            RouterEvent::Missed { name, starts, stale } => self.on_name(NameEvent::Missed { name, starts, stale }),
            RouterEvent::TroupeMissed { troupe } | RouterEvent::TroupeBusy { troupe } => {
                self.refresh_troupe(troupe, true)
            }
            RouterEvent::TroupeSignal { troupe, body } => match decode(&body) {
                Ok(signal) => self.end_troupe(troupe, matches!(signal, Signal::Kill)),
                Err(error) => warn!(%troupe, "failed to decode a signal for the troupe: {error}"),
            },
            RouterEvent::CameBack { frame, missed } => {
                let letter = DeadLetter { missed, ..DeadLetter::of_frame(&frame, &self.parts.config.name) };
                self.dead_letters.publish(&self.processes.types.with_message_name(letter));
            }
            RouterEvent::AnswersDropped { node } => {
                let host = self.parts.convention.host_name(node);
                warn!(host, %node, "dropping replies to a host whose queue is full; further drops are not logged");
            }
            RouterEvent::NotReading { process, why } => Supervisor::of(self).kill_workers([process].into(), &why),
            RouterEvent::Closed { process, why } => self.on_closed(process, why.as_deref()),
            RouterEvent::Lost { process, blocks } => self.on_blocks_lost(process, blocks),
        }
    }

    fn on_worker_event(&mut self, event: WorkerEvent) {
        match event {
            WorkerEvent::Hello { process, greeting, hello, reply } => {
                // A process that has exited in the meantime needs no reply.
                let _ = reply.send(Admission::of(self).admit(process, greeting, *hello));
            }
            WorkerEvent::Admitted { process } => self.on_admitted(process),
            WorkerEvent::UnitStarted { unit, worker, pid, build } => {
                self.parts.metrics.workers_started.add(1);
                self.processes.unit_started(unit, worker, pid, build);
            }
            WorkerEvent::ProcessEnded { unit, worker, admitted, end } => {
                self.on_process_ended(unit, worker, admitted, end)
            }
            WorkerEvent::UnitWaits { unit, why } => self.on_unit_waits(unit, why),
            WorkerEvent::UnitStopped { unit, why } => {
                _ = self.processes.units.get_mut(&unit).map(|unit| unit.why = why)
            }
            WorkerEvent::OtherProtocol { unit, why } => {
                self.deployments.broadcast(&[RolloutEvent::OtherProtocol(unit, why)])
            }
            WorkerEvent::UnitEnded { unit } => self.on_unit_ended(unit),
            WorkerEvent::NotWelcomed { process } => self.on_closed(process, None),
        }
    }

    fn on_control(&mut self, process: WorkerId, body: &[u8]) {
        let access = self.remote_clients.access(process);
        let permitted = |message| access.check(Access::for_message(&message)).map(|()| message);
        match decode(body).map_err(|error| error.to_string()).and_then(permitted) {
            Ok(message) => self.on_message(process, message),
            Err(error) => {
                warn!(%process, %error, "link closed");
                self.parts.router.detach(process);
            }
        }
    }

    fn on_message(&mut self, process: WorkerId, message: ToAgent) {
        match message {
            ToAgent::Create { request, spec } => {
                if let Some(client) = self.processes.clients.get_mut(&process) {
                    client.has_children |= !spec.parent.is_none();
                }
                let reply = creation_reply::reply_to(self.parts.router.clone(), self.events.clone(), process, request);
                self.create(spec, reply);
            }
            ToAgent::Find { request, name } => NameLookups::of(self).find(process, request, &name),
            ToAgent::Lease { request } => self.processes.lease_block(&self.parts.router, process, request),
            ToAgent::Started { serial } => self.on_started(process, serial),
            ToAgent::Stopping { serial, failed } => self.on_stopping(process, serial, failed),
            ToAgent::Ended { serial, cause, not_found, told_to_stop } => {
                self.on_ended(process, serial, cause, ends::ActorEnding { not_found, told_to_stop });
            }
            ToAgent::ChildEnded { parent, child, cause } => self.child_exited(parent, child, cause),
            ToAgent::End { target, kill, sender, flow } => self.end_behind(sender, flow, &target, kill),
            ToAgent::Admin { request, json } => self.on_admin(process, request, &json),
            ToAgent::Upload { request, upload, bytes } => {
                Transfer { controller: self, process, request }.upload(upload, bytes)
            }
            ToAgent::ReadBackup { request, stream } => {
                Transfer { controller: self, process, request }.read_backup(stream)
            }
            ToAgent::Capabilities(capabilities) => self.on_capabilities(process, capabilities),
            ToAgent::Load { actors, waiting } => self.processes.load_reported(process, actors, waiting),
            ToAgent::Counts(counts) => self.processes.counts_reported(process, &counts),
            ToAgent::Listed { request, actors } => {
                self.listings.answered(request, process, self.processes.listed(process, actors))
            }
            ToAgent::ListenDeadLetters { listen } => self.dead_letters.listen(process, listen),
            ToAgent::DeadLetter(letter) => {
                let letter = DeadLetter { host: self.parts.config.name.clone(), ..letter.bounded() };
                self.dead_letters.publish(&self.processes.types.with_message_name(letter));
            }
            ToAgent::Listening => self.processes.log_serving(&self.listeners, process),
            ToAgent::WatchHosts => {
                self.watchers.add(process);
                self.notify_watchers();
            }
            ToAgent::AtRest { pause_at } => self.processes.paused(process, pause_at),
            ToAgent::Leaving => Supervisor::of(self).on_said_leaving(process),
            ToAgent::LoadState { request, name, epoch } => {
                StateRequests::of(self).load(StateLoad { process, request, name, epoch })
            }
            ToAgent::SaveState { request, save } => StateRequests::of(self).save(process, request, *save),
            ToAgent::Pages { request, pages } => StateRequests::of(self).pages(process, request, *pages),
            ToAgent::Shapes(shapes) => shapes.into_iter().for_each(|shape| self.shapes.keep(shape)),
            ToAgent::FindShape { fingerprint, from } => self.shapes.find(&self.effects, process, fingerprint, from),
            ToAgent::Movable { durable, stateless } => {
                self.processes.movable_reported(&self.parts.router, process, durable, stateless)
            }
            ToAgent::IdleTypes(types) => {
                _ = self.processes.workers.get_mut(&process).map(|worker| worker.idle_types = types)
            }
            ToAgent::Deactivated { serial } => Tiers::of(self).on_deactivated(process, serial),
            ToAgent::Reactivate { serial, id } => Tiers::of(self).on_reactivate(process, serial, id),
            ToAgent::ListedMovable { request, .. } => self.rebalancing.questions.answered(process, request, message),
            ToAgent::MoveDeclined { serial } => moves::Departures::of(self).on_move_declined(process, serial),
            ToAgent::Deleted { serial } => self.records.mark_deleted(process, serial),
            ToAgent::Unsaved(unsaved) => self.processes.unsaved_reported(process, unsaved),
            ToAgent::Described { request: deployments::GATE_REQUEST, description } => {
                self.on_described(process, description)
            }
            ToAgent::Described { request, .. } | ToAgent::TriedStates { request, .. } => {
                self.deployments.questions.answered(process, request, message)
            }
            ToAgent::Activity(json) => self.on_activity(process, &json),
            ToAgent::QueryAnswer { request, .. } => self.inspector.questions.answered(process, request, message),
            ToAgent::Subscribe { request, topic } => self.topics.subscribe(process, request, topic),
            ToAgent::Unsubscribe(topic) => self.topics.unsubscribe(process, &topic),
            ToAgent::Seal { request } => self.parts.router.seal(process, request),
            ToAgent::Stopped => self.processes.set_runs_system(process, false),
            ToAgent::Hello(_) => {}
            other => warn!(%process, ?other, "ignoring an unknown control message"),
        }
    }
}
