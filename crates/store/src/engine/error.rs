//! The failures of the engine, classified by the action that they require.

use odeon_protocol::ConventionId;
use std::io;

/// Why a replica's files cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// A disk write failed. The data is intact, and a retry may succeed.
    #[error("{0}")]
    Unwritable(String),
    /// The data is corrupt, and must be fetched from other replicas.
    #[error("the file is damaged: {0}")]
    Damaged(String),
    /// A later release has written the file.
    #[error("the file has format {0}, which only a newer release can read. Start that release again")]
    LaterFormat(u32),
    /// The file was written in another cluster.
    #[error("the file belongs to cluster {0}")]
    OtherConvention(ConventionId),
}

impl From<io::Error> for EngineError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => Self::Damaged(error.to_string()),
            _ => Self::Unwritable(error.to_string()),
        }
    }
}

impl From<redb::Error> for EngineError {
    fn from(error: redb::Error) -> Self {
        match error {
            redb::Error::Io(error) => error.into(),
            redb::Error::Corrupted(why) => Self::Damaged(why),
            other => Self::Unwritable(other.to_string()),
        }
    }
}

impl From<postcard::Error> for EngineError {
    fn from(error: postcard::Error) -> Self {
        Self::Damaged(format!("a record cannot be decoded ({error})"))
    }
}

macro_rules! from_redb {
    ($($error:ident),*) => {$(
        impl From<redb::$error> for EngineError {
            fn from(error: redb::$error) -> Self {
                redb::Error::from(error).into()
            }
        }
    )*};
}

from_redb!(BackendError, CommitError, CompactionError, DatabaseError, StorageError, TableError, TransactionError);
