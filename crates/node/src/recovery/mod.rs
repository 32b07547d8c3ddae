//! Disaster recovery after a majority of the voters is permanently lost.
//!
//! | item | use |
//! |---|---|
//! | [`Survivor`] | creates a new Raft group from the data directory of one surviving voter |
//! | [`DamagedHost`] | does the same if the identity record or the Raft log of the last host is damaged |
//! | [`Backup`] | a file with the name directory, the states and the builds |
//! | [`restore()`] | creates a new Raft group if only a backup is left |
//!
//! All procedures create a group with a single voter. The group is identified by a *recovery* number, which is higher than all earlier
//! ones. All first check whether the old voters are reachable, so that a working cluster is not replaced by mistake.
//!
//! [`Directory::recovered`](odeon_cluster::directory::Directory::recovered) determines what changes in the name directory. An agent that
//! meets an agent of a later recovery either follows it or exits (see `membership::recovered` in `odeon_convention`).

mod archive;
mod backup;
mod damaged;
mod folder;
mod output;
mod restore;
#[cfg(feature = "simulation")]
mod simulated;
mod streams;
mod survivor;
mod take;
mod unpack;

pub use backup::BackupError;
pub use damaged::{DamagedHost, Remains};
pub use odeon_convention::Backup;
pub use odeon_store::offline::StoredReplica;
pub use restore::{RestoreError, RestoreRequest, Restored, RestoredStates, restore};
#[cfg(feature = "simulation")]
pub use simulated::{recover_simulated, restore_simulated};
pub use survivor::{RecoverError, Recovered, StoreAtRecovery, SurvivingData, Survivor};
pub use unpack::BackupContents;

#[cfg(feature = "simulation")]
pub(crate) use archive::fuzz;
pub(crate) use folder::BackupFolder;
pub(crate) use output::{BackupTarget, blocking};
pub(crate) use streams::BackupStreams;
pub(crate) use take::{BackupRequest, take_backup};

use odeon_convention::identity;
use odeon_sys::{clock::wall, medium::Medium};
use std::{path::Path, time::UNIX_EPOCH};

/// The files of a host that may be on a simulated disk.
#[derive(Clone, Debug)]
struct HostFiles {
    log: Medium,
    states: Medium,
}

impl HostFiles {
    fn of(data: &Path) -> Self {
        Self { log: Medium::File(data.join(identity::DIRECTORY)), states: Medium::File(data.join(identity::STATES)) }
    }
}

/// Returns the number of a new recovery. It is the time in milliseconds since the Unix epoch, so the later of two recoveries wins.
fn later_than(before: u64) -> u64 {
    let now = wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    now.max(before.saturating_add(1))
}
