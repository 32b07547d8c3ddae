//! Reacts to changes of the name directory, the lease and other hosts.

mod directory;
mod incarnations;
mod scan;

use super::{Controller, Records, Supervisor};
use incarnations::Incarnations;
use odeon_cluster::lease::TIMING;
use odeon_convention::{BootEnd, ConventionHandle, Lease};
use odeon_protocol::{Boot, NodeId, Time, WorkerId, control::FromAgent};
use odeon_router::RouterHandle;
use scan::NameScan;
use std::{future::pending, time::Duration};
use tokio::{sync::watch, time};
use tracing::{error, info};

/// Changes of the name directory are collected for this long and then processed together.
const GATHER: Duration = Duration::from_millis(20);
/// The time allowed for reading the pause reports that workers sent before the lease expired, even if this agent was stalled.
const PAUSE_REPORT_WAIT: Duration = Duration::from_millis(20);
/// Replaces `PAUSE_REPORT_WAIT` if other hosts may already hold the names, because the machine and its workers may have been suspended.
const LATE_PAUSE_REPORT_WAIT: Duration = Duration::from_millis(400);

/// What the controller watches.
pub(super) struct Watched {
    receivers: Option<Receivers>,
    pub(super) scan: NameScan,
    incarnations: Incarnations,
    /// Whether this host has lost its names and is still stopping their actors.
    pub(super) names_are_lost: bool,
    /// Why this incarnation has to end.
    pub(super) over: Option<BootEnd>,
}

/// See [`Receivers::next`].
pub(super) struct Receivers {
    directory: watch::Receiver<u64>,
    lease: watch::Receiver<Lease>,
    over: watch::Receiver<Option<BootEnd>>,
    hosts: watch::Receiver<u64>,
    /// The last lease that was reported. None may be skipped, because the workers' pause reports are compared with it.
    reported: Lease,
    /// The lease whose expiry was reported.
    ended: Option<Lease>,
}

/// A change that the controller reacts to.
pub(super) enum WatchedChange {
    Directory,
    /// It is time to kill the workers whose named actors have not paused.
    LeaseEnded(Lease),
    /// The lease was renewed, or `lost` to other hosts.
    Lease {
        now: Lease,
        lost: bool,
    },
    Over(BootEnd),
    /// The capabilities or actor types of hosts have changed.
    Hosts,
}

impl Watched {
    pub(super) fn new(convention: &ConventionHandle) -> Self {
        let mut lease = convention.lease();
        let reported = *lease.borrow_and_update();
        let directory = convention.changes();
        let over = convention.over();
        let hosts = convention.host_changes();
        let receivers = Receivers { directory, lease, over, hosts, reported, ended: None };
        Self {
            receivers: Some(receivers),
            scan: NameScan::default(),
            incarnations: Incarnations::default(),
            names_are_lost: false,
            over: None,
        }
    }

    /// Returns whether this incarnation of another agent is known to be permanently dead.
    pub(super) fn is_dead(&self, node: NodeId, boot: Boot) -> bool {
        self.incarnations.is_dead(node, boot)
    }

    /// Notifies the cluster layer once no actor runs under a name of the lost lease.
    pub(super) fn report_names_stopped(&mut self, records: &Records, convention: &ConventionHandle) {
        if self.names_are_lost && records.named().next().is_none() {
            self.names_are_lost = false;
            info!("all named actors of the lost lease have stopped");
            convention.rested();
        }
    }

    pub(super) fn take_receivers(&mut self) -> Receivers {
        // Taken once, by the loop.
        self.receivers.take().expect("the controller loop runs only once")
    }
}

/// Returns whether no leader has renewed this host's lease recently.
pub(crate) fn is_alone(convention: &ConventionHandle) -> bool {
    let lease = *convention.lease().borrow();
    lease.lost || lease.pause_at <= odeon_sys::clock::now()
}

/// Tells a worker until when its named actors may run.
pub(super) fn tell_lease(router: &RouterHandle, worker: WorkerId, lease: Lease) {
    // Before the first lease they may not run at all.
    let message = FromAgent::Lease { pause_at: lease.pause_at, kill_at: lease.kill_at };
    router.control(worker, &message);
}

impl Receivers {
    /// Waits for the next change. This method is cancel safe.
    pub(super) async fn next(&mut self) -> WatchedChange {
        loop {
            let reported = self.reported;
            let ends = async {
                if reported.kill_at == Time::ZERO || self.ended == Some(reported) {
                    return pending().await;
                }
                let left = reported.kill_at.since(odeon_sys::clock::now());
                time::sleep(left).await;
            };
            tokio::select! {
                Ok(()) = self.directory.changed() => return WatchedChange::Directory,
                Ok(()) = self.hosts.changed() => return WatchedChange::Hosts,
                Ok(()) = self.lease.changed() => {
                    self.reported = *self.lease.borrow_and_update();
                    // A second loss may follow before the recovery from the first was observed. The generation distinguishes them.
                    let known = reported.lost && reported.generation == self.reported.generation;
                    return WatchedChange::Lease { now: self.reported, lost: self.reported.lost && !known };
                }
                Ok(()) = self.over.changed() => {
                    if let Some(over) = *self.over.borrow_and_update() {
                        return WatchedChange::Over(over);
                    }
                }
                () = ends => {
                    self.ended = Some(reported);
                    return WatchedChange::LeaseEnded(reported);
                }
                else => return pending().await,
            }
        }
    }
}

impl Controller {
    pub(super) fn on_change(&mut self, change: WatchedChange) {
        match change {
            WatchedChange::Directory => {
                if self.watched.scan.schedule() {
                    self.effects.later(GATHER, Self::compare_with_directory);
                }
            }
            WatchedChange::Hosts => {
                self.retry_waiting_creations();
                self.notify_watchers();
            }
            WatchedChange::Lease { now, lost } => {
                if now.pause_at != Time::ZERO {
                    self.parts.router.names_until(now.pause_at);
                    self.processes.workers.keys().for_each(|worker| tell_lease(&self.parts.router, *worker, now));
                }
                if lost {
                    self.watched.names_are_lost = true;
                    self.end_named();
                    self.watched.report_names_stopped(&self.records, &self.parts.convention);
                }
            }
            WatchedChange::LeaseEnded(lease) => {
                // The workers' timers do not advance while the machine is suspended. Resending the lease makes them check it immediately.
                self.processes.workers.keys().for_each(|worker| tell_lease(&self.parts.router, *worker, lease));
                let is_late = odeon_sys::clock::now().since(lease.kill_at) > TIMING.regrant - TIMING.kill;
                self.effects.later(
                    if is_late { LATE_PAUSE_REPORT_WAIT } else { PAUSE_REPORT_WAIT },
                    move |controller| {
                        if controller.parts.convention.lease().borrow().pause_at == lease.pause_at {
                            let named = controller.records.workers_with_names();
                            Supervisor::of(controller).kill_unpaused(named, lease.pause_at);
                        }
                    },
                );
            }
            WatchedChange::Over(over) => {
                let why = match over {
                    BootEnd::BootOver => "the cluster declared this agent dead because it was unreachable for too long",
                    BootEnd::Failed => "a component of the agent has failed",
                    BootEnd::Superseded => "the cluster's name directory was recovered without this host",
                    BootEnd::OldCopy | BootEnd::VoterIsOldCopy => "the only voter has an old copy of its data",
                    BootEnd::Forked => "this host has changes that the running voters have lost",
                    _ => "this host is no longer a member of its cluster",
                };
                error!("stopping the agent: {why}");
                self.watched.over = Some(over);
                if over == BootEnd::BootOver {
                    // Kill them, because they cannot stop gracefully while they are paused without a lease.
                    self.end_named();
                }
                self.parts.stop.cancel();
            }
        }
    }
}
