//! Limits the size of the Raft log, which every voter keeps in memory.
//!
//! openraft compacts the log after a fixed number of entries. An entry can hold a thousand commands, so that alone would let the log grow
//! to hundreds of megabytes while many actors are created or archived.

use crate::raft::group::RaftGroup;
use openraft::rt::WatchReceiver;
use std::time::Duration;
use tokio::time::sleep;

/// The log is compacted once it has grown by this many bytes.
const GROWTH_BYTES_MIN: u64 = 16 << 20;
/// A snapshot rewrites every name, so the log of a large directory may grow by this many bytes for each name.
const GROWTH_BYTES_PER_NAME: u64 = 128;
/// The time between two checks. Entries are purged one check after their snapshot at the earliest, so that other voters can fetch them.
const INTERVAL: Duration = Duration::from_secs(1);

/// What this voter has applied and saved.
#[derive(Clone, Copy)]
struct LogProgress {
    applied: u64,
    applied_bytes: u64,
    /// The last index that a snapshot covers.
    snapshot: u64,
    names: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum CompactionStep {
    Snapshot,
    PurgeUpTo(u64),
}

#[derive(Default)]
struct LogCompaction {
    /// The value of `applied_bytes` when the last compaction began.
    compacted_bytes: u64,
    /// The index that is purged once a snapshot covers it.
    pending: Option<u64>,
}

impl LogCompaction {
    fn check(&mut self, log: LogProgress) -> Option<CompactionStep> {
        if let Some(index) = self.pending.take_if(|index| *index <= log.snapshot) {
            return Some(CompactionStep::PurgeUpTo(index));
        }
        let limit = GROWTH_BYTES_MIN.max(log.names * GROWTH_BYTES_PER_NAME);
        if self.pending.is_none() && log.applied_bytes - self.compacted_bytes >= limit {
            self.compacted_bytes = log.applied_bytes;
            self.pending = Some(log.applied);
        }
        // The request is repeated, because openraft ignores it while it is building an earlier snapshot.
        self.pending.map(|_| CompactionStep::Snapshot)
    }
}

/// Runs until Raft stops.
pub(crate) async fn run(group: RaftGroup) {
    let mut compaction = LogCompaction::default();
    let mut metrics = group.raft.metrics();
    let mut persisted = group.log.committed();
    while metrics.changed().await.is_ok() {
        let committed = group.log.committed();
        sleep(INTERVAL).await;
        // A restarted host protects only the entries that it knows to be committed, and an idle log has no write that would record that.
        if committed == group.log.committed() && committed != persisted {
            group.log.persist_committed();
            persisted = committed;
        }
        let snapshot = metrics.borrow_watched().snapshot.map_or(0, |last| last.index);
        let progress = {
            let machine = group.machine.read();
            let applied = machine.applied().map_or(0, |last| last.index);
            let names = machine.directory.names().len();
            LogProgress { applied, applied_bytes: machine.applied_bytes, snapshot, names: names as u64 }
        };
        // These fail only if Raft has stopped.
        match compaction.check(progress) {
            Some(CompactionStep::Snapshot) => drop(group.raft.trigger().snapshot().await),
            Some(CompactionStep::PurgeUpTo(index)) => drop(group.raft.trigger().purge_log(index).await),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CompactionStep::*;
    use super::*;

    fn log(applied: u64, mebibytes: u64, snapshot: u64) -> LogProgress {
        LogProgress { applied, applied_bytes: mebibytes << 20, snapshot, names: 1000 }
    }

    #[test]
    fn a_large_log_is_purged_after_a_snapshot_has_covered_it() {
        let mut compaction = LogCompaction::default();
        assert_eq!(compaction.check(log(50, 15, 0)), None);
        assert_eq!(compaction.check(log(60, 16, 0)), Some(Snapshot));
        assert_eq!(compaction.check(log(70, 20, 59)), Some(Snapshot));
        assert_eq!(compaction.check(log(80, 24, 70)), Some(PurgeUpTo(60)));
        assert_eq!(compaction.check(log(90, 31, 70)), None);
        assert_eq!(compaction.check(log(99, 32, 70)), Some(Snapshot));
    }

    #[test]
    fn a_large_directory_is_rewritten_less_often() {
        let check = |mebibytes| LogCompaction::default().check(LogProgress { names: 1 << 20, ..log(9, mebibytes, 0) });
        assert_eq!([127, 128].map(check), [None, Some(Snapshot)]);
    }
}
