//! Why a voter's file cannot be used.

use crate::identity::REPAIR;
use odeon_sys::{medium::Medium, wal::LogLoss};
use std::{io, path::PathBuf};

/// Returns whether the error is in the file's contents, and not in the access to it.
fn is_corruption(error: &redb::Error) -> bool {
    use io::ErrorKind::{PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    match error {
        redb::Error::Io(error) => {
            !matches!(error.kind(), PermissionDenied | QuotaExceeded | ReadOnlyFilesystem | StorageFull)
        }
        _ => true,
    }
}

fn advice(error: &redb::Error) -> &'static str {
    if is_corruption(error) { REPAIR } else { "Check the free disk space and the file's owner. Do not delete the file" }
}

/// The reason why the name directory file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// redb could not open or read the file.
    #[error("cannot use the name directory file {}: {source}. {}", path.display(), advice(source))]
    File {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: redb::Error,
    },
    /// Commits are missing in the write-ahead log.
    #[error("cannot use the name directory file {}, because {loss}. {REPAIR}", path.display())]
    Wal {
        /// The file.
        path: PathBuf,
        /// What is missing.
        loss: LogLoss,
    },
    /// Entries are missing.
    #[error(
        "the log in the name directory file {} has a gap before entry {before}. {REPAIR}",
        path.display()
    )]
    Gap {
        /// The file.
        path: PathBuf,
        /// The first entry after the gap.
        before: u64,
    },
    /// A part of the snapshot is missing.
    #[error(
        "the snapshot in the name directory file {} is missing part {number} of {parts}. {REPAIR}",
        path.display()
    )]
    Part {
        /// The file.
        path: PathBuf,
        /// The part, from 0.
        number: u32,
        /// The total number of parts.
        parts: u32,
    },
    /// A record cannot be decoded.
    #[error(
        "cannot decode {what} in the name directory file {} ({why}). Another Odeon release wrote the file. Start the \
         newest release that has run on this host",
        path.display()
    )]
    Content {
        /// The file.
        path: PathBuf,
        /// Which record.
        what: &'static str,
        /// The underlying error.
        why: String,
    },
}

impl OpenError {
    pub(super) fn file(medium: &Medium, source: redb::Error) -> Self {
        Self::File { path: medium.path().to_owned(), source }
    }

    /// Returns whether the file is missing or damaged. Otherwise it is inaccessible, or another release can read it.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::File { source, .. } => is_corruption(source),
            Self::Wal { .. } | Self::Gap { .. } | Self::Part { .. } => true,
            Self::Content { .. } => false,
        }
    }
}
