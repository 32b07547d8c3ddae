//! The errors of the state store.

use crate::{
    engine::EngineError,
    postgres_fault::{FaultKind, PostgresFault},
};
use odeon_convention::CallError;
use odeon_protocol::{Reason, control::Refusal};

/// Why the state store could not do what it was asked. Each message is one line with the cause and any advice.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The database has failed or refused.
    #[error("{database}: {fault}")]
    Postgres {
        /// Its URL, without the password.
        database: String,
        /// The cause and the advice.
        fault: PostgresFault,
    },
    /// The cluster's states are in a database that this agent was not given.
    #[error("this cluster's states are stored in {database}. Start the agent on {host} with --state")]
    DatabaseNotConfigured {
        /// Its URL, without the password.
        database: String,
        /// This host.
        host: String,
    },
    /// A replica's files cannot be read or written.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The host of a replica did not answer.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The host of a replica sent a reply of the wrong type.
    #[error("it sent an unexpected reply")]
    UnexpectedReply,
    /// Too few replicas have answered to include every committed save.
    #[error(
        "the state store cannot reach a quorum of its replicas. Run `odeon backup FILE` to save the states from the \
         remaining replicas"
    )]
    NoQuorum,
    /// A backup has found no replica to read.
    #[error("no complete replica of the states can be read. See `odeon status`, or use --without-states")]
    NoCompleteReplica,
    /// The replica on this host failed while a backup was reading it.
    #[error("the replica on {0} stopped responding. Run the backup again")]
    SourceLost(String),
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Self {
        let reason = match &error {
            StoreError::Postgres { fault, .. } => match fault.kind {
                FaultKind::Temporary => Reason::Unreachable,
                FaultKind::Settings | FaultKind::Encryption => Reason::Unsupported,
                FaultKind::Data => Reason::Failed,
            },
            StoreError::DatabaseNotConfigured { .. } => Reason::Unsupported,
            StoreError::Engine(_) => Reason::Failed,
            StoreError::Call(_) | StoreError::SourceLost(_) => Reason::Unreachable,
            StoreError::UnexpectedReply => Reason::Protocol,
            StoreError::NoQuorum | StoreError::NoCompleteReplica => Reason::NoQuorum,
        };
        Self::new(reason, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_unreachable_only_if_a_retry_may_succeed() {
        let refusal = |kind| {
            let fault = PostgresFault { kind, cause: "the cause".into(), advice: "The advice" };
            Refusal::from(StoreError::Postgres { database: "postgres://db:5432/app".into(), fault })
        };
        let kinds = [FaultKind::Temporary, FaultKind::Settings, FaultKind::Encryption, FaultKind::Data];
        let reasons = [Reason::Unreachable, Reason::Unsupported, Reason::Unsupported, Reason::Failed];
        assert_eq!(kinds.map(|kind| refusal(kind).reason), reasons);
        assert_eq!(refusal(FaultKind::Data).text, "postgres://db:5432/app: the cause. The advice");
    }
}
