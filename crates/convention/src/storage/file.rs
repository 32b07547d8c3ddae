//! The Raft storage file: its tables, how it is loaded, and how a transaction is written.
//!
//! | table | key | value |
//! |---|---|---|
//! | `log` | index | the entry |
//! | `snapshot` | index of the newest entry in it; number of the part | a part of the directory |
//! | `meta` | `snapshot` | what it stands for, and how many parts it has |
//! | | `vote`, `committed`, `purged`, `recovery` | |
//!
//! - **FI-1.** The parts of a snapshot become valid when `meta` refers to it, which happens in the transaction that writes the last part. A
//!   snapshot never replaces a newer one.

use super::{
    LogEntry, LogId, SnapshotMeta, Vote,
    pending::WriteGroup,
    writer::{SnapshotPart, Write},
};
use crate::identity::REPAIR;
use odeon_cluster::directory::{Directory, Draft};
use odeon_sys::medium::Medium;
use redb::{
    Database, ReadOnlyTable, ReadableDatabase, ReadableTable, Table, TableDefinition, TableError, WriteTransaction,
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    io,
    path::{Path, PathBuf},
};

/// The file is read once, at the start. Otherwise the cache may be a gigabyte.
pub(super) const CACHE_BYTES: usize = 16 << 20;

const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
const PARTS: TableDefinition<'_, (u64, u32), &[u8]> = TableDefinition::new("snapshot");
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";
const SNAPSHOT: &str = "snapshot";
/// The number of the recovery that created the file. The key is absent if there was none.
const RECOVERY: &str = "recovery";

/// A snapshot with its metadata.
pub(super) type Snapshot = (SnapshotMeta, Directory);

/// Returns the snapshot's key in the file, which is the index of the newest entry that it covers.
pub(super) fn index_of(snapshot: &SnapshotMeta) -> u64 {
    snapshot.last_log_id.map_or(0, |last| last.index)
}

/// The contents of the file when it was opened.
#[derive(Debug, Default)]
pub(super) struct FoundFile {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) entries: Vec<LogEntry>,
    pub(super) snapshot: Option<Snapshot>,
    pub(super) recovery: u64,
}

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
    /// Returns whether the file is missing or damaged. Otherwise it is inaccessible, or another release can read it.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::File { source, .. } => is_corruption(source),
            Self::Gap { .. } | Self::Part { .. } => true,
            Self::Content { .. } => false,
        }
    }
}

/// Reads a file that no agent has open. See [`super::rebuild`].
pub(super) fn read_file(medium: &Medium) -> Result<FoundFile, OpenError> {
    let file = |source: redb::Error| OpenError::File { path: medium.path().to_owned(), source };
    if medium.size().is_none_or(|size| size == 0) {
        return Err(file(redb::Error::Io(io::ErrorKind::NotFound.into())));
    }
    read_all(&medium.open(CACHE_BYTES).map_err(|error| file(error.into()))?, medium.path())
}

/// Creates a file with these contents and an empty log.
pub(super) fn write_file(medium: &Medium, found: &FoundFile) -> Result<(), OpenError> {
    let written = (|| -> Result<(), redb::Error> {
        if medium.size().is_some() {
            return Err(redb::Error::Io(io::ErrorKind::AlreadyExists.into()));
        }
        let database = medium.open(CACHE_BYTES)?;
        let mut transaction = database.begin_write()?;
        transaction.set_two_phase_commit(true);
        {
            transaction.open_table(LOG)?;
            let mut meta = transaction.open_table(META)?;
            meta.insert(RECOVERY, encode(&found.recovery)?.as_slice())?;
            meta.insert(COMMITTED, encode(&found.committed)?.as_slice())?;
            if let Some(vote) = &found.vote {
                meta.insert(VOTE, encode(vote)?.as_slice())?;
            }
            if let Some(purged) = &found.purged {
                meta.insert(PURGED, encode(purged)?.as_slice())?;
            }
            if let Some((about, directory)) = &found.snapshot {
                for part in SnapshotPart::all(about, directory) {
                    put_part(&transaction, &mut meta, &part)?;
                }
            }
        }
        Ok(transaction.commit()?)
    })();
    written.map_err(|source| OpenError::File { path: medium.path().to_owned(), source })
}

/// Writes the group in one transaction. If `committed` is `None`, the stored commit index is unchanged.
pub(super) fn put(database: &Database, group: &WriteGroup<'_>, committed: Option<LogId>) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    // This costs one more sync. Without it, a file whose newest pages are damaged would silently revert to its state before the last write,
    // which has already been acknowledged.
    transaction.set_two_phase_commit(true);
    {
        let mut log = transaction.open_table(LOG)?;
        let mut meta = transaction.open_table(META)?;
        for write in group.writes {
            match write {
                Write::Append { entries, .. } => {
                    for entry in entries {
                        log.insert(entry.log_id.index, encode(entry)?.as_slice())?;
                    }
                }
                Write::Vote { vote, .. } => drop(meta.insert(VOTE, encode(vote)?.as_slice())?),
                Write::Truncate { from, .. } => log.retain_in(*from.., |_, _| false)?,
                Write::Part { part, .. } => put_part(&transaction, &mut meta, part)?,
                Write::Purge { .. } | Write::Committed | Write::Close { .. } => {}
            }
        }
        if let Some(upto) = group.purge {
            log.retain_in(..=upto.index, |_, _| false)?;
            meta.insert(PURGED, encode(&upto)?.as_slice())?;
        }
        if committed.is_some() {
            meta.insert(COMMITTED, encode(&committed)?.as_slice())?;
        }
    }
    transaction.commit()?;
    Ok(())
}

/// Writes a part. The last part makes the snapshot valid and deletes older snapshots.
fn put_part(
    transaction: &WriteTransaction,
    meta: &mut Table<'_, &'static str, &'static [u8]>,
    part: &SnapshotPart,
) -> Result<(), redb::Error> {
    let mut parts = transaction.open_table(PARTS)?;
    parts.insert((part.of, part.number), part.content.encode().as_slice())?;
    let Some(about) = &part.ends else { return Ok(()) };
    let kept = meta.get(SNAPSHOT)?.and_then(|kept| postcard::from_bytes::<(SnapshotMeta, u32)>(kept.value()).ok());
    let newest = kept.map_or(0, |(kept, _)| index_of(&kept)).max(part.of);
    if newest == part.of {
        meta.insert(SNAPSHOT, encode(&(about, part.number + 1))?.as_slice())?;
    }
    parts.retain_in(..(newest, 0), |_, _| false)?;
    Ok(())
}

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, redb::Error> {
    postcard::to_stdvec(value).map_err(|error| redb::Error::Io(io::Error::other(error)))
}

/// Reads the whole file, and creates the tables if it is new.
pub(super) fn read_all(database: &Database, path: &Path) -> Result<FoundFile, OpenError> {
    let file = |source: redb::Error| OpenError::File { path: path.to_owned(), source };
    let made = (|| -> Result<(), redb::Error> {
        let mut transaction = database.begin_write()?;
        // After a commit in one phase, redb would adopt a later transaction whose sync had failed.
        transaction.set_two_phase_commit(true);
        transaction.open_table(LOG)?;
        transaction.open_table(PARTS)?;
        transaction.open_table(META)?;
        Ok(transaction.commit()?)
    })();
    made.map_err(file)?;
    let transaction = database.begin_read().map_err(|error| file(error.into()))?;
    let table = |error: TableError| file(error.into());
    let log = transaction.open_table(LOG).map_err(table)?;
    let parts = transaction.open_table(PARTS).map_err(table)?;
    let meta = transaction.open_table(META).map_err(table)?;
    let record = |key: &'static str| meta.get(key).map_err(|error| file(error.into()));
    let snapshot = match record(SNAPSHOT)? {
        Some(about) => Some(read_snapshot(about.value(), &parts, path)?),
        None => None,
    };
    let purged: Option<LogId> = record(PURGED)?.map(|bytes| decode(bytes.value(), PURGED, path)).transpose()?;
    if let Some(purged) = purged
        && snapshot.as_ref().is_none_or(|(about, _)| about.last_log_id < Some(purged))
    {
        // The snapshot that covered the purged entries is missing.
        return Err(OpenError::Gap { path: path.to_owned(), before: purged.index + 1 });
    }
    let mut entries = Vec::new();
    for row in log.iter().map_err(|error| file(error.into()))? {
        let (_, bytes) = row.map_err(|error| file(error.into()))?;
        entries.push(decode(bytes.value(), "a log entry", path)?);
    }
    Ok(FoundFile {
        vote: record(VOTE)?.map(|bytes| decode(bytes.value(), VOTE, path)).transpose()?,
        committed: record(COMMITTED)?
            .map(|bytes| decode::<Option<LogId>>(bytes.value(), COMMITTED, path))
            .transpose()?
            .flatten(),
        purged,
        entries,
        snapshot,
        recovery: record(RECOVERY)?.map(|bytes| decode(bytes.value(), RECOVERY, path)).transpose()?.unwrap_or(0),
    })
}

fn read_snapshot(
    about: &[u8],
    kept: &ReadOnlyTable<(u64, u32), &'static [u8]>,
    path: &Path,
) -> Result<Snapshot, OpenError> {
    let (about, parts): (SnapshotMeta, u32) = decode(about, "the snapshot metadata", path)?;
    let mut draft = Draft::default();
    for number in 0..parts {
        let part = kept
            .get((index_of(&about), number))
            .map_err(|error| OpenError::File { path: path.to_owned(), source: error.into() })?
            .ok_or_else(|| OpenError::Part { path: path.to_owned(), number, parts })?;
        draft.take(part.value()).map_err(|error| OpenError::Content {
            path: path.to_owned(),
            what: "the snapshot",
            why: error.why,
        })?;
    }
    let directory = draft.finish().ok_or_else(|| OpenError::Part { path: path.to_owned(), number: 0, parts })?;
    Ok((about, directory))
}

fn decode<T: DeserializeOwned>(bytes: &[u8], what: &'static str, path: &Path) -> Result<T, OpenError> {
    postcard::from_bytes(bytes).map_err(|why| OpenError::Content { path: path.to_owned(), what, why: why.to_string() })
}
