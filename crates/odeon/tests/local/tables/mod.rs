//! Tables in the test kit and in a state folder.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

mod folder;
mod model;
mod versions;

use odeon::{Table, prelude::*, testing::TestSystem};
use std::mem;

/// Appends this many lines of this size.
#[message(reply = u64)]
struct Append(u64, usize);
#[message(reply = Option<String>)]
struct Line(u64);
/// Reads every line, and replies with their number.
#[message(reply = u64)]
struct Scan;
#[message]
struct Clear;
/// Exchanges the lines with a table that is not saved.
#[message]
struct SetAside;

#[data]
#[derive(Default)]
struct Log {
    next: u64,
    lines: Table<u64, String>,
    #[data(skip)]
    aside: Table<u64, String>,
}

#[actor("tables.log", durable = "always", idle = "1m")]
impl Log {
    fn append(&mut self, Append(count, bytes): Append) -> odeon::Result<u64> {
        for _ in 0..count {
            self.lines.try_insert(self.next, "x".repeat(bytes))?;
            self.next += 1;
        }
        Ok(self.next)
    }

    async fn line(&self, Line(key): Line) -> odeon::Result<Option<String>> {
        self.lines.get(&key).await
    }

    async fn scan(&self, _: Scan) -> odeon::Result<u64> {
        let mut rows = self.lines.range(..);
        let mut count = 0;
        while let Some((key, _)) = rows.next().await? {
            assert_eq!(key, count);
            count += 1;
        }
        Ok(count)
    }

    fn clear(&mut self, _: Clear) {
        self.lines.clear();
        self.next = 0;
    }

    fn set_aside(&mut self, _: SetAside) {
        mem::swap(&mut self.lines, &mut self.aside);
    }
}

/// Appends lines. The first ask fills the buffer, so the second one waits until they are in pages.
async fn fill(log: &ActorRef<Log>) -> u64 {
    log.ask(Append(3000, 100)).await.unwrap();
    log.ask(Append(0, 0)).await.unwrap()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: odeon::Result<T>, text: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(text), "{error}");
}

#[tokio::test]
async fn a_burst_far_above_the_size_of_a_state_is_slowed_down_and_survives() {
    let system = TestSystem::new();
    let log = system.named::<Log>("a");
    for _ in 0..200 {
        log.tell(Append(50, 1000)).await.unwrap();
    }
    assert_eq!(log.ask(Scan).await.unwrap(), 10_000);
    system.advance(Duration::from_secs(300)).await;
    assert_eq!(fill(&log).await, 13_000);
    system.crash(&log).await;
    assert_eq!(log.ask(Scan).await.unwrap(), 13_000);
}

#[tokio::test]
async fn a_row_or_a_batch_that_is_too_large_is_refused_and_the_actor_continues() {
    let system = TestSystem::new();
    let log = system.named::<Log>("a");
    assert_fails(log.ask(Append(1, 70_000)).await, "the row 0 has 70003 bytes");
    assert_fails(log.ask(Append(100, 60_000)).await, "Change fewer rows in one handler");
    let count = fill(&log).await;
    system.crash(&log).await;
    assert_eq!((count, log.ask(Scan).await.unwrap()), (3000, 3000), "the refused batch is undone");
}

#[tokio::test]
async fn a_table_that_a_save_has_dropped_cannot_be_saved_again() {
    let system = TestSystem::new();
    let log = system.named::<Log>("a");
    fill(&log).await;
    log.ask(SetAside).await.unwrap();
    assert_fails(log.ask(SetAside).await, "an earlier save has dropped");
    log.ask(Clear).await.unwrap();
}

#[tokio::test]
async fn an_anonymous_actor_keeps_its_table_in_memory() {
    let system = TestSystem::new();
    let log = system.create::<Log>(()).await.unwrap();
    log.ask(Append(100, 60_000)).await.unwrap();
    assert_eq!(log.ask(Scan).await.unwrap(), 100);
}

#[tokio::test]
async fn a_table_can_be_neither_nested_nor_serialized_by_itself() {
    #[data]
    #[derive(Default)]
    struct Optional {
        lines: Option<Table<u8, u8>>,
    }
    #[actor("tables.optional", durable)]
    impl Optional {}
    #[data]
    #[derive(Default)]
    struct Boxed {
        lines: Box<Table<u8, u8>>,
    }
    #[actor("tables.boxed", durable)]
    impl Boxed {}

    let system = TestSystem::new();
    assert_fails(system.wake(&system.named::<Optional>("a")).await, "a top-level field");
    assert_fails(system.wake(&system.named::<Boxed>("a")).await, "a top-level field");
    assert!(serde_json::to_vec(&Table::from_iter([(1, 1)])).is_err());
}

#[tokio::test]
async fn a_range_can_be_limited_or_reversed_after_its_first_rows() {
    let table = Table::from_iter((0..9).map(|key| (key, ())));
    let mut rows = table.range(2..=7);
    assert_eq!(rows.next().await.unwrap(), Some((2, ())));
    let mut rows = rows.rev();
    assert_eq!(rows.next().await.unwrap(), Some((7, ())));
    assert_eq!(rows.limit(2).await.unwrap(), [(6, ()), (5, ())]);
}

#[tokio::test]
async fn several_tables_together_cannot_make_a_state_too_large() {
    #[data]
    #[derive(Default)]
    struct Twins {
        left: Table<u64, String>,
        right: Table<u64, String>,
    }
    #[actor("tables.twins", durable)]
    impl Twins {
        async fn append(&mut self, Append(count, bytes): Append) -> odeon::Result<u64> {
            for key in 0..count {
                self.left.try_insert(key, "x".repeat(bytes))?;
                self.right.try_insert(key, "x".repeat(bytes))?;
            }
            self.right.count(..).await
        }
    }

    let system = TestSystem::new();
    let twins = system.named::<Twins>("a");
    assert_fails(twins.ask(Append(50, 50_000)).await, "Change fewer rows");
    assert_eq!(twins.ask(Append(30, 50_000)).await.unwrap(), 30);
    system.crash(&twins).await;
    assert_eq!(twins.ask(Append(0, 0)).await.unwrap(), 30);
}
