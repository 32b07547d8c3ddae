//! Keeps checking whether a join address leads to another cluster, for example because two hosts had `--bootstrap`.

use super::resolve;
use crate::shared::ConventionCore;
use odeon_protocol::{Backoff, ConventionId, NodeId};
use odeon_transport::quic::DialError;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

const INTERVAL_FIRST: Duration = Duration::from_secs(2);
const INTERVAL_MAX: Duration = Duration::from_secs(20);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn watch(shared: Arc<ConventionCore>, join_addresses: Vec<String>) {
    let mut backoff = Backoff::new(INTERVAL_FIRST, INTERVAL_MAX);
    loop {
        sleep(backoff.next_delay()).await;
        let mut found = Vec::new();
        for address in &join_addresses {
            found.extend(other_cluster_at(&shared, address).await.map(|cluster| (address.clone(), cluster)));
        }
        let known = std::mem::replace(&mut *shared.other_clusters.lock(), found.clone());
        for (address, cluster) in found.iter().filter(|other| !known.contains(other)) {
            tracing::error!(%address, %cluster, "two separate clusters were formed, or a join address is wrong. See `odeon status`");
        }
    }
}

async fn other_cluster_at(shared: &ConventionCore, join_address: &str) -> Option<ConventionId> {
    for address in resolve(join_address).await.ok()? {
        // The peer presents its certificate first, regardless of the node id that was dialled.
        let reached = shared.peers.endpoint.knock(address, NodeId(0), HANDSHAKE_TIMEOUT).await;
        if let Ok(Err(DialError::OtherConvention { has, .. })) = reached {
            return Some(has);
        }
    }
    None
}
