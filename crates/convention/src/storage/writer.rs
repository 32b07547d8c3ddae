//! The single thread that writes the Raft storage file, and the requests that it accepts.
//!
//! - **WR-1.** If the disk is full and the reserved space is used up, writes wait for free space and are not acknowledged. Raft pauses
//!   meanwhile, so this host neither votes nor leads. Every other failure is permanent, including a failed fsync.

use super::{
    LogEntry, LogId, OpenError, SnapshotMeta, Vote,
    file::{FoundFile, index_of},
    journal::Journal,
    pending::PendingWrites,
};
use odeon_cluster::{
    directory::{self, Directory},
    slow_disks::WriteTimes,
};
use odeon_sys::{
    clock::now,
    medium::{Medium, SimulatedDisk},
    queue::Queue,
    task::boxed,
};
use parking_lot::Mutex;
use std::{
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    time::Duration,
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

/// The delay between two attempts to write to a full disk.
const FULL_PAUSE: Duration = Duration::from_secs(1);

/// Reports that a write is on disk or has failed.
type WriteDone = oneshot::Sender<io::Result<()>>;

/// A request to the writer. Requests are executed in order.
pub(super) enum Write {
    Append {
        entries: Vec<LogEntry>,
        done: WriteDone,
    },
    Vote {
        vote: Vote,
        done: WriteDone,
    },
    Truncate {
        from: u64,
        done: WriteDone,
    },
    /// Executed when possible, and not acknowledged.
    Purge {
        upto: LogId,
    },
    Part {
        part: SnapshotPart,
        done: WriteDone,
    },
    /// Causes a commit, which writes the commit index. It is not acknowledged.
    Committed,
    /// Closes the file. Nothing is written afterwards.
    Close {
        done: oneshot::Sender<()>,
    },
}

/// A part of a snapshot.
#[derive(Debug)]
pub(super) struct SnapshotPart {
    /// The snapshot's key: the index of the newest entry that it covers.
    pub(super) of: u64,
    /// The part's number, counted from 0.
    pub(super) number: u32,
    pub(super) content: directory::DirectoryPart,
    /// The snapshot's metadata. Only the last part has it.
    pub(super) ends: Option<SnapshotMeta>,
}

impl SnapshotPart {
    /// Returns all parts of a snapshot in order.
    pub(super) fn all(about: &SnapshotMeta, directory: &Directory) -> impl Iterator<Item = Self> + Send + use<> {
        let about = about.clone();
        let mut parts = directory.parts().zip(0..).peekable();
        std::iter::from_fn(move || {
            let (content, number) = parts.next()?;
            let ends = parts.peek().is_none().then(|| about.clone());
            Some(Self { of: index_of(&about), number, content, ends })
        })
    }
}

/// The handle of the open file. It passes writes to the writer thread.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    writes: WriterHandle,
    shared: Arc<WriterState>,
}

/// The state that the store and its writer share.
#[derive(Debug, Default)]
struct WriterState {
    /// Written with the next commit. Raft does not wait for it, because it only avoids reapplying entries and reveals forks.
    committed: Mutex<Option<LogId>>,
    /// Whether a write is waiting for disk space.
    full: AtomicBool,
    /// Whether writes fail instead of waiting for disk space.
    ends: AtomicBool,
    times: Mutex<WriteTimes>,
}

/// The channel to the writer.
#[derive(Clone)]
enum WriterHandle {
    Thread(mpsc::Sender<Write>),
    Task(Arc<Queue<Write>>),
}

impl fmt::Debug for WriterHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Writes")
    }
}

impl Store {
    /// Opens or creates the file and starts the writer thread, which exits when the last clone is dropped.
    pub(super) fn open(medium: &Medium) -> Result<(Self, FoundFile), OpenError> {
        let (journal, found) = Journal::open(medium)?;
        let shared = Arc::new(WriterState { committed: Mutex::new(found.committed), ..WriterState::default() });
        let writer = StoreWriter {
            medium: medium.clone(),
            journal,
            pending: PendingWrites::new(&found),
            failed: false,
            shared: shared.clone(),
        };
        let writes = match medium {
            Medium::File(_) => {
                let (writes, queue) = mpsc::channel();
                std::thread::Builder::new()
                    .name("odeon-storage".into())
                    .spawn(move || writer.run(&queue))
                    .map_err(|error| OpenError::file(medium, error.into()))?;
                WriterHandle::Thread(writes)
            }
            Medium::Simulated(disk) => {
                let queue = Arc::<Queue<Write>>::default();
                tokio::spawn(boxed(writer.run_simulated(queue.clone(), disk.clone())));
                WriterHandle::Task(queue)
            }
        };
        Ok((Self { writes, shared }, found))
    }

    pub(super) fn write(&self, write: Write) -> io::Result<()> {
        match &self.writes {
            WriterHandle::Thread(writes) => {
                writes.send(write).map_err(|_| io::Error::other("the storage thread has stopped"))
            }
            WriterHandle::Task(queue) => {
                queue.push(write);
                Ok(())
            }
        }
    }

    /// Submits a write, and waits until it is on disk.
    pub(super) async fn written(&self, write: impl FnOnce(WriteDone) -> Write) -> io::Result<()> {
        Self::end(self.begin(write)?).await
    }

    /// Submits a write. [`Store::end`] waits until it is on disk.
    pub(super) fn begin(
        &self,
        write: impl FnOnce(WriteDone) -> Write,
    ) -> io::Result<oneshot::Receiver<io::Result<()>>> {
        let (done, written) = oneshot::channel();
        self.write(write(done))?;
        Ok(written)
    }

    pub(super) async fn end(written: oneshot::Receiver<io::Result<()>>) -> io::Result<()> {
        written.await.map_err(|_| io::Error::other("the storage thread has stopped"))?
    }

    /// Closes the file, and waits until it is closed.
    pub(super) async fn close(&self) {
        let (done, wait) = oneshot::channel();
        if self.write(Write::Close { done }).is_ok() {
            drop(wait.await);
        }
    }

    pub(super) fn note_committed(&self, committed: Option<LogId>) {
        *self.shared.committed.lock() = committed;
    }

    pub(super) fn committed(&self) -> Option<LogId> {
        *self.shared.committed.lock()
    }

    pub(super) fn write_times(&self) -> WriteTimes {
        *self.shared.times.lock()
    }

    /// Returns whether a write is waiting for disk space.
    pub(super) fn is_full(&self) -> bool {
        self.shared.full.load(Ordering::Relaxed)
    }

    /// Makes writes fail within a second instead of waiting when the disk is full.
    pub(super) fn await_no_room(&self) {
        self.shared.ends.store(true, Ordering::Relaxed);
    }
}

struct StoreWriter {
    medium: Medium,
    journal: Journal,
    pending: PendingWrites,
    /// Whether a write has failed permanently. Later writes would leave a gap.
    failed: bool,
    shared: Arc<WriterState>,
}

/// The outcome of a group of writes.
enum WriteProgress {
    Done,
    /// The writes are waiting for disk space.
    Full,
    /// The file must be closed, and the sender notified afterwards.
    Closing(oneshot::Sender<()>),
}

impl StoreWriter {
    fn run(mut self, queue: &mpsc::Receiver<Write>) {
        let mut pause = None;
        loop {
            let first = match pause {
                Some(pause) => queue.recv_timeout(pause),
                None => queue.recv().map_err(RecvTimeoutError::from),
            };
            if matches!(first, Err(RecvTimeoutError::Disconnected)) {
                return;
            }
            self.shared.times.lock().begin(now());
            let progress = self.write(first.into_iter().chain(queue.try_iter()));
            self.shared.times.lock().end(now());
            pause = match progress {
                WriteProgress::Done => None,
                WriteProgress::Full => Some(FULL_PAUSE),
                WriteProgress::Closing(done) => {
                    drop(self);
                    let _ = done.send(());
                    return;
                }
            };
        }
    }

    async fn run_simulated(mut self, queue: Arc<Queue<Write>>, disk: SimulatedDisk) {
        let mut pause = None;
        loop {
            let group = match pause {
                Some(pause) => timeout(pause, queue.take()).await.unwrap_or_default(),
                None => queue.take().await,
            };
            self.shared.times.lock().begin(now());
            sleep(disk.sync_takes()).await;
            let progress = self.write(group);
            self.shared.times.lock().end(now());
            pause = match progress {
                WriteProgress::Done => None,
                WriteProgress::Full => Some(FULL_PAUSE),
                WriteProgress::Closing(done) => {
                    drop(self);
                    // The receiver may have been dropped.
                    let _ = done.send(());
                    return;
                }
            };
        }
    }

    /// Executes the pending writes and then these, up to the first `Close`.
    fn write(&mut self, writes: impl IntoIterator<Item = Write>) -> WriteProgress {
        let mut closing = None;
        for write in writes {
            match write {
                Write::Close { done } => {
                    closing = Some(done);
                    break;
                }
                write if self.failed => write.finish(&Err(redb::Error::PreviousIo)),
                write => self.pending.add(write),
            }
        }
        while self.pending.next().is_some() {
            let result = self.commit();
            let full = matches!(&result, Err(error) if is_full(error));
            let was_full = self.shared.full.swap(full, Ordering::Relaxed);
            if full && closing.is_none() && !self.shared.ends.load(Ordering::Relaxed) {
                if !was_full {
                    let path = self.medium.path().display();
                    tracing::error!(
                        %path,
                        "the disk is full; this host stops voting until it can write the name directory file"
                    );
                }
                return WriteProgress::Full;
            }
            let ended = match &result {
                Err(error) => {
                    self.failed = true;
                    tracing::error!(%error, "failed to write the name directory file; this agent stops voting");
                    self.pending.give_up()
                }
                Ok(()) => {
                    if was_full {
                        tracing::info!("disk space is available again; this host resumes voting");
                    }
                    self.pending.written()
                }
            };
            ended.into_iter().for_each(|write| write.finish(&result));
        }
        if closing.is_some()
            && !self.failed
            && let Err(error) = self.journal.close()
        {
            tracing::warn!(%error, "failed to close the name directory file; the next start replays its write-ahead log");
        }
        closing.map_or(WriteProgress::Done, WriteProgress::Closing)
    }

    /// Writes the next group of pending writes in one commit.
    fn commit(&mut self) -> Result<(), redb::Error> {
        let Some(group) = self.pending.next().filter(|_| !self.failed) else { return Err(redb::Error::PreviousIo) };
        let committed = self.shared.committed.lock().filter(|_| group.is_whole);
        self.journal.commit(&group, committed)
    }
}

fn is_full(error: &redb::Error) -> bool {
    matches!(error, redb::Error::Io(error) if odeon_sys::reserve::lacks_space(error))
}

impl Write {
    fn finish(self, result: &Result<(), redb::Error>) {
        let result = match result {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::other(error.to_string())),
        };
        match self {
            Self::Close { done } => drop(done.send(())),
            Self::Purge { .. } | Self::Committed => {}
            Self::Append { done, .. }
            | Self::Vote { done, .. }
            | Self::Truncate { done, .. }
            | Self::Part { done, .. } => drop(done.send(result)),
        }
    }
}
