//! Moves a host's replica to other hosts before that host leaves or is evicted.
//!
//! The host stays a full member until the move has finished, so an interruption at any point loses nothing.

use super::StateKeeper;
use crate::{observe, progress::Progress};
use odeon_cluster::{
    Liveness,
    directory::{Command, Role},
    states::{ReplicaCommand, ReplicaView, StoreHealth},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId, Reason,
    control::Refusal,
    planted::{self, Fault},
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// An obstacle has to last this long before the handover is refused, because a host may be restarting.
const OBSTACLE_LASTS: Duration = Duration::from_secs(3);
/// The handover fails if no replica has changed for this long.
const STALLED_AFTER: Duration = Duration::from_secs(60);

impl StateKeeper {
    /// Returns when the store no longer depends on the host. If the host then stays after all, call [`Self::cancel_handover`].
    pub async fn hand_over(&self, node: NodeId, progress: &Progress) -> Result<(), Refusal> {
        if !self.has_replicas() || planted::is(Fault::LeaveWithoutHandover) {
            return Ok(());
        }
        let handed_over = self.wait_for_handover(node, progress).await;
        if handed_over.is_err() {
            self.cancel_handover(node).await;
        }
        handed_over
    }

    /// Lets the host keep a replica again.
    pub async fn cancel_handover(&self, node: NodeId) {
        if self.convention.directory(|directory| directory.is_retiring(node)) {
            // If this fails, the request expires when this agent stops.
            _ = self.convention.propose(Command::Replicas(ReplicaCommand::Retire { node, by: None })).await;
        }
    }

    async fn wait_for_handover(&self, node: NodeId, progress: &Progress) -> Result<(), Refusal> {
        let convention = &self.convention;
        let refuse = |why: &str| {
            let host = convention.host_name(node);
            let text = format!(
                "without {host}, the states of durable actors would be unavailable, because {why}, or use --force"
            );
            Refusal { reason: Reason::NoQuorum, text }
        };
        let mut was_clear = Instant::now();
        let mut changed = Instant::now();
        let mut last = String::new();
        loop {
            let is_member = convention.directory(|directory| directory.hosts().any(|host| host.node == node));
            let is_retiring = !is_member || convention.directory(|directory| directory.is_retiring(node));
            let (view, health) = observe::health(convention).await;
            match obstacle(convention, &view, &health, node) {
                // Waiting would not help, and this host is not what the store depends on.
                Some(_) if is_retiring && !view.has(node) || !is_member || is_empty(&view, &health, node) => {
                    return Ok(());
                }
                Some(why) if view.has(node) && was_clear.elapsed() >= OBSTACLE_LASTS => return Err(refuse(why)),
                Some(_) if view.has(node) => {}
                None if is_retiring && is_settled(&view, &health, node) => return Ok(()),
                None if is_retiring => was_clear = Instant::now(),
                // A host without a replica has to retire too, because the leader may be about to give it one.
                _ => {
                    let by = Some((convention.me(), convention.boot()));
                    convention.propose(Command::Replicas(ReplicaCommand::Retire { node, by })).await?;
                    was_clear = Instant::now();
                }
            }
            let text = describe(convention, &view, &health);
            if text != last {
                progress.set(text.clone());
                changed = Instant::now();
                last = text;
            } else if changed.elapsed() >= STALLED_AFTER {
                return if view.has(node) {
                    Err(refuse(&format!("the move is stalled ({last}). Run `odeon doctor`")))
                } else {
                    Ok(())
                };
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns why the replica cannot be moved now, with advice.
fn obstacle(
    convention: &ConventionHandle,
    view: &ReplicaView,
    health: &StoreHealth,
    node: NodeId,
) -> Option<&'static str> {
    if !health.has_sources {
        return Some(
            "too few complete replicas are up. Start the hosts that `odeon status` shows as down, accept one replica with \
             `odeon state adopt HOST`",
        );
    }
    let others: Vec<NodeId> = convention.directory(|directory| {
        let others = directory.hosts().filter(|host| host.role == Role::Voter && host.node != node);
        others.map(|host| host.node).filter(|other| !directory.is_retiring(*other)).collect()
    });
    let is_up = |other: &NodeId| match health.replicas.iter().find(|replica| replica.node == *other) {
        Some(replica) => replica.report.as_ref().is_some_and(|report| report.fault.is_none()),
        None => !view.has(*other) && (*other == convention.me() || convention.liveness(*other) == Liveness::Up),
    };
    (!others.iter().any(is_up)).then_some("no other host with a voter token can store them. Add such a host")
}

/// Returns whether the host is the only replica and has no states.
fn is_empty(view: &ReplicaView, health: &StoreHealth, node: NodeId) -> bool {
    let is_empty = |replica: &odeon_cluster::states::ReplicaHealth| {
        replica.is_complete && replica.report.as_ref().is_some_and(|report| report.states == 0)
    };
    view.members() == [node] && health.replicas.iter().all(is_empty)
}

/// Returns whether the move is over, and every replica that can catch up has done so.
fn is_settled(view: &ReplicaView, health: &StoreHealth, node: NodeId) -> bool {
    let is_done = |replica: &odeon_cluster::states::ReplicaHealth| {
        replica.is_healthy() || replica.report.as_ref().is_none_or(|report| report.fault.is_some())
    };
    !view.has(node) && view.copies.next.is_empty() && health.replicas.iter().all(is_done)
}

fn describe(convention: &ConventionHandle, view: &ReplicaView, health: &StoreHealth) -> String {
    let reports = || health.replicas.iter().filter_map(|replica| Some((replica, replica.report.as_ref()?)));
    let total = reports().map(|(_, report)| report.states).max().unwrap_or(0);
    let target = if view.copies.next.is_empty() { &view.copies.now } else { &view.copies.next };
    let filling = reports().filter(|(replica, _)| target.contains(&replica.node) && !replica.is_healthy());
    let filling: Vec<_> = filling
        .map(|(replica, report)| {
            // Only the size grows while the pages of tables are copied.
            let host = convention.host_name(replica.node);
            let megabytes = report.bytes / 1_000_000;
            format!("{host} has {} of {total} states ({megabytes} MB)", report.states)
        })
        .collect();
    match filling.is_empty() {
        true => "waiting for the state replicas to move".to_owned(),
        false => format!("moving the state replicas: {}", filling.join(", ")),
    }
}
