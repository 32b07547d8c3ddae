//! Carries out the operators' commands that need none of the controller's state. They run beside its loop.
//!
//! | module | commands |
//! |---|---|
//! | `tokens` | `odeon token` |
//! | `hosts` | `odeon evict`, `leave`, `drain`, `undrain` and `links` |
//! | `moves` | `odeon move` and `rebalance` |
//! | `states` | `odeon backup` and `state adopt` |
//! | `scheduled_backups` | `odeon agent --backup-every` |

mod hosts;
mod moves;
mod scheduled_backups;
mod states;
mod tokens;

pub(crate) use hosts::Removal;
pub(crate) use moves::MoveTargets;
pub(crate) use scheduled_backups::ScheduledBackups;
pub(crate) use tokens::TokenRequest;

use crate::{builds::BuildStore, observe::events::EventLog, recovery::BackupStreams};
use odeon_convention::ConventionHandle;
use odeon_store::{Operations, StateKeeper};

/// See the module documentation. Clones share everything.
#[derive(Clone)]
pub(crate) struct OperatorService {
    pub(crate) convention: ConventionHandle,
    pub(crate) states: StateKeeper,
    pub(crate) builds: BuildStore,
    pub(crate) event_log: EventLog,
    /// The long commands that are running.
    pub(crate) operations: Operations,
    pub(crate) backup_streams: BackupStreams,
    pub(crate) move_targets: MoveTargets,
}
