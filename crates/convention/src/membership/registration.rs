//! Registers this incarnation of the agent in the name directory.

use crate::{ProposeError, error::BootEnd, shared::ConventionCore};
use odeon_cluster::directory::{Answer, Denied};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// The delay between two attempts, for example to register with the name directory.
pub(crate) const RETRY: Duration = Duration::from_millis(200);

/// Registers this incarnation again after a recovery, in case the new group does not know it.
pub(crate) async fn register_again(shared: Arc<ConventionCore>) {
    tokio::select! {
        generation = register_incarnation(&shared) => tracing::debug!(?generation, "incarnation registered again"),
        () = shared.stop.cancelled() => {}
    }
}

/// Registers this incarnation. Returns its lease generation, or `None` if the cluster rejects it.
pub(crate) async fn register_incarnation(shared: &ConventionCore) -> Option<u64> {
    loop {
        match shared.proposals.propose(shared.start_at(shared.advertised_address())).await {
            Ok(Answer::Booted { generation }) => return Some(generation),
            Ok(answer) => tracing::warn!(?answer, "unexpected reply to this agent's registration"),
            Err(ProposeError::Denied(denied)) => {
                tracing::error!(%denied, "the cluster rejected this agent");
                shared.over.send_replace(Some(match denied {
                    Denied::BootOver { .. } => BootEnd::BootOver,
                    _ => BootEnd::NotMember,
                }));
                return None;
            }
            Err(error) => tracing::info!(why = %error, "waiting for the cluster's leader"),
        }
        sleep(RETRY).await;
    }
}
