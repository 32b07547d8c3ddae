//! Forms and joins a cluster with its secret. [`odeon_cluster::forming`] has the rules for forming.
//!
//! A seed that is a member exchanges a proof of the secret for a short-lived token, and the host then joins like any other. The name
//! directory therefore knows nothing about the secret.
//!
//! | module | responsibility |
//! |---|---|
//! | `newcomer` | surveys the seeds until this host has joined or may form the cluster |
//! | `desk` | answers other hosts, before and after this host has joined |
//! | `checks` | notices another cluster at a join address, and an unusable secret file |

pub(crate) mod checks;
pub(crate) mod desk;
pub(crate) mod newcomer;

use odeon_cluster::forming::Seed;
use odeon_protocol::{ConventionId, NodeId, limits::SEEDS_MAX};
use serde::{Deserialize, Serialize};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{net::lookup_host, time::timeout};

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(6);

/// A host that is not a member yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Applicant {
    node: NodeId,
    name: String,
    advertise: Option<String>,
    /// The member from [`SeedReply::Namesake`], which this host must not replace.
    namesake: Option<NodeId>,
}

/// A request to a seed. Variants may only be appended.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum SeedRequest {
    Status(Applicant),
    Token(Applicant),
    /// The sender has this seed among its join addresses, but belongs to another cluster.
    OtherCluster {
        host: String,
        cluster: ConventionId,
    },
}

/// A seed's reply. Variants may only be appended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum SeedReply {
    /// The seed has no data, and is ready to form a cluster.
    Empty(Seed),
    Member(ConventionId),
    Token(String),
    /// The explanation for the applicant's operator.
    Wait(String),
    /// This member has the applicant's name and is running, so it is another machine.
    Namesake(NodeId),
}

/// Resolves a name, which may stand for all seeds in both IP versions.
async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(timeout(RESOLVE_TIMEOUT, lookup_host(address)).await??.take(2 * SEEDS_MAX).collect())
}
