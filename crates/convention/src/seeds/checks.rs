//! Keeps checking whether a join address leads to another cluster, for example because two hosts had `--bootstrap`. It notifies that
//! cluster, because seeds that have all lost their data cannot notice it by themselves. It also checks the secret file, whose loss would
//! otherwise be noticed only when a host has to be replaced.

use super::{SeedRequest, resolve};
use crate::{ConventionConfig, files::secret_in, shared::ConventionCore};
use odeon_protocol::{Backoff, ConventionId, NodeId, control::encode};
use odeon_sys::task::run_blocking;
use odeon_transport::{
    quic::DialError,
    seed::{self, ClusterSecret},
};
use std::{mem, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::time::sleep;

const INTERVAL_FIRST: Duration = Duration::from_secs(2);
const INTERVAL_MAX: Duration = Duration::from_secs(20);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

async fn read_secret(shared: &ConventionCore, file: Option<PathBuf>) -> Option<ClusterSecret> {
    let file = file?;
    let secret = run_blocking(move || secret_in(&file).map_err(|error| error.to_string())).await?;
    let known = mem::replace(&mut *shared.seed_checks.secret_fault.lock(), secret.as_ref().err().cloned());
    if let (Err(why), None) = (&secret, known) {
        tracing::error!("{why}");
    }
    secret.ok()
}

pub(crate) async fn watch(shared: Arc<ConventionCore>, config: ConventionConfig) {
    let mut backoff = Backoff::new(INTERVAL_FIRST, INTERVAL_MAX);
    let notification = encode(&SeedRequest::OtherCluster { host: config.name.clone(), cluster: shared.convention });
    loop {
        let secret = read_secret(&shared, config.secret_file.clone()).await;
        sleep(backoff.next_delay()).await;
        let mut found = Vec::new();
        for join_address in &config.join {
            let Some((address, cluster)) = other_cluster_at(&shared, join_address).await else { continue };
            found.push((join_address.clone(), cluster));
            if let Some(secret) = &secret {
                // An unrelated cluster has another secret, and refuses this.
                _ = seed::ask(address, secret, &notification).await;
            }
        }
        let known = mem::replace(&mut *shared.seed_checks.other_clusters.lock(), found.clone());
        for (address, cluster) in found.iter().filter(|other| !known.contains(other)) {
            tracing::error!(%address, %cluster, "two separate clusters were formed, or a join address is wrong. See `odeon status`");
        }
    }
}

async fn other_cluster_at(shared: &ConventionCore, join_address: &str) -> Option<(SocketAddr, ConventionId)> {
    for address in resolve(join_address).await.ok()? {
        // The peer presents its certificate first, regardless of the node id that was dialled.
        let reached = shared.peers.endpoint.knock(address, NodeId(0), HANDSHAKE_TIMEOUT).await;
        if let Ok(Err(DialError::OtherConvention { has, .. })) = reached {
            return Some((address, has));
        }
    }
    None
}
