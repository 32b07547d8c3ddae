//! Backs up the name directory while the agent runs.

use crate::shared::ConventionCore;
use odeon_cluster::directory::Directory;
use odeon_protocol::{ConventionId, NodeId};
use odeon_sys::clock::unix_now;
use openraft::rt::WatchReceiver;
use serde::{Deserialize, Serialize};

/// The name directory with its secrets, and its position in the log. The name directory must remain the last field, because new fields are
/// appended to it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Backup {
    /// The cluster that it belongs to.
    pub convention: ConventionId,
    /// Seconds since 1970.
    pub taken: u64,
    /// The host that wrote it.
    pub host: String,
    /// The number of the cluster's last recovery, or 0.
    pub recovery: u64,
    /// The Raft term at that time.
    pub term: u64,
    /// The index of the last entry that was applied.
    pub index: u64,
    /// The voters and standbys, which are the hosts that have a log.
    pub nodes: Vec<NodeId>,
    /// The trusted root certificates, in DER.
    pub roots: Vec<Vec<u8>>,
    /// The name directory, including its secrets.
    pub directory: Directory,
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup")
            .field("convention", &self.convention)
            .field("index", &self.index)
            .finish_non_exhaustive()
    }
}

impl Backup {
    /// Returns the number of global names in the backup.
    #[must_use]
    pub fn names(&self) -> usize {
        self.directory.names().len()
    }

    /// Returns the number of member hosts in the backup.
    #[must_use]
    pub fn hosts(&self) -> usize {
        self.directory.hosts().count()
    }
}

/// The error when this host cannot take a backup because it is neither a voter nor a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this host is not currently a voter or a standby, so it cannot back up the name directory. Run the backup on a voter. `odeon \
     hosts` lists the voters"
)]
pub struct NoBackup;

/// Returns a consistent snapshot of this host's name directory, and whether it is known to be at most 2 s old.
pub(crate) async fn take(shared: &ConventionCore) -> Result<(Backup, bool), NoBackup> {
    let group = shared.group.as_ref().ok_or(NoBackup)?;
    let fresh =
        if shared.leadership.leads() { shared.leadership.confirm().await.is_ok() } else { shared.leadership.is_fed() };
    let (term, nodes) = {
        let metrics = group.raft.metrics();
        let now = metrics.borrow_watched();
        let nodes: Vec<_> = now.membership_config.nodes().map(|(node, _)| NodeId(*node)).collect();
        (now.current_term, nodes)
    };
    // A former standby may still find itself in its own log, which no longer grows.
    let is_standby = nodes.contains(&shared.me) && (fresh || !shared.is_led());
    if !is_standby && !shared.leadership.voters().contains(&shared.me) {
        return Err(NoBackup);
    }
    let (directory, index) = {
        let machine = group.machine.read();
        (machine.directory.clone(), machine.applied().map_or(0, |applied| applied.index))
    };
    // A host that has just become a voter may not have received the name directory yet.
    directory.ca_key().ok_or(NoBackup)?;
    let backup = Backup {
        convention: shared.convention,
        taken: unix_now(),
        host: shared.data.host().to_owned(),
        recovery: shared.peers.recovery.number(),
        term,
        index,
        nodes,
        roots: shared.identity.roots().iter().map(|root| root.to_vec()).collect(),
        directory,
    };
    Ok((backup, fresh))
}
