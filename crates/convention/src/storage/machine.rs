//! openraft's state machine: the directory, its snapshots, and the recent entries that followers resume from.

use super::{
    BatchAnswers, LogEntry, LogId, Membership, RaftSnapshot, SnapshotMeta, Store, TypeConfig,
    file::Snapshot,
    writer::{SnapshotPart, Write},
};
use futures_util::{Stream, TryStreamExt};
use odeon_cluster::directory::{Answer, Command, Delta, Directory, Feed};
use odeon_protocol::NodeId;
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use parking_lot::{RwLock, RwLockReadGuard};
use std::{io, sync::Arc};
use tokio::sync::watch;

/// The number of parts of a received snapshot that are written together.
const INSTALLED_AT_ONCE: usize = 16;

/// The name directory that results from applying this voter's log.
#[derive(Debug, Default)]
pub(crate) struct DirectoryMachine {
    pub(crate) directory: Directory,
    applied: Option<LogId>,
    /// The approximate size of all entries that this incarnation has applied.
    pub(crate) applied_bytes: u64,
    membership: Membership,
    /// The newest snapshot on disk.
    snapshot: Option<Snapshot>,
    feed: Feed,
}

impl DirectoryMachine {
    pub(super) fn new(snapshot: Option<Snapshot>) -> Self {
        let mut machine = Self::default();
        if let Some((about, directory)) = &snapshot {
            machine.restore(about, directory.clone());
        }
        Self { snapshot, ..machine }
    }

    fn restore(&mut self, about: &SnapshotMeta, directory: Directory) {
        self.directory = directory;
        self.applied = about.last_log_id;
        self.membership = about.last_membership.clone();
        self.feed = Feed::default();
    }

    /// Returns the deltas after `version`. `None` means that some have been discarded, so a snapshot is needed.
    pub(crate) fn since(&self, version: u64, at_most: usize) -> Option<Vec<Arc<Delta>>> {
        self.feed.since(version, self.directory.version(), at_most)
    }

    /// Returns the last applied entry.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// Returns whether the applied entries make this host the only voter.
    pub(crate) fn is_only_voter(&self, node: NodeId) -> bool {
        self.membership.voter_ids().eq([node.0])
    }

    /// Returns the Raft membership according to the applied entries.
    pub(super) fn membership(&self) -> &Membership {
        &self.membership
    }

    pub(super) fn apply(&mut self, entry: LogEntry) -> BatchAnswers {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => BatchAnswers::default(),
            EntryPayload::Membership(membership) => {
                self.membership = Membership::new(Some(entry.log_id), membership);
                BatchAnswers::default()
            }
            EntryPayload::Normal(batch) => {
                self.applied_bytes += batch.bytes() as u64;
                let answers = batch.0.iter().map(|command| self.carry_out(command)).collect();
                BatchAnswers(answers)
            }
        }
    }
}

impl DirectoryMachine {
    fn carry_out(&mut self, command: &Command) -> Answer {
        let applied = self.directory.apply(command);
        if let Some(delta) = applied.delta {
            self.feed.push(Arc::new(delta));
        }
        applied.answer
    }
}

/// The state machine, shared by openraft, readers and the change stream.
#[derive(Clone, Debug)]
pub(crate) struct SharedMachine {
    machine: Arc<RwLock<DirectoryMachine>>,
    store: Store,
    version: Arc<watch::Sender<u64>>,
}

impl SharedMachine {
    pub(super) fn new(machine: DirectoryMachine, store: Store, version: Arc<watch::Sender<u64>>) -> Self {
        Self { machine: Arc::new(RwLock::new(machine)), store, version }
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, DirectoryMachine> {
        self.machine.read()
    }

    /// Applies a committed entry, and wakes the readers that wait for it.
    pub(crate) fn apply_entry(&self, entry: LogEntry) -> BatchAnswers {
        let answers = self.machine.write().apply(entry);
        let version = self.read().directory.version();
        announce(&self.version, version);
        answers
    }

    /// Writes a snapshot to disk, `at_once` parts at a time.
    pub(super) async fn keep(&self, about: &SnapshotMeta, directory: &Directory, at_once: usize) -> io::Result<()> {
        let mut parts = SnapshotPart::all(about, directory).peekable();
        while parts.peek().is_some() {
            let begin = |part| self.store.begin(|done| Write::Part { part, done });
            let begun: Vec<_> = parts.by_ref().take(at_once).map(begin).collect::<io::Result<_>>()?;
            for written in begun {
                Store::end(written).await?;
            }
        }
        let mut machine = self.machine.write();
        if machine.snapshot.as_ref().is_none_or(|(kept, _)| kept.last_log_id <= about.last_log_id) {
            machine.snapshot = Some((about.clone(), directory.clone()));
        }
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for SharedMachine {
    type SnapshotData = Directory;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        let machine = self.machine.read();
        Ok((machine.applied, machine.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let answers = self.apply_entry(entry);
            if let Some(responder) = responder {
                responder.send(answers);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, about: &SnapshotMeta, directory: Directory) -> io::Result<()> {
        self.machine.write().restore(about, directory.clone());
        // Raft waits until the snapshot is on disk.
        self.keep(about, &directory, INSTALLED_AT_ONCE).await?;
        announce(&self.version, self.machine.read().directory.version());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        let machine = self.machine.read();
        let whole = |(about, directory): &Snapshot| RaftSnapshot { meta: about.clone(), snapshot: directory.clone() };
        Ok(machine.snapshot.as_ref().map(whole))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SharedMachine {
    type SnapshotData = Directory;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let (meta, directory) = {
            let machine = self.machine.read();
            let meta = SnapshotMeta { last_log_id: machine.applied, last_membership: machine.membership.clone() };
            (meta, machine.directory.clone())
        };
        self.keep(&meta, &directory, 1).await?;
        Ok(RaftSnapshot { meta, snapshot: directory })
    }
}

/// Raises the version that readers wait on.
pub(crate) fn announce(sender: &watch::Sender<u64>, version: u64) {
    sender.send_if_modified(|now| {
        let newer = version > *now;
        *now = version.max(*now);
        newer
    });
}
