//! Evicts a dead host so that a new one can have its name, whether that host joins with a token or with the secret.

use crate::shared::ConventionCore;
use odeon_protocol::{NodeId, control::Refusal};
use std::time::Duration;
use tokio::time::timeout;

/// An eviction that takes longer continues, and the new host asks again.
const EVICTION_WAIT: Duration = Duration::from_secs(6);

/// Why the name is not free yet. The texts appear in the new host's log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NameNotFree {
    #[error("the agent is starting or stopping")]
    NotServing,
    #[error("the former host of this name is being evicted")]
    Evicting,
    #[error("the former host of this name cannot be evicted yet: {0}")]
    Refused(Refusal),
}

/// Evicts `former` if `odeon evict` accepts that without `--force`.
pub(crate) async fn evict(shared: &ConventionCore, former: NodeId, name: &str) -> Result<(), NameNotFree> {
    let evicted = shared.peers.service().and_then(|service| service.evict_replaced(former, name));
    let evicted = timeout(EVICTION_WAIT, evicted.ok_or(NameNotFree::NotServing)?).await;
    evicted.map_err(|_| NameNotFree::Evicting)?.map_err(NameNotFree::Refused)
}
