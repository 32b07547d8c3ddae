//! Compares entries of another host with the committed part of this host's log.
//!
//! Raft guarantees that all hosts commit the same entries, as long as no voter forgets what it has acknowledged. So a contradiction
//! proves that the log has forked. See [`crate::log::fork`].

use super::{LogEntry, LogId};
use odeon_protocol::control::encode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Identifies an entry. Its id is not enough, because an old copy of a voter can be elected in the same term again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct EntryMark {
    pub(super) id: LogId,
    /// `None` if the content is not known.
    pub(super) digest: Option<[u8; 32]>,
}

fn digest(entry: &LogEntry) -> [u8; 32] {
    blake3::hash(&encode(&entry.payload)).into()
}

/// The entries up to the last one that is known to be committed.
pub(super) struct CommittedLog<'a> {
    pub(super) entries: &'a BTreeMap<u64, LogEntry>,
    pub(super) last: LogId,
}

impl CommittedLog<'_> {
    pub(super) fn mark(&self) -> EntryMark {
        EntryMark { id: self.last, digest: self.entry(self.last.index).map(digest) }
    }

    /// Returns whether no log can have both the marked entry and the committed entries.
    pub(super) fn contradicts(&self, EntryMark { id, digest: theirs }: EntryMark) -> bool {
        if let Some(own) = self.entry(id.index) {
            return own.log_id != id || theirs.is_some_and(|theirs| theirs != digest(own));
        }
        // Terms never decrease along a log.
        id.index <= self.last.index && id.leader_id > self.last.leader_id
            || id.index >= self.last.index && id.leader_id < self.last.leader_id
    }

    pub(super) fn contradicts_entry(&self, entry: &LogEntry) -> bool {
        let digest = (entry.log_id.index <= self.last.index).then(|| digest(entry));
        self.contradicts(EntryMark { id: entry.log_id, digest })
    }

    /// Returns a committed entry, unless it was purged.
    fn entry(&self, index: u64) -> Option<&LogEntry> {
        // While a snapshot is being installed, entries that were never committed may remain before a gap.
        let first = self.entries.keys().next()?;
        let last = self.entries.keys().next_back()?;
        let has_no_gap = last - first == self.entries.len() as u64 - 1;
        let leads_to_last = has_no_gap && self.entries.get(&self.last.index)?.log_id == self.last;
        self.entries.get(&index).filter(|_| leads_to_last && index <= self.last.index)
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{CommandBatch, LeaderId, Medium, open},
        *,
    };
    use odeon_sys::medium::SimulatedDisk;
    use openraft::{
        EntryPayload,
        storage::{RaftLogStorage, RaftLogStorageExt},
    };
    use std::sync::Arc;
    use tokio::sync::watch;

    fn entry(term: u64, index: u64) -> LogEntry {
        LogEntry { log_id: LogId::new(LeaderId { term, node_id: 1 }, index), payload: EntryPayload::Blank }
    }

    #[test]
    fn only_committed_entries_are_contradicted() {
        let entries = [(2, 5), (3, 6), (3, 7)].map(|(term, index)| (index, entry(term, index))).into();
        let log = CommittedLog { entries: &entries, last: entry(3, 6).log_id };
        for (term, index) in [(1, 2), (2, 5), (3, 6), (4, 7), (3, 99)] {
            assert!(!log.contradicts_entry(&entry(term, index)), "{term} {index}");
        }
        for (term, index) in [(4, 2), (3, 5), (2, 6), (4, 6), (2, 99)] {
            assert!(log.contradicts_entry(&entry(term, index)), "{term} {index}");
        }
        assert!(!log.contradicts(log.mark()));
        let payload = EntryPayload::Normal(CommandBatch(Arc::default()));
        assert!(log.contradicts_entry(&LogEntry { payload, ..entry(3, 6) }), "the same id with other content");
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_entry_of_an_idle_log_is_protected_after_a_restart() {
        let medium = Medium::Simulated(SimulatedDisk::default());
        let version = Arc::new(watch::Sender::new(0));
        let (mut log, _machine) = open(&medium, version.clone()).unwrap();
        log.blocking_append([entry(1, 0)]).await.unwrap();
        log.save_committed(Some(entry(1, 0).log_id)).await.unwrap();
        log.persist_committed();
        log.close().await;
        let (log, _machine) = open(&medium, version).unwrap();
        assert!(log.contradicts(EntryMark { id: entry(2, 0).log_id, digest: None }));
    }

    #[test]
    fn entries_that_a_snapshot_replaces_are_not_compared() {
        for kept in [&[(1, 5)][..], &[(1, 5), (3, 9)]] {
            let entries = kept.iter().map(|&(term, index)| (index, entry(term, index))).collect();
            assert!(!CommittedLog { entries: &entries, last: entry(3, 9).log_id }.contradicts_entry(&entry(2, 5)));
        }
    }
}
