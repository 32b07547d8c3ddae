//! The connections and requests between agents.

pub(crate) mod connections;
pub(super) mod link_calls;
pub(crate) mod links;
pub(crate) mod own_ip;
pub(crate) mod relay;
pub(crate) mod server;
pub(crate) mod service;
