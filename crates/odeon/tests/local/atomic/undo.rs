//! What an undo restores, what it resets, and what `ctx.save` keeps.

use odeon::{Reason, Task, prelude::*, testing::TestSystem};
use serde::{Deserialize, Serialize, Serializer};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Takes 40 from `a`, and fails before it has added them to `b`.
#[message]
struct HalfTransfer;
#[message]
struct FailWithoutChange;
/// Adds 1 to `a`, saves, adds 1 to `b`, and fails.
#[message]
struct SaveAndFail;
#[message]
struct DeliverSaveAndFail;
#[message]
struct RemindSaveAndFail;
#[message]
struct Grow;
#[message]
struct TryToGrow;
#[message]
struct Shrink;
#[message]
struct Deposit;
#[message(reply = (i64, i64))]
struct Balances;
/// Returns the number of handlers that this instance has run, which is not saved.
#[message(reply = u64)]
struct Calls;

macro_rules! bank {
    ($name:ident, $($options:tt)*) => {
        #[data]
        #[derive(Default)]
        struct $name {
            a: i64,
            b: i64,
            notes: String,
            #[data(skip)]
            calls: u64,
        }

        #[actor($($options)*)]
        impl $name {
            fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
                ctx.topic("starts").publish(Deposit)
            }

            fn deposit(&mut self, _: Deposit) {
                self.calls += 1;
                self.a += 100;
            }

            fn half_transfer(&mut self, _: HalfTransfer) -> Result<(), &'static str> {
                self.calls += 1;
                self.a -= 40;
                Err("interrupted")
            }

            fn fail_without_change(&mut self, _: FailWithoutChange) -> Result<(), &'static str> {
                self.calls += 1;
                Err("refused")
            }

            async fn save_and_fail(&mut self, _: SaveAndFail, ctx: &mut Context<Self>) -> odeon::Result {
                self.a += 1;
                ctx.save(self).await?;
                self.b += 1;
                Err(Error::other("interrupted"))
            }

            fn deliver(&mut self, _: DeliverSaveAndFail, ctx: &mut Context<Self>) {
                ctx.deliver(&ctx.me(), SaveAndFail);
            }

            fn remind(&mut self, _: RemindSaveAndFail, ctx: &mut Context<Self>) {
                ctx.remind("once", Duration::ZERO, SaveAndFail);
            }

            fn grow(&mut self, _: Grow) {
                self.a += 1;
                self.notes = "x".repeat(2 << 20);
            }

            fn shrink(&mut self, _: Shrink) {
                self.notes.clear();
            }

            fn try_to_grow(&mut self, _: TryToGrow) -> odeon::Result {
                self.grow(Grow);
                Ok(())
            }

            fn balances(&self, _: Balances) -> (i64, i64) {
                (self.a, self.b)
            }

            fn calls(&self, _: Calls) -> u64 {
                self.calls
            }

            fn returned(&mut self, _: Returned) {
                self.b = -1;
            }
        }
    };
}

bank!(Plain, "undo.plain", durable);
bank!(Explicit, "undo.explicit", durable, transactional);
bank!(Keeping, "undo.keeping", durable, transactional = false);
bank!(Lazy, "undo.lazy", durable, within = "1s");
bank!(LazyUndoing, "undo.lazy_undoing", durable, within = "1s", transactional);

/// Returns `a` and the unsaved counter after a deposit and a failed transfer.
async fn after_half_transfer<A>() -> (i64, u64)
where
    A: Handler<Deposit> + Handler<HalfTransfer> + Handler<Balances> + Handler<Calls>,
{
    let system = TestSystem::new();
    let bank = system.named::<A>("a");
    bank.ask(Deposit).await.unwrap();
    bank.ask(HalfTransfer).await.unwrap_err();
    (bank.ask(Balances).await.unwrap().0, bank.ask(Calls).await.unwrap())
}

#[tokio::test]
async fn a_handler_that_fails_is_undone_as_its_type_declares() {
    assert_eq!(after_half_transfer::<Plain>().await, (100, 0), "it was reset");
    assert_eq!(after_half_transfer::<Explicit>().await, (100, 2));
    assert_eq!(after_half_transfer::<Keeping>().await, (60, 2));
    assert_eq!(after_half_transfer::<Lazy>().await, (60, 2));
    assert_eq!(after_half_transfer::<LazyUndoing>().await, (100, 2));
}

#[tokio::test]
async fn an_acknowledged_change_survives_a_kill() {
    let system = TestSystem::new();
    let bank = system.named::<Plain>("a");
    for _ in 0..5 {
        bank.ask(Deposit).await.unwrap();
    }
    system.crash(&bank).await;
    assert_eq!(bank.ask(Balances).await.unwrap(), (500, 0));
}

#[tokio::test]
async fn only_an_undo_that_discards_a_change_resets_the_actor() {
    let system = TestSystem::new();
    let mut starts = system.topic::<Deposit>("starts").subscribe().await.unwrap();
    let bank = system.named::<Plain>("a");
    bank.ask(Deposit).await.unwrap();
    bank.ask(FailWithoutChange).await.unwrap_err();
    assert_eq!(bank.ask(Calls).await.unwrap(), 2);
    bank.ask(HalfTransfer).await.unwrap_err();
    system.settle().await;
    assert_eq!(std::iter::from_fn(|| starts.try_next()).count(), 2, "it needs no message");
}

#[tokio::test]
async fn a_failure_returns_to_the_handlers_own_save() {
    let system = TestSystem::new();
    let bank = system.named::<Plain>("a");
    assert!(bank.ask(SaveAndFail).await.unwrap_err().may_have_run());
    assert_eq!(bank.ask(Balances).await.unwrap(), (1, 0));
    bank.ask(DeliverSaveAndFail).await.unwrap();
    bank.ask(RemindSaveAndFail).await.unwrap();
    system.advance(Duration::from_secs(600)).await;
    assert_eq!(bank.ask(Balances).await.unwrap(), (3, 0), "neither is returned or repeated");
}

async fn assert_refuses_to_grow<A, M>(grow: M)
where
    A: Handler<Deposit> + Handler<Balances> + Handler<M>,
    M: Message<Reply = ()>,
{
    let system = TestSystem::new();
    let bank = system.named::<A>("a");
    bank.ask(Deposit).await.unwrap();
    let error = bank.ask(grow).await.unwrap_err();
    assert_eq!(error.reason(), Reason::TooBig);
    let text = error.to_string();
    assert!(text.contains(&format!("{}/a", A::TYPE)) && text.contains("`notes`") && text.contains("undone"), "{text}");
    bank.ask(Deposit).await.unwrap();
    system.crash(&bank).await;
    assert_eq!(bank.ask(Balances).await.unwrap(), (200, 0));
}

#[tokio::test]
async fn a_message_whose_state_cannot_be_saved_fails_and_is_undone() {
    assert_refuses_to_grow::<Plain, _>(Grow).await;
    assert_refuses_to_grow::<Plain, _>(TryToGrow).await;
    assert_refuses_to_grow::<Explicit, _>(Grow).await;
    assert_refuses_to_grow::<Keeping, _>(TryToGrow).await;
}

#[tokio::test]
async fn a_first_message_whose_state_cannot_be_saved_leaves_no_actor_and_no_key() {
    async fn check<A: Handler<Grow>>() {
        let system = TestSystem::new();
        let bank = system.named::<A>("a");
        assert_eq!(bank.ask(Grow).await.unwrap_err().reason(), Reason::TooBig);
        for _ in 0..2 {
            assert_eq!(bank.ask(Grow).idempotency_key("k").await.unwrap_err().reason(), Reason::TooBig);
        }
        system.settle().await;
        assert!(system.keys::<A>().all().await.unwrap().is_empty());
    }
    check::<Plain>().await;
    check::<Explicit>().await;
    check::<Keeping>().await;
}

#[tokio::test]
async fn an_actor_with_within_that_is_too_large_takes_only_a_change_that_shrinks_it() {
    let system = TestSystem::new();
    let bank = system.named::<Lazy>("a");
    bank.ask(Grow).await.unwrap();
    system.advance(Duration::from_secs(2)).await;
    let error = bank.ask(Deposit).await.unwrap_err();
    assert_eq!(error.reason(), Reason::TooBig);
    bank.ask(Shrink).await.unwrap();
    system.advance(Duration::from_secs(2)).await;
    system.crash(&bank).await;
    assert_eq!(bank.ask(Balances).await.unwrap(), (1, 0));
}

static ENCODINGS: AtomicUsize = AtomicUsize::new(0);

#[derive(Default, Deserialize)]
struct Counted(u64);

impl Serialize for Counted {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ENCODINGS.fetch_add(1, Ordering::SeqCst);
        self.0.serialize(serializer)
    }
}

#[data]
#[derive(Default)]
struct Meter {
    #[data(opaque = "v1")]
    total: Counted,
}

#[actor("undo.meter", durable)]
impl Meter {
    fn deposit(&mut self, _: Deposit) -> odeon::Result {
        self.total.0 += 1;
        Ok(())
    }
}

#[tokio::test]
async fn a_change_is_encoded_once_for_its_check_its_save_and_the_next_undo() {
    let system = TestSystem::new();
    let meter = system.named::<Meter>("a");
    meter.ask(Deposit).await.unwrap();
    let before = ENCODINGS.load(Ordering::SeqCst);
    for key in 0..5 {
        meter.ask(Deposit).await.unwrap();
        meter.ask(Deposit).idempotency_key(key).await.unwrap();
    }
    assert_eq!(ENCODINGS.load(Ordering::SeqCst) - before, 10);
}

#[message]
struct Work;
#[message]
struct Worked;
#[message]
struct Event {
    fails: bool,
}
#[message(reply = (u64, u64))]
struct Totals;

static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);

#[data]
#[derive(Default)]
struct Listener {
    events: u64,
    outcomes: u64,
    #[data(skip)]
    cache: u64,
}

#[actor("undo.listener", durable)]
impl Listener {
    async fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        ctx.subscribe(&ctx.topic::<Event>("events")).await
    }

    fn event(&mut self, event: Event) -> Result<(), &'static str> {
        self.events += 1;
        self.cache += 1;
        if event.fails { Err("planned") } else { Ok(()) }
    }

    fn work(&mut self, work: Work, ctx: &mut Context<Self>) {
        ctx.run_task("work", work);
    }

    #[task(attempts = 1)]
    async fn attempt(_: Work, task: Task) -> odeon::Result<Worked> {
        ATTEMPTS.fetch_add(1, Ordering::SeqCst);
        task.sleep(Duration::from_secs(5)).await;
        Ok(Worked)
    }

    fn worked(&mut self, _: Worked) {
        self.outcomes += 1;
    }

    fn totals(&self, _: Totals) -> (u64, u64) {
        (self.events, self.outcomes)
    }
}

#[tokio::test]
async fn a_reset_loses_no_publication_and_repeats_no_task() {
    let system = TestSystem::new();
    let listener = system.named::<Listener>("a");
    listener.ask(Work).await.unwrap();
    for number in 0..100 {
        system.topic("events").publish(Event { fails: number % 10 == 0 }).unwrap();
        tokio::task::yield_now().await;
    }
    system.advance(Duration::from_secs(10)).await;
    assert_eq!(listener.ask(Totals).await.unwrap(), (90, 1));
    assert_eq!(ATTEMPTS.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_reset_does_not_keep_a_stopping_system_from_handling_the_queued_messages() {
    let folder = tempfile::tempdir().unwrap();
    let system = System::local().keep_states_in(folder.path()).unwrap();
    let listener = system.named::<Listener>("a");
    listener.ask(Totals).await.unwrap();
    for number in 0..100 {
        listener.try_tell(Event { fails: number % 10 == 0 }).unwrap();
    }
    system.stop().await;
    let system = System::local().keep_states_in(folder.path()).unwrap();
    assert_eq!(system.named::<Listener>("a").ask(Totals).await.unwrap(), (90, 0));
    system.stop().await;
}
