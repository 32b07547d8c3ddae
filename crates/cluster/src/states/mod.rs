//! The built-in store for the states of durable actors. It needs no log, because each name has one writer at a time.
//!
//! The directory orders the instances of a name by their epochs, so a majority of the replicas is enough:
//!
//! - **Saving** ([`StateClient`]). The state goes to every replica and is committed once a majority has it on disk. A replica refuses
//!   epochs below the highest one that it has seen ([`CopyRecord`]).
//! - **Loading.** A majority promises to refuse all lower epochs and returns its last save. The newest of these is saved again under
//!   the new epoch before the actor starts. The first holder of a name only reads a majority, and writes nothing if that has no save.
//!
//! The replica set ([`StateCopies`]) has a number that every request carries, and answers count only under one number.
//!
//! - **SC-1.** During a move, a request needs a majority of both the old and the new set ([`is_agreed`]).
//! - **SC-2.** A move finishes when a majority of the new set has merged enough of the old set to see every committed save
//!   ([`sources_needed`]). The sources already use the new number, so nothing more can be committed under the old one.
//! - **SC-3.** Only a complete replica counts toward a quorum. A replica that has lost data raises the number and merges the others
//!   before it counts again ([`ReplicaMark::duty`]).
//! - **SC-4.** A replica never erases its data. Data of an earlier generation is set aside instead of being merged
//!   ([`ReplicaMark::follow`]).
//!
//! It follows that no load misses a committed save, and that no earlier instance commits anything after a load.
//!
//! [`ReplicaPlanner`] chooses the hosts, and [`StoreHealth`] derives the store's fault tolerance from the replicas' reports.

mod client;
mod copy;
mod health;
mod list;
mod planner;
mod quorum;
mod replica;

pub use client::{ClientAction, ClientEvent, StateClient, StateOutcome};
pub use copy::{CopyRecord, StateTable, Verdict, digest_of};
pub use health::{ReplicaHealth, StoreHealth};
pub use list::{ListedState, merged};
pub use odeon_protocol::{replica::*, state::*};
pub use planner::{Candidate, ReplicaPlanner, TOMBSTONE_SECONDS, purge};
pub use quorum::{is_agreed, majority, sources_needed};
pub use replica::{Cleanup, Duty, Opening, ReplicaMark, ReplicaView};
