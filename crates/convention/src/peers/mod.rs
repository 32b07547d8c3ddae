//! The connections and requests between agents.

pub(crate) mod connections;
pub(crate) mod facts;
pub(crate) mod link_calls;
pub(crate) mod links;
pub(crate) mod own_ip;
pub(crate) mod service;
