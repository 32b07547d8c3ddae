//! Commits the saves of many actors with one sync of the [journal](super::journal). A *checkpoint* later writes them to their own files.
//!
//! - **GC-1.** A name is *journaled* as long as a file of the journal has a record of it that applies. Its latest state is then in memory,
//!   its saves go to the journal, and reads do not use its file.
//! - **GC-2.** The file of a journaled name is removed only after a record has released the name, because recovery would bring it back.
//! - **GC-3.** A state whose file cannot be written moves to the next journal, so it does not stop the saves of other actors.
//! - **GC-4.** The file of a journaled name is written before its pages change. The file's tables are then readable even if the journal
//!   is lost.

use super::{
    expected,
    file::{FileError, StateFile, path_of},
    folder::sync_folder,
    journal::{Journal, Record},
};
use odeon_protocol::Backoff;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    io, mem,
    path::{Path, PathBuf},
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

/// A checkpoint begins after this long without a record, or when the journal has this age or size.
const IDLE_AFTER: Duration = Duration::from_millis(200);
const AGE_MAX: Duration = Duration::from_secs(30);
const CHECKPOINT_BYTES: u64 = 32 << 20;
/// Saves wait for the checkpoints if the journal has this size.
const JOURNAL_BYTES_MAX: u64 = 128 << 20;
/// The files that a checkpoint writes between two batches of requests.
const FILES_PER_STEP: usize = 32;
const RETRY: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(10));

struct Journaled {
    file: StateFile,
    /// Whether its latest record is in the old file of the journal.
    is_old: bool,
}

/// Reads the committed states of a folder, from any thread.
#[derive(Clone)]
pub(super) struct StateReader {
    pub(super) folder: PathBuf,
    journaled: Arc<Mutex<HashMap<Arc<str>, Journaled>>>,
}

impl StateReader {
    pub(super) fn read(&self, name: &str) -> Result<StateFile, FileError> {
        self.journaled(name).map_or_else(|| StateFile::read(&path_of(&self.folder, name)), Ok)
    }

    pub(super) fn is_journaled(&self, name: &str) -> bool {
        self.journaled.lock().contains_key(name)
    }

    pub(super) fn all_journaled(&self) -> Vec<StateFile> {
        self.journaled.lock().values().map(|entry| entry.file.clone()).collect()
    }

    fn journaled(&self, name: &str) -> Option<StateFile> {
        self.journaled.lock().get(name).map(|entry| entry.file.clone())
    }

    fn apply(&self, records: Vec<Record>, is_old: bool) {
        let mut journaled = self.journaled.lock();
        for record in records {
            match record {
                Record::Saved(file) => journaled.insert(file.name.clone(), Journaled { file, is_old }),
                Record::Released(name) => journaled.remove(&name),
            };
        }
    }
}

/// A checkpoint in progress.
#[derive(Default)]
struct Checkpoint {
    unwritten: Vec<Arc<str>>,
    failed: Vec<Arc<str>>,
    error: Option<io::Error>,
}

/// See the module documentation.
pub(super) struct GroupCommit {
    pub(super) states: StateReader,
    journal: Journal,
    checkpoint: Option<Checkpoint>,
    /// When the current journal got its first record and its last one.
    first_at: Instant,
    last_at: Instant,
    /// The earliest time of the next step of a checkpoint.
    step_at: Instant,
    /// It is set while checkpoints fail.
    backoff: Option<Backoff>,
}

impl GroupCommit {
    /// Recovers the journal that a crash has left in the folder.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let (journal, recovered) = Journal::open(folder)?;
        let now = Instant::now();
        let states = StateReader { folder: folder.to_owned(), journaled: Arc::default() };
        let checkpoint = recovered.old.map(|records| {
            states.apply(records, true);
            Checkpoint { unwritten: states.journaled.lock().keys().cloned().collect(), ..Checkpoint::default() }
        });
        states.apply(recovered.current, false);
        for Journaled { file, .. } in states.journaled.lock().values_mut() {
            // The later records may have been lost, or a release that ignores the journal may have run in the meantime.
            if let Ok(stored) = StateFile::read(&path_of(folder, &file.name))
                && stored.id > file.id
            {
                *file = stored;
            }
        }
        Ok(Self { states, journal, checkpoint, first_at: now, last_at: now, step_at: now, backoff: None })
    }

    /// Removes what a failed commit has left in the journal. It has to succeed before any state file is changed.
    pub(super) fn repair(&mut self) -> io::Result<()> {
        self.journal.repair()
    }

    /// Commits all records or none.
    pub(super) fn commit(&mut self, records: Vec<Record>) -> io::Result<()> {
        let is_full = |journal: &Journal| journal.size() >= Some(JOURNAL_BYTES_MAX);
        if is_full(&self.journal) {
            self.flush().or_else(|error| if is_full(&self.journal) { Err(error) } else { Ok(()) })?;
        }
        let released = records.iter().filter(|record| matches!(record, Record::Released(_)));
        let released: Vec<_> = released.map(|record| record.name().clone()).collect();
        if !released.is_empty() {
            self.write_files(&released).into_iter().try_for_each(|(_, error)| Err(error))?;
        }
        self.append(records)
    }

    fn append(&mut self, records: Vec<Record>) -> io::Result<()> {
        let is_first = self.journal.size().is_none();
        let now = Instant::now();
        self.first_at = if is_first { now } else { self.first_at };
        self.journal.append(&records)?;
        self.last_at = Instant::now();
        self.states.apply(records, false);
        Ok(())
    }

    /// Returns when [`Self::maintain`] has work to do.
    pub(super) fn due(&self) -> Option<Instant> {
        match self.journal.size() {
            _ if self.checkpoint.is_some() => Some(self.step_at),
            None => None,
            Some(CHECKPOINT_BYTES..) => Some(self.step_at),
            Some(_) => Some((self.last_at + IDLE_AFTER).min(self.first_at + AGE_MAX).max(self.step_at)),
        }
    }

    /// Runs one step of a checkpoint if it is due. Checkpoints get at most half of the time.
    pub(super) fn maintain(&mut self) {
        let began = Instant::now();
        if self.due().is_none_or(|due| began < due) {
            return;
        }
        let stepped = self.step();
        self.step_at = Instant::now() + began.elapsed();
        match stepped {
            Err(error) => {
                if self.backoff.is_none() {
                    tracing::error!(%error, "state files cannot be written, so their states stay in the journal; retrying");
                }
                self.step_at += self.backoff.get_or_insert(RETRY).next_delay();
            }
            Ok(()) if self.checkpoint.is_none() => self.backoff = None,
            Ok(()) => {}
        }
    }

    /// Writes all states to their files, and removes the journal. After an error, the journal still has the remaining states.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        // The running checkpoint covers only the old file. If it fails, the next one tries its states again.
        let running = if self.checkpoint.is_some() { self.finish_checkpoint() } else { Ok(()) };
        if self.checkpoint.is_none() && self.journal.size().is_some() { self.finish_checkpoint() } else { running }
    }

    fn finish_checkpoint(&mut self) -> io::Result<()> {
        self.step()?;
        while self.checkpoint.is_some() {
            self.step()?;
        }
        Ok(())
    }

    /// Begins or continues a checkpoint. Only its last step reports the files that could not be written.
    fn step(&mut self) -> io::Result<()> {
        let mut checkpoint = match self.checkpoint.take() {
            Some(checkpoint) => checkpoint,
            None => self.begin_checkpoint()?,
        };
        let names = checkpoint.unwritten.split_off(checkpoint.unwritten.len().saturating_sub(FILES_PER_STEP));
        for (name, error) in self.write_files(&names) {
            checkpoint.failed.push(name);
            checkpoint.error = Some(error);
        }
        if !checkpoint.unwritten.is_empty() {
            self.checkpoint = Some(checkpoint);
            return Ok(());
        }
        if let Err(error) = self.drop_old(&checkpoint.failed) {
            let unwritten = mem::take(&mut checkpoint.failed);
            self.checkpoint = Some(Checkpoint { unwritten, ..Checkpoint::default() });
            return Err(error);
        }
        checkpoint.error.map_or(Ok(()), Err)
    }

    fn begin_checkpoint(&mut self) -> io::Result<Checkpoint> {
        self.journal.rotate()?;
        let mut journaled = self.states.journaled.lock();
        journaled.values_mut().for_each(|entry| entry.is_old = true);
        Ok(Checkpoint { unwritten: journaled.keys().cloned().collect(), ..Checkpoint::default() })
    }

    /// Removes the old file of the journal, and keeps the states of `failed` in the current one (GC-3).
    fn drop_old(&mut self, failed: &[Arc<str>]) -> io::Result<()> {
        let kept: Vec<_> = failed.iter().filter_map(|name| self.states.journaled(name)).map(Record::Saved).collect();
        if !kept.is_empty() {
            self.append(kept)?;
        }
        self.journal.remove_old()?;
        self.states.journaled.lock().retain(|_, entry| !entry.is_old);
        Ok(())
    }

    /// Brings the file of a name up to date (GC-4).
    pub(super) fn write_file(&self, name: &Arc<str>) -> io::Result<()> {
        if !self.states.is_journaled(name) {
            return Ok(());
        }
        self.write_files(slice::from_ref(name)).pop().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Writes the files of those names that are journaled, and returns the failures.
    fn write_files(&self, names: &[Arc<str>]) -> Vec<(Arc<str>, io::Error)> {
        let folder = &self.states.folder;
        let files: Vec<_> = names.iter().filter_map(|name| self.states.journaled(name)).collect();
        let written = StateFile::write_all(&files, folder);
        let synced = sync_folder(folder);
        let failure = |(file, written): (StateFile, io::Result<()>)| {
            let Err(error) = written.as_ref().and(synced.as_ref()) else {
                expected::add(&path_of(folder, &file.name));
                return None;
            };
            let text = format!("{}: {error}", path_of(Path::new(""), &file.name).display());
            Some((file.name, io::Error::new(error.kind(), text)))
        };
        files.into_iter().zip(written).filter_map(failure).collect()
    }
}

#[cfg(test)]
mod tests;
