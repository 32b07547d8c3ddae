//! The decision logic of the cluster: membership, capabilities, the name directory and placement. It has no I/O and reads no clock.
//!
//! All code in this crate is deterministic. The caller passes in the time, as an [`odeon_protocol::Time`], and any randomness. Collections
//! are iterated in key order. A run can therefore be reproduced exactly from its inputs, and the simulator can drive the production code.
//!
//! | module | purpose |
//! |---|---|
//! | [`directory`] | the state machine behind the voters' log: members, global names and tokens |
//! | [`forming`] | when seeds without data form a new cluster |
//! | [`names`] | how a host acquires, holds and releases global names |
//! | [`rollout`] | what a deployment will change, and how each host switches to it |
//! | [`siblings`] | the processes of one worker on one host |
//! | [`evacuation`] | how actors leave a host or a worker: moves, drain and shutdown |
//! | [`reassignment`] | pacing the restart of actors whose host was lost |
//! | [`rebalance`] | spreading actors onto a host that has too few |
//! | [`capability`], [`requirement`] | the capabilities of hosts and the requirements of actors |
//! | [`host`], [`placement`] | the view of other hosts, and the choice of a host for an actor |
//! | [`troupe`] | routing messages to the members of a troupe (pool), and resizing it |
//! | [`states`] | replicating the states of durable actors |
//! | [`table`] | reading, flushing and sweeping the pages of tables |
//! | [`tiers`] | deactivating and archiving durable actors |
//! | [`workflow`] | reminders, exactly-once delivery, idempotency keys and expiry |
//! | [`voters`] | choosing the voters and standbys of the directory |
//! | [`lease`] | how long a host may run named actors |
//! | [`slow_disks`] | leadership and elections while disks are slow |
//! | [`overload`] | which asks an overloaded actor refuses |
//! | [`problems`] | the list of problems that operators see |
//! | [`gossip`] | failure detection |
//! | [`anti_entropy`] | spreading capabilities and load |
//! | [`rate`] | rate limiting |
//!
//! Without the feature `agent`, only the modules that a worker also needs are compiled: capabilities, requirements, hosts, placement,
//! troupes, workflows, tables, load shedding, rate limits and the review of schemas.

#[cfg(feature = "agent")]
pub mod anti_entropy;
pub mod capability;
#[cfg(feature = "agent")]
pub mod directory;
#[cfg(feature = "agent")]
pub mod evacuation;
#[cfg(feature = "agent")]
pub mod forming;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod fuzz;
#[cfg(feature = "agent")]
pub mod gossip;
pub mod host;
#[cfg(feature = "agent")]
pub mod lease;
#[cfg(feature = "agent")]
pub mod names;
pub mod overload;
pub mod placement;
#[cfg(feature = "agent")]
pub mod problems;
pub mod rate;
#[cfg(feature = "agent")]
pub mod reassignment;
#[cfg(feature = "agent")]
pub mod rebalance;
pub mod requirement;
pub mod rollout;
#[cfg(feature = "agent")]
pub mod siblings;
#[cfg(feature = "agent")]
pub mod slow_disks;
#[cfg(feature = "agent")]
pub mod states;
pub mod table;
#[cfg(all(test, feature = "agent"))]
mod testing;
#[cfg(feature = "agent")]
pub mod tiers;
#[cfg(feature = "agent")]
pub mod topics;
pub mod troupe;
#[cfg(feature = "agent")]
pub mod voters;
pub mod workflow;

#[cfg(feature = "agent")]
pub use directory::Directory;
pub use host::{HostView, Liveness, Load};
pub use rate::RateLimit;
pub use requirement::Requirement;
