//! Implements openraft's log storage on top of the writer.

use super::{
    LogEntry, LogId, Medium, OpenError, Store, TypeConfig, Vote,
    committed::{CommittedLog, EntryMark},
    machine::{DirectoryMachine, SharedMachine},
    writer::Write,
};
use odeon_cluster::slow_disks::WriteTimes;
use odeon_protocol::{erase::CollectTree, limits::LOG_BYTES};
use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    raft::AppendEntriesRequest,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::RwLock;
use std::{collections::BTreeMap, fmt::Debug, io, ops::RangeBounds, sync::Arc};
use tokio::sync::watch;

/// The Raft log. Entries that are not purged are kept both in memory and on disk.
#[derive(Clone, Debug)]
pub(crate) struct RaftLog {
    pub(super) store: Store,
    shared: Arc<RwLock<LogCache>>,
}

#[derive(Debug)]
struct LogCache {
    entries: BTreeMap<u64, LogEntry>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    recovery: u64,
}

/// Opens the file. Returns the log, and the state machine as of the last snapshot.
pub(crate) fn open(medium: &Medium, version: Arc<watch::Sender<u64>>) -> Result<(RaftLog, SharedMachine), OpenError> {
    let (store, found) = Store::open(medium)?;
    let machine = DirectoryMachine::new(found.snapshot);
    let entries = found.entries.into_iter().map(|entry| (entry.log_id.index, entry)).collect_tree();
    let kept = LogCache { entries, purged: found.purged, vote: found.vote, recovery: found.recovery };
    let log = RaftLog { store: store.clone(), shared: Arc::new(RwLock::new(kept)) };
    Ok((log, SharedMachine::new(machine, store, version)))
}

impl RaftLog {
    /// Returns whether no vote and no entry has ever been written.
    pub(crate) fn is_pristine(&self) -> bool {
        let kept = self.shared.read();
        kept.vote.is_none() && kept.entries.is_empty() && kept.purged.is_none()
    }

    /// Returns the index of the last entry, or 0 if there is none.
    pub(crate) fn last_index(&self) -> u64 {
        let kept = self.shared.read();
        kept.entries.keys().next_back().copied().or_else(|| kept.purged.map(|entry| entry.index)).unwrap_or(0)
    }

    /// Returns the number of the recovery that created the log, or 0 for none.
    pub(crate) fn recovery(&self) -> u64 {
        self.shared.read().recovery
    }

    /// Returns the last entry that Raft has reported as committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.store.committed()
    }

    /// Writes the commit index to disk soon. Otherwise it is written only with the next entry or vote.
    pub(crate) fn persist_committed(&self) {
        // Raft notices by itself if the writer has stopped.
        drop(self.store.write(Write::Committed));
    }

    /// Identifies the last committed entry for another host.
    pub(crate) fn committed_mark(&self) -> Option<EntryMark> {
        self.committed_part(&self.shared.read()).map(|log| log.mark())
    }

    /// Returns whether an entry that another host has committed contradicts this host's committed entries.
    pub(crate) fn contradicts(&self, mark: EntryMark) -> bool {
        self.committed_part(&self.shared.read()).is_some_and(|log| log.contradicts(mark))
    }

    /// Returns whether a leader's message contradicts this host's committed entries.
    pub(crate) fn is_contradicted_by(&self, rpc: &AppendEntriesRequest<TypeConfig>) -> bool {
        let kept = self.shared.read();
        let Some(log) = self.committed_part(&kept) else { return false };
        let contradicts = |id| log.contradicts(EntryMark { id, digest: None });
        // A leader that was replaced may have entries that were never committed, and Raft rejects those.
        let is_current = kept.vote.is_none_or(|own| own.leader_id <= rpc.vote.leader_id);
        rpc.leader_commit.is_some_and(contradicts)
            || is_current
                && (rpc.prev_log_id.is_some_and(contradicts)
                    || rpc.entries.iter().any(|entry| log.contradicts_entry(entry)))
    }

    fn committed_part<'a>(&self, kept: &'a LogCache) -> Option<CommittedLog<'a>> {
        Some(CommittedLog { entries: &kept.entries, last: self.committed().max(kept.purged)? })
    }
}

impl RaftLog {
    /// Returns the vote that is on disk.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.read().vote
    }

    /// Returns the latencies of the recent writes.
    pub(crate) fn write_times(&self) -> WriteTimes {
        self.store.write_times()
    }

    /// Returns whether the disk is full. If so, no entry is appended and no vote is cast until there is space.
    pub(crate) fn is_full(&self) -> bool {
        self.store.is_full()
    }

    /// Makes writes fail instead of waiting when the disk is full, so that Raft can shut down.
    pub(crate) fn await_no_room(&self) {
        self.store.await_no_room();
    }

    /// Closes the file, so that the agent's next incarnation can open it.
    pub(crate) async fn close(&self) {
        self.store.close().await;
    }
}

impl RaftLogReader<TypeConfig> for RaftLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<LogEntry>> {
        Ok(self.shared.read().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.read().vote)
    }

    /// Returns as many entries as fit into [`LOG_BYTES`], but at least one.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        let kept = self.shared.read();
        let mut bytes = 0;
        let fits = |(_, entry): &(&u64, &LogEntry)| {
            let is_first = bytes == 0;
            bytes += match &entry.payload {
                EntryPayload::Normal(batch) => batch.bytes().max(1),
                EntryPayload::Blank | EntryPayload::Membership(_) => 1,
            };
            is_first || bytes <= LOG_BYTES
        };
        Ok(kept.entries.range(start..end).take_while(fits).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let kept = self.shared.read();
        let last = kept.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: kept.purged, last_log_id: last.or(kept.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        self.store.written(|done| Write::Vote { vote, done }).await?;
        self.shared.write().vote = Some(vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.store.note_committed(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.store.committed())
    }

    /// Returns only when the entries are on disk. So a leader whose disk is full stops its heartbeats and is replaced, and the commit
    /// index on disk never points past the log.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<LogEntry> = entries.into_iter().collect();
        self.shared.write().entries.extend(entries.iter().map(|entry| (entry.log_id.index, entry.clone())));
        self.store.written(|done| Write::Append { entries, done }).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |last| last.index + 1);
        self.shared.write().entries.split_off(&from);
        self.store.written(|done| Write::Truncate { from, done }).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        {
            let mut kept = self.shared.write();
            kept.entries = kept.entries.split_off(&(upto.index + 1));
            kept.purged = Some(upto);
        }
        self.store.write(Write::Purge { upto })
    }
}
