//! Keeps a single voter that was started from an old copy of its data directory from overwriting its standby.
//!
//! - **LN-1.** A single voter asks its standbys and replicas before its first election, and stops if one of them has applied more than it
//!   has logged.
//! - **LN-2.** A standby takes nothing from a single voter before it has compared their histories, and stops if the voter's is older.
//!
//! [`History`] explains the comparison.

use crate::{
    error::BootEnd,
    raft::group::RaftGroup,
    shared::ConventionCore,
    wire::{ConventionReply, Request},
};
use odeon_cluster::directory::{History, Lineage, Member, Standing};
use odeon_protocol::{Boot, NodeId};
use openraft::rt::WatchReceiver;
use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// A standby that is down delays the start of a single voter by this long.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// A voter that has just started gets this long to apply its log before it answers.
const APPLY_TIMEOUT: Duration = Duration::from_millis(300);
/// A comparison expires, because a snapshot of a virtual machine that includes its memory continues under the same boot.
const COMPARISON_EXPIRES: Duration = Duration::from_secs(2);

/// See the module documentation.
#[derive(Debug, Default)]
pub(crate) struct LineageCheck {
    may_stand: AtomicBool,
    /// The voter whose history was last found to continue this host's.
    compared: Mutex<Option<(NodeId, Boot, Instant)>>,
}

impl LineageCheck {
    /// Returns whether this agent may stand for election.
    pub(crate) fn may_stand(&self) -> bool {
        self.may_stand.load(Ordering::Relaxed)
    }

    /// Enables elections, or ends the agent (LN-1).
    pub(crate) async fn check_standbys(&self, shared: &ConventionCore) {
        let Some(group) = &shared.group else { return };
        let read = group.raft.with_raft_state(|state| state.membership_state.effective().membership().clone());
        let Ok(membership) = read.await else { return };
        if membership.voter_ids().eq([shared.me.0]) {
            // A host can get its state replica before it becomes a standby, and the copy may be from that moment.
            let replicas = group.machine.read().directory.replicas().members();
            let others: BTreeSet<NodeId> = membership.non_write_voter_ids().map(NodeId).chain(replicas).collect();
            for standby in others.into_iter().filter(|other| *other != shared.me) {
                let Some(theirs) = ask(shared, standby, standby).await else { continue };
                if history(group, standby).since(theirs) == Lineage::RolledBack {
                    let standby = shared.copies.read(|directory| Some(directory.member(standby)?.name.clone()));
                    tracing::error!(standby, "this host's standby has a newer name directory");
                    shared.over.send_replace(Some(BootEnd::OldCopy));
                    return;
                }
            }
        }
        self.may_stand.store(true, Ordering::Relaxed);
        group.raft.runtime_config().elect(true);
    }

    /// Returns whether this agent may take log entries or directory changes from the host now (LN-2).
    pub(crate) async fn may_follow(&self, shared: &ConventionCore, voter: NodeId) -> bool {
        let Some(group) = shared.group.as_ref().filter(|group| group.machine.read().is_only_voter(voter)) else {
            return true;
        };
        let own = history(group, shared.me);
        // Without a watermark, this host has acknowledged no save, so it has nothing to protect.
        if own.watermark.is_none() {
            return true;
        }
        let boot = shared.peers.connected_to(voter).map(|control| control.connection().peer().boot);
        let is_fresh = |(node, of, when): (NodeId, Boot, Instant)| {
            (node, Some(of)) == (voter, boot) && when.elapsed() < COMPARISON_EXPIRES
        };
        if self.compared.lock().is_some_and(is_fresh) {
            return true;
        }
        let Some(theirs) = ask(shared, voter, shared.me).await else { return false };
        match theirs.since(own) {
            Lineage::Continues => *self.compared.lock() = boot.map(|boot| (voter, boot, Instant::now())),
            // The voter may need this host's acknowledgement before it can apply anything.
            Lineage::Unknown => {}
            Lineage::RolledBack => {
                shared.over.send_replace(Some(BootEnd::VoterIsOldCopy));
                return false;
            }
        }
        true
    }
}

/// Answers [`Request::History`].
pub(crate) async fn answer(shared: &ConventionCore, standby: NodeId) -> ConventionReply {
    let Some(group) = &shared.group else { return ConventionReply::Refused("this agent has no Raft log".into()) };
    if standby != shared.me {
        let logged = group.log.last_index();
        let mut metrics = group.raft.metrics();
        let applied = metrics.wait_until(|now| now.last_applied.is_some_and(|entry| entry.index >= logged));
        _ = timeout(APPLY_TIMEOUT, applied).await.map(drop);
    }
    let history = history(group, standby);
    // An eviction drops the host's watermark, so the host would take this voter for an old copy. This is checked after the history was
    // read, because the eviction may be applied in between.
    let is_evicted = |member: &Member| member.standing == Standing::Evicted;
    if standby != shared.me && group.machine.read().directory.member(standby).is_some_and(is_evicted) {
        return ConventionReply::Refused("this host was evicted from the cluster".into());
    }
    ConventionReply::History(history)
}

async fn ask(shared: &ConventionCore, host: NodeId, standby: NodeId) -> Option<History> {
    match shared.peers.ask(host, Request::History { standby }, ASK_TIMEOUT).await {
        Ok(ConventionReply::History(history)) => Some(history),
        _ => None,
    }
}

pub(crate) fn history(group: &RaftGroup, standby: NodeId) -> History {
    let logged = group.log.last_index();
    let machine = group.machine.read();
    let applied = machine.applied().map_or(0, |entry| entry.index);
    machine.directory.history(logged.max(applied), applied, standby)
}
