//! Tests which consecutive messages share one save under `durable = "always"`.

use super::agent::{Agent, until};
use odeon::prelude::*;
use std::{
    future::poll_fn,
    pin::{Pin, pin},
    task::Poll,
};
use tokio::{sync::Barrier, time::sleep};

const LONG: Duration = Duration::from_secs(20);

/// One for each test. An actor meets its test there twice: when it blocks, and when it may continue.
static GATES: std::sync::LazyLock<[Barrier; 3]> = std::sync::LazyLock::new(|| [2; 3].map(Barrier::new));

#[message]
struct Block(usize);
#[message]
struct Append(String);
#[message]
struct Panic;

#[data]
#[derive(Default)]
struct Notes {
    text: String,
}

#[actor("shared.notes", durable = "always")]
impl Notes {
    async fn block(&self, Block(gate): Block) {
        GATES[gate].wait().await;
        GATES[gate].wait().await;
    }

    fn append(&mut self, Append(text): Append) {
        self.text += &text;
    }

    fn panic(&mut self, _: Panic) {
        panic!("on purpose");
    }
}

/// Returns an actor that is blocked, so that the next messages form one batch.
async fn blocked(gate: usize) -> (Agent, System, ActorRef<Notes>) {
    let agent = Agent::new();
    let system = odeon::worker![Notes].attach(agent.socket()).await.unwrap();
    let notes = system.named::<Notes>("a");
    notes.ask(Append(String::new())).await.unwrap();
    // The first ask went through the agent, and its reply can precede its settlement. `tell` waits for that, and `try_tell` would fail.
    notes.tell(Block(gate)).await.unwrap();
    GATES[gate].wait().await;
    (agent, system, notes)
}

/// Puts an ask into its mailbox.
async fn send(mut ask: Pin<&mut impl Future>) {
    assert!(poll_fn(|context| Poll::Ready(ask.as_mut().poll(context).is_pending())).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_queued_asks_share_one_save() {
    let (agent, _system, notes) = blocked(0).await;
    let mut first = pin!(notes.ask(Append("one ".into())).timeout(LONG));
    let mut second = pin!(notes.ask(Append("two".into())).timeout(LONG));
    send(first.as_mut()).await;
    send(second.as_mut()).await;
    agent.hold_saves();
    GATES[0].wait().await;
    until("a save begins", || agent.held_saves() > 0).await;
    assert!(agent.holds_save_with("one two"));
    agent.commit_saves();
    assert!(first.await.is_ok() && second.await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ask_is_saved_although_the_next_one_has_expired() {
    let (_agent, _system, notes) = blocked(1).await;
    let mut first = pin!(notes.ask(Append("one".into())).timeout(LONG));
    send(first.as_mut()).await;
    assert!(notes.ask(Append("late".into())).timeout(Duration::from_millis(1)).await.is_err());
    // The actor reads a coarser clock than the asker.
    sleep(Duration::from_millis(20)).await;
    GATES[1].wait().await;
    first.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tell_is_saved_before_the_next_handler_can_panic() {
    let (agent, _system, notes) = blocked(2).await;
    notes.try_tell(Append("told".into())).unwrap();
    notes.try_tell(Panic).unwrap();
    GATES[2].wait().await;
    until("the tell's change is committed", || agent.has_committed("told")).await;
}
