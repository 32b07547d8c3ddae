//! Handles contact with an agent that belongs to a later recovery of the name directory.
//!
//! - **RC-1.** A host whose Raft log predates the recovery never votes, leads or follows again. It reports this, persists it and exits.
//! - **RC-2.** Every other agent follows the new group immediately. It keeps its incarnation, its links to other hosts and its anonymous
//!   actors. Names are granted by the new group.
//! - **RC-3.** Information about the log is accepted only from agents of the same recovery (see
//!   [`crate::peers::connections::PeerConnections::recovery`]). Only such agents connect to each other.

use crate::{error::BootEnd, shared::ConventionCore};
use odeon_transport::tls::Recovery;
use std::sync::Arc;

/// Follows a later recovery, whose proof has been verified, or ends this agent. May run on any thread, and writes to the data directory
/// once.
pub(crate) fn meet(shared: &Arc<ConventionCore>, later: Recovery) {
    if later.number <= shared.peers.recovery.number() || *shared.over.borrow() == Some(BootEnd::Superseded) {
        return;
    }
    let has_log = shared.group.as_ref().is_some_and(|group| !group.log.is_pristine());
    let kept = shared.data.update(|belonging| {
        let Some(belonging) = belonging else { return };
        belonging.superseded |= has_log;
        belonging.recovery = later.number;
        belonging.recovery_proof = later.proof.clone();
    });
    let is_kept = kept.is_ok();
    if let Err(error) = kept {
        tracing::error!(%error, "failed to record the name directory's recovery in the data directory");
    }
    if has_log {
        end(shared);
    } else if is_kept {
        follow(shared, later);
    }
}

fn end(shared: &ConventionCore) {
    tracing::error!("{}", crate::error::SUPERSEDED);
    shared.over.send_replace(Some(BootEnd::Superseded));
}

fn follow(shared: &Arc<ConventionCore>, later: Recovery) {
    let number = later.number;
    if !shared.peers.recovery.rise(later) {
        return;
    }
    tracing::info!(recovery = number, "the name directory was recovered; following the new voters");
    // The new group's terms may be lower than the previous ones.
    shared.leadership.forget();
    if shared.group.is_some() {
        // Raft messages on the existing connections would be refused from now on.
        shared.peers.close_controls("the name directory was recovered");
    }
    shared.leadership.search_requested.notify_one();
    // The new group may know only an earlier incarnation of this agent.
    shared.peers.spawn(super::registration::register_again(shared.clone()));
}
