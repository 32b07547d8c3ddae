use super::{
    keys::{KeySweep, write_finished},
    *,
};
use crate::{
    table::{Key, Row},
    workflow::{
        DeliveryId, KeyedKind, Receipt, Reminder, StoredTask, TaskId, WorkflowRecord, append_overflow, millis, replies,
        tests::message,
    },
};
use odeon_protocol::{Time, limits::IDEMPOTENCY_KEPT, shape::begin_state};
use proptest::{collection::vec, prelude::*};
use std::{ops::RangeBounds, sync::Arc};

/// An actor whose table is never flushed.
#[derive(Default)]
struct Actor {
    record: WorkflowRecord,
    writer: OverflowWriter,
    root: TableRoot,
}

impl Actor {
    fn rows(&self) -> Vec<(Key, Row)> {
        Vec::from_iter(self.root.buffer().iter().map(|(key, row)| (key.clone(), row.clone().unwrap())))
    }

    fn save(&mut self) -> Vec<u8> {
        let mut state = Vec::new();
        begin_state(&mut state);
        self.writer.write_entries(&mut self.root, &mut self.record);
        append_overflow(&mut state, &self.root);
        self.record.append_to(&mut state);
        state
    }

    fn load(&mut self, state: &[u8]) -> Missing {
        self.record = WorkflowRecord::of_state(state).unwrap().unwrap();
        let mut reader = OverflowReader::default();
        reader.extend(&self.rows());
        let (_, writer, missing) = reader.load(&mut self.record, Time::ZERO);
        self.writer = writer;
        missing
    }

    fn change(&mut self, action: u8, key: Arc<str>, bytes: usize) {
        let mut message = message(1);
        message.value.bytes = vec![action; bytes].into();
        let receipt = (key[..1].into(), DeliveryId { epoch: 1, number: 1 });
        match action {
            0 => self.record.reminders.insert(key, Reminder::new(message, 5, 0)),
            1 => self.record.tasks.insert(key, StoredTask::new(TaskId(1), message, 5)),
            2 => self.record.receipts.insert(receipt, Receipt::default()),
            3 => drop(self.record.reminders.remove(&key)),
            4 => drop(self.record.tasks.remove(&key)),
            _ => drop(self.record.receipts.remove(&receipt)),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn entries_of_any_size_survive_restarts_and_leave_no_rows_behind(
        steps in vec((0_u8..8, "[ab]", prop::sample::select(vec![1, 2000, 2001]), prop::sample::select(vec![0, 70_000])), 0..25),
    ) {
        let mut actor = Actor::default();
        for (action, letter, key_bytes, bytes) in steps.into_iter().chain([(7, String::new(), 0, 0)]) {
            match action {
                6 => drop(actor.save()),
                7 => {
                    let state = actor.save();
                    let before = actor.record.clone();
                    prop_assert_eq!(actor.load(&state), Missing::default());
                    prop_assert!(actor.record == before);
                }
                _ => actor.change(action, letter.repeat(key_bytes).into(), bytes),
            }
        }
        let mut fresh = Actor { record: actor.record.clone(), ..Actor::default() };
        fresh.writer.drop_table(&mut fresh.root, &mut fresh.record);
        fresh.save();
        prop_assert!(actor.root == fresh.root);
    }
}

#[test]
fn an_entry_that_lacks_a_row_is_counted_as_missing() {
    for part in 0..3 {
        let mut actor = Actor::default();
        ["a", "b"].into_iter().for_each(|key| actor.change(1, key.into(), 150_000));
        let state = actor.save();
        actor.root.remove(KeyedKind::Task.id("a").0.row(part));
        assert_eq!(actor.load(&state), Missing { tasks: 1, ..Missing::default() });
        assert!(actor.record.tasks.contains_key("b"));
    }
}

#[test]
fn a_record_whose_table_has_only_receipts_keeps_its_other_entries() {
    let mut actor = Actor::default();
    actor.change(2, "s".into(), 0);
    actor.save();
    let mut old = Actor { root: actor.root, ..Actor::default() };
    old.change(0, "r".into(), 1);
    old.record.overflow = crate::workflow::Overflow { has_table: true, receipts: 1, ..Default::default() };
    let mut reader = OverflowReader::default();
    reader.extend(&old.rows());
    assert_eq!(reader.load(&mut old.record, Time::ZERO).2, Missing::default());
    let state = old.save();
    assert_eq!(old.load(&state), Missing::default());
    assert_eq!((old.record.reminders["r"].message.value.bytes.0.len(), old.record.receipts.len()), (1, 1));
}

#[test]
fn a_sweep_removes_only_the_keys_that_have_expired() {
    let day = millis(IDEMPOTENCY_KEPT);
    let Actor { mut record, mut root, .. } = Actor::default();
    for (key, at, bytes) in [("old", 0, 1), ("large", 0, 65_536), ("new", day / 2, 1), ("deferred", 0, 0)] {
        replies::begin(&mut record, key.into(), 7, at);
        if bytes > 0 {
            let value = crate::workflow::StoredValue { fingerprint: at, bytes: vec![0; bytes].into() };
            replies::finish(&mut record, key, &Ok(value));
        }
    }
    assert!(write_finished(&mut root, &mut record));
    assert_eq!((record.keys.count, record.replies.len(), root.buffer().len()), (3, 1, 4));
    assert!(OverflowReader::ranges().iter().all(|range| !root.buffer().keys().any(|key| range.contains(key))));
    assert!(KeySweep::begin(&record, day).is_none());
    for (now, left) in [(day + day / 8, 1), (2 * day, 0)] {
        let mut sweep = KeySweep::begin(&record, now).unwrap();
        let rows = Actor { root: root.clone(), ..Actor::default() }.rows();
        assert!(sweep.take(&rows, &mut root, &mut record, now));
        sweep.finish(&mut record, now);
        assert_eq!([record.keys.count, root.buffer().len(), record.keys.fingerprints.len()], [left; 3]);
        assert!(KeySweep::begin(&record, now).is_none());
    }
}
