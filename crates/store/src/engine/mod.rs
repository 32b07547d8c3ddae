//! The storage engine of a replica: a write-ahead log in front of a redb file.
//!
//! ```text
//! commit ──▶ log (one sequential write, one fsync) ──▶ memory ── checkpoint, on another thread ──▶ states.redb
//! ```
//!
//! - **EN-1.** A batch is visible only after its log frame was synced. A frame whose sync failed is overwritten by the next one.
//! - **EN-2.** A log file is reused only after a checkpoint has committed its frames. Opening checkpoints everything that it replays,
//!   so the engine never relies on a frame that exists only in the page cache.
//! - **EN-3.** If a committed frame is missing or damaged, the engine opens with the rest and marks the replica as lost.
//! - **EN-4.** A clean shutdown leaves only `states.redb`.
//! - **EN-5.** The changes in memory are bounded by bytes, also while a log is replayed.
//! - **EN-6.** If a file is removed while the engine runs, its owner writes the files again. See [`rewrite`].
//!
//! `docs/decisions/0018-state-engine.md` gives the reasons for this design.

mod batch;
mod checkpoint;
mod due;
mod error;
mod file;
mod layer;
mod layers;
mod ranges;
mod record;
mod rewrite;
mod salvage;
#[cfg(test)]
mod tests;
mod totals;

pub(crate) use batch::Batch;
pub use error::EngineError;
pub(crate) use layers::{Snapshot, StatePage};
pub(crate) use salvage::salvage;
pub(crate) use totals::Totals;

use batch::Frame;
use checkpoint::Checkpoints;
use file::{FileMeta, StateFile};
use odeon_cluster::states::{Condition, ReplicaMark};
use odeon_protocol::ConventionId;
use odeon_sys::{
    clock::unix_now,
    medium::Medium,
    reserve::{self, Loan},
    wal::{LogLoss, LogName, Space, StoredLog, WriteAheadLog},
};
use std::{mem, path::Path, sync::Arc};

const LOG_PREFIX: &str = "states";
/// A checkpoint begins when the [weight](Engine::log_weight) of the log has reached this.
const CHECKPOINT_BYTES: u64 = 8 << 20;
/// If it reaches this during a checkpoint, commits wait for the checkpoint.
const LOG_BYTES_MAX: u64 = 16 << 20;
/// The size of the log's file may be this many times its weight.
const PADDING_FACTOR: u64 = 3;
/// The file is compacted if the states have shrunk to half their peak, and by at least this much.
const COMPACT_GAIN_BYTES: u64 = 1 << 20;
/// Compaction blocks commits, so a busy replica does it only below this size.
const COMPACT_BUSY_BYTES: u64 = 64 << 20;

type Outcome<T = ()> = Result<T, EngineError>;

/// See the module documentation.
pub(crate) struct Engine {
    medium: Medium,
    /// `None` if it could not be reopened after a failed checkpoint.
    file: Option<Arc<StateFile>>,
    layers: Snapshot,
    log: WriteAheadLog,
    /// The size of the frames in the log's active file, without their padding.
    logged_bytes: u64,
    checkpoints: Checkpoints,
    meta: FileMeta,
    totals: Totals,
    /// The largest size of the states since the last compaction.
    peak_bytes: u64,
    /// Why the replica was marked as lost when it was opened.
    loss: Option<LogLoss>,
}

impl Engine {
    /// Opens, creates or migrates the files.
    pub(crate) fn open(medium: &Medium, owner: ConventionId) -> Outcome<Self> {
        salvage::finish(medium)?;
        let file = Arc::new(StateFile::open(medium)?);
        let mut meta = file.prepare(owner)?;
        let log_name = LogName { prefix: LOG_PREFIX, id: meta.id };
        let stored = StoredLog::open(medium, log_name, meta.sequence)?;
        let mut layers = replay(&file, &stored, &mut meta.mark)?;
        let loss = stored.loss(meta.is_open);
        if loss.is_some() {
            meta.mark.condition = Condition::Lost;
        }
        meta.sequence = stored.last();
        // Until the new log exists, a crash must not be mistaken for the loss of a log.
        meta.is_open = false;
        file.checkpoint(layers.freeze().iter(), Some(&meta))?;
        drop(layers);
        match loss {
            Some(_) => stored.set_aside()?,
            None => stored.remove()?,
        }
        let log = WriteAheadLog::create(medium, log_name, meta.sequence)?;
        meta.is_open = true;
        file.checkpoint([], Some(&meta))?;
        let layers = Snapshot::new(file.read()?);
        let totals = Totals::count(&layers)?;
        // A healthy file can be several times the size of its states.
        let peak_bytes = totals.stored_bytes().max(medium.size().unwrap_or(0) / 4);
        let checkpoints = Checkpoints::new(medium);
        Ok(Self {
            medium: medium.clone(),
            file: Some(file),
            layers,
            log,
            logged_bytes: 0,
            checkpoints,
            meta,
            totals,
            peak_bytes,
            loss,
        })
    }

    pub(crate) const fn mark(&self) -> ReplicaMark {
        self.meta.mark
    }

    pub(crate) const fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Returns the number of the last commit.
    pub(crate) const fn commits(&self) -> u64 {
        self.log.sequence()
    }

    /// Returns why saves were lost, if opening found that.
    pub(crate) const fn loss(&self) -> Option<LogLoss> {
        self.loss
    }

    /// Returns why checkpoints fail, if they do.
    pub(crate) fn checkpoint_fault(&self) -> Option<&str> {
        self.checkpoints.fault()
    }

    /// Returns whether the log takes more saves without a checkpoint.
    pub(crate) fn log_has_room(&self) -> bool {
        self.log_weight() < LOG_BYTES_MAX
    }

    /// Measures the active file of the log. Its saves are also in memory, but a small frame is mostly padding, which only takes disk space.
    fn log_weight(&self) -> u64 {
        self.logged_bytes.max(self.log.active_bytes() / PADDING_FACTOR)
    }

    /// Returns the committed states. A clone keeps its contents while the engine changes.
    pub(crate) const fn snapshot(&self) -> &Snapshot {
        &self.layers
    }

    /// Commits the changes that `change` makes to a batch, with at most one fsync. On an error nothing has changed.
    pub(crate) fn commit<T>(&mut self, change: impl FnOnce(&mut Batch<'_>) -> Outcome<T>) -> Outcome<T> {
        let mut batch = Batch::new(&self.layers, &self.totals, unix_now());
        let outcome = change(&mut batch)?;
        let (frame, replaced) = batch.finish();
        if frame.is_empty() {
            return Ok(outcome);
        }
        let space = if frame.only_deletes() { Space::Reserve } else { Space::Ordinary };
        self.make_room()?;
        let payload = frame.encode()?;
        self.log.append(&payload, space)?;
        self.logged_bytes += payload.len() as u64;
        self.checkpoints.note_commit(space == Space::Reserve);
        self.meta.mark = frame.mark.unwrap_or(self.meta.mark);
        for ((name, entry), before) in frame.entries.iter().zip(replaced) {
            self.totals.replace(name, before.as_ref(), entry.head.as_ref());
        }
        self.peak_bytes = self.peak_bytes.max(self.totals.stored_bytes());
        self.layers.apply(frame.entries);
        Ok(outcome)
    }

    /// Commits a new mark.
    pub(crate) fn set_mark(&mut self, mark: ReplicaMark) -> Outcome {
        self.commit(|batch| {
            batch.set_mark(mark);
            Ok(())
        })
    }

    /// Checks whether the disk takes a write as large as the one that failed last.
    pub(crate) fn probe(&mut self) -> Outcome {
        self.log.allocate_for_retry()?;
        self.set_mark(self.meta.mark)
    }

    fn make_room(&mut self) -> Outcome {
        if self.log_has_room() {
            return Ok(());
        }
        self.checkpoints.wait();
        self.maintain(false)?;
        match self.checkpoints.fault() {
            Some(fault) if !self.log_has_room() => Err(EngineError::Unwritable(fault.to_owned())),
            _ => Ok(()),
        }
    }

    /// Returns whether [`Self::maintain`] has work to do now or later.
    pub(crate) fn needs_maintenance(&self) -> bool {
        self.log.active_bytes() > 0 || self.layers.frozen().is_some() || self.layers.has_settled() || self.is_wasteful()
    }

    /// Finishes, retries or begins a checkpoint, and compacts the file. Call it between commits, and regularly while idle.
    pub(crate) fn maintain(&mut self, is_idle: bool) -> Outcome {
        self.finish_checkpoint()?;
        if is_idle {
            self.layers.drop_settled();
        }
        if self.checkpoints.is_running() {
            return Ok(());
        }
        let should_compact = self.is_wasteful() && (is_idle || self.totals.stored_bytes() < COMPACT_BUSY_BYTES);
        if self.layers.frozen().is_some() {
            if self.checkpoints.may_retry() {
                let loan = should_compact.then(|| self.borrow_space()).flatten();
                self.reopen_if_closed()?;
                self.layers.freeze_deletions();
                self.begin_checkpoint(None);
                if loan.is_some() {
                    return self.compact();
                }
            }
            return Ok(());
        }
        if should_compact {
            let _loan = self.borrow_space();
            return self.compact();
        }
        let is_due = self.log_weight() >= CHECKPOINT_BYTES || is_idle || self.log.is_out_of_space();
        if is_due && self.log.active_bytes() > 0 {
            self.rotate();
        }
        Ok(())
    }

    /// The file is sparse and copies pages on write, so even deleting and compacting need free space. The loan must end before the next
    /// commit, because the log would otherwise use it up.
    fn borrow_space(&self) -> Option<Loan> {
        Loan::take(folder_of(&self.medium)?)
    }

    fn rotate(&mut self) {
        if let Some(sequence) = self.log.rotate() {
            self.logged_bytes = 0;
            self.layers.freeze();
            self.begin_checkpoint(Some(FileMeta { sequence, ..self.meta }));
        }
    }

    fn begin_checkpoint(&mut self, meta: Option<FileMeta>) {
        if let Some((file, frozen)) = self.file.clone().zip(self.layers.frozen().cloned()) {
            self.checkpoints.begin(file, frozen, meta);
        }
    }

    fn finish_checkpoint(&mut self) -> Outcome {
        match (self.checkpoints.poll(), &self.file) {
            (Some(Ok(())), Some(file)) => self.layers.thaw(file.read()?),
            (Some(Err(error @ EngineError::Damaged(_))), _) => return Err(error),
            (Some(Err(_)), _) => {
                // After a failed write, redb refuses to read until it is reopened.
                self.layers.set_base(None);
                self.file = None;
                self.reopen_if_closed()?;
            }
            _ => {}
        }
        Ok(())
    }

    fn reopen_if_closed(&mut self) -> Outcome {
        if self.file.is_none() {
            let file = StateFile::open(&self.medium).inspect_err(|error| self.checkpoints.note_failure(error))?;
            self.layers.set_base(Some(file.read()?));
            self.file = Some(Arc::new(file));
        }
        Ok(())
    }

    fn is_wasteful(&self) -> bool {
        let bytes = self.totals.stored_bytes();
        self.peak_bytes >= (2 * bytes).max(bytes + COMPACT_GAIN_BYTES) && !self.layers.is_shared()
    }

    /// Moves everything from the log into the file, and waits for that.
    fn flush(&mut self) -> Outcome {
        for _ in 0..2 {
            self.checkpoints.wait();
            self.finish_checkpoint()?;
            if self.layers.frozen().is_none() && self.log.active_bytes() > 0 {
                self.rotate();
            }
        }
        self.checkpoints.wait();
        self.finish_checkpoint()?;
        match self.layers.frozen().is_none() && self.log.active_bytes() == 0 {
            true => Ok(()),
            false => Err(EngineError::Unwritable(self.checkpoints.fault().unwrap_or("the log failed").to_owned())),
        }
    }

    fn compact(&mut self) -> Outcome {
        // A failed attempt is not repeated until the states have shrunk again.
        let peak = mem::replace(&mut self.peak_bytes, self.totals.stored_bytes());
        self.flush().inspect_err(|_| self.peak_bytes = peak)?;
        self.log.shrink()?;
        self.layers.set_base(None);
        let compacted = self.file.as_mut().and_then(Arc::get_mut).map_or(Ok(()), StateFile::compact);
        match (&compacted, &self.file) {
            (Ok(()), Some(file)) => self.layers.set_base(Some(file.read()?)),
            _ => self.file = None,
        }
        self.reopen_if_closed().and(compacted)
    }

    /// Returns whether the engine has to be opened again, because it has lost its file and has no checkpoint to retry.
    pub(crate) const fn is_broken(&self) -> bool {
        self.file.is_none() && self.layers.frozen().is_none()
    }

    /// Checkpoints everything and removes the log. After an error, the next open replays the log.
    pub(crate) fn close(mut self) -> Outcome {
        self.flush()?;
        let meta = FileMeta { sequence: self.log.sequence(), is_open: false, ..self.meta };
        let file = self.file.as_ref().ok_or_else(|| EngineError::Unwritable("the file is closed".to_owned()))?;
        file.checkpoint([], Some(&meta))?;
        self.log.remove()?;
        // The reserve may be missing, or the disk may have room for only a part of it.
        drop(folder_of(&self.medium).map(reserve::reclaim));
        Ok(())
    }
}

fn folder_of(medium: &Medium) -> Option<&Path> {
    let Medium::File(path) = medium else { return None };
    path.parent()
}

/// Applies the frames of a log to the file and the mark. The last ones are returned as a layer, for the caller's checkpoint.
///
/// The file's sequence number is unchanged, so after a crash all frames are replayed again.
fn replay(file: &StateFile, log: &StoredLog, mark: &mut ReplicaMark) -> Outcome<Snapshot> {
    let mut layers = Snapshot::new(file.read()?);
    let mut bytes_in_memory = 0;
    for payload in log.payloads() {
        let payload = payload?;
        if bytes_in_memory >= CHECKPOINT_BYTES {
            file.checkpoint(layers.freeze().iter(), None)?;
            layers.thaw(file.read()?);
            bytes_in_memory = 0;
        }
        let frame = Frame::decode(&payload)?;
        *mark = frame.mark.unwrap_or(*mark);
        layers.replay(frame.entries)?;
        bytes_in_memory += payload.len() as u64;
    }
    Ok(layers)
}

/// Returns the cluster that the file belongs to, unless it is new.
pub(crate) fn owner_of(medium: &Medium) -> Outcome<Option<ConventionId>> {
    StateFile::open(medium)?.owner()
}

/// Renames the file of a replica, and returns the new name. Its log keeps its own names, so renaming the file back restores both.
pub(crate) fn set_aside(medium: &Medium, label: &str) -> Outcome<String> {
    let name =
        |number: u32| format!("{label}{}-states.redb", if number > 1 { format!(".{number}") } else { String::new() });
    let free = (1..).map(name).find(|name| medium.sibling(name).size().is_none()).unwrap_or_default();
    medium.rename(&free)?;
    Ok(free)
}
