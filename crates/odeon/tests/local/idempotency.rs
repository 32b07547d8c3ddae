//! Idempotency keys and retries.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{Deferred, prelude::*, testing::TestSystem};

#[message(reply = u64)]
struct Add(u64);
#[message(reply = u64)]
struct AddLater(u64);
#[message]
struct Release;

#[data]
#[derive(Default)]
struct Sum {
    value: u64,
    #[data(skip)]
    waiting: Vec<ReplyTo<u64>>,
}

#[actor("idempotency.sum", durable)]
impl Sum {
    fn add(&mut self, add: Add) -> Result<u64, String> {
        self.value += add.0;
        if add.0 == 13 { Err(format!("unlucky at {}", self.value)) } else { Ok(self.value) }
    }

    fn add_later(&mut self, add: AddLater, ctx: &mut Context<Self>) -> Deferred {
        self.value += add.0;
        let (reply, deferred) = ctx.defer();
        self.waiting.push(reply);
        deferred
    }

    fn release(&mut self, _: Release) {
        self.waiting.drain(..).for_each(|reply| reply.send(self.value));
    }
}

#[derive(Default)]
struct Plain;

#[actor("idempotency.plain")]
impl Plain {
    fn add(&mut self, add: Add) -> u64 {
        add.0
    }
}

#[tokio::test]
async fn a_repeat_gets_the_first_reply_or_error_also_after_a_crash() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    for _ in 0..2 {
        assert_eq!(sum.ask(Add(1)).idempotency_key("one").await.unwrap(), 1);
        let error = sum.ask(Add(13)).idempotency_key("two").await.unwrap_err();
        assert!(error.to_string().contains("unlucky at 14") && !error.is_temporary(), "{error}");
        system.crash(&sum).await;
    }
    assert_eq!(sum.ask(Add(0)).await.unwrap(), 14);
}

#[tokio::test]
async fn a_key_is_refused_for_another_message_an_actor_without_state_and_a_bad_length() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    sum.ask(Add(1)).idempotency_key("one").await.unwrap();
    for (refused, text) in [
        (sum.ask(Add(2)).idempotency_key("one").await, "already used"),
        (system.named::<Plain>("a").ask(Add(2)).idempotency_key("one").await, "not a durable actor"),
        (sum.ask(Add(2)).idempotency_key("").await, "255"),
        (sum.ask(Add(2)).idempotency_key("k".repeat(256)).await, "255"),
    ] {
        assert!(matches!(&refused, Err(Error::Unsupported(why)) if why.contains(text)), "{refused:?}");
    }
    assert_eq!(sum.ask(Add(0)).await.unwrap(), 1);
}

#[tokio::test]
async fn a_key_is_kept_for_a_day() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    for (hours, expected) in [(0, 1), (23, 1), (2, 2)] {
        system.advance(Duration::from_secs(hours * 3600)).await;
        assert_eq!(sum.ask(Add(1)).idempotency_key("one").await.unwrap(), expected);
    }
}

#[tokio::test]
async fn repeats_wait_for_a_deferred_reply() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    let ask = || sum.ask(AddLater(5)).idempotency_key("one").into_future();
    let release = async {
        system.settle().await;
        sum.ask(Release).await
    };
    let (first, second, _) = tokio::join!(biased; ask(), ask(), release);
    assert_eq!((first.unwrap(), second.unwrap(), ask().await.unwrap()), (5, 5, 5));
}

#[tokio::test]
async fn a_retry_ends_at_a_permanent_error() {
    let system = TestSystem::new();
    let refused = system.existing::<Sum>("a").ask(Add(1)).retry().await;
    assert!(matches!(refused, Err(Error::NoSuchActor(_))), "{refused:?}");
    let sum = system.named::<Sum>("a");
    sum.ask(Add(13)).retry().await.unwrap_err();
    assert_eq!(sum.ask(Add(1)).retry().await.unwrap(), 14);
}
