//! The reasons for which the controller refuses a process.

use super::listeners::ListenerError;
use odeon_protocol::{
    failure_detail::TYPE_OWNED,
    limits::{CLIENTS_MAX, REMOTE_CLIENTS_MAX, TYPES_MAX, WORKERS_MAX},
};

/// Why a process is refused. The process receives the message, in which "it" is the process.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdmissionError {
    #[error("the agent is stopping")]
    Stopping,
    #[error("its process has exited")]
    Exited,
    #[error("workers must be started by their agent. Use `odeon run PATH` or --worker")]
    NotStartedByAgent,
    #[error("this agent has reached its limit of {WORKERS_MAX} workers")]
    TooManyWorkers,
    #[error("this agent has reached its limit of {CLIENTS_MAX} clients. Close some of them")]
    TooManyClients,
    #[error("this agent has reached its limit of {REMOTE_CLIENTS_MAX} remote clients")]
    TooManyRemoteClients,
    #[error(
        "its {0} processes would exceed this agent's limit of {WORKERS_MAX} workers. Set ODEON_PROCESSES to a lower \
         number"
    )]
    TooManyProcesses(usize),
    #[error("{0}")]
    InvalidProcessCount(String),
    #[error("it has {0} actor types, which exceeds the limit of {TYPES_MAX}")]
    TooManyTypes(usize),
    #[error("it lists the type {0} twice. Give each type a unique name")]
    DuplicateType(String),
    #[error("its type {type_name} {TYPE_OWNED}{owner}. Use `odeon deploy {owner}`")]
    TypeIsDeployed { type_name: String, owner: String },
    #[error(transparent)]
    Listener(#[from] ListenerError),
}
