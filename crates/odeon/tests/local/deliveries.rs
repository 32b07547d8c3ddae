//! `ctx.deliver` and `transactional`.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{prelude::*, testing::TestSystem};
use std::sync::atomic::{AtomicBool, Ordering};

#[data]
#[derive(Clone, Copy, PartialEq)]
enum Then {
    Succeed,
    Fail,
    Panic,
    Overflow,
}

#[message]
struct Post {
    to: String,
    numbers: Vec<u64>,
    then: Then,
}
#[message]
struct PostToPlain(u64);
#[message]
struct PostToUnknown(u64);
#[message]
struct Close(u64);
#[message]
struct Letter(u64);
#[message(reply = Office)]
struct Look;
#[message(reply = u64)]
struct Attempts;

/// The receiver returns an error for this number.
const REJECTED: u64 = 13;
/// The receiver panics for this number while `IS_BROKEN` is set.
const FATAL: u64 = 666;
/// The receiver always panics for this number.
const STUCK: u64 = 667;
static IS_BROKEN: AtomicBool = AtomicBool::new(true);

#[data]
#[derive(Clone, Default)]
struct Office {
    sent: Vec<u64>,
    received: Vec<u64>,
    /// Each number with `may_have_run`.
    returned: Vec<(u64, bool)>,
    padding: Vec<u8>,
    #[data(skip)]
    attempts: u64,
}

#[actor("deliveries.office", durable, transactional)]
impl Office {
    fn post(&mut self, Post { to, numbers, then }: Post, ctx: &mut Context<Self>) -> Result<(), String> {
        self.attempts += 1;
        for number in numbers {
            self.sent.push(number);
            ctx.deliver(&ctx.named::<Self>(&to), Letter(number));
        }
        match then {
            Then::Succeed => {}
            Then::Fail => return Err("it has changed its mind".into()),
            Then::Panic => panic!("a planned panic"),
            Then::Overflow => self.padding = vec![1; 2 << 20],
        }
        Ok(())
    }

    fn close(&mut self, Close(number): Close, ctx: &mut Context<Self>) {
        ctx.deliver(&ctx.named::<Self>("b"), Letter(number));
        ctx.delete();
    }

    fn post_to_plain(&mut self, post: PostToPlain, ctx: &mut Context<Self>) {
        ctx.deliver(&ctx.named::<Plain>("p"), Letter(post.0));
    }

    fn post_to_unknown(&mut self, post: PostToUnknown, ctx: &mut Context<Self>) {
        ctx.deliver(&ctx.existing::<Self>("unknown"), Letter(post.0));
    }

    fn letter(&mut self, Letter(number): Letter) -> Result<(), &'static str> {
        self.received.push(number);
        assert!(number != STUCK && !(number == FATAL && IS_BROKEN.load(Ordering::SeqCst)), "a planned panic");
        if number == REJECTED { Err("unlucky") } else { Ok(()) }
    }

    fn returned(&mut self, mut back: Returned) {
        self.returned.push((back.take::<Letter>().unwrap().0, back.may_have_run()));
    }

    fn look(&self, _: Look) -> Self {
        self.clone()
    }

    fn attempts(&self, _: Attempts) -> u64 {
        self.attempts
    }
}

#[derive(Default)]
struct Plain(u64);

#[actor("deliveries.plain")]
impl Plain {
    fn letter(&mut self, Letter(number): Letter) -> Result<(), &'static str> {
        self.0 += 1;
        if number == REJECTED { Err("unlucky") } else { Ok(()) }
    }

    fn attempts(&self, _: Attempts) -> u64 {
        self.0
    }
}

async fn post(system: &TestSystem, to: &str, numbers: &[u64], then: Then) -> odeon::Result {
    system.named::<Office>("a").ask(Post { to: to.into(), numbers: numbers.to_vec(), then }).await
}

async fn look(system: &TestSystem, key: &str) -> Office {
    system.settle().await;
    system.named::<Office>(key).ask(Look).await.unwrap()
}

#[tokio::test]
async fn deliveries_take_effect_once_and_in_order_while_both_sides_crash() {
    let system = TestSystem::new();
    let numbers = Vec::from_iter(1000..1400);
    for (round, burst) in numbers.chunks(20).enumerate() {
        post(&system, "b", burst, Then::Succeed).await.unwrap();
        system.crash(&system.named::<Office>(["a", "b"][round % 2])).await;
    }
    system.advance(Duration::from_secs(60)).await;
    assert_eq!(look(&system, "b").await.received, numbers);
}

#[tokio::test]
async fn an_actor_can_deliver_to_itself() {
    let system = TestSystem::new();
    post(&system, "a", &[1, 2, 3], Then::Succeed).await.unwrap();
    assert_eq!(look(&system, "a").await.received, [1, 2, 3]);
}

#[tokio::test]
async fn a_handler_that_does_not_succeed_changes_and_delivers_nothing() {
    for (then, text) in [(Then::Fail, "its mind"), (Then::Panic, "planned"), (Then::Overflow, "undone")] {
        let system = TestSystem::new();
        post(&system, "b", &[1], Then::Succeed).await.unwrap();
        let error = post(&system, "b", &[2], then).await.unwrap_err();
        assert!(error.to_string().contains(text), "{error}");
        system.advance(Duration::from_secs(60)).await;
        post(&system, "b", &[3], Then::Succeed).await.unwrap();
        assert_eq!((look(&system, "a").await.sent, look(&system, "b").await.received), (vec![1, 3], vec![1, 3]));
    }
}

#[tokio::test]
async fn a_skipped_field_is_neither_undone_nor_saved() {
    let system = TestSystem::new();
    let office = system.named::<Office>("a");
    post(&system, "b", &[1], Then::Succeed).await.unwrap();
    post(&system, "b", &[2], Then::Fail).await.unwrap_err();
    assert_eq!(office.ask(Attempts).await.unwrap(), 2);
    system.crash(&office).await;
    assert_eq!(office.ask(Attempts).await.unwrap(), 0);
}

#[tokio::test]
async fn a_delivery_that_is_rejected_or_has_no_receiver_is_returned_once_as_not_run() {
    let system = TestSystem::new();
    post(&system, "b", &[1, REJECTED, 2], Then::Succeed).await.unwrap();
    system.settle().await;
    system.named::<Office>("a").ask(PostToUnknown(5)).await.unwrap();
    system.settle().await;
    system.crash(&system.named::<Office>("a")).await;
    system.advance(Duration::from_secs(600)).await;
    assert_eq!(look(&system, "a").await.returned, [(REJECTED, false), (5, false)]);
    assert_eq!(look(&system, "b").await.received, [1, 2]);
}

#[tokio::test]
async fn a_delivery_whose_handler_panics_is_retried_and_holds_back_later_ones() {
    let system = TestSystem::new();
    post(&system, "b", &[1, FATAL, 2], Then::Succeed).await.unwrap();
    system.advance(Duration::from_millis(50)).await;
    assert!(!look(&system, "b").await.received.contains(&2));
    IS_BROKEN.store(false, Ordering::SeqCst);
    system.advance(Duration::from_secs(60)).await;
    assert_eq!(look(&system, "b").await.received, [1, FATAL, 2]);
}

#[tokio::test]
async fn a_receiver_that_is_not_durable_gets_deliveries_and_can_reject_them() {
    let system = TestSystem::new();
    for number in [1, REJECTED, 2] {
        system.named::<Office>("a").ask(PostToPlain(number)).await.unwrap();
    }
    assert_eq!(look(&system, "a").await.returned, [(REJECTED, true)]);
    assert_eq!(system.named::<Plain>("p").ask(Attempts).await.unwrap(), 3);
}

#[tokio::test]
async fn a_full_outbox_refuses_changes_but_not_reads() {
    let system = TestSystem::new();
    post(&system, "b", &[STUCK; 512], Then::Succeed).await.unwrap();
    let error = post(&system, "c", &[1], Then::Succeed).await.unwrap_err();
    assert!(matches!(&error, odeon::Error::Full(text) if text.contains("outbox")) && error.is_temporary(), "{error}");
    assert_eq!(look(&system, "a").await.sent.len(), 512);
}

#[tokio::test]
async fn a_deleted_sender_that_is_created_again_is_not_mistaken_for_a_repeat() {
    let system = TestSystem::new();
    for number in [1, 2] {
        post(&system, "b", &[number], Then::Succeed).await.unwrap();
        assert!(system.delete(&system.named::<Office>("a")).await.unwrap());
    }
    assert_eq!(look(&system, "b").await.received, [1, 2]);
}

#[tokio::test]
async fn a_delivery_that_is_returned_cancels_the_deletion_of_its_sender() {
    // A receiver does not come to exist by a delivery that it rejects.
    for (number, keys) in [(1, ["b"]), (REJECTED, ["a"])] {
        let system = TestSystem::new();
        system.named::<Office>("a").ask(Close(number)).await.unwrap();
        system.advance(Duration::from_secs(600)).await;
        assert_eq!(system.keys::<Office>().all().await.unwrap(), keys);
        assert_eq!(look(&system, "a").await.returned.len(), usize::from(number == REJECTED));
    }
}
