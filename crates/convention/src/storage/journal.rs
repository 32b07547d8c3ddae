//! Commits a change of the Raft log with one sync, through a write-ahead log in front of the database.
//!
//! ```text
//! entries, votes ──▶ write-ahead log ── checkpoint ──▶ database ◀── snapshots, purges
//! ```
//!
//! - **JO-1.** Each transaction of the database is a checkpoint. It includes all changes in the write-ahead log, and records which log
//!   continues it. The database has no log after a clean shutdown, and after it was read by [`read_stopped`].
//! - **JO-2.** A log that has ended is never continued, and the next one has another id. So a frame whose write has failed is never
//!   replayed after a later change.
//! - **JO-3.** On a full disk, changes go directly to the database, which has reserved space.

use super::{
    LogId, OpenError,
    file::{self, CACHE_BYTES, Checkpoint, FoundFile, LogChange, WalMark},
    pending::WriteGroup,
};
use odeon_sys::{
    clock::random,
    medium::Medium,
    reserve,
    wal::{LogName, Space, StoredLog, WriteAheadLog},
};
use redb::Database;
use std::io;

/// A change that would make the log longer than this begins a checkpoint instead.
const CHECKPOINT_BYTES: u64 = 512 << 10;

const fn name_of(id: u64) -> LogName {
    LogName { prefix: "directory", id }
}

/// The open file of a voter, with its write-ahead log.
pub(super) struct Journal {
    medium: Medium,
    /// `None` after a failure, because redb must then reopen the file.
    database: Option<Database>,
    wal: Wal,
    /// The id of the present log, or else of the next one.
    id: u64,
    /// The changes that are only in the log.
    logged: Vec<LogChange>,
}

enum Wal {
    Absent,
    Open(Box<WriteAheadLog>),
    /// It takes no more frames, and the next checkpoint removes it.
    Ending,
}

impl Journal {
    /// Opens or creates the files, and returns their contents.
    pub(super) fn open(medium: &Medium) -> Result<(Self, FoundFile), OpenError> {
        let failed = |source| OpenError::file(medium, source);
        let database = medium.open_with_allowance(CACHE_BYTES).map_err(|error| failed(error.into()))?;
        let id = replay(&database, medium)?.unwrap_or_else(random);
        let found = file::read_all(&database, medium.path())?;
        let mut journal =
            Self { medium: medium.clone(), database: Some(database), wal: Wal::Absent, id, logged: Vec::new() };
        // The first vote would otherwise wait for the creation of the log.
        journal.checkpoint(&[], &WriteGroup::EMPTY).map_err(failed)?;
        Ok((journal, found))
    }

    /// Commits a group. If `committed` is `None`, the stored commit index is unchanged.
    pub(super) fn commit(&mut self, group: &WriteGroup<'_>, committed: Option<LogId>) -> Result<(), redb::Error> {
        let changes = LogChange::all(group.writes, committed);
        if group.changes_only_the_log() && self.append(&changes)? {
            self.logged.extend(changes);
            return Ok(());
        }
        self.checkpoint(&changes, group)
    }

    /// Moves everything into the database. After an error, the next open replays the log.
    pub(super) fn close(&mut self) -> Result<(), redb::Error> {
        if matches!(self.wal, Wal::Absent) {
            return Ok(());
        }
        self.wal = Wal::Ending;
        self.checkpoint(&[], &WriteGroup::EMPTY)
    }

    /// Returns `false` if the log has no room for the changes.
    fn append(&mut self, changes: &[LogChange]) -> Result<bool, redb::Error> {
        let Wal::Open(wal) = &mut self.wal else { return Ok(false) };
        let payload = file::encode(&changes)?;
        if wal.active_bytes() + payload.len() as u64 > CHECKPOINT_BYTES {
            return Ok(false);
        }
        match wal.append(&payload, Space::Reserve) {
            Ok(()) => Ok(true),
            Err(error) if reserve::lacks_space(&error) => {
                self.wal = Wal::Ending;
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Commits the logged changes, then `changes`, and the group's snapshot and purge.
    fn checkpoint(&mut self, changes: &[LogChange], group: &WriteGroup<'_>) -> Result<(), redb::Error> {
        let database = match self.database.take() {
            Some(database) => database,
            None => self.medium.open_with_allowance(CACHE_BYTES)?,
        };
        let new = matches!(self.wal, Wal::Absent).then(|| self.create_wal()).flatten();
        let mark = match (&self.wal, &new) {
            (Wal::Open(wal), _) | (_, Some(wal)) => WalMark::Open { id: self.id, after: wal.sequence() },
            (Wal::Ending, None) => WalMark::after_end_of(self.id),
            (Wal::Absent, None) => WalMark::Closed { next_id: self.id },
        };
        file::put(&database, &Checkpoint { logged: &self.logged, changes, group, mark: Some(mark) })?;
        self.database = Some(database);
        self.logged.clear();
        match &mut self.wal {
            Wal::Open(wal) => drop(wal.rotate()),
            Wal::Absent => self.wal = new.map_or(Wal::Absent, Wal::Open),
            Wal::Ending => {
                name_of(self.id).discard(&self.medium);
                self.id = mark.id();
                self.wal = Wal::Absent;
            }
        }
        Ok(())
    }

    /// Returns `None` if the disk has no room, and the next checkpoint then tries again.
    fn create_wal(&self) -> Option<Box<WriteAheadLog>> {
        let name = name_of(self.id);
        name.discard(&self.medium);
        if self.medium.free_bytes().is_some_and(reserve::is_full) {
            return None;
        }
        WriteAheadLog::create(&self.medium, name, 0).inspect_err(|_| name.discard(&self.medium)).ok().map(Box::new)
    }
}

/// Reads a file that no agent has open. See [`super::rebuild`].
pub(super) fn read_stopped(medium: &Medium) -> Result<FoundFile, OpenError> {
    if medium.size().is_none_or(|size| size == 0) {
        return Err(OpenError::file(medium, redb::Error::Io(io::ErrorKind::NotFound.into())));
    }
    let database = medium.open(CACHE_BYTES).map_err(|error| OpenError::file(medium, error.into()))?;
    replay(&database, medium)?;
    file::read_all(&database, medium.path())
}

/// Moves the changes that a crash has left in the write-ahead log into the database, and creates the tables if it is new.
/// Returns the id for the next log, unless the database has never had one.
fn replay(database: &Database, medium: &Medium) -> Result<Option<u64>, OpenError> {
    let mark = file::read_mark(database, medium.path())?;
    let (logged, mark) = match mark {
        Some(WalMark::Open { id, after }) => (read_wal(medium, id, after)?, Some(WalMark::after_end_of(id))),
        closed => (Vec::new(), closed),
    };
    let checkpoint = Checkpoint { logged: &logged, changes: &[], group: &WriteGroup::EMPTY, mark };
    file::put(database, &checkpoint).map_err(|source| OpenError::file(medium, source))?;
    // This also covers a crash between the last checkpoint and the removal of its log.
    mark.inspect(|mark| name_of(mark.id().wrapping_sub(1)).discard(medium));
    Ok(mark.map(WalMark::id))
}

fn read_wal(medium: &Medium, id: u64, after: u64) -> Result<Vec<LogChange>, OpenError> {
    let failed = |error: io::Error| OpenError::file(medium, error.into());
    let stored = StoredLog::open(medium, name_of(id), after).map_err(failed)?;
    if let Some(loss) = stored.loss(true) {
        return Err(OpenError::Wal { path: medium.path().to_owned(), loss });
    }
    let mut changes = Vec::new();
    for payload in stored.payloads() {
        changes.extend(file::decode::<Vec<LogChange>>(
            &payload.map_err(failed)?,
            "the write-ahead log",
            medium.path(),
        )?);
    }
    Ok(changes)
}
