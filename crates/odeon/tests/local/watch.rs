//! Watches and inboxes.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::eventually;
use odeon::{Address, ExitCause, Terminated, prelude::*, testing::TestSystem};

#[message]
struct Crash;
#[message]
struct Hang;
#[message(reply = u64)]
struct Epoch;

#[derive(Default)]
struct Target;

#[actor("watch.target")]
impl Target {
    fn crash(&mut self, _: Crash) {
        panic!("on request");
    }

    async fn hang(&mut self, _: Hang) {
        std::future::pending().await
    }

    fn epoch(&self, _: Epoch, ctx: &mut Context<Self>) -> u64 {
        ctx.epoch()
    }
}

#[message]
struct Follow(Address);
#[message]
struct Unfollow(Address);
#[message(reply = Vec<(Address, ExitCause)>)]
struct Exits;
#[message]
struct Number(u32);

#[derive(Default)]
struct Watcher {
    exits: Vec<(Address, ExitCause)>,
}

#[actor("watch.watcher")]
impl Watcher {
    fn follow(&mut self, follow: Follow, ctx: &mut Context<Self>) {
        ctx.watch(follow.0);
    }

    fn unfollow(&mut self, unfollow: Unfollow, ctx: &mut Context<Self>) {
        ctx.unwatch(unfollow.0);
    }

    fn terminated(&mut self, terminated: Terminated) {
        self.exits.push((terminated.actor, terminated.cause));
    }

    fn exits(&self, _: Exits) -> Vec<(Address, ExitCause)> {
        self.exits.clone()
    }

    fn crash(&mut self, _: Crash) {
        panic!("on request");
    }
}

async fn exits_of(test: &TestSystem, watcher: &ActorRef<Watcher>) -> Vec<(Address, ExitCause)> {
    test.settle().await;
    watcher.ask(Exits).await.unwrap()
}

#[tokio::test]
async fn a_watch_reports_the_cause_of_each_kind_of_exit() {
    let system = System::local();
    let target = async || system.create::<Target>(()).await.unwrap();
    let stopped = target().await;
    let killed = target().await;
    let crashed = target().await;
    killed.tell(Hang).await.unwrap();
    let watches = [&stopped, &killed, &crashed].map(|target| system.watch(target));
    stopped.stop();
    killed.kill();
    crashed.tell(Crash).await.unwrap();
    for (watch, cause) in
        watches.into_iter().zip([ExitCause::Stopped, ExitCause::Killed, ExitCause::Panicked("on request".into())])
    {
        assert_eq!(watch.await.cause, cause);
    }
    assert_eq!(system.watch(&stopped).await.cause, ExitCause::NotRunning);
    assert_eq!(system.watch(stopped.address()).await.cause, ExitCause::NotRunning);
    assert_eq!(system.watch(&system.existing::<Target>("unknown")).await.cause, ExitCause::NotRunning);
    system.stop().await;
}

#[tokio::test]
async fn watching_twice_gives_one_message_and_a_cancelled_watch_gives_none() {
    let test = TestSystem::new();
    let watcher = test.named::<Watcher>("w");
    let target = test.named::<Target>("a");
    let other = test.named::<Target>("b");
    for watched in [&target, &target, &other] {
        watcher.ask(Follow(watched.address())).await.unwrap();
    }
    watcher.ask(Unfollow(other.address())).await.unwrap();
    [&target, &other].into_iter().for_each(ActorRef::stop);
    assert_eq!(exits_of(&test, &watcher).await, [(target.address(), ExitCause::Stopped)]);
}

#[tokio::test]
async fn a_watch_of_a_name_applies_to_one_instance() {
    let system = System::local();
    let target = system.named::<Target>("a");
    let mut epochs = Vec::new();
    for _ in 0..50 {
        let watch = system.watch(&target);
        epochs.push(target.ask(Epoch).await.unwrap());
        target.stop();
        assert_eq!(watch.await.cause, ExitCause::Stopped);
    }
    assert!(epochs.is_sorted_by(|one, next| one < next), "{epochs:?}");
    system.stop().await;
}

#[tokio::test]
async fn a_restarted_watcher_has_no_watches() {
    let test = TestSystem::new();
    let watcher = test.create::<Watcher>(()).restart(1, Duration::from_secs(60)).await.unwrap();
    let target = test.create::<Target>(()).await.unwrap();
    watcher.ask(Follow(target.address())).await.unwrap();
    watcher.ask(Crash).await.unwrap_err();
    watcher.ask(Exits).await.unwrap();
    target.stop();
    assert_eq!(exits_of(&test, &watcher).await, []);
}

#[tokio::test]
async fn a_troupe_cannot_be_watched() {
    let system = System::local();
    let troupe = system.create::<Target>(()).troupe(2, 1).await.unwrap();
    assert!(matches!(system.watch(&troupe).await.cause, ExitCause::WatchFailed(why) if why.contains("troupe")));
    system.stop().await;
}

#[tokio::test]
async fn an_inbox_keeps_the_order_and_applies_backpressure() {
    let system = System::local();
    let (recipient, mut inbox) = system.inbox::<Number>().unwrap();
    let accepted = (0..).take_while(|number| recipient.try_tell(Number(*number)).is_ok()).count() as u32;
    assert!((1024..2200).contains(&accepted), "{accepted}");
    for number in 0..accepted {
        assert_eq!(inbox.next().await.unwrap().0, number);
    }
    assert!(inbox.try_next().is_none());
    recipient.tell(Number(accepted)).await.unwrap();
    assert_eq!(inbox.next().await.unwrap().0, accepted);
    system.stop().await;
    assert!(inbox.next().await.is_none());
}

#[tokio::test]
async fn dropping_an_inbox_notifies_its_watchers_and_refuses_later_messages() {
    let system = System::local();
    let (recipient, inbox) = system.inbox::<Number>().unwrap();
    let watch = system.watch(&recipient);
    drop(inbox);
    assert_eq!(watch.await.cause, ExitCause::Stopped);
    assert!(matches!(recipient.try_tell(Number(1)).unwrap_err().error, Error::NoSuchActor(_)));
    eventually("the inbox's actor is gone", async || system.stats().actors == 0).await;
    system.stop().await;
}
