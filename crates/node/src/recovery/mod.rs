//! What is left when a majority of the voters is lost for ever.
//!
//! | what | when |
//! |---|---|
//! | [`Survivor`] | one voter's data directory is left: makes a new group of it |
//! | [`Backup`] | a file of the directory, the states and the builds |
//! | [`restore()`] | nothing but such a file is left |
//!
//! Both ways end in a group of one voter that goes by a *recovery*, a number of its own, later than every earlier one.
//! A convention that lives is not to be ended by mistake: both look first whether its voters answer.
//! What is new there is decided by [`Directory::recovered`](odeon_cluster::directory::Directory::recovered); who meets an
//! agent of a later recovery follows it or ends (`convention::recovered`).

mod archive;
mod backup;
mod living;
mod restore;
#[cfg(feature = "simulation")]
mod simulated;
mod survivor;
mod take;
mod unpack;

pub use crate::states::offline::StoredReplica;
pub use backup::{Backup, BackupError};
pub use restore::{RestoreError, RestoreRequest, Restored, RestoredStates, restore};
#[cfg(feature = "simulation")]
pub use simulated::{recover_simulated, restore_simulated};
pub use survivor::{RecoverError, Recovered, StoreAtRecovery, SurvivingData, Survivor};
pub use unpack::BackupContents;

#[cfg(feature = "simulation")]
pub(crate) use archive::fuzz;
pub(crate) use living::convention_at;
pub(crate) use survivor::finish_recovery;
pub(crate) use take::{BackupRequest, take_backup};

use crate::{convention::clock::wall, identity, medium::Medium};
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

/// The number of a recovery that is made now: the time, in milliseconds since 1970, so that the later of two wins.
fn later_than(before: u64) -> u64 {
    let now = wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    now.max(before.saturating_add(1))
}
