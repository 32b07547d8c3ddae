//! Odeon's wire types: ids, addresses, frames, control messages and limits.
//!
//! This crate performs no I/O, reads no clock and needs no runtime. Every serializable type is a contract with another process, so all of
//! them are defined here, at the bottom of the crate graph.
//!
//! | module | contents |
//! |---|---|
//! | [`id`] | ids of nodes, boots (agent incarnations), actors (serials), conventions (clusters) and workers |
//! | [`address`] | direct, named and troupe (pool) addresses, and their text forms |
//! | [`frame`] | the fixed header that routers read, and extensions |
//! | [`reason`] | the reasons for returned messages and actor exits |
//! | [`erase`] | helpers that reduce the amount of generic code |
//! | [`failure_detail`] | the causes of failures that a reason alone does not distinguish |
//! | [`checked_json`] | JSON files with a checksum |
//! | [`duration`] | the text form of a duration |
//! | [`capability`] | the text form of a capability's value |
//! | [`control`] | messages between a worker or client and its agent |
//! | [`program`] | the number of a worker's processes, and the age of its code |
//! | [`counts`] | a process's message counters, by outcome |
//! | [`dead_letter`] | reports of returned or lost messages |
//! | [`directory`] | the data that the voters replicate: members, names and tokens |
//! | [`host`] | host descriptions for processes that watch hosts |
//! | [`peer`], [`order`] | messages between agents |
//! | [`state`] | the persisted states of named actors |
//! | [`table`] | the stored form of tables: keys, pages and roots |
//! | [`workflow`] | the reminders, deliveries and idempotency keys that are saved with a state |
//! | [`shape`] | the schemas of messages and states, and how two versions differ |
//! | [`deployment`], [`rollout`] | builds and versions, and the terms, plans and history of rollouts |
//! | [`advice`] | the advice of a review in Python's terms |
//! | [`bundle`] | the first line of a deployed Python program |
//! | [`ring`] | a set of a flow's sequence numbers |
//! | [`limits`] | all limits of the runtime |
//! | [`operator`] | operator requests to an agent |
//! | [`activity`], [`histogram`] | the figures that workers report about their handlers |
//! | [`trace`] | traces of asks across processes |
//! | [`api`] | the declarations of those requests, and their replies |
//! | [`appended`], [`migrate`] | reading the stored records of every release |

pub mod access;
pub mod activity;
pub mod address;
pub mod advice;
pub mod api;
pub mod appended;
mod backoff;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod balance;
pub mod bundle;
pub mod capability;
pub mod checked_json;
pub mod control;
pub mod counts;
#[doc(hidden)]
pub mod damage;
pub mod dead_letter;
mod declare;
pub mod deployment;
pub mod directory;
pub mod duration;
pub mod erase;
mod failure;
pub mod failure_detail;
pub mod fast_hash;
pub mod frame;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod fuzz;
pub mod hash;
pub mod histogram;
pub mod host;
pub mod id;
pub mod limits;
pub mod migrate;
pub mod nesting;
pub mod operator;
pub mod order;
pub mod peer;
#[doc(hidden)]
pub mod planted;
pub mod program;
pub mod reason;
pub mod replica;
pub mod ring;
pub mod rollout;
pub mod shape;
#[doc(hidden)]
pub mod simulated;
pub mod state;
pub mod stream;
pub mod table;
pub mod time;
pub mod topic;
pub mod trace;
pub mod workflow;

pub use address::{Address, Direct, ParseAddressError};
pub use backoff::Backoff;
pub use counts::Counts;
pub use dead_letter::DeadLetter;
pub use failure::{Failure, is_worth_retrying};
pub use failure_detail::FailureDetail;
pub use host::HostInfo;
pub use id::{Boot, ConventionId, NodeId, Serial, WorkerId};
pub use reason::{ExitCause, Reason};
pub use time::Time;

/// The version of everything in this crate that crosses a process boundary.
///
/// Two processes communicate only if their versions are equal. Otherwise their handshake fails with an explanation.
/// The Cargo feature `next-protocol` raises it by one, for tests of that failure.
pub const PROTOCOL_VERSION: u8 = if cfg!(feature = "next-protocol") { 3 } else { 2 };
