//! Seeded simulations of Odeon's shipped code, with simulated time, network and disks. A seed reproduces its run exactly.
//!
//! | module | simulates or checks |
//! |---|---|
//! | [`convention`] | complete agents, their workers and their messages, under faults and an operator's actions |
//! | [`states`] | durable actors and the state replicas, without agents |
//! | [`tables`] | tables on those replicas, with former holders and an operator |
//! | [`forming`] | the decisions of seeds that form a cluster, without agents |
//! | [`crowd`] | gossip between up to a thousand agents |
//! | [`fuzz`] | every decoder, on a corpus and its mutations |
//!
//! [`seeds`] runs many seeds in parallel, and [`panics`] notices a panic in any task of a run.

pub mod convention;
pub mod crowd;
pub mod forming;
pub mod fuzz;
pub mod panics;
mod random;
pub mod seeds;
mod sleepers;
pub mod states;
pub mod tables;

pub use random::Random;
