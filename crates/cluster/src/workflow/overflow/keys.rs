//! Stores the finished idempotency keys as rows, and removes the rows of those that have expired.
//!
//! The rows are ordered by key. Instead of a second order by time, a *sweep* reads all of them now and then. That is cheaper, because it
//! rewrites each page once, and not once for each key.

use super::parts;
pub use super::parts::OpenEntry;
use crate::{
    table::{Key, Row, TableRoot},
    workflow::{KeyedKind, OverflowKey, StoredReply, UnixMillis, WorkflowRecord, after, replies::is_live},
};
use odeon_protocol::{
    appended::decode_known,
    control::{decode, encode},
    limits::IDEMPOTENCY_KEYS_MAX,
};
use std::{mem, sync::Arc};

/// A sweep begins when the oldest key is overdue by this fraction of the retention. So it reads each key at most nine times.
const SLACK_SHARE: u32 = 8;
/// The same for an actor that refuses new keys.
const FULL_SLACK_SHARE: u32 = 100;

/// A key that was read from the table.
#[derive(Clone, Debug)]
pub struct KeyRow {
    /// The key and its outcome.
    pub reply: StoredReply,
    parts: u64,
}

impl KeyRow {
    /// Decodes a complete entry. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(key: Arc<str>, entry: &OpenEntry) -> Option<Self> {
        let (at, message_hash, outcome) = decode(&entry.bytes).ok()?;
        Some(Self { reply: StoredReply { key, message_hash, at, outcome: Some(outcome) }, parts: entry.count })
    }

    /// Removes it from the table, which must not have changed since it was read.
    pub fn remove(&self, root: &mut TableRoot, record: &mut WorkflowRecord) {
        parts::remove(root, &KeyedKind::Reply.id(&self.reply.key).0, 0..self.parts);
        record.keys.count = record.keys.count.saturating_sub(1);
    }
}

/// Moves the keys that have an outcome from the record to the table, and returns whether there were any. The table must not have them.
pub fn write_finished(root: &mut TableRoot, record: &mut WorkflowRecord) -> bool {
    let before = record.keys.count;
    for reply in mem::take(&mut record.replies) {
        let Some(outcome) = &reply.outcome else {
            record.replies.push_back(reply);
            continue;
        };
        parts::write(root, &KeyedKind::Reply.id(&reply.key).0, &encode(&(reply.at, reply.message_hash, outcome)));
        let totals = &mut record.keys;
        totals.oldest = if totals.count == 0 { reply.at } else { totals.oldest.min(reply.at) };
        totals.count += 1;
        if let Some(value) = reply.value() {
            let last_used = totals.fingerprints.entry(value.fingerprint).or_default();
            *last_used = reply.at.max(*last_used);
        }
    }
    record.keys.count > before
}

/// One pass over the keys in a table.
#[derive(Debug)]
pub struct KeySweep {
    /// The time of the oldest key that stays, or of the beginning.
    oldest: UnixMillis,
    /// The keys that were counted at the beginning and have not been removed.
    count: usize,
    has_kept_any: bool,
}

impl KeySweep {
    /// Begins a sweep, if one is due.
    #[must_use]
    pub fn begin(record: &WorkflowRecord, now: UnixMillis) -> Option<Self> {
        let totals = &record.keys;
        let share = if totals.count < IDEMPOTENCY_KEYS_MAX { SLACK_SHARE } else { FULL_SLACK_SHARE };
        let is_due = totals.count > 0 && after(totals.oldest, totals.kept() + totals.kept() / share) <= now;
        is_due.then_some(Self { oldest: now, count: totals.count, has_kept_any: false })
    }

    /// Removes the expired keys among the next rows, which must still be in the table. Returns whether there were any.
    pub fn take(
        &mut self,
        rows: &[(Key, Row)],
        root: &mut TableRoot,
        record: &mut WorkflowRecord,
        now: UnixMillis,
    ) -> bool {
        let before = record.keys.count;
        for (key, row) in rows {
            let Some(OverflowKey::Keyed(id, 0)) = OverflowKey::decode(key) else { continue };
            let entry = OpenEntry::new(id.clone(), &row.value);
            match entry.as_ref().and_then(|entry| decode_known(&entry.bytes).ok()) {
                Some(at) if is_live(record, at, now) => {
                    self.oldest = self.oldest.min(at);
                    self.has_kept_any = true;
                }
                _ => {
                    parts::remove(root, &id, 0..entry.map_or(1, |entry| entry.count));
                    record.keys.count = record.keys.count.saturating_sub(1);
                    self.count = self.count.saturating_sub(1);
                }
            }
        }
        record.keys.count < before
    }

    /// Records that a key has left the table by [`KeyRow::remove`].
    pub const fn note_removal(&mut self) {
        self.count = self.count.saturating_sub(1);
    }

    /// Ends the sweep after its last row.
    pub fn finish(self, record: &mut WorkflowRecord, now: UnixMillis) {
        if !self.has_kept_any {
            // An import that has accepted a loss leaves keys that are counted but have no row.
            record.keys.count = record.keys.count.saturating_sub(self.count);
        }
        record.keys.oldest = self.oldest;
        let kept = record.keys.kept();
        record.keys.fingerprints.retain(|_, last_used| now < after(*last_used, kept));
    }
}
