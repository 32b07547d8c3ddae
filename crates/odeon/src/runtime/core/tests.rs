//! Short tests that run actors on several threads at once.
//!
//! `tests/miri.sh` runs them under Miri, which tries many thread interleavings and detects invalid memory accesses by the `unsafe` code
//! in this module.

use crate::{ActorRef, Context, Deferred, Error, ReplyTo, System, actor, message};
use std::{future::IntoFuture as _, time::Duration};

/// Miri interprets all threads on one core while the clock runs at its normal speed, so one ask takes several seconds.
const TIMEOUT: Duration = Duration::from_secs(if cfg!(miri) { 120 } else { 5 });

/// Contains a value that must be dropped exactly once.
#[message(reply = String)]
#[derive(Debug)]
struct Say {
    text: String,
}
/// Forwards the text to another actor, whose reply becomes the reply.
#[message(reply = String)]
#[derive(Debug)]
struct Pass {
    text: String,
    to: ActorRef<Speaker>,
}
#[message]
#[derive(Debug)]
struct Fail;
/// An ask that gets its reply later or never.
#[message(reply = String)]
#[derive(Debug)]
struct Later;

#[derive(Debug, Default)]
struct Speaker {
    said: u32,
    waiting: Vec<ReplyTo<String>>,
}

#[actor("core.speaker", mailbox = 4)]
impl Speaker {
    fn say(&mut self, say: Say) -> String {
        self.said += 1;
        self.waiting.drain(..).for_each(|reply| reply.send(say.text.clone()));
        say.text
    }

    async fn pass(&mut self, pass: Pass, ctx: &mut Context<Self>) -> odeon::Result<String> {
        ctx.yield_now().await;
        pass.to.ask(Say { text: pass.text }).timeout(TIMEOUT).await
    }

    fn fail(&mut self, _: Fail) {
        panic!("on purpose");
    }

    fn later(&mut self, _: Later, ctx: &mut Context<Self>) -> Deferred {
        let (reply, deferred) = ctx.defer();
        self.waiting.push(reply);
        deferred
    }
}

async fn speaker(system: &System) -> ActorRef<Speaker> {
    system.create::<Speaker>(()).await.unwrap()
}

#[tokio::test]
async fn mailbox_messages_of_several_threads_are_handled_and_dropped_once() {
    let system = System::local().restless(false);
    let one = speaker(&system).await;
    let other = speaker(&system).await;
    let senders = (0..3).map(|sender| {
        let one = one.clone();
        let other = other.clone();
        system.spawn(async move {
            for number in 0..4 {
                let text = format!("{sender}.{number}");
                one.tell(Say { text: text.clone() }).await.unwrap();
                let reply = one.ask(Pass { text: text.clone(), to: other.clone() }).timeout(TIMEOUT).await;
                assert_eq!(reply.unwrap(), text);
            }
        })
    });
    for sender in senders.collect::<Vec<_>>() {
        sender.await.unwrap();
    }
    system.stop().await;
}

#[tokio::test]
async fn mailbox_of_an_exited_actor_returns_every_message() {
    let system = System::local().restless(false);
    let speaker = speaker(&system).await;
    let asked = system.spawn(speaker.ask(Later).into_future());
    // The asker stops waiting for this ask.
    drop(speaker.ask(Later).into_future());
    speaker.tell(Fail).await.unwrap();
    // The message is either returned or refused, because the actor may have exited by now.
    drop(speaker.tell(Say { text: "too late".into() }).await);
    asked.await.unwrap().unwrap_err();
    speaker.ask(Say { text: "too late".into() }).await.unwrap_err();
    system.stop().await;
    assert_eq!(system.stats().panics, 1);
}

/// Its drop panics.
#[message(reply = ())]
#[derive(Debug)]
struct Brittle;

impl Drop for Brittle {
    fn drop(&mut self) {
        panic!("on purpose");
    }
}

/// Waits until the test releases it.
#[message(reply = ())]
#[derive(Debug)]
struct Wait;

static LET_GO: tokio::sync::Notify = tokio::sync::Notify::const_new();

#[derive(Debug, Default)]
struct Waiter;

#[actor("core.waiter")]
impl Waiter {
    async fn wait(&mut self, _: Wait) {
        LET_GO.notified().await;
    }

    fn brittle(&mut self, brittle: Brittle) {
        std::mem::forget(brittle);
    }
}

#[tokio::test]
async fn mailbox_continues_after_a_late_ask_whose_drop_panics() {
    let system = System::local().restless(false);
    if system.inner.restless() {
        // The message would be dropped by its sender after it is serialized.
        return;
    }
    let waiter = system.create::<Waiter>(()).await.unwrap();
    waiter.tell(Wait).await.unwrap();
    let late = waiter.ask(Brittle).timeout(Duration::ZERO).await.unwrap_err();
    assert!(matches!(late, Error::Deadline { .. }), "{late}");
    LET_GO.notify_one();
    waiter.ask(Brittle).timeout(Duration::from_secs(60)).await.unwrap();
    assert_eq!(system.stats().panics, 1);
    system.stop().await;
}

/// Schedules a flush, and waits until it has happened.
#[message(reply = ())]
#[derive(Debug)]
struct SendOff;

static SENT_OFF: tokio::sync::Notify = tokio::sync::Notify::const_new();

#[derive(Debug, Default)]
struct Sender;

#[actor("core.sender")]
impl Sender {
    async fn send_off(&mut self, _: SendOff) {
        super::scheduler::flush_later();
        SENT_OFF.notified().await;
    }
}

/// This happens to a cell that waits for capacity in the link's queue.
#[tokio::test]
async fn runner_runs_a_cell_that_was_woken_by_its_last_send_before_sleep() {
    let system = System::local().restless(false);
    system.inner.scheduler.set_outgoing(0, || SENT_OFF.notify_one());
    let sender = system.create::<Sender>(()).await.unwrap();
    sender.ask(SendOff).timeout(Duration::from_secs(60)).await.unwrap();
    system.stop().await;
}
