//! The ordered queue of pending writes.
//!
//! A snapshot is written in parts, with other writes in between. After installing a snapshot, however, Raft immediately purges the entries
//! that it covers and appends the following ones. Two rules keep the file consistent in the meantime:
//!
//! - **PE-1.** The log is purged only as far as the snapshot on disk covers it.
//! - **PE-2.** An entry that follows a gap in the log is not written until the snapshot that fills the gap is on disk. The commit index
//!   waits too.

use super::{
    LogId,
    file::FoundFile,
    writer::{SnapshotPart, Write},
};

/// See the module documentation.
#[derive(Default)]
pub(super) struct PendingWrites {
    next: Vec<Write>,
    /// Log writes that follow a gap.
    behind: Vec<Write>,
    /// The index of the last entry after the writes in `next`.
    last: Option<u64>,
    /// The index of the last entry that the snapshot on disk covers.
    snapshot: Option<u64>,
    purge: Option<LogId>,
}

/// What one transaction writes.
pub(super) struct WriteGroup<'a> {
    pub(super) writes: &'a [Write],
    pub(super) purge: Option<LogId>,
    /// Whether the commit index may be written.
    pub(super) is_whole: bool,
}

impl WriteGroup<'_> {
    pub(super) const EMPTY: Self = Self { writes: &[], purge: None, is_whole: false };

    /// Returns whether it has neither a part of a snapshot nor a purge.
    pub(super) fn changes_only_the_log(&self) -> bool {
        self.purge.is_none() && !self.writes.iter().any(|write| matches!(write, Write::Part { .. }))
    }
}

impl PendingWrites {
    pub(super) fn new(found: &FoundFile) -> Self {
        let last = found.entries.last().map(|entry| entry.log_id).or(found.purged);
        let snapshot = found.snapshot.as_ref().and_then(|(about, _)| about.last_log_id);
        Self { last: last.map(|last| last.index), snapshot: snapshot.map(|last| last.index), ..Self::default() }
    }

    pub(super) fn add(&mut self, write: Write) {
        let last = match &write {
            Write::Purge { upto } => {
                self.purge = self.purge.max(Some(*upto));
                return;
            }
            Write::Append { entries, .. } => entries.last().map_or(self.last, |entry| Some(entry.log_id.index)),
            Write::Truncate { from, .. } => from.checked_sub(1),
            _ => return self.next.push(write),
        };
        if self.has_hole() {
            self.behind.push(write);
        } else {
            self.last = last;
            self.next.push(write);
        }
    }

    /// Returns whether there are purged entries that neither the log on disk nor the snapshot on disk contains.
    fn has_hole(&self) -> bool {
        let purged = self.purge.map(|upto| upto.index);
        purged > self.last && purged > self.snapshot
    }

    /// Returns the last index that the snapshot on disk will cover after the next transaction.
    fn next_snapshot_index(&self) -> Option<u64> {
        let ends = self.next.iter().filter_map(|write| match write {
            Write::Part { part: SnapshotPart { of, ends: Some(_), .. }, .. } => Some(*of),
            _ => None,
        });
        ends.max().max(self.snapshot)
    }

    /// Returns the next transaction, or `None` if nothing can be written now.
    pub(super) fn next(&self) -> Option<WriteGroup<'_>> {
        let snapshot = self.next_snapshot_index();
        let purge = self.purge.filter(|upto| Some(upto.index) <= snapshot);
        let is_whole = self.behind.is_empty() && (!self.has_hole() || purge.is_some());
        (!self.next.is_empty() || purge.is_some()).then_some(WriteGroup { writes: &self.next, purge, is_whole })
    }

    /// Records that the transaction is on disk. Returns its writes, which the caller must acknowledge.
    pub(super) fn written(&mut self) -> Vec<Write> {
        self.snapshot = self.next_snapshot_index();
        let written = std::mem::take(&mut self.next);
        let purge = self.purge.take_if(|upto| Some(upto.index) <= self.snapshot);
        self.last = self.last.max(purge.map(|upto| upto.index));
        if self.purge.is_none() && !self.behind.is_empty() {
            std::mem::take(&mut self.behind).into_iter().for_each(|write| self.add(write));
            // A later snapshot may cover some of these entries too.
            self.purge = purge;
        }
        written
    }

    /// Discards and returns all pending writes.
    pub(super) fn give_up(&mut self) -> Vec<Write> {
        let mut all = std::mem::take(&mut self.next);
        all.append(&mut self.behind);
        self.purge = None;
        all
    }
}
