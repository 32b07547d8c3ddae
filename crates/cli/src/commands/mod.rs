//! The commands, with one file per family. Each has a function that takes the parsed arguments and returns a [`CommandOutcome`].

pub(crate) mod agent;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod capability;
pub(crate) mod dead_letters;
pub(crate) mod demo;
pub(crate) mod deploy;
pub(crate) mod deployments;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod hosts;
pub(crate) mod lists;
pub(crate) mod manual;
pub(crate) mod membership;
pub(crate) mod messages;
pub(crate) mod new;
pub(crate) mod rebalance;
pub(crate) mod recovery;
pub(crate) mod settings;
pub(crate) mod state;
mod state_file;
mod store;
pub(crate) mod token;
pub(crate) mod worker;
