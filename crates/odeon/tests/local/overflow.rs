//! Outboxes that are larger than a state.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::eventually;
use odeon::{Table, prelude::*, testing::TestSystem};
use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};

/// Each wave that arrives is replaced by this many, until it has no hops left.
const FACTOR: u64 = 8;

#[message]
struct Wave {
    number: u64,
    hops: u32,
    padding: String,
}
/// Delivers 2 MB of numbered waves to a key, and optionally deletes the sender.
#[message]
struct Flood(String, bool);
#[message(reply = u64)]
struct Arrived;

fn wave(number: u64, hops: u32) -> Wave {
    Wave { number, hops, padding: format!("{number:10}").repeat(2000) }
}

#[data]
#[derive(Default)]
struct Shore {
    /// It is flushed beside the overflow.
    sent: Table<u64, String>,
    arrived: u64,
}

#[actor("overflow.shore", durable, transactional)]
impl Shore {
    fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        // A key that names a file keeps the actor from starting.
        if Path::new(ctx.key().unwrap()).is_file() { Err(Error::other("it is closed")) } else { Ok(()) }
    }

    fn flood(&mut self, Flood(to, leaves): Flood, ctx: &mut Context<Self>) {
        for number in 0..100 {
            self.sent.insert(number, "x".repeat(100));
            ctx.deliver(&ctx.named::<Self>(&to), wave(number, 0));
        }
        if leaves {
            ctx.delete();
        }
    }

    fn wave(&mut self, Wave { number, hops, padding }: Wave, ctx: &mut Context<Self>) {
        if hops == 0 {
            assert_eq!((number, padding), (self.arrived, wave(number, 0).padding));
            self.arrived += 1;
            return;
        }
        let other = ctx.named::<Self>(if ctx.key() == Some("a") { "b" } else { "a" });
        (0..FACTOR).for_each(|part| ctx.deliver(&other, wave(number * FACTOR + part, hops - 1)));
    }

    async fn arrived(&self, _: Arrived) -> odeon::Result<u64> {
        Ok(self.arrived + self.sent.range(..).await?.len() as u64)
    }
}

#[tokio::test]
async fn a_cycle_that_multiplies_its_deliveries_finishes_in_order_through_crashes() {
    let system = TestSystem::new();
    let [a, b] = ["a", "b"].map(|key| system.named::<Shore>(key));
    a.ask(wave(0, 3)).await.unwrap();
    for round in 0..200 {
        system.advance(Duration::from_secs(1)).await;
        if round < 4 {
            system.crash([&a, &b][round % 2]).await;
        }
    }
    assert_eq!(b.ask(Arrived).await.unwrap(), FACTOR.pow(3));
}

#[tokio::test]
async fn a_deletion_waits_for_the_backlog() {
    let system = TestSystem::new();
    let [a, b] = ["a", "b"].map(|key| system.named::<Shore>(key));
    a.ask(Flood("b".into(), true)).await.unwrap();
    system.advance(Duration::from_secs(5)).await;
    assert_eq!((a.ask(Arrived).await.unwrap(), b.ask(Arrived).await.unwrap()), (0, 100));
}

#[tokio::test]
async fn a_stored_backlog_continues_only_with_all_its_pages_and_then_frees_them() {
    let folder = tempfile::tempdir().unwrap();
    let blocker = tempfile::NamedTempFile::new().unwrap();
    let receiver = blocker.path().display().to_string();
    let state = folder.path().join("overflow.shore%2fa.state");
    let open = || System::local().keep_states_in(folder.path()).unwrap();
    let tables = || fs::read_dir(state.with_extension("tables")).into_iter().flatten().map(|of| of.unwrap().path());
    let system = open();
    system.named::<Shore>("a").ask(Flood(receiver.clone(), false)).await.unwrap();
    eventually("the flushes", async || fs::metadata(&state).unwrap().len() < 200_000 && tables().count() == 2).await;
    system.stop().await;

    let pages = tables().max_by_key(|table| fs::read_dir(table).unwrap().count()).unwrap();
    let page = pages.join("20.0");
    let aside = folder.path().join("aside");
    fs::rename(&page, &aside).unwrap();
    let system = open();
    let error = system.named::<Shore>("a").ask(Arrived).await.unwrap_err().to_string();
    assert!(error.contains("deliveries and receipts cannot be read") && error.contains("page 20.0"), "{error}");
    system.stop().await;

    fs::rename(aside, page).unwrap();
    drop(blocker);
    let system = open();
    assert_eq!(system.named::<Shore>("a").ask(Arrived).await.unwrap(), 100);
    eventually("all waves", async || system.named::<Shore>(&receiver).ask(Arrived).await.unwrap() == 100).await;
    assert!(!pages.exists());
}

static UNHANDLED_ECHOES: AtomicU64 = AtomicU64::new(0);
const CALLS: u64 = 300;

#[message]
struct Shout;
#[message]
struct Call(String);
#[message]
struct Echo;

#[data]
#[derive(Default)]
struct Cliff {
    /// For each echo, how many were unhandled.
    lags: Vec<u64>,
}

#[message(reply = Vec<u64>)]
struct Lags;

#[actor("overflow.cliff", durable)]
impl Cliff {
    fn shout(&mut self, _: Shout, ctx: &mut Context<Self>) {
        // The record takes 32 of these at a time.
        (0..CALLS).for_each(|key| ctx.deliver(&ctx.named::<Self>(key.to_string()), Call("x".repeat(4096))));
    }

    fn call(&mut self, _: Call, ctx: &mut Context<Self>) {
        UNHANDLED_ECHOES.fetch_add(1, Ordering::SeqCst);
        ctx.deliver(&ctx.named::<Self>("caller"), Echo);
    }

    async fn echo(&mut self, _: Echo) {
        tokio::time::sleep(Duration::from_millis(5)).await;
        self.lags.push(UNHANDLED_ECHOES.fetch_sub(1, Ordering::SeqCst));
    }

    fn lags(&self, _: Lags) -> Vec<u64> {
        self.lags.clone()
    }
}

#[tokio::test]
async fn a_fan_out_does_not_outrun_the_answers_that_it_causes() {
    let system = System::local().in_memory();
    let caller = system.named::<Cliff>("caller");
    caller.ask(Shout).await.unwrap();
    eventually("all echoes", async || caller.ask(Lags).await.unwrap().len() as u64 == CALLS).await;
    let lags = caller.ask(Lags).await.unwrap();
    assert!(lags.iter().all(|lag| *lag <= 4 * 32), "{lags:?}");
}
