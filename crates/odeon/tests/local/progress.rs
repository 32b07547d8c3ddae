//! Deliveries and deletions finish at their limits and in cycles.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{prelude::*, testing::TestSystem};
use odeon_protocol::limits::OVERFLOW_CHANGES_BYTES_MAX;

#[message]
#[derive(Clone)]
struct Crate {
    /// The remaining keys, the next one last.
    route: Vec<String>,
    contents: String,
    is_kept: bool,
}
/// Ships copies of a crate in a second, and optionally deletes the sender then.
#[message]
struct Schedule(Ship);
#[message]
struct Ship(Crate, usize, bool);
#[message(reply = (usize, usize))]
struct Stocktake;

#[data]
#[derive(Default)]
struct Depot {
    stock: String,
    arrived: usize,
    returned: usize,
}

#[actor("progress.depot", durable, transactional)]
impl Depot {
    fn start(_: u64) -> Self {
        Self::default()
    }

    fn schedule(&mut self, Schedule(ship): Schedule, ctx: &mut Context<Self>) {
        ctx.remind("ship", Duration::from_secs(1), ship);
    }

    fn ship(&mut self, Ship(load, count, closes): Ship, ctx: &mut Context<Self>) {
        (0..count).for_each(|_| self.take(load.clone(), ctx));
        if closes {
            ctx.delete();
        }
    }

    fn take(&mut self, mut load: Crate, ctx: &mut Context<Self>) {
        if let Some(next) = load.route.pop() {
            return ctx.deliver(&ctx.named::<Self>(next), load);
        }
        self.arrived += 1;
        self.stock.extend(load.is_kept.then_some(load.contents));
    }

    fn returned(&mut self, back: Returned) {
        self.returned += usize::from(!back.may_have_run());
    }

    fn stocktake(&self, _: Stocktake) -> (usize, usize) {
        (self.arrived, self.returned)
    }
}

fn load(route: impl DoubleEndedIterator<Item = impl ToString>, bytes: usize) -> Crate {
    Crate { route: route.rev().map(|key| key.to_string()).collect(), contents: "x".repeat(bytes), is_kept: false }
}

async fn schedule(system: &TestSystem, key: usize, ship: Ship) {
    system.named::<Depot>(key.to_string()).ask(Schedule(ship)).await.unwrap();
}

async fn stocktake(system: &TestSystem, key: usize) -> (usize, usize) {
    system.advance(Duration::from_secs(20)).await;
    system.named::<Depot>(key.to_string()).ask(Stocktake).await.unwrap()
}

#[tokio::test]
async fn overfull_outboxes_in_a_ring_drain() {
    for size in 1..=4 {
        let system = TestSystem::new();
        for key in 0..size {
            schedule(&system, key, Ship(load((1..=size).map(|hop| (key + hop) % size), 100_000), 3, false)).await;
        }
        for key in 0..size {
            assert_eq!(stocktake(&system, key).await, (3, 0), "depot {key} of {size}");
        }
    }
}

/// Cannot start, so the deliveries to it are stuck.
#[data]
struct Closed;

#[actor("progress.closed", durable)]
impl Closed {
    fn start() -> odeon::Result<Self> {
        Err(odeon::Error::other("closed"))
    }

    fn take(&mut self, _: Crate) {}
}

#[message]
struct Flood;
#[message]
struct Resend;
#[message]
struct Ring;
#[message]
struct Fetch;

#[data]
#[derive(Default)]
struct Dispatcher {
    resent: usize,
    rung: usize,
}

#[actor("progress.dispatcher", durable)]
impl Dispatcher {
    fn flood(&mut self, _: Flood, ctx: &mut Context<Self>) {
        (0..1500).for_each(|_| ctx.deliver(&ctx.named::<Closed>("a"), load(0..0, 0)));
        ctx.remind("ring", Duration::from_secs(1), Ring);
        ctx.remind_every("resend", Duration::from_secs(5), Resend);
        ctx.run_task("fetch", Fetch);
    }

    fn resend(&mut self, _: Resend, ctx: &mut Context<Self>) {
        self.resent += 1;
        ctx.deliver(&ctx.named::<Closed>("a"), load(0..0, 0));
    }

    #[task]
    async fn fetch(_: Fetch, task: odeon::Task) -> odeon::Result<Ring> {
        task.sleep(Duration::from_secs(20)).await;
        Ok(Ring)
    }

    fn ring(&mut self, _: Ring) {
        self.rung += 1;
    }

    fn stocktake(&self, _: Stocktake) -> (usize, usize) {
        (self.resent, self.rung)
    }
}

#[tokio::test]
async fn stuck_deliveries_delay_only_the_reminders_and_outcomes_that_add_more() {
    let system = TestSystem::new();
    let dispatcher = system.named::<Dispatcher>("a");
    dispatcher.ask(Flood).await.unwrap();
    system.advance(Duration::from_secs(28)).await;
    assert_eq!(dispatcher.ask(Stocktake).await.unwrap(), (1, 2));
}

#[tokio::test]
async fn deletions_in_a_ring_finish_or_are_cancelled() {
    for size in 1..=3 {
        let system = TestSystem::new();
        for key in 0..size {
            schedule(&system, key, Ship(load([(key + 1) % size, 9].into_iter(), 0), 1, true)).await;
        }
        assert_eq!(stocktake(&system, 9).await, (size, 0));
        for key in 0..size {
            assert_eq!(stocktake(&system, key).await, (0, 0));
        }
    }
}

#[tokio::test]
async fn a_delivery_to_a_rejected_key_is_returned_as_not_run() {
    let system = TestSystem::new();
    schedule(&system, 0, Ship(load(["abc"].into_iter(), 0), 2, false)).await;
    assert_eq!(stocktake(&system, 0).await, (0, 2));
}

#[tokio::test]
async fn receipts_do_not_push_a_state_over_its_limit() {
    let system = TestSystem::new();
    let kept = |route, bytes| Crate { is_kept: true, ..load(route, bytes) };
    system.named::<Depot>("1").ask(kept(0..0, 1_000_000)).await.unwrap();
    schedule(&system, 0, Ship(kept(1..2, 1000), 100, false)).await;
    assert_eq!([stocktake(&system, 0).await, stocktake(&system, 1).await], [(0, 52), (49, 0)]);
}

#[tokio::test]
async fn a_transaction_with_too_many_deliveries_is_undone_and_a_smaller_one_succeeds() {
    let system = TestSystem::new();
    let depot = system.named::<Depot>("0");
    let ship = |bytes| Ship(load(1..2, bytes), 2, false);
    let error = depot.ask(ship(OVERFLOW_CHANGES_BYTES_MAX)).await.unwrap_err();
    assert!(error.to_string().contains("deliveries of this handler"), "{error}");
    depot.ask(ship(OVERFLOW_CHANGES_BYTES_MAX - 1000)).await.unwrap();
    assert_eq!(stocktake(&system, 1).await, (2, 0));
}

#[tokio::test]
async fn a_large_reminder_can_be_replaced_and_has_room_for_its_deliveries() {
    let system = TestSystem::new();
    for _ in 0..2 {
        schedule(&system, 0, Ship(load(1..2, 550_000), 2, false)).await;
    }
    assert_eq!(stocktake(&system, 1).await, (2, 0));
}

#[tokio::test]
async fn a_stopping_system_refuses_a_new_actor_with_a_temporary_error() {
    let system = System::local().in_memory();
    system.stop().await;
    let error = system.named::<Depot>("1").ask(Stocktake).await.unwrap_err();
    assert!(error.is_temporary() && !error.may_have_run() && error.http_status() == 503, "{error}");
}

#[message]
struct Grind;

#[derive(Default)]
struct Mill;

#[actor("progress.mill")]
impl Mill {
    async fn grind(&mut self, _: Grind) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn an_overloaded_actor_refuses_asks_as_not_run_and_answers_others() {
    let system = System::local().in_memory();
    let mut asks = tokio::task::JoinSet::new();
    let mut has_refused = false;
    crate::common::eventually("a reply after a refusal", async || {
        let mill = system.named::<Mill>("1");
        asks.spawn(async move { mill.ask(Grind).timeout(Duration::from_millis(400)).await });
        std::iter::from_fn(|| asks.try_join_next()).map(Result::unwrap).any(|outcome| {
            has_refused |=
                outcome.as_ref().is_err_and(|it| !it.may_have_run() && it.to_string().contains("overloaded"));
            has_refused && outcome.is_ok()
        })
    })
    .await;
}
