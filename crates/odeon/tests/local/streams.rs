//! Streaming replies within one process.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::eventually;
use odeon::{ReplyStream, prelude::*, testing::TestSystem};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

#[data]
#[derive(Clone, Copy, Debug)]
enum Then {
    Finish,
    Fail,
    Panic,
    Wait,
}

#[message(stream = u64)]
struct Numbers(u64, Then);
#[message(stream = String)]
struct Words;
/// The number of items that were sent, and the number of running producers.
#[message(reply = (u64, u64))]
struct Progress;

#[derive(Default)]
struct Producer {
    sent: Arc<AtomicU64>,
}

#[actor("streams.producer")]
impl Producer {
    fn numbers(&mut self, Numbers(count, then): Numbers, ctx: &mut Context<Self>) -> ReplyStream<u64> {
        let sent = self.sent.clone();
        ctx.stream(|items| async move {
            for number in 0..count {
                items.send(number).await?;
                sent.fetch_add(1, Ordering::Relaxed);
            }
            match then {
                Then::Finish => Ok(()),
                Then::Fail => Err(Error::other("the disk is gone")),
                Then::Panic => panic!("on request"),
                Then::Wait => std::future::pending().await,
            }
        })
    }

    fn words(&self, _: Words, ctx: &mut Context<Self>) -> ReplyStream<String> {
        ctx.stream_from(["one", "two"].map(String::from))
    }

    fn progress(&self, _: Progress) -> (u64, u64) {
        (self.sent.load(Ordering::Relaxed), Arc::strong_count(&self.sent) as u64 - 1)
    }
}

/// Checks that the items count up from zero. Returns their number, and the error that followed them.
async fn read(stream: &mut ReplyStream<u64>) -> (u64, Option<String>) {
    let mut count = 0;
    while let Some(item) = stream.next().await {
        match item {
            Ok(number) => assert_eq!(number, count),
            Err(error) => {
                assert!(stream.next().await.is_none(), "an error ends the stream");
                return (count, Some(format!("{}: {}", error.kind(), error.text())));
            }
        }
        count += 1;
    }
    (count, None)
}

#[tokio::test]
async fn a_stream_ends_without_an_error_only_if_it_is_complete() {
    let system = System::local();
    let producer = system.named::<Producer>("a");
    for (then, error) in [
        (Then::Finish, None),
        (Then::Fail, Some("the disk is gone")),
        (Then::Panic, Some("the stream's producer panicked")),
    ] {
        for count in [0, 1, 5000] {
            let (read, failure) = read(&mut producer.ask(Numbers(count, then)).await.unwrap()).await;
            assert_eq!((read, failure.is_some()), (count, error.is_some()), "{then:?}: {failure:?}");
            assert!(failure.unwrap_or_default().contains(error.unwrap_or_default()));
        }
    }
    let mut words = producer.ask(Words).await.unwrap();
    assert_eq!(words.next().await.unwrap().unwrap(), "one");
    eventually("the sources have stopped", async || system.stats().actors <= 2).await;
    system.stop().await;
}

#[tokio::test]
async fn the_items_of_a_producer_that_stops_are_followed_by_an_error() {
    let system = System::local();
    let producer = system.named::<Producer>("a");
    let mut stream = producer.ask(Numbers(3, Then::Wait)).await.unwrap();
    eventually("the items are sent", async || producer.ask(Progress).await.unwrap().0 == 3).await;
    producer.stop();
    let (count, error) = read(&mut stream).await;
    assert!(
        count == 3
            && error.as_ref().is_some_and(|error| error.starts_with("actor_stopped: streams.producer/a stopped")),
        "{error:?}"
    );
    system.stop().await;
}

#[tokio::test]
async fn a_producer_waits_for_its_consumer_and_is_cancelled_with_it() {
    let system = System::local();
    let producer = system.named::<Producer>("a");
    let stream = producer.ask(Numbers(u64::MAX, Then::Finish)).await.unwrap();
    eventually("the buffer is full", async || producer.ask(Progress).await.unwrap() == (1024, 1)).await;
    drop(stream);
    eventually("the producer has ended", async || producer.ask(Progress).await.unwrap().1 == 0).await;
    assert!(producer.ask(Progress).await.unwrap().0 <= 2048);
    system.stop().await;
}

#[tokio::test]
async fn a_producer_with_a_full_buffer_continues_when_its_consumer_reads() {
    let system = System::local();
    let producer = system.named::<Producer>("a");
    let mut stream = producer.ask(Numbers(3000, Then::Finish)).await.unwrap();
    eventually("the buffer is full", async || producer.ask(Progress).await.unwrap() == (1024, 1)).await;
    assert_eq!(read(&mut stream).await, (3000, None));
    system.stop().await;
}

#[tokio::test]
async fn a_stream_whose_consumer_has_vanished_is_cancelled() {
    let test = TestSystem::new();
    let producer = test.named::<Producer>("a");
    let mut stream = producer.ask(Numbers(0, Then::Wait)).await.unwrap();
    eventually("the source has started", async || test.stats().actors == 2).await;
    test.advance(Duration::from_secs(31)).await;
    eventually("the producer has ended", async || producer.ask(Progress).await.unwrap().1 == 0).await;
    assert!(read(&mut stream).await.1.unwrap().contains("not read in time"));
}
