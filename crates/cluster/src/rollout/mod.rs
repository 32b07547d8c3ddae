//! Rolling out a new version of a deployment.
//!
//! | module | job |
//! |---|---|
//! | `request` | turns `odeon deploy` and `odeon rollback` into a command for the directory |
//! | `interpreter` | restricts a bundle to the hosts that have its interpreter |
//! | `duty` | what the directory asks of one host |
//! | `host` | the state machine that starts, checks, switches and retires the versions on one host |
//! | [`start`] | the review of a build that starts without a rollout |
//! | `health` | which failures count against a new version |
//! | `schema`, `plan`, `scan`, `layout`, `removed`, `renames`, `waiting` | what the new version will do to messages and to the stored states |
//! | `details` | the same for parsed strings, sets and defaults, which shapes do not show |
//! | `losses` | what one version would lose of one state |
//! | `rows` | the same for the rows of tables |
//! | `stored_messages` | the same for waiting reminders and deliveries, if no running version can be compared |
//! | `upgrades` | the results of running the new version's upgrades on the stored states |

mod details;
#[cfg(feature = "agent")]
mod duty;
#[cfg(feature = "agent")]
mod health;
#[cfg(feature = "agent")]
mod host;
#[cfg(feature = "agent")]
mod interpreter;
mod layout;
mod losses;
mod plan;
mod python;
#[cfg(feature = "agent")]
mod removed;
mod renames;
#[cfg(feature = "agent")]
mod request;
mod rows;
mod scan;
mod schema;
pub mod start;
mod stored_messages;
#[cfg(test)]
#[cfg(feature = "agent")]
mod tests;
mod upgrades;
mod waiting;

#[cfg(feature = "agent")]
pub(crate) use duty::has_switched;
#[cfg(feature = "agent")]
pub use duty::{DeployDuty, RolloutDuty};
#[cfg(feature = "agent")]
pub use health::{CrashLog, Failure};
#[cfg(feature = "agent")]
pub use host::{BuildState, Census, Evacuate, HostRollout, HostStatus, ProcessState, RolloutAction, RolloutEvent};
#[cfg(feature = "agent")]
pub use interpreter::BuildHosts;
pub use plan::Plan;
#[cfg(feature = "agent")]
pub use removed::RemovedTypes;
pub use renames::RenameRule;
#[cfg(feature = "agent")]
pub use request::{Announcement, Request, Response, Target, respond};
pub use scan::StateScan;
pub use schema::WorkerSchema;
