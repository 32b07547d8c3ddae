//! Keeps checking whether a join address leads to another cluster, for example because two hosts had `--bootstrap`. It also checks
//! the secret file, whose loss would otherwise be noticed only when a host has to be replaced.

use super::resolve;
use crate::{ConventionConfig, files::secret_in, shared::ConventionCore};
use odeon_protocol::{Backoff, ConventionId, NodeId};
use odeon_sys::task::run_blocking;
use odeon_transport::quic::DialError;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

const INTERVAL_FIRST: Duration = Duration::from_secs(2);
const INTERVAL_MAX: Duration = Duration::from_secs(20);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn watch(shared: Arc<ConventionCore>, config: ConventionConfig) {
    let mut backoff = Backoff::new(INTERVAL_FIRST, INTERVAL_MAX);
    loop {
        if let Some(file) = config.secret_file.clone() {
            let fault = run_blocking(move || secret_in(&file).err()).await.flatten().map(|error| error.to_string());
            let known = std::mem::replace(&mut *shared.secret_fault.lock(), fault.clone());
            fault.filter(|_| known.is_none()).inspect(|why| tracing::error!("{why}"));
        }
        sleep(backoff.next_delay()).await;
        let mut found = Vec::new();
        for address in &config.join {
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
