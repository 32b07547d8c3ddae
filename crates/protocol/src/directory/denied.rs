//! The reasons why the directory rejects a command.

use super::{Role, TokenId};
use crate::{
    control::Refusal,
    id::{Boot, ConventionId, NodeId},
    reason::Reason,
};
use serde::{Deserialize, Serialize};

/// The reason why the name directory rejected a command. Each message states the cause and gives advice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Denied {
    /// The cluster already exists.
    #[error("cluster {0} already exists. Join it with a token")]
    Founded(ConventionId),
    /// The cluster has not been bootstrapped yet.
    #[error("the name directory is empty. Start one agent with --bootstrap")]
    NotFounded,
    /// The token is not known, was revoked, or was removed after it had expired.
    #[error(
        "the token {0} is unknown, was revoked, or expired and was removed. Create a new one with `odeon token create`"
    )]
    TokenUnknown(TokenId),
    /// The token has expired.
    #[error("the token {0} has expired. Create a new one with `odeon token create`")]
    TokenExpired(TokenId),
    /// The token has no uses left.
    #[error("the token {0} has no uses left. Create a new one with `odeon token create`")]
    TokenUsedUp(TokenId),
    /// A token with this id already exists.
    #[error("the token id {0} is already in use. Try again")]
    TokenTaken(TokenId),
    /// The token does not allow the requested role.
    #[error(
        "the token {token} is for a {has}, not for a {wanted}. Create one with `odeon token create --role {wanted}`"
    )]
    TokenRole {
        /// The token.
        token: TokenId,
        /// Its role.
        has: Role,
        /// The requested role.
        wanted: Role,
    },
    /// The node id is known with another key.
    #[error("the node id {0} belongs to another key. Start the agent with a new data directory")]
    KeyDiffers(NodeId),
    /// Another host already has this name.
    #[error(
        "a host named {name:?} (node {node}) is already a member. Start this agent with another --name, or evict the \
         existing host"
    )]
    HostNameTaken {
        /// The name.
        name: String,
        /// The host that has it.
        node: NodeId,
    },
    /// The member was evicted.
    #[error("the host {name:?} (node {node}) was evicted. To rejoin, it needs a new data directory and a token")]
    Evicted {
        /// Its name.
        name: String,
        /// Its node id.
        node: NodeId,
    },
    /// The node is not a member, or no longer one.
    #[error("node {0} is not a member of this cluster. Join the cluster with a token")]
    NotMember(NodeId),
    /// The incarnation is not the member's latest, or was declared dead.
    #[error("incarnation {boot} of node {node} has ended. The agent must rejoin as a new incarnation")]
    BootOver {
        /// The member.
        node: NodeId,
        /// The outdated incarnation.
        boot: Boot,
    },
    /// The lease generation is not the member's newest.
    #[error("lease {generation} of node {node} has expired. The node can claim names again after it renews its lease")]
    LeaseOver {
        /// The member.
        node: NodeId,
        /// The expired generation.
        generation: u64,
    },
    /// The member hosts no actors.
    #[error("the host {0:?} runs no actors, because it is a witness or a client")]
    NoActors(String),
    /// The request was answered long ago, and that answer is no longer valid.
    #[error("the retried request arrived too late. Look up the name again")]
    TooLate,
    /// The host that should leave or be evicted is not a member.
    #[error("no host has the node id {0}. Run `odeon hosts` to list the hosts")]
    NoSuchHost(NodeId),
    /// A string is not a valid name.
    #[error("{0}")]
    BadName(String),
    /// A size exceeds its limit.
    #[error("{what} has {size} bytes, which exceeds the limit of {max}. Make it smaller")]
    TooBig {
        /// A description of the value.
        what: String,
        /// Its size.
        size: u64,
        /// The limit.
        max: u64,
    },
    /// A count exceeds its limit.
    #[error("the limit of {max} {what} has been reached. Remove some first")]
    TooMany {
        /// A description of the counted items.
        what: String,
        /// The limit.
        max: u64,
    },
    /// It occurs only in a replay. See [`migrate`](crate::migrate).
    #[error("a host's agent is too old for the command")]
    Outdated,
    /// Removing the host would leave no voter.
    #[error(
        "{0} is the only host that can currently vote. First add another voter with a token from `odeon token create \
         --role voter`, or evict the other hosts if they are permanently lost"
    )]
    OnlyVoter(String),
    /// The command refers to an outdated set of state replicas.
    #[error("the set of state replicas has changed. This host will copy the states again if it is still a replica")]
    StatesMoved,
    /// Another rollout of the deployment is in progress.
    #[error(
        "another version of {0} is being deployed. Wait for that rollout to finish. `odeon deployments` shows its \
         progress"
    )]
    RollingOut(String),
}

impl Denied {
    /// Returns the reason code that is sent in messages.
    #[must_use]
    pub const fn reason(&self) -> Reason {
        match self {
            Self::BootOver { .. } | Self::LeaseOver { .. } | Self::TooLate | Self::StatesMoved => Reason::Fenced,
            Self::TooBig { .. } => Reason::TooBig,
            Self::TooMany { .. } => Reason::Full,
            Self::RollingOut(_) => Reason::Taken,
            Self::NoActors(_) => Reason::NoHost,
            Self::OnlyVoter(_) => Reason::NoQuorum,
            _ => Reason::Protocol,
        }
    }
}

impl From<Denied> for Refusal {
    fn from(denied: Denied) -> Self {
        Self { reason: denied.reason(), text: denied.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_include_advice() {
        let refusal = Refusal::from(Denied::HostNameTaken { name: "eu-1".to_owned(), node: NodeId(0xa) });
        assert_eq!(
            refusal.text,
            "a host named \"eu-1\" (node a) is already a member. Start this agent with another --name, or evict the \
             existing host"
        );
    }
}
