//! The Raft storage file: its tables, how it is loaded, and how a transaction is written.
//!
//! | table | key | value |
//! |---|---|---|
//! | `log` | index | the entry |
//! | `snapshot` | index of the newest entry in it; number of the part | a part of the directory |
//! | `meta` | `snapshot` | what it stands for, and how many parts it has |
//! | | `wal` | the write-ahead log that continues the file. See [`super::journal`] |
//! | | `vote`, `committed`, `purged`, `recovery` | |
//!
//! - **FI-1.** The parts of a snapshot become valid when `meta` refers to it, which happens in the transaction that writes the last part. A
//!   snapshot never replaces a newer one.

use super::{
    LogEntry, LogId, OpenError, SnapshotMeta, Vote,
    pending::WriteGroup,
    writer::{SnapshotPart, Write},
};
use odeon_cluster::directory::{Directory, Draft};
use odeon_sys::medium::Medium;
use redb::{
    Database, ReadOnlyTable, ReadableDatabase, ReadableTable, Table, TableDefinition, TableError, WriteTransaction,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{io, path::Path};

/// The file is read once, at the start. Otherwise the cache may be a gigabyte.
pub(super) const CACHE_BYTES: usize = 16 << 20;

const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
const PARTS: TableDefinition<'_, (u64, u32), &[u8]> = TableDefinition::new("snapshot");
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";
const SNAPSHOT: &str = "snapshot";
const WAL: &str = "wal";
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

/// Which write-ahead log continues the file.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum WalMark {
    Closed {
        next_id: u64,
    },
    /// The file has the frames up to `after`.
    Open {
        id: u64,
        after: u64,
    },
}

impl WalMark {
    pub(super) const fn after_end_of(id: u64) -> Self {
        Self::Closed { next_id: id.wrapping_add(1) }
    }

    pub(super) const fn id(self) -> u64 {
        let (Self::Closed { next_id: id } | Self::Open { id, .. }) = self;
        id
    }
}

/// A change that needs only a frame of the write-ahead log. Each frame is a list of them.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum LogChange {
    Entry(LogEntry),
    Vote(Vote),
    Truncate { from: u64 },
    Committed(LogId),
}

impl LogChange {
    pub(super) fn all(writes: &[Write], committed: Option<LogId>) -> Vec<Self> {
        let mut changes = Vec::new();
        for write in writes {
            match write {
                Write::Append { entries, .. } => changes.extend(entries.iter().cloned().map(Self::Entry)),
                Write::Vote { vote, .. } => changes.push(Self::Vote(*vote)),
                Write::Truncate { from, .. } => changes.push(Self::Truncate { from: *from }),
                Write::Part { .. } | Write::Purge { .. } | Write::Committed | Write::Close { .. } => {}
            }
        }
        changes.extend(committed.map(Self::Committed));
        changes
    }
}

/// What one transaction writes.
pub(super) struct Checkpoint<'a> {
    /// The changes in the write-ahead log.
    pub(super) logged: &'a [LogChange],
    /// The changes that follow them.
    pub(super) changes: &'a [LogChange],
    /// Only its parts of snapshots and its purge are used.
    pub(super) group: &'a WriteGroup<'a>,
    pub(super) mark: Option<WalMark>,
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
    written.map_err(|source| OpenError::file(medium, source))
}

/// Writes one transaction, and creates the tables if the file is new.
pub(super) fn put(
    database: &Database,
    Checkpoint { logged, changes, group, mark }: &Checkpoint<'_>,
) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    // This costs one more sync. Without it, a file whose newest pages are damaged would silently revert to its state before the last write,
    // which has already been acknowledged. redb would also adopt a transaction whose sync had failed.
    transaction.set_two_phase_commit(true);
    {
        transaction.open_table(PARTS)?;
        let mut log = transaction.open_table(LOG)?;
        let mut meta = transaction.open_table(META)?;
        for change in logged.iter().chain(*changes) {
            match change {
                LogChange::Entry(entry) => drop(log.insert(entry.log_id.index, encode(entry)?.as_slice())?),
                LogChange::Vote(vote) => drop(meta.insert(VOTE, encode(vote)?.as_slice())?),
                LogChange::Truncate { from } => log.retain_in(*from.., |_, _| false)?,
                LogChange::Committed(id) => drop(meta.insert(COMMITTED, encode(&Some(id))?.as_slice())?),
            }
        }
        for write in group.writes {
            if let Write::Part { part, .. } = write {
                put_part(&transaction, &mut meta, part)?;
            }
        }
        if let Some(upto) = group.purge {
            log.retain_in(..=upto.index, |_, _| false)?;
            meta.insert(PURGED, encode(&upto)?.as_slice())?;
        }
        if let Some(mark) = mark {
            meta.insert(WAL, encode(mark)?.as_slice())?;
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

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, redb::Error> {
    postcard::to_stdvec(value).map_err(|error| redb::Error::Io(io::Error::other(error)))
}

/// Returns `None` if the file has never had a write-ahead log.
pub(super) fn read_mark(database: &Database, path: &Path) -> Result<Option<WalMark>, OpenError> {
    let read = || -> Result<_, redb::Error> {
        match database.begin_read()?.open_table(META) {
            Err(TableError::TableDoesNotExist(_)) => Ok(None),
            meta => Ok(meta?.get(WAL)?.map(|bytes| bytes.value().to_vec())),
        }
    };
    let mark = read().map_err(|source| OpenError::File { path: path.to_owned(), source })?;
    mark.map(|bytes| decode(&bytes, WAL, path)).transpose()
}

/// Reads the whole file, whose write-ahead log must have been replayed.
pub(super) fn read_all(database: &Database, path: &Path) -> Result<FoundFile, OpenError> {
    let file = |source: redb::Error| OpenError::File { path: path.to_owned(), source };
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

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8], what: &'static str, path: &Path) -> Result<T, OpenError> {
    postcard::from_bytes(bytes).map_err(|why| OpenError::Content { path: path.to_owned(), what, why: why.to_string() })
}
