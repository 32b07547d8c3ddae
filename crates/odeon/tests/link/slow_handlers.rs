//! A slow handler or hook does not delay the save of earlier changes.

use super::agent::{Agent, until};
use odeon::{Reason, prelude::*};
use std::{
    future::{pending, poll_fn},
    pin::Pin,
    sync::{Condvar, Mutex},
    task::Poll,
};

/// The names of the actors that are in a slow handler or hook. A blocking handler returns when its name is removed.
static STALLED: (Mutex<Vec<String>>, Condvar) = (Mutex::new(Vec::new()), Condvar::new());

fn note_stall<A: Actor>(ctx: &Context<A>) {
    STALLED.0.lock().unwrap().push(ctx.name().unwrap().to_owned());
}

async fn await_stall(key: &str) {
    until("the slow handler has begun", || STALLED.0.lock().unwrap().iter().any(|name| name == key)).await;
}

#[message(reply = ())]
struct Write(String);
#[message]
struct Stall;
#[message]
struct StallReading;
#[message]
struct Block;
#[message]
struct Fail;
#[message]
struct TellFail;

macro_rules! journals {
    ($($journal:ident: $name:literal [$($option:tt)*];)*) => {$(
        #[data]
        #[derive(Default)]
        struct $journal(Vec<String>);

        #[actor($name, $($option)*)]
        impl $journal {
            fn write(&mut self, write: Write) {
                self.0.push(write.0);
            }

            async fn stall(&mut self, _: Stall, ctx: &mut Context<Self>) {
                self.0.push("half done".into());
                note_stall(ctx);
                pending::<()>().await;
            }

            async fn stall_reading(&self, _: StallReading, ctx: &mut Context<Self>) {
                note_stall(ctx);
                pending::<()>().await;
            }

            fn block(&mut self, _: Block, ctx: &mut Context<Self>) {
                note_stall(ctx);
                let is_stalled = |names: &mut Vec<String>| names.iter().any(|name| Some(&**name) == ctx.name());
                drop(STALLED.1.wait_timeout_while(STALLED.0.lock().unwrap(), Duration::from_secs(30), is_stalled));
            }

            fn fail(&mut self, _: Fail) -> Result<(), &'static str> {
                Err("on purpose")
            }

            fn tell_fail(&mut self, _: TellFail, ctx: &mut Context<Self>) {
                ctx.me().try_tell(Fail).unwrap();
            }

            async fn returned(&mut self, _: Returned, ctx: &mut Context<Self>) {
                note_stall(ctx);
                pending::<()>().await;
            }

            async fn stopping(&mut self, ctx: &mut Context<Self>) {
                note_stall(ctx);
                pending::<()>().await;
            }
        }
    )*};
}

journals! {
    Periodic: "slow.periodic" [durable, within = "10ms"];
    Always: "slow.always" [durable = "always"];
    Blocking: "slow.blocking" [durable, within = "10ms", blocking];
}

/// Starts an actor whose save of the entry `first` is held, so that no other save can begin.
async fn with_held_save<A: Handler<Write>>(key: &str) -> (Agent, ActorRef<A>) {
    let agent = Agent::new();
    let system = odeon::Worker::new().register::<A>().attach(agent.socket()).await.unwrap();
    let journal = system.named::<A>(key);
    journal.ask(Write("start".into())).await.unwrap();
    until("the start is committed", || agent.has_committed("start")).await;
    agent.hold_saves();
    journal.tell(Write("first".into())).await.unwrap();
    until("the first entry is being saved", || agent.holds_save_with("first")).await;
    (agent, journal)
}

async fn assert_saved_during<A: Handler<Write>>(key: &str, stall: impl FnOnce(&ActorRef<A>)) {
    let (agent, journal) = with_held_save::<A>(key).await;
    journal.ask(Write("second".into())).await.unwrap();
    stall(&journal);
    await_stall(key).await;
    agent.commit_saves();
    until("the second entry is committed", || agent.has_committed("second")).await;
    assert!(!agent.has_committed("half done"), "a state is saved as it was between two messages");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_saved_while_a_later_handler_waits() {
    assert_saved_during::<Periodic>("handler", |journal| journal.try_tell(Stall).unwrap()).await;
    assert_saved_during::<Periodic>("reader", |journal| journal.try_tell(StallReading).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_saved_while_a_hook_waits() {
    assert_saved_during::<Periodic>("returned", |journal| journal.try_tell(TellFail).unwrap()).await;
    assert_saved_during::<Periodic>("stopping", ActorRef::stop).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_saved_while_a_later_handler_blocks() {
    assert_saved_during::<Blocking>("blocks", |journal| journal.try_tell(Block).unwrap()).await;
    STALLED.0.lock().unwrap().retain(|name| name != "blocks");
    STALLED.1.notify_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_leaves_while_a_later_handler_waits() {
    let (agent, journal) = with_held_save::<Always>("reply").await;
    let mut asked = journal.ask(Write("second".into())).timeout(Duration::from_secs(20));
    // The first poll sends the ask.
    assert!(poll_fn(|cx| Poll::Ready(Pin::new(&mut asked).poll(cx))).await.is_pending());
    journal.tell(Stall).await.unwrap();
    await_stall("reply").await;
    agent.commit_saves();
    asked.await.unwrap();
    assert!(agent.has_committed("second") && !agent.has_committed("half done"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_save_is_retried_while_a_later_handler_waits() {
    let (agent, journal) = with_held_save::<Always>("retry").await;
    journal.tell(Stall).await.unwrap();
    await_stall("retry").await;
    agent.refuse_saves(Reason::NoQuorum);
    until("the first entry is committed", || agent.has_committed("first")).await;
}
