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
    /// The token is too old.
    #[error("the token {0} has expired. Create a new one with `odeon token create`")]
    TokenExpired(TokenId),
    /// The token has no uses left.
    #[error("the token {0} has no uses left. Create a new one with `odeon token create`")]
    TokenUsedUp(TokenId),
    /// A token under that id exists.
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
        /// The role that it takes.
        wanted: Role,
    },
    /// Another key under a known node id.
    #[error("the node id {0} belongs to another key. Start the agent with a new data directory")]
    KeyDiffers(NodeId),
    /// A second host of that name.
    #[error(
        "a host named {name:?} (node {node}) is already a member. Start this agent with another --name, or evict the \
         existing host"
    )]
    HostNameTaken {
        /// The name.
        name: String,
        /// Who holds it.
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
    /// No member, or no longer.
    #[error("node {0} is not a member of this cluster. Join the cluster with a token")]
    NotMember(NodeId),
    /// The boot is not the member's newest, or is dead.
    #[error("incarnation {boot} of node {node} has ended. The agent must rejoin as a new incarnation")]
    BootOver {
        /// The member.
        node: NodeId,
        /// The boot that is over.
        boot: Boot,
    },
    /// The lease generation is not the member's newest.
    #[error("lease {generation} of node {node} has expired. The node can claim names again after it renews its lease")]
    LeaseOver {
        /// The member.
        node: NodeId,
        /// The generation that is over.
        generation: u64,
    },
    /// The member hosts no actors.
    #[error("the host {0:?} runs no actors, because it is a witness or a client")]
    NoActors(String),
    /// The request was answered long ago, and the answer no longer holds.
    #[error("the retried request arrived too late. Look up the name again")]
    TooLate,
    /// No such member to leave or to be evicted.
    #[error("no host has the node id {0}. Run `odeon hosts` to list the hosts")]
    NoSuchHost(NodeId),
    /// A string is not a valid name.
    #[error("{0}")]
    BadName(String),
    /// Larger than a limit.
    #[error("{what} has {size} bytes, which exceeds the limit of {max}. Make it smaller")]
    TooBig {
        /// What is too big.
        what: String,
        /// Its size.
        size: u64,
        /// The limit.
        max: u64,
    },
    /// More than a limit.
    #[error("the limit of {max} {what} has been reached. Remove some first")]
    TooMany {
        /// What there are too many of.
        what: String,
        /// The limit.
        max: u64,
    },
    /// A host's agent does not understand what the log may hold.
    #[error(
        "the host {name:?} runs Odeon at feature level {has}, but this cluster uses features of level {needs}. Upgrade \
         that host to a release with level {needs} or later"
    )]
    Outdated {
        /// The host's name.
        name: String,
        /// Its agent's level.
        has: u16,
        /// The directory's level.
        needs: u16,
    },
    /// Some hosts do not understand the command: it was not logged.
    #[error(
        "this operation requires feature level {needs} on every host, but {} not support it. Upgrade Odeon there and \
         restart the agents, and evict any hosts that are permanently lost",
        list_behind(.hosts, *.more)
    )]
    HostsBehind {
        /// The command's level.
        needs: u16,
        /// Some of those that are behind.
        hosts: Vec<Behind>,
        /// How many others are.
        more: u64,
    },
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

/// A host whose agent is of too low a feature level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Behind {
    /// Its name.
    pub host: String,
    /// Its agent's level.
    pub level: u16,
}

/// `h1 (level 1) and h2 (level 1) do`.
fn list_behind(hosts: &[Behind], more: u64) -> String {
    let mut each: Vec<String> =
        hosts.iter().map(|behind| format!("{} (level {})", behind.host, behind.level)).collect();
    each.extend((more > 0).then(|| format!("{more} more")));
    let verb = if each.len() == 1 && more < 2 { "does" } else { "do" };
    match each.split_last() {
        Some((last, [])) => format!("{last} {verb}"),
        Some((last, first)) => format!("{} and {last} {verb}", first.join(", ")),
        None => "some hosts do".to_owned(),
    }
}

impl Denied {
    /// The reason as it travels with messages.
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
    fn refusals_say_what_to_do() {
        let refusal = Refusal::from(Denied::HostNameTaken { name: "eu-1".to_owned(), node: NodeId(0xa) });
        assert_eq!(
            refusal.text,
            "a host named \"eu-1\" (node a) is already a member. Start this agent with another --name, or evict the \
             existing host"
        );
    }

    #[test]
    fn hosts_that_are_behind_are_named() {
        let said = |names: &[&str], more| {
            let hosts = names.iter().map(|host| Behind { host: (*host).to_owned(), level: 1 }).collect();
            Denied::HostsBehind { needs: 2, hosts, more }.to_string()
        };
        let what = "this operation requires feature level 2 on every host, but";
        let todo = "Upgrade Odeon there and restart the agents, and evict any hosts that are permanently lost";
        assert_eq!(said(&["h1"], 0), format!("{what} h1 (level 1) does not support it. {todo}"));
        assert_eq!(said(&["h1", "h2"], 0), format!("{what} h1 (level 1) and h2 (level 1) do not support it. {todo}"));
        assert_eq!(
            said(&["h1", "h2"], 7),
            format!("{what} h1 (level 1), h2 (level 1) and 7 more do not support it. {todo}")
        );
    }
}
