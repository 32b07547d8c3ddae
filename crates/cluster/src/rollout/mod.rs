//! Rolling out a new version of a deployment.
//!
//! | module | job |
//! |---|---|
//! | `request` | turns `odeon deploy` and `odeon rollback` into a command for the directory |
//! | `interpreter` | restricts a bundle to the hosts that have its interpreter |
//! | `duty` | what the directory asks of one host |
//! | `host` | the state machine that starts, checks, switches and retires the versions on one host |
//! | `health` | which failures count against a new version |
//! | `schema`, `plan`, `scan`, `layout`, `removed`, `renames`, `waiting` | what the new version will do to messages and to the stored states |
//! | `details` | the same for parsed strings, sets and defaults, which shapes do not show |

mod details;
mod duty;
mod health;
mod host;
mod interpreter;
mod layout;
mod plan;
mod removed;
mod renames;
mod request;
mod scan;
mod schema;
#[cfg(test)]
mod tests;
mod waiting;

pub(crate) use duty::has_switched;
pub use duty::{DeployDuty, RolloutDuty};
pub use health::{CrashLog, Failure};
pub use host::{BuildState, Census, Evacuate, HostRollout, HostStatus, ProcessState, RolloutAction, RolloutEvent};
pub use interpreter::BuildHosts;
pub use plan::{Direction, Plan, Question};
pub use removed::RemovedTypes;
pub use renames::RenameRule;
pub use request::{Announcement, Request, Response, Target, respond};
pub use scan::StateScan;
pub use schema::WorkerSchema;
