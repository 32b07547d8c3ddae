//! Actors with so many reminders, tasks and idempotency keys that these are rows of a table.
//!
//! `python/tests/test_large_records.py` has the same tests for Python.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::eventually;
use odeon::{Task, prelude::*, testing::TestSystem};
use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

const COUNT: u64 = 3000;
/// The handler of this reminder panics once.
const POISONED: u64 = 1_000_000;

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Each reminder is due after as many seconds as its number has hundreds.
#[message]
struct Hold(u64, u64);
#[message]
struct Free(u64, u64);
#[message]
struct Expired(u64);
#[message]
struct Print(u64, u64);
#[message]
struct Ticket(u64);
#[message]
struct Printed(u64);
/// Replies with the number of payments, and with this many bytes.
#[message(reply = (u64, String))]
struct Pay(usize);
#[message(reply = Vec<u64>)]
struct Done;

#[data]
#[derive(Default)]
struct Hall {
    done: Vec<u64>,
    payments: u64,
}

#[actor("large.hall", durable, keep_keys = "7d")]
impl Hall {
    fn hold(&mut self, Hold(first, end): Hold, ctx: &mut Context<Self>) -> odeon::Result {
        for seat in first..end {
            ctx.remind(format!("{seat:07}"), Duration::from_secs(1 + seat % POISONED / 100), Expired(seat));
        }
        Ok(())
    }

    fn free(&mut self, Free(first, end): Free, ctx: &mut Context<Self>) {
        (first..end).for_each(|seat| ctx.cancel_reminder(format!("{seat:07}")));
    }

    fn expired(&mut self, Expired(seat): Expired) {
        self.done.push(seat);
        assert!(seat != POISONED || HAS_PANICKED.swap(true, Ordering::SeqCst), "a planned panic");
    }

    fn print(&mut self, Print(first, end): Print, ctx: &mut Context<Self>) {
        (first..end).for_each(|seat| _ = ctx.run_task(seat.to_string(), Ticket(seat)));
    }

    #[task(concurrency = 100)]
    async fn ticket(Ticket(seat): Ticket, task: Task) -> odeon::Result<Printed> {
        task.sleep(Duration::from_secs(1)).await;
        Ok(Printed(seat))
    }

    fn printed(&mut self, Printed(seat): Printed) {
        self.done.push(seat);
    }

    fn pay(&mut self, Pay(bytes): Pay) -> (u64, String) {
        self.payments += 1;
        (self.payments, "x".repeat(bytes))
    }

    fn done(&self, _: Done) -> Vec<u64> {
        self.done.clone()
    }
}

async fn advance_with_crashes(system: &TestSystem, hall: &ActorRef<Hall>, seconds: u64) {
    for second in 0..seconds {
        system.advance(Duration::from_secs(1)).await;
        if second % 10 == 5 {
            system.crash(hall).await;
        }
    }
}

async fn pay(hall: &ActorRef<Hall>, key: u64) -> odeon::Result<u64> {
    // One reply needs two rows.
    let bytes = if key == 7 { 65_530 } else { 200 };
    Ok(hall.ask(Pay(bytes)).idempotency_key(key).await?.0)
}

#[tokio::test]
async fn many_reminders_fire_once_and_in_order_through_crashes() {
    let system = TestSystem::new();
    let hall = system.named::<Hall>("a");
    hall.ask(Hold(0, COUNT)).await.unwrap();
    hall.ask(Free(1000, 2000)).await.unwrap();
    advance_with_crashes(&system, &hall, COUNT / 100).await;
    assert_eq!(hall.ask(Done).await.unwrap(), Vec::from_iter((0..1000).chain(2000..COUNT)));
}

#[tokio::test]
async fn a_reminder_that_panics_among_many_is_retried_and_repeats_no_other() {
    let system = TestSystem::new();
    let hall = system.named::<Hall>("a");
    hall.ask(Hold(0, COUNT)).await.unwrap();
    hall.ask(Hold(POISONED, POISONED + 1)).await.unwrap();
    advance_with_crashes(&system, &hall, 5).await;
    let mut done = hall.ask(Done).await.unwrap();
    done.sort_unstable();
    assert_eq!(done, Vec::from_iter((0..500).chain([POISONED])));
}

#[tokio::test]
async fn many_tasks_finish_once_through_crashes() {
    let system = TestSystem::new();
    let hall = system.named::<Hall>("a");
    hall.ask(Print(0, COUNT)).await.unwrap();
    advance_with_crashes(&system, &hall, 2 * COUNT / 100).await;
    let mut done = hall.ask(Done).await.unwrap();
    done.sort_unstable();
    assert_eq!(done, Vec::from_iter(0..COUNT));
}

#[tokio::test]
async fn a_handler_that_sets_too_many_reminders_is_undone() {
    let system = TestSystem::new();
    let hall = system.named::<Hall>("a");
    let refused = hall.ask(Hold(0, 60_000)).await;
    assert!(matches!(&refused, Err(error @ Error::TooBig { .. }) if error.to_string().contains("several messages")));
    system.advance(Duration::from_secs(5)).await;
    assert!(hall.ask(Done).await.unwrap().is_empty());
}

#[tokio::test]
async fn every_key_is_kept_for_the_time_that_its_type_sets() {
    let day = Duration::from_secs(86_400);
    let system = TestSystem::new();
    let hall = system.named::<Hall>("a");
    for (days, first) in [(0, 1), (6, 1), (1, 401), (6, 401), (30, 801), (1, 801)] {
        system.advance(days * day).await;
        for key in 0..400 {
            assert_eq!(pay(&hall, key).await.unwrap(), first + key, "after {days} days");
        }
        system.crash(&hall).await;
    }
}

fn size_of_state(folder: &Path) -> u64 {
    fs::metadata(folder.join("large.hall%2fa.state")).unwrap().len()
}

fn tables(folder: &Path) -> Vec<std::path::PathBuf> {
    fs::read_dir(folder.join("large.hall%2fa.tables")).into_iter().flatten().map(|of| of.unwrap().path()).collect()
}

#[tokio::test]
async fn the_saved_state_stays_small_and_its_table_goes_with_the_reminders() {
    let folder = tempfile::tempdir().unwrap();
    let system = System::local().keep_states_in(folder.path()).unwrap();
    let hall = system.named::<Hall>("a");
    hall.ask(Hold(100_000, 100_000 + COUNT)).await.unwrap();
    eventually("the flush", async || size_of_state(folder.path()) < 5000 && tables(folder.path()).len() == 1).await;
    hall.ask(Free(100_001, 100_000 + COUNT)).await.unwrap();
    eventually("the small state", async || size_of_state(folder.path()) < 500 && tables(folder.path()).is_empty())
        .await;
}

#[tokio::test]
async fn a_key_whose_page_is_lost_does_not_count_as_new() {
    let folder = tempfile::tempdir().unwrap();
    let open = || System::local().keep_states_in(folder.path()).unwrap();
    let system = open();
    for key in 100..300 {
        pay(&system.named::<Hall>("a"), key).await.unwrap();
    }
    system.stop().await;
    for page in fs::read_dir(&tables(folder.path())[0]).unwrap().map(|page| page.unwrap().path()) {
        if fs::read(&page).unwrap().windows(11).any(|bytes| bytes == b"odeon:k/200")
            && page.metadata().unwrap().len() > 1000
        {
            fs::remove_file(page).unwrap();
        }
    }
    let system = open();
    let error = pay(&system.named::<Hall>("a"), 200).await.unwrap_err();
    assert!(!error.may_have_run() && error.to_string().contains("cannot look up the idempotency key"), "{error}");
    assert_eq!(pay(&system.named::<Hall>("a"), 299).await.unwrap(), 200);
    assert_eq!(pay(&system.named::<Hall>("a"), 300).await.unwrap(), 201);
}
