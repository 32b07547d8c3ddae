//! The errors of backup files. `archive` defines the file format.

use odeon_protocol::limits::BACKUP_BYTES_MAX;
use std::{io, path::PathBuf};

/// The reason why a backup could not be written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The file already exists.
    #[error("the backup file {} already exists. Choose another name, or use --force to replace it", .0.display())]
    Exists(PathBuf),
    /// A file system operation failed.
    #[error("cannot access the backup file {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The folder for scheduled backups cannot be created, listed or pruned.
    #[error("cannot use the backup folder {}: {source}", path.display())]
    Folder {
        /// The folder.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The name directory is larger than a backup allows.
    #[error(
        "cannot write the backup {}: the name directory is {bytes} bytes, which exceeds the limit of \
         {BACKUP_BYTES_MAX}",
        path.display()
    )]
    TooBig {
        /// The file.
        path: PathBuf,
        /// Its size.
        bytes: u64,
    },
    /// The file is not a backup, or has an unsupported version.
    #[error(
        "cannot read the backup {}: {why}. Use a file that `odeon backup` of this Odeon release wrote",
        path.display()
    )]
    NotOne {
        /// The file.
        path: PathBuf,
        /// A description of what was found instead.
        why: String,
    },
    /// The backup is incomplete or corrupt.
    #[error("cannot read the backup {}: {why}. Use another copy of it, or an older backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
}
