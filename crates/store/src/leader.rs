//! While this agent leads, it moves the replicas to the hosts that [`ReplicaPlanner`] chooses, and begins purges.

use super::observe;
use odeon_cluster::{
    directory::{Command, Directory, Role},
    states::{Candidate, ReplicaCommand, ReplicaPlanner, purge},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::NodeId;
use odeon_sys::clock::{now, unix_now};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// The failure of one member of a pair stalls saves until the next check has noticed it.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(20);
const PURGE_CHECK_INTERVAL: Duration = Duration::from_secs(600);

pub(crate) async fn run(convention: &ConventionHandle) {
    let mut changes = convention.changes();
    let mut planner = ReplicaPlanner::default();
    let mut purge_checked = Instant::now();
    loop {
        changes.borrow_and_update();
        let view = convention.directory(Directory::replicas);
        if view.copies.number == 0 {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        }
        if let Some(voters) = convention.voters_if_leading() {
            if let Some(command) = plan(convention, &mut planner, &voters).await {
                propose(convention, command).await;
            } else if view.record.is_managed && purge_checked.elapsed() >= PURGE_CHECK_INTERVAL {
                purge_checked = Instant::now();
                let (view, health) = observe::health(convention).await;
                if let Some(command) = purge(&view, &health, unix_now()) {
                    propose(convention, Command::Replicas(command)).await;
                }
            }
        }
        // Most changes of the directory are about names.
        let changed = async {
            while changes.changed().await.is_ok() && convention.directory(Directory::replicas) == view {
                sleep(CHECK_INTERVAL_MIN).await;
            }
        };
        _ = timeout(CHECK_INTERVAL, changed).await;
        sleep(CHECK_INTERVAL_MIN).await;
    }
}

async fn plan(
    convention: &ConventionHandle,
    planner: &mut ReplicaPlanner,
    voters: &BTreeSet<NodeId>,
) -> Option<Command> {
    let (view, hosts): (_, Vec<NodeId>) = convention.directory(|directory| {
        let hosts = directory.hosts().filter(|host| host.role == Role::Voter && !directory.is_retiring(host.node));
        (directory.replicas(), hosts.map(|host| host.node).collect())
    });
    let candidate = |node| Candidate { node, votes: voters.contains(&node), is_up: convention.is_renewing(node) };
    let mut chosen = ReplicaPlanner::choose(&view, voters.len(), &hosts.into_iter().map(candidate).collect::<Vec<_>>());
    if let [first, second] = chosen[..] {
        let reports = observe::reports_until(convention, &chosen, |_| false).await;
        let is_writable = |node| reports.get(&node).is_some_and(|report| report.fault.is_none());
        chosen = planner.check_pair(&view, [first, second], is_writable, now());
    }
    ReplicaPlanner::command(&view, chosen).map(Command::Replicas)
}

async fn propose(convention: &ConventionHandle, command: Command) {
    let hosts = match &command {
        Command::KeepStates { on: to, .. } | Command::Replicas(ReplicaCommand::Move { to, .. }) => {
            Some(to.iter().map(|node| convention.host_name(*node)).collect::<Vec<_>>().join(", "))
        }
        _ => None,
    };
    match (convention.propose(command).await, hosts) {
        (Ok(_), Some(hosts)) => tracing::info!(hosts, "moving the state replicas"),
        (Ok(_), None) => tracing::info!("purging old tombstones from the state replicas"),
        (Err(error), _) => tracing::debug!(%error, "failed to change the state replicas"),
    }
}
