//! Why a data directory cannot be used.

use std::{io, path::PathBuf};

/// The remedy for a damaged identity record or Raft log. It removes nothing, because the data directory may be the last copy.
pub(crate) const REPAIR: &str = "If other hosts of the cluster are running, move the data directory aside, evict this host \
    and join again. Otherwise run `odeon recover`, which keeps the states";

/// The reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another agent is using the data directory.
    #[error(
        "the data directory {} is in use by another agent. Stop that agent, or choose another directory with --data",
        .0.display()
    )]
    InUse(PathBuf),
    /// A file system operation failed.
    #[error(
        "cannot {doing} the data directory {}: {source}. Check its owner and free space, or choose another directory \
         with --data", path.display()
    )]
    Io {
        /// The data directory.
        path: PathBuf,
        /// The operation that failed, as the words between "cannot" and "the data directory".
        doing: &'static str,
        /// Why it failed.
        source: io::Error,
    },
    /// The data directory belongs to another user, who could not access files that this user writes.
    #[error(
        "the data directory {} belongs to user {owner}, but this process runs as user {me}. Run it as the owner, for \
         example with `sudo -u '#{owner}'`", path.display()
    )]
    OtherOwner {
        /// The data directory.
        path: PathBuf,
        /// The owner's user id.
        owner: u32,
        /// The user id of this process.
        me: u32,
    },
    /// The identity record is damaged.
    #[error("identity.json in the data directory {} cannot be parsed ({why}). {REPAIR}", path.display())]
    Damaged {
        /// The data directory.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// A later release has written the identity record.
    #[error(
        "identity.json in the data directory {} has version {version}, which only a newer release can read. Start that \
         release again", path.display()
    )]
    LaterVersion {
        /// The data directory.
        path: PathBuf,
        /// The version of the record.
        version: u32,
    },
    /// The data directory has the files of a cluster, but no record of belonging to one.
    #[error(
        "cannot form a new cluster, because the data directory {} has the files of an existing one, whose identity.json was \
         lost. Run `odeon recover` to continue with its states, or choose another directory with --data", .0.display()
    )]
    IdentityLost(PathBuf),
    /// The data directory belongs to another host.
    #[error(
        "the data directory {} belongs to host {recorded}, not {wanted}. Start with --name {recorded}, or choose \
         another directory with --data", path.display()
    )]
    OtherHost {
        /// The data directory.
        path: PathBuf,
        /// The host name that is stored in it.
        recorded: String,
        /// The host name that was requested.
        wanted: String,
    },
    /// The data directory has no identity record.
    #[error("the data directory {} has no identity.json. Specify a host's data directory with --data", .0.display())]
    Empty(PathBuf),
    /// The data directory is not empty.
    #[error("the data directory {} already contains {found}. Choose an empty directory with --data", path.display())]
    NotEmpty {
        /// The data directory.
        path: PathBuf,
        /// A description of its contents.
        found: &'static str,
    },
    /// Generating a key failed.
    #[error("cannot generate this host's key: {0}")]
    Key(String),
    /// The host had a Raft log, but the file is missing or empty.
    #[error(
        "this host was a voter, but directory.redb in the data directory {} is missing or empty. {REPAIR}",
        path.display()
    )]
    Forgotten {
        /// The data directory.
        path: PathBuf,
    },
}
