//! Rejected deliveries and failed tasks that the program does not handle.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::eventually;
use odeon::{Error, Task, prelude::*, testing::TestSystem};
use parking_lot::Mutex;
use std::sync::Arc;

#[message]
struct Pay {
    count: u64,
    closes: bool,
}
#[message]
struct Deposit(u64, String);
#[message(reply = Vec<u64>)]
struct Refunds;

/// This many deposits exceed both the room for rejected deliveries and the outbox.
const COUNT: u64 = 30;
const DEPOSIT_BYTES: usize = 16 << 10;

#[data]
#[derive(Default)]
struct Closed {}

#[actor("unresolved.closed", durable = "always", transactional)]
impl Closed {
    fn deposit(&mut self, _: Deposit) -> Result<(), String> {
        Err("the account is closed".to_owned())
    }
}

/// It has no `returned` hook.
#[data]
#[derive(Default)]
struct Payer {
    refunds: Vec<u64>,
}

#[actor("unresolved.payer", durable = "always", expire = "5m")]
impl Payer {
    fn pay(&mut self, Pay { count, closes }: Pay, ctx: &mut Context<Self>) {
        (0..count)
            .for_each(|number| ctx.deliver(&ctx.named::<Closed>("c"), Deposit(number, "x".repeat(DEPOSIT_BYTES))));
        if closes {
            ctx.delete();
        }
    }
}

/// The next version of [`Payer`].
#[data]
#[derive(Default)]
struct CarefulPayer {
    refunds: Vec<u64>,
}

#[actor("unresolved.payer", durable = "always")]
impl CarefulPayer {
    fn returned(&mut self, mut back: Returned) {
        assert!(back.text().contains("the account is closed"));
        self.refunds.extend(back.take::<Deposit>().map(|deposit| deposit.0));
    }

    fn refunds(&self, _: Refunds) -> Vec<u64> {
        self.refunds.clone()
    }
}

#[tokio::test]
async fn an_actor_with_a_rejected_delivery_is_neither_deleted_nor_expires() {
    let system = TestSystem::new();
    let payer = system.named::<Payer>("a");
    payer.ask(Pay { count: 2, closes: true }).await.unwrap();
    system.settle().await;
    system.crash(&payer).await;
    let error = system.delete(&payer).await.unwrap_err().to_string();
    assert!(error.contains("payer/a was not deleted, because it has deliveries that were rejected"), "{error}");
    payer.ask(Pay { count: 0, closes: true }).await.unwrap();
    system.advance(Duration::from_secs(600)).await;
    assert_eq!(system.keys::<Payer>().all().await.unwrap(), ["a"]);
    assert!(system.keys::<Closed>().all().await.unwrap().is_empty(), "its receipts are released");
}

#[tokio::test]
async fn a_state_with_an_unfinished_delivery_is_not_forgotten() {
    let system = TestSystem::new();
    let payer = system.named::<Payer>("a");
    payer.ask(Pay { count: 1, closes: false }).await.unwrap();
    system.settle().await;
    assert!(!system.forget_name("unresolved.payer/a").await.unwrap(), "it is running");
    payer.stop();
    system.settle().await;
    let error = system.forget_name("unresolved.payer/a").await.unwrap_err().to_string();
    assert!(error.contains("odeon delete --force unresolved.payer/a"), "{error}");
    assert_eq!(system.keys::<Payer>().all().await.unwrap(), ["a"]);
}

#[tokio::test]
async fn too_many_rejected_deliveries_fill_the_outbox_and_a_later_hook_gets_all_of_them() {
    let folder = tempfile::tempdir().unwrap();
    let start = || System::local().keep_states_in(folder.path()).unwrap();
    let system = start();
    let payer = system.named::<Payer>("a");
    payer.ask(Pay { count: COUNT, closes: false }).await.unwrap();
    eventually("the room to fill", async || system.stats().dead_letters >= COUNT / 2).await;
    assert!(matches!(payer.ask(Pay { count: 1, closes: false }).await, Err(Error::Full(_))));
    system.stop().await;

    let system = start();
    system.wake(&system.named::<Closed>("c")).await.unwrap();
    let payer = system.named::<CarefulPayer>("a");
    eventually("the refunds", async || payer.ask(Refunds).await.unwrap().len() as u64 >= COUNT).await;
    let mut refunds = payer.ask(Refunds).await.unwrap();
    refunds.sort_unstable();
    assert_eq!(refunds, Vec::from_iter(0..COUNT));
    assert!(system.delete(&payer).await.unwrap());
    system.stop().await;
}

#[message]
struct Tick;
#[message]
struct Export;
#[message(reply = Vec<bool>)]
struct Started;
#[message(reply = Vec<bool>)]
struct Restart;
#[message]
struct Quit;

/// It has no handler for `TaskFailed`.
#[data]
#[derive(Default)]
struct Exporter {
    started: Vec<bool>,
}

#[actor("unresolved.exporter", durable = "always")]
impl Exporter {
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.remind_every("tick", Duration::from_secs(10), Tick);
    }

    fn tick(&mut self, _: Tick, ctx: &mut Context<Self>) {
        self.started.push(ctx.run_task("export", Export));
    }

    fn restart(&mut self, _: Restart, ctx: &mut Context<Self>) -> Vec<bool> {
        let mut started = vec![ctx.run_task("export", Export), ctx.run_task("export", Export)];
        ctx.cancel_task("export");
        started.push(ctx.run_task("export", Export));
        started
    }

    fn quit(&mut self, _: Quit, ctx: &mut Context<Self>) {
        ctx.cancel_task("export");
        ctx.delete();
    }

    #[task(attempts = 1)]
    async fn export(_: Export, task: Task) {
        task.sleep(Duration::from_secs(15)).await;
    }

    fn list(&self, _: Started) -> Vec<bool> {
        self.started.clone()
    }
}

async fn exporter(system: &TestSystem) -> ActorRef<Exporter> {
    let exporter = system.named::<Exporter>("a");
    exporter.ask(Started).await.unwrap();
    exporter
}

#[tokio::test]
async fn a_failed_task_does_not_prevent_the_later_runs_of_a_schedule() {
    let system = TestSystem::new();
    let keys = Arc::<Mutex<Vec<String>>>::default();
    let recorded = keys.clone();
    system.fake_task(move |_: Export, task| {
        recorded.lock().push(task.key().to_owned());
        async { Err::<(), _>(Error::other("the disk is full")) }
    });
    let exporter = exporter(&system).await;
    system.advance(Duration::from_secs(145)).await;
    assert_eq!(*keys.lock(), ["export"; 14]);
    assert_eq!(exporter.ask(Started).await.unwrap(), [true; 14]);
    exporter.ask(Quit).await.unwrap();
    system.settle().await;
    assert!(system.keys::<Exporter>().all().await.unwrap().is_empty(), "`cancel_task` removes the failures");
}

#[tokio::test]
async fn a_failed_task_refuses_or_cancels_a_deletion_and_its_actor_keeps_working() {
    let system = TestSystem::new();
    system.fake_task(|_: Export, task| async move {
        task.sleep(Duration::from_secs(2)).await;
        Err::<(), _>(Error::other("the disk is full"))
    });
    let exporter = exporter(&system).await;
    system.advance(Duration::from_secs(11)).await;
    let (cancelled, ()) = tokio::join!(system.delete(&exporter), async {
        eventually("the deletion", async || exporter.ask(Started).await.is_err()).await;
        system.advance(Duration::from_secs(3)).await;
    });
    assert!(cancelled.unwrap_err().to_string().contains("a task that has failed"));
    assert!(system.delete(&exporter).await.unwrap_err().to_string().contains("odeon tasks"));
    assert_eq!(exporter.ask(Started).await.unwrap(), [true]);
}

#[tokio::test]
async fn run_task_returns_whether_it_has_started_the_task() {
    let system = TestSystem::new();
    let exporter = exporter(&system).await;
    system.advance(Duration::from_secs(49)).await;
    assert_eq!(exporter.ask(Started).await.unwrap(), [true, false, true, false]);
    assert_eq!(exporter.ask(Restart).await.unwrap(), [true, false, true]);
}
