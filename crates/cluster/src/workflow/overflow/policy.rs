//! Decides when a record gets its table, and when it drops it.

use crate::workflow::WorkflowRecord;
use odeon_protocol::{Time, planted::scaled};
use std::time::Duration;

/// A record that stays larger than this gets a table.
const LARGE_BYTES: usize = 8 << 10;
/// It may be large in this many saves in a row, because one task with a large input would otherwise need pages for a moment.
const LARGE_SAVES: u8 = 3;
/// At this size it gets the table at once.
const RECORD_BYTES_MAX: usize = 64 << 10;
/// The same for an actor that does not exist. A table ends its placeholder (WF-14).
const PLACEHOLDER_BYTES_MAX: usize = 1 << 20;
/// A record drops its table below this size.
const SMALL_BYTES: usize = 2 << 10;
/// The pages of a dropped table wait for a sweep. So an actor whose size keeps changing drops only one table in this time.
const DROP_INTERVAL: Duration = Duration::from_secs(60);

/// See the module documentation.
#[derive(Debug, Default)]
pub struct OverflowPolicy {
    large_saves: u8,
    /// When the next table with pages may be dropped.
    drops_after: Time,
}

impl OverflowPolicy {
    /// Returns whether a record without a table needs one now.
    #[must_use]
    pub fn needs_table(&self, record: &WorkflowRecord, actor_exists: bool) -> bool {
        let limit = match actor_exists {
            false => PLACEHOLDER_BYTES_MAX,
            true if self.large_saves >= LARGE_SAVES => LARGE_BYTES,
            true => RECORD_BYTES_MAX,
        };
        record.overflow.deliveries > 0 || record.entry_bytes() > scaled(limit)
    }

    /// Records that a record without a table is saved.
    pub fn note_save(&mut self, record: &WorkflowRecord) {
        let is_large = record.entry_bytes() > scaled(LARGE_BYTES);
        self.large_saves = if is_large { self.large_saves.saturating_add(1) } else { 0 };
    }

    /// Returns whether a record drops its table now.
    pub fn drops_table(&mut self, record: &WorkflowRecord, has_pages: bool, now: Time) -> bool {
        let is_small = record.keys.count == 0 && record.entry_bytes() < scaled(SMALL_BYTES);
        if !is_small || record.overflow.deliveries > 0 || has_pages && now < self.drops_after {
            return false;
        }
        if has_pages {
            self.drops_after = now + DROP_INTERVAL;
        }
        self.large_saves = 0;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        testing::second,
        workflow::{reminders, tests::message},
    };

    fn with(reminders: usize) -> WorkflowRecord {
        let mut record = WorkflowRecord::default();
        (0..reminders).for_each(|key| reminders::set(&mut record, key.to_string().into(), message(1), 1, 0, false));
        record
    }

    #[test]
    fn a_record_gets_a_table_if_it_stays_large_or_is_very_large() {
        let saves_without_table = |reminders, exists| {
            let mut policy = OverflowPolicy::default();
            let record = with(reminders);
            (0..9)
                .take_while(|_| {
                    !policy.needs_table(&record, exists) && {
                        policy.note_save(&record);
                        true
                    }
                })
                .count()
        };
        assert_eq!([100, 500, 5000].map(|reminders| saves_without_table(reminders, true)), [9, 3, 0]);
        assert_eq!([5000, 30_000].map(|reminders| saves_without_table(reminders, false)), [9, 0]);
    }

    #[test]
    fn a_small_record_drops_at_most_one_table_with_pages_in_a_minute() {
        let mut policy = OverflowPolicy::default();
        assert!(!policy.drops_table(&with(100), false, second(0)));
        let drops = [(true, 1), (true, 60), (false, 60), (true, 61)]
            .map(|(has_pages, now)| policy.drops_table(&with(3), has_pages, second(now)));
        assert_eq!(drops, [true, false, true, true]);
    }
}
