//! The errors of convention (cluster) operations.

use crate::{files::SecretFileError, identity::DataDirError};
use odeon_protocol::{NodeId, Reason, control::Refusal, directory::Denied};
use std::{net::SocketAddr, path::PathBuf};

/// The message for a host whose log predates a recovery.
pub const SUPERSEDED: &str = "the cluster's name directory was recovered without this host, so this host's \
     data is outdated. If that was intended, move its data directory aside and join again with a token or the secret";

/// The reason why an agent could not form, join or rejoin its convention (cluster).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConventionStartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Data(#[from] DataDirError),
    /// The host belongs to no cluster, and was told neither to form one nor to join one.
    #[error(
        "host {0} does not belong to a cluster. Use --bootstrap to form a new cluster, or --join and a token to join \
         an existing one"
    )]
    NoConvention(String),
    /// `--bootstrap` was given, but the data directory belongs to a cluster that another host formed.
    #[error(
        "the data directory belongs to cluster {0}, which another host formed. Omit --bootstrap to rejoin that \
         cluster, or choose another data directory with --data"
    )]
    NotFounder(odeon_protocol::ConventionId),
    /// `--bootstrap` was given with an empty data directory, but there is a token of an existing cluster.
    #[error(
        "cannot use --bootstrap: {} contains a token of an existing cluster, and the data directory {} is empty. To \
         join that cluster, use --join and --token-file instead. To form a new cluster, remove the token first",
        .file.display(),
        .data.display()
    )]
    TokenOfAnother {
        /// The file, or `--token`.
        file: PathBuf,
        /// The data directory.
        data: PathBuf,
    },
    /// `--bootstrap` was given with an empty data directory, but an unreadable token file may belong to an existing cluster.
    #[error(
        "cannot check whether a cluster already exists, because the token file {} cannot be read: {why}. Make the file \
         readable, remove it, or specify another file",
        .file.display()
    )]
    NoTokenFile {
        /// The file.
        file: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// A `--join` address leads to a different cluster.
    #[error(
        "the agent at --join {address} belongs to cluster {has}, but this data directory belongs to cluster {wants}. \
         Use another address, or choose another data directory with --data"
    )]
    OtherConvention {
        /// The address as it was given.
        address: String,
        /// The cluster of the agent at that address.
        has: odeon_protocol::ConventionId,
        /// The cluster that the data directory belongs to.
        wants: odeon_protocol::ConventionId,
    },
    /// `--bootstrap` was given with an empty data directory, but an agent responds at a `--join` address.
    #[error(
        "cannot use --bootstrap: {who} is running at {address}, and the data directory {} is empty. To join its \
         cluster, omit --bootstrap and provide a token. To form a new cluster, remove {address} from --join",
        .data.display()
    )]
    Formed {
        /// A description of the agent that responds.
        who: String,
        /// The address as it was given.
        address: String,
        /// The data directory.
        data: PathBuf,
    },
    /// The secret file cannot be used.
    #[error(transparent)]
    Secret(#[from] SecretFileError),
    /// The UDP address could not be bound.
    #[error("cannot listen on {address}: {why}. Choose another address with --listen")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The underlying error.
        why: String,
    },
    /// The cluster refused this host.
    #[error("cannot join the cluster: {0}")]
    Refused(String),
    /// The name directory was recovered without this host.
    #[error("cannot use the data directory {}: {SUPERSEDED}", .0.display())]
    Superseded(PathBuf),
    /// An unexpected error occurred.
    #[error("failed to start the agent's cluster layer: {0}")]
    Other(String),
}

/// The reason why a proposal failed. Unless it was refused, it may still be applied later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// No quorum of the voters is reachable, or no leader was found in time.
    #[error(
        "cannot reach a quorum of voters. Run `odeon doctor` to find out why. Start the hosts that are down, and free up space on \
         any full disk. If the hosts are permanently lost, see `odeon recover`"
    )]
    NoQuorum,
    /// The name directory refused the command.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// This host cannot make a voter's token.
    #[error(
        "{0} joined with a member token, so it cannot create a voter token or an admin token, or one for backups. Create the \
         token on a host that joined as a voter"
    )]
    NoVoter(String),
    /// The agent is stopping.
    #[error("the agent is stopping")]
    Stopping,
}

impl From<ProposeError> for Refusal {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Denied(denied) => denied.into(),
            other => Self { reason: Reason::NoQuorum, text: other.to_string() },
        }
    }
}

/// The reason why a call to another agent failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// No connection to the agent could be established in time.
    #[error("host {node} cannot be reached: {why}")]
    Unreachable {
        /// The agent that was called.
        node: NodeId,
        /// The cause.
        why: String,
    },
    /// The request was sent, but no reply arrived. The agent may have executed it.
    #[error("host {node} did not reply: {why}")]
    Unanswered {
        /// The agent that was called.
        node: NodeId,
        /// The cause.
        why: String,
    },
    /// The agent refused the request.
    #[error("{0}")]
    Refused(Refusal),
}

impl CallError {
    /// Returns the cause without the host.
    pub fn why(&self) -> String {
        match self {
            Self::Unreachable { why, .. } | Self::Unanswered { why, .. } => why.clone(),
            Self::Refused(refusal) => refusal.text.clone(),
        }
    }

    /// Returns whether the other agent may have executed the request.
    #[must_use]
    pub const fn may_have_run(&self) -> bool {
        matches!(self, Self::Unanswered { .. })
    }
}

impl From<CallError> for Refusal {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(refusal) => refusal,
            other => Self { reason: Reason::Unreachable, text: other.to_string() },
        }
    }
}

/// The reason why this agent's incarnation has ended. The agent must then stop its workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BootEnd {
    /// The agent was unreachable for too long and was declared dead. A new incarnation may start.
    BootOver,
    /// The host was evicted or has left.
    NotMember,
    /// The name directory was recovered without this host's log.
    Superseded,
    /// It is the only voter, and its standby has a newer log.
    OldCopy,
    /// It is a standby, and the only voter has an older log.
    VoterIsOldCopy,
    /// It has committed entries that a quorum of the voters has lost.
    Forked,
    /// An essential part of the agent has failed. The agent's log has the details.
    Failed,
}
