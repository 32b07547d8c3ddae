//! Topics within one process.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::eventually;
use odeon::{Missed, prelude::*, testing::TestSystem};

#[message]
#[derive(Debug, PartialEq)]
struct Number(u64);
#[message]
struct Text(String);
#[message]
struct Listen(bool);
#[message]
struct Pause(Recipient<Number>);
#[message(reply = Vec<Result<u64, u64>>)]
struct Heard;

#[derive(Default)]
struct Listener {
    heard: Vec<Result<u64, u64>>,
}

#[actor("topics.listener", mailbox = 8)]
impl Listener {
    async fn listen(&mut self, Listen(listens): Listen, ctx: &mut Context<Self>) -> odeon::Result {
        let topic = ctx.topic::<Number>("numbers");
        if listens {
            return ctx.subscribe(&topic).await;
        }
        ctx.unsubscribe(&topic);
        Ok(())
    }

    /// Waits until the inbox is dropped.
    async fn pause(&mut self, Pause(inbox): Pause, ctx: &mut Context<Self>) {
        let dropped = ctx.system().watch(&inbox);
        inbox.tell(Number(0)).await.unwrap();
        dropped.await;
    }

    fn number(&mut self, number: Number) {
        self.heard.push(Ok(number.0));
    }

    fn missed(&mut self, missed: Missed) {
        self.heard.push(Err(missed.count));
    }

    fn heard(&self, _: Heard) -> Vec<Result<u64, u64>> {
        self.heard.clone()
    }
}

#[tokio::test]
async fn a_subscriber_gets_the_messages_of_its_topic_and_type_while_it_is_subscribed() {
    let test = TestSystem::new();
    let listener = test.named::<Listener>("a");
    let numbers = test.topic::<Number>("numbers");
    numbers.publish(Number(0)).unwrap();
    let mut subscription = numbers.subscribe().await.unwrap();
    for _ in 0..2 {
        listener.ask(Listen(true)).await.unwrap();
    }
    numbers.publish(Number(1)).unwrap();
    test.topic("other").publish(Number(2)).unwrap();
    test.topic("numbers").publish(Text("3".into())).unwrap();
    listener.ask(Listen(false)).await.unwrap();
    numbers.publish(Number(4)).unwrap();
    assert_eq!(listener.ask(Heard).await.unwrap(), [Ok(1)]);
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| subscription.try_next())), [Ok(Number(1)), Ok(Number(4))]);
}

#[tokio::test]
async fn a_slow_actor_is_told_how_many_it_has_missed_even_if_nothing_follows() {
    let system = System::local();
    let listener = system.named::<Listener>("a");
    let numbers = system.topic::<Number>("numbers");
    listener.ask(Listen(true)).await.unwrap();
    let (paused, mut inbox) = system.inbox::<Number>().unwrap();
    listener.tell(Pause(paused)).await.unwrap();
    inbox.next().await.unwrap();
    (0..100).for_each(|number| numbers.publish(Number(number)).unwrap());
    drop(inbox);
    let expected: Vec<_> = (0..8).map(Ok).chain([Err(92)]).collect();
    eventually("the loss is reported", async || listener.ask(Heard).await.unwrap() == expected).await;
    system.stop().await;
}

#[tokio::test]
async fn a_slow_subscription_keeps_the_newest_messages_and_ends_with_its_system() {
    let system = System::local();
    let numbers = system.topic::<Number>("numbers");
    let mut subscription = numbers.subscribe().await.unwrap();
    (0..1100).for_each(|number| numbers.publish(Number(number)).unwrap());
    system.stop().await;
    assert_eq!(subscription.next().await.unwrap().unwrap_err().count, 76);
    for number in 76..1100 {
        assert_eq!(subscription.next().await, Some(Ok(Number(number))));
    }
    assert_eq!(subscription.next().await, None);
}

#[tokio::test]
async fn invalid_names_and_large_messages_are_refused() {
    let system = System::local();
    for name in [String::new(), "a\nb".to_owned(), "x".repeat(513)] {
        let topic = system.topic::<Number>(name);
        assert!(topic.publish(Number(1)).unwrap_err().text().contains("not a valid topic"));
        assert!(topic.subscribe().await.is_err());
    }
    let published = [100 << 10, 121 << 10].map(|bytes| system.topic("texts").publish(Text("x".repeat(bytes))));
    assert!(matches!(published, [Ok(()), Err(Error::TooBig { .. })]), "{published:?}");
    system.stop().await;
}
