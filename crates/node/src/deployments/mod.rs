//! The parts of deployments that wait for other hosts, workers or the state store. The decisions are in [`odeon_cluster::rollout`], and
//! `controller::deployments` connects them to this host's workers.
//!
//! | module | job |
//! |---|---|
//! | `operator` | `odeon deploy`, `rollback` and `undeploy`, on the host that is asked |
//! | `review` | compares a staged version with the running one and with the stored states |
//! | `schemas` | records the schemas of durable types, and reviews a worker that starts without a rollout |
//! | `report` | `odeon deployments` |

pub(crate) mod operator;
pub(crate) mod report;
pub(crate) mod review;
pub(crate) mod schemas;
pub(crate) mod trials;
