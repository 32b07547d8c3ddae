//! Tables that one version of a type writes and another one reads.

use super::assert_fails;
use odeon::{Actor, Handler, Table, prelude::*};
use std::{collections::BTreeMap, path::Path};
use tempfile::tempdir;

/// Sets the rows in this range of keys, and replies with the sum of all rows.
#[message(reply = u64)]
struct Set(u32, u32);

macro_rules! version {
    ($actor:ident, $row:ident { $(#[$was:meta])? $field:ident: $type:ty } $($options:tt)*) => {
        #[data]
        struct $row {
            $(#[$was])?
            $field: $type,
        }
        #[data]
        #[derive(Default)]
        struct $actor {
            rows: Table<u32, $row>,
        }
        #[actor("tables.versions", durable = "always" $($options)*)]
        impl $actor {
            async fn set(&mut self, Set(from, to): Set) -> odeon::Result<u64> {
                self.rows.extend((from..to).map(|key| (key, $row { $field: 1 })));
                Ok(self.rows.range(..).await?.iter().map(|(_, row)| u64::from(row.$field)).sum())
            }
        }
    };
}

version!(First, Cents { cents: u8 });
version!(
    Renamed,
    Amount {
        #[data(was = "cents")]
        amount: u32
    }
);
version!(WithoutWas, OnlyAmount { amount: u32 });
version!(Converted, Count { count: u8 }, upgrade_from = Map);

#[data]
#[derive(Default)]
struct Map {
    counts: BTreeMap<u32, u8>,
}

#[actor("tables.versions", durable = "always")]
impl Map {
    fn set(&mut self, Set(from, to): Set) -> u64 {
        self.counts.extend((from..to).map(|key| (key, 1)));
        self.counts.len() as u64
    }
}

#[data]
#[derive(Default)]
struct Bare {}

#[actor("tables.versions", durable = "always")]
impl Bare {
    fn set(&mut self, _: Set) -> u64 {
        0
    }
}

impl From<Map> for Converted {
    fn from(old: Map) -> Self {
        Self { rows: old.counts.into_iter().map(|(key, count)| (key, Count { count })).collect() }
    }
}

/// Runs one version. Its second ask waits for the flush if the first one has filled the buffer.
async fn run<A: Actor + Handler<Set>>(folder: &Path, from: u32, to: u32) -> odeon::Result<u64> {
    let system = System::local().keep_states_in(folder).unwrap();
    let actor = system.named::<A>("a");
    let patience = Duration::from_secs(120);
    let sum = async {
        actor.ask(Set(from, to)).timeout(patience).await?;
        actor.ask(Set(0, 0)).timeout(patience).await
    };
    let sum = sum.await;
    system.stop().await;
    sum
}

#[tokio::test]
async fn old_rows_are_converted_and_a_build_that_would_reset_them_is_refused() {
    let folder = tempdir().unwrap();
    assert_eq!(run::<First>(folder.path(), 0, 40_000).await.unwrap(), 40_000);
    assert_eq!(run::<Renamed>(folder.path(), 40_000, 40_010).await.unwrap(), 40_010);
    // The state has the new name by now, and only the rows show that `was` is still needed.
    assert_fails(run::<WithoutWas>(folder.path(), 0, 0).await, "in an older stored value, field `cents` is removed");
    assert_fails(run::<Map>(folder.path(), 0, 1).await, "field `rows` is removed and `counts` is added");
    assert_eq!(run::<Bare>(folder.path(), 0, 1).await.unwrap(), 0, "a version without the table carries it");
    assert_eq!(run::<First>(folder.path(), 0, 0).await.unwrap(), 40_010);
}

#[tokio::test]
async fn a_map_that_fills_a_state_becomes_a_table() {
    let folder = tempdir().unwrap();
    assert_eq!(run::<Map>(folder.path(), 0, 260_000).await.unwrap(), 260_000);
    assert_eq!(run::<Converted>(folder.path(), 260_000, 270_000).await.unwrap(), 270_000);
}

#[tokio::test]
async fn an_upgrade_has_to_keep_a_table_or_purge_it() {
    macro_rules! upgrade {
        ($actor:ident, $convert:expr $(, $($options:tt)*)?) => {
            #[data]
            #[derive(Default)]
            struct $actor {
                moved: Table<u32, Cents>,
            }
            impl From<First> for $actor {
                fn from(old: First) -> Self {
                    Self { moved: $convert(old.rows) }
                }
            }
            #[actor("tables.versions", durable = "always", upgrade_from = First $(, $($options)*)?)]
            impl $actor {
                async fn set(&self, _: Set) -> odeon::Result<u64> {
                    self.moved.count(..).await
                }
            }
        };
    }
    upgrade!(Drops, |_| Table::new());
    upgrade!(Keeps, |rows| rows);
    upgrade!(Purges, |_| Table::new(), purge = "rows");

    for rows in [3, 40_000] {
        let [kept, purged] = [(); 2].map(|()| tempdir().unwrap());
        for folder in [&kept, &purged] {
            run::<First>(folder.path(), 0, rows).await.unwrap();
            assert_fails(run::<Drops>(folder.path(), 0, 0).await, "does not keep the table `rows`");
        }
        assert_eq!(run::<Keeps>(kept.path(), 0, 0).await.unwrap(), u64::from(rows));
        assert_eq!(run::<Purges>(purged.path(), 0, 0).await.unwrap(), 0);
    }
}
