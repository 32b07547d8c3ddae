//! Compares a table with a `BTreeMap` through crashes, rollbacks and failed flushes.

use super::*;
use odeon_protocol::planted;
use proptest::prelude::*;
use std::{
    ops::{Bound, RangeBounds},
    time::Duration,
};

const KEYS: u64 = 400;

type Model = BTreeMap<Key, Row>;

#[derive(Clone, Debug)]
enum Edit {
    /// Sets or removes `count` keys that are `stride` apart.
    Rows {
        first: u64,
        count: usize,
        stride: usize,
        row: Option<(u8, usize)>,
    },
    Clear,
}

#[derive(Clone, Debug)]
enum Step {
    Handler {
        edits: Vec<Edit>,
        is_undone: bool,
    },
    /// Runs the flush that has begun. It may fail after some pages.
    Flush {
        room: Option<usize>,
    },
    Commit,
    /// The flush that had begun continues as that of a former holder.
    Crash,
    FormerHoldersFlush,
    Read(Bound<u64>, Bound<u64>),
}

fn step() -> impl Strategy<Value = Step> {
    let size = prop_oneof![8 => Just(20), 4 => 0..60_usize, 1 => Just(600)];
    let rows = (
        0..KEYS,
        prop_oneof![1..4_usize, 1..400_usize],
        prop_oneof![Just(1), 1..40_usize],
        prop::option::weighted(0.6, (0..4_u8, size)),
    );
    let rows = rows.prop_map(|(first, count, stride, row)| Edit::Rows { first, count, stride, row });
    let edits = prop::collection::vec(prop_oneof![40 => rows, 1 => Just(Edit::Clear)], 1..3);
    let bound = || {
        prop_oneof![Just(Bound::Unbounded), (0..KEYS).prop_map(Bound::Included), (0..KEYS).prop_map(Bound::Excluded)]
    };
    prop_oneof![
        5 => (edits, prop::bool::weighted(0.2)).prop_map(|(edits, is_undone)| Step::Handler { edits, is_undone }),
        10 => prop::option::weighted(0.2, 0..10_usize).prop_map(|room| Step::Flush { room }),
        10 => Just(Step::Commit),
        1 => Just(Step::Crash),
        1 => Just(Step::FormerHoldersFlush),
        2 => (bound(), bound()).prop_map(|(start, end)| Step::Read(start, end)),
    ]
}

struct Actor {
    store: Memory,
    root: TableRoot,
    model: Model,
    committed: (Vec<u8>, Model),
    version: u64,
    flusher: Flusher,
    flush: Option<Flush>,
    former_flushes: Vec<Flush>,
}

impl Actor {
    fn new() -> Self {
        let (store, root, model, flush, former_flushes): (_, TableRoot, _, _, _) = Default::default();
        Self {
            committed: (root.encode(), Model::new()),
            store,
            root,
            model,
            version: 1,
            flusher: Flusher::new(1, 0),
            flush,
            former_flushes,
        }
    }

    fn snapshot(&self) -> (Vec<u8>, Model) {
        (self.root.encode(), self.model.clone())
    }

    fn restore(&mut self, (bytes, model): (Vec<u8>, Model)) {
        self.root = TableRoot::decode(&bytes.into()).unwrap();
        self.model = model;
    }

    fn edit(&mut self, edit: Edit) {
        let Edit::Rows { first, count, stride, row: new } = edit else {
            (self.root, self.model) = Default::default();
            return;
        };
        for key in (first..).step_by(stride).take(count).map(|key| Key::from(key % KEYS)) {
            if let Some((content, size)) = new {
                self.model.insert(key.clone(), row(content, size));
                self.root.insert(key, row(content, size)).unwrap();
            } else {
                self.model.remove(&key);
                self.root.remove(key);
            }
        }
    }

    /// `number` increases with each step, so it serves as the clock and as the epoch.
    fn take(&mut self, step: Step, number: u64) {
        match step {
            Step::Handler { edits, is_undone } => {
                let before = is_undone.then(|| self.snapshot());
                edits.into_iter().for_each(|edit| self.edit(edit));
                before.into_iter().for_each(|before| self.restore(before));
            }
            Step::Flush { room } => {
                self.store.room.set(room);
                self.flush.take().into_iter().for_each(|flush| self.flusher.finish(ready(flush.run(&self.store))));
                self.store.room.set(None);
            }
            Step::Commit => (self.committed, self.version) = (self.snapshot(), self.version + 1),
            Step::Crash => {
                self.restore(self.committed.clone());
                self.former_flushes.extend(self.flush.take());
                self.flusher = Flusher::new(number, 0);
                self.compare((Bound::Unbounded, Bound::Unbounded));
            }
            Step::FormerHoldersFlush => {
                self.former_flushes.drain(..).for_each(|flush| drop(ready(flush.run(&self.store))))
            }
            Step::Read(start, end) => self.compare((start.map(Key::from), end.map(Key::from))),
        }
        let versions = Versions { next: self.version + 1, committed: self.version };
        let now = Time::ZERO + Duration::from_secs(number);
        if let FlushStep::Run(flush) = self.flusher.poll(&mut [&mut self.root], versions, now) {
            assert!(self.flush.replace(flush).is_none(), "two flushes run at once");
        }
    }

    fn compare(&self, bounds: (Bound<Key>, Bound<Key>)) {
        let Self { store, root, model, .. } = self;
        let range = KeyRange::new(bounds.clone());
        let mut expected = Vec::from_iter(model.clone().into_iter().filter(|(key, _)| bounds.contains(key)));
        assert_eq!(ready(count(store, root, &range)), Ok(expected.len() as u64));
        assert_eq!(ready(get(store, root, &range.start)), Ok(model.get(&range.start).cloned()));
        for order in [Order::Ascending, Order::Descending] {
            assert_eq!(store.rows(root, range.clone(), order).as_ref(), Ok(&expected));
            expected.reverse();
        }
        let mut stored = TableRoot::default();
        let mut shapes = BTreeMap::new();
        stored.tree.clone_from(&root.tree);
        for (_, row) in store.rows(&stored, KeyRange::default(), Order::Ascending).unwrap() {
            *shapes.entry(row.shape.hash()).or_default() += 1;
        }
        assert_eq!(stored.tree.map(|tree| tree.shapes).unwrap_or_default(), shapes);
    }
}

proptest! {
    #[test]
    fn a_table_equals_a_map_through_crashes_and_rollbacks(steps in prop::collection::vec(step(), 0..150)) {
        planted::divide_limits(32);
        let mut actor = Actor::new();
        steps.into_iter().chain([Step::Commit, Step::Crash]).zip(2..).for_each(|(step, number)| actor.take(step, number));
    }
}
