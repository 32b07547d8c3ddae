//! The ways in which an agent ends by itself.

use odeon_convention::SUPERSEDED;

/// The reason why an agent stopped without being asked to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AgentEnd {
    /// The host was evicted.
    #[error(
        "this host is no longer a member of its cluster. To rejoin, it needs an empty data directory, and a join token or \
         the secret"
    )]
    NotMember,
    /// The name directory was recovered without this host's log.
    #[error("{}", SUPERSEDED)]
    Superseded,
    /// This host is the only voter, and its standby has a newer name directory.
    #[error(
        "this data directory is an old copy, because the standby has newer names and states. Nothing was changed. Run `odeon \
         recover` on the standby, and let this host join it with an empty data directory. To continue with the old copy \
         instead, stop the standby first"
    )]
    OldCopy,
    /// This host is a standby, and the only voter has lost a part of its log.
    #[error(
        "the only voter was started from an old copy of its data directory, and this host has names and states that the voter \
         lacks. This host's files are unchanged. To continue with them, stop the voter and run `odeon recover` here. To \
         continue with the voter's, evict this host and let it join with an empty data directory"
    )]
    VoterIsOldCopy,
    /// This host has committed entries that a quorum of the voters has lost.
    #[error(
        "the cluster's history has forked, because a voter was started from an old copy of its data directory. This host has \
         acknowledged changes that the running voters lack, and has kept them. To continue with them, stop the other voters and \
         run `odeon recover` here, which discards what those have accepted since. To discard this host's changes instead, evict \
         it and let it join with an empty data directory"
    )]
    Forked,
    /// The cluster declared this incarnation of the agent dead. The agent can be restarted immediately.
    #[error("the cluster declared this agent dead because it was unreachable for too long. Restart the agent")]
    BootOver,
    /// The cluster knows a later incarnation of this host.
    #[error(
        "another agent is running as this host, possibly from a copy of the data directory. Stop one of them. Each \
         host needs its own data directory"
    )]
    Replaced,
    /// An essential part of the agent failed, for example because it could not write to the disk.
    #[error("a part of the agent has failed. Find the cause in the log, fix it and restart the agent")]
    Failed,
}
