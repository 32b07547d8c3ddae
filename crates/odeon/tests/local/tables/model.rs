//! Compares the tables of a running actor with `BTreeMap`s, through crashes and rollbacks.

use odeon::{Table, prelude::*, testing::TestSystem};
use proptest::prelude::*;
use std::{collections::BTreeMap, mem};

#[data]
#[derive(Clone, Debug)]
enum Edit {
    /// Sets this many rows from a key on.
    Insert(i16, i16, u8),
    Remove(i16, i16),
    Clear,
    Swap,
}

#[data]
#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    Commit,
    CommitAndCrash,
    Fail,
    Panic,
}

#[message]
struct Apply(Vec<Edit>, Ending);

/// All rows, and for one key its row, its rank and the rows just below it.
type View = (Vec<(i16, String)>, Option<String>, u64, Vec<(i16, String)>);
#[message(reply = View)]
struct Look(i16);

#[data]
#[derive(Default)]
struct Pair {
    first: Table<i16, String>,
    second: Table<i16, String>,
}

/// Applies edits to two tables or two maps, which have the same methods.
macro_rules! edit {
    ($edits:expr, $first:expr, $second:expr) => {
        for edit in $edits {
            match edit {
                Edit::Insert(from, count, value) => {
                    $first.extend((from..from + count).map(|key| (key, format!("{value:300}"))))
                }
                Edit::Remove(from, count) => {
                    for key in from..from + count {
                        $first.remove(&key);
                    }
                }
                Edit::Clear => $first.clear(),
                Edit::Swap => mem::swap(&mut $first, &mut $second),
            }
        }
    };
}

#[actor("tables.pair", durable = "always", transactional)]
impl Pair {
    fn apply(&mut self, Apply(edits, ending): Apply) -> Result<(), &'static str> {
        edit!(edits, self.first, self.second);
        assert_ne!(ending, Ending::Panic);
        if ending == Ending::Fail { Err("as requested") } else { Ok(()) }
    }

    async fn look(&self, Look(key): Look) -> odeon::Result<View> {
        let table = &self.first;
        Ok((
            table.range(..).await?,
            table.get(&key).await?,
            table.count(..key).await?,
            table.range(..key).rev().limit(40).await?,
        ))
    }
}

fn steps() -> impl Strategy<Value = Vec<(Vec<Edit>, Ending, i16)>> {
    let key = || -500..500_i16;
    let edit = prop_oneof![
        12 => (key(), 1..200_i16, any::<u8>()).prop_map(|(from, count, value)| Edit::Insert(from, count, value)),
        6 => (key(), 1..300_i16).prop_map(|(from, count)| Edit::Remove(from, count)),
        2 => Just(Edit::Swap),
        1 => Just(Edit::Clear),
    ];
    let ending = prop_oneof![20 => Just(Ending::Commit), 4 => Just(Ending::CommitAndCrash), 8 => Just(Ending::Fail), 1 => Just(Ending::Panic)];
    prop::collection::vec((prop::collection::vec(edit, 1..4), ending, key()), 1..40)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn a_table_has_the_rows_of_a_map_with_the_committed_changes(steps in steps()) {
        tokio::runtime::Runtime::new().unwrap().block_on(compare(steps));
    }
}

async fn compare(steps: Vec<(Vec<Edit>, Ending, i16)>) {
    let system = TestSystem::new();
    let mut first = BTreeMap::new();
    let mut second = BTreeMap::new();
    let pair = system.named::<Pair>("a");
    for (edits, ending, key) in steps {
        let commits = matches!(ending, Ending::Commit | Ending::CommitAndCrash);
        assert_eq!(pair.ask(Apply(edits.clone(), ending)).await.is_ok(), commits);
        if commits {
            edit!(edits, first, second);
        }
        match ending {
            Ending::CommitAndCrash => system.crash(&pair).await,
            // The restart has a backoff.
            Ending::Panic => system.advance(Duration::from_secs(600)).await,
            Ending::Commit | Ending::Fail => {}
        }
        let below = first.range(..key).rev().take(40).map(|(key, value)| (*key, value.clone())).collect();
        let expected =
            (Vec::from_iter(first.clone()), first.get(&key).cloned(), first.range(..key).count() as u64, below);
        assert!(pair.ask(Look(key)).await.unwrap() == expected, "the table differs after {ending:?}");
    }
}
