//! Admits and lists workers and clients, and handles their loss.

mod admission;
mod counts;
mod hello;
mod listings;
mod lists;
mod loss;
mod offers;
mod orders;
mod rows;
mod supervisor;
mod table;
#[cfg(test)]
pub(super) mod testing;
mod tiers;
mod units;
mod unsaved;

use super::deployments::{Description, Service};
use crate::workers::{Build, UnitOrder, WorkerLaunch};
use counts::ReportedCounts;
pub(super) use hello::Admission;
pub(super) use listings::ActorListings;
use odeon_cluster::rollout::{CrashLog, WorkerSchema};
use odeon_protocol::{
    ExitCause, Serial, Time, WorkerId,
    activity::Discard,
    control::{Hello, TypeInfo, Value},
    state::UnsavedStates,
};
pub(super) use offers::with_remedy;
use std::{sync::Arc, time::Duration};
pub(super) use supervisor::Supervisor;
pub(super) use table::ProcessTable;
use tokio::sync::mpsc;

/// Workers that do not list their actors within this time are left out of the list.
const LIST_WAIT: Duration = Duration::from_secs(2);
/// Stands for the unit of the workers that have none, because they live in the agent's own process or are attached.
const NO_UNIT: u32 = 0;
/// Actors whose names are lost must exit within this time, or their workers are killed.
const END_WAIT: Duration = Duration::from_secs(1);
/// The time allowed for reading the rest of an exited process's link.
const LINK_WAIT: Duration = Duration::from_secs(2);

/// A worker executable that is kept running.
#[derive(Debug)]
pub(super) struct WorkerUnit {
    pub(super) launch: WorkerLaunch,
    /// The first unit of its worker, which is this one unless it was started as a sibling.
    pub(super) first: u32,
    pub(super) service: Service,
    /// Its types in detail, once a review has asked for them.
    pub(super) schema: Option<Arc<WorkerSchema>>,
    pub(super) crashes: CrashLog,
    pub(super) orders: mpsc::Sender<UnitOrder>,
    pub(super) worker: Option<WorkerId>,
    pub(super) pid: u32,
    pub(super) starts: u32,
    /// The build of its process.
    pub(super) build: Build,
    pub(super) state: UnitState,
    /// Why its last process exited or was not admitted.
    pub(super) why: Option<String>,
    /// The last such cause. It stays while the next process runs.
    pub(super) last_crash: String,
    /// A warning that lists the types whose new actors are started by a newer build.
    pub(super) outdated: Option<String>,
    /// The types of its last worker. Cleared if a later worker fails to start.
    pub(super) types: Vec<String>,
    /// It runs one actor in a process of its own.
    pub(super) dedicated: bool,
}

/// The lifecycle state of a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnitState {
    Starting,
    Running,
    Waiting,
    Stopping,
}

impl UnitState {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Waiting => "waiting",
            Self::Stopping => "stopping",
        }
    }
}

impl WorkerUnit {
    /// Whether its worker takes the new actors of its types.
    pub(super) fn is_offered(&self) -> bool {
        !self.dedicated && self.service == Service::Offered
    }

    /// Returns whether a worker that runs the type will register again without manual intervention.
    pub(super) fn brings(&self, type_name: &str) -> bool {
        self.is_offered() && self.state != UnitState::Stopping && self.types.iter().any(|known| known == type_name)
    }
}

/// An admitted worker process.
#[derive(Debug)]
pub(super) struct WorkerProcess {
    pub(super) name: String,
    pub(super) unit: u32,
    pub(super) pid: u32,
    pub(super) types: Vec<TypeInfo>,
    /// The types that are durable. `stateless` lists those that have no state.
    pub(super) durable: Vec<String>,
    pub(super) stateless: Vec<String>,
    /// The durable types that set `idle`.
    pub(super) idle_types: Vec<String>,
    /// The number of its deactivated actors. They are not included in `actors`.
    pub(super) deactivated: u64,
    pub(super) unsaved: Vec<UnsavedStates>,
    pub(super) description: Description,
    /// The actors that an operator allows to lose their unsaved changes.
    pub(super) discard: Discard,
    pub(super) capabilities: Vec<(String, Value)>,
    pub(super) actors: u64,
    pub(super) waiting: u64,
    /// Its latest message counts.
    pub(super) reported_counts: ReportedCounts,
    /// The number of actors in its latest report.
    reported: u64,
    /// The next serial for actors placed here.
    next: Serial,
    /// The last serial of the current block.
    last: Serial,
    admitted: bool,
    /// Whether it waits for the order to serve.
    is_staged: bool,
    pub(super) dedicated: bool,
    /// Whether it has connected through the agent's socket, as a Thespian system does. The agent cannot restart or kill it.
    pub(super) is_attached: bool,
    /// The expiry of the lease since which its named actors have been paused.
    paused_since: Option<Time>,
    /// Whether its link has closed.
    closed: bool,
    /// The exit cause, once its process has exited.
    ended: Option<ExitCause>,
    pub(super) stopping: bool,
}

/// A client.
#[derive(Debug)]
pub(super) struct ClientProcess {
    name: String,
    pid: u32,
    /// Its latest message counts.
    reported_counts: ReportedCounts,
    /// Whether its actors have created children.
    pub(super) has_children: bool,
    /// Whether it runs a system, which can have inboxes, and has not stopped that system and reported its final counts.
    pub(super) runs_system: bool,
}

impl ClientProcess {
    /// Returns whether other processes may still wait for it to settle their messages.
    pub(super) const fn may_have_senders(&self) -> bool {
        self.runs_system || self.reported_counts.has_received()
    }
}

impl WorkerProcess {
    fn new(hello: &Hello, unit: u32, pid: u32, dedicated: bool, placed_block: u64) -> Self {
        let mut worker = Self {
            name: hello.name.clone(),
            unit,
            pid,
            types: hello.types.clone(),
            durable: Vec::new(),
            stateless: Vec::new(),
            idle_types: Vec::new(),
            deactivated: 0,
            unsaved: Vec::new(),
            description: Description::Unknown,
            discard: Discard::Nothing,
            capabilities: hello.capabilities.clone(),
            actors: 0,
            waiting: 0,
            reported_counts: ReportedCounts::default(),
            reported: 0,
            next: Serial(0),
            last: Serial(0),
            admitted: false,
            is_staged: false,
            dedicated,
            is_attached: false,
            paused_since: None,
            closed: false,
            ended: None,
            stopping: false,
        };
        worker.take_block(placed_block);
        worker
    }

    fn take_block(&mut self, block: u64) {
        let first = Serial::first_of(block);
        self.next = first;
        self.last = Serial(first.0 + Serial::BLOCK - 1);
    }

    fn is_block_used_up(&self) -> bool {
        self.next > self.last
    }

    /// Returns whether the type is durable or stateless, so that its actors lose nothing by a move.
    pub(super) fn keeps_or_has_no_state(&self, type_name: &str) -> bool {
        self.durable.iter().chain(&self.stateless).any(|known| known == type_name)
    }

    /// Returns whether it was admitted.
    pub(super) fn is_admitted(&self) -> bool {
        self.admitted
    }

    /// Whether actors may be placed in it.
    pub(super) fn takes_actors(&self) -> bool {
        self.admitted && !self.closed && !self.stopping && self.ended.is_none()
    }
}
