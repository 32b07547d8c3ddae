//! An actor that makes one change, reveals it in its deferred replies, and then ends its handler or hook as the test has planned.

use super::{Ending, Source};
use crate::agent::Agent;
use odeon::{Deferred, prelude::*};
use std::{
    future::pending,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

/// The plan for one actor. It outlives the actor's instances.
pub(super) struct Script {
    pub(super) source: Source,
    pub(super) ending: Ending,
    /// This agent holds the save of the change.
    pub(super) agent: Option<Agent>,
    pub(super) has_changed: AtomicBool,
    /// A deferred reply that the test sends after the handler has ended.
    pub(super) late_reply: Mutex<Option<ReplyTo<u64>>>,
}

static SCRIPTS: Mutex<Vec<Arc<Script>>> = Mutex::new(Vec::new());

impl Script {
    /// Returns the key of the actor that follows this script.
    pub(super) fn register(self: &Arc<Self>) -> String {
        let mut scripts = SCRIPTS.lock().unwrap();
        scripts.push(self.clone());
        (scripts.len() - 1).to_string()
    }

    fn of<A: Actor>(ctx: &Context<A>) -> Arc<Self> {
        SCRIPTS.lock().unwrap()[ctx.key().unwrap().parse::<usize>().unwrap()].clone()
    }

    /// Only the first attempt has the planned ending. A retry succeeds.
    async fn change(self: Arc<Self>, count: &mut u64, waiters: &mut Vec<ReplyTo<u64>>) -> odeon::Result {
        *count += 1;
        waiters.drain(..).for_each(|waiter| waiter.send(*count));
        if self.has_changed.swap(true, Ordering::SeqCst) {
            return Ok(());
        }
        self.agent.iter().for_each(Agent::hold_saves);
        match self.ending {
            Ending::Reply | Ending::LostSave => Ok(()),
            Ending::Error => Err(Error::other("a planned error")),
            Ending::Panic => panic!("a planned panic"),
            Ending::Kill => pending().await,
        }
    }
}

/// The reply is the count after the next change.
#[message(reply = u64)]
pub(super) struct Wait;
/// Like `Wait`, but another actor has deferred the reply.
#[message]
pub(super) struct Adopt(pub(super) ReplyTo<u64>);
#[message(reply = u64)]
pub(super) struct WaitAt(pub(super) Recipient<Adopt>);
/// Returns the count and the number of waiters.
#[message(reply = (u64, usize))]
pub(super) struct Look;
/// Arranges a change that does not come from the test's own message.
#[message]
pub(super) struct Arrange;
#[message(reply = u64)]
pub(super) struct Change;
#[message(reply = u64)]
pub(super) struct DeferChange;
#[message(reply = u64)]
pub(super) struct ForwardChange;
/// Replies to the waiters and fails, without a change.
#[message]
pub(super) struct Dismiss;
#[message(reply = u64)]
struct Echo(u64);
#[message]
struct Reject;

#[derive(Default)]
pub(super) struct Peer;

#[actor("endings.peer")]
impl Peer {
    fn echo(&self, Echo(value): Echo) -> u64 {
        value
    }

    fn reject(&self, _: Reject) -> Result<(), &'static str> {
        Err("rejected")
    }

    fn wait_at(&mut self, WaitAt(ledger): WaitAt, ctx: &mut Context<Self>) -> Deferred {
        let (reply, deferred) = ctx.defer();
        ledger.try_tell(Adopt(reply)).unwrap();
        deferred
    }
}

macro_rules! ledger {
    ($name:ident, $($options:tt)*) => {
        #[derive(Default)]
        pub(super) struct $name {
            count: u64,
            waiters: Vec<ReplyTo<u64>>,
        }

        #[actor($($options)*, durable, state = count)]
        impl $name {
            fn wait(&mut self, _: Wait, ctx: &mut Context<Self>) -> Deferred {
                let (reply, deferred) = ctx.defer();
                self.waiters.push(reply);
                deferred
            }

            fn adopt(&mut self, Adopt(reply): Adopt) {
                self.waiters.push(reply);
            }

            fn look(&self, _: Look) -> (u64, usize) {
                (self.count, self.waiters.len())
            }

            fn dismiss(&mut self, _: Dismiss) -> Result<(), &'static str> {
                self.waiters.drain(..).for_each(|waiter| waiter.send(self.count));
                Err("dismissed")
            }

            async fn arrange(&mut self, _: Arrange, ctx: &mut Context<Self>) {
                let peer = ctx.named::<Peer>("a");
                let source = Script::of(ctx).source;
                match source {
                    Source::Timer => _ = ctx.after(Duration::ZERO, Change),
                    Source::Reminder => ctx.remind("change", Duration::ZERO, Change),
                    Source::Delivery => ctx.deliver(&ctx.me(), Change),
                    Source::ReturnedTell => peer.try_tell(Reject).unwrap(),
                    Source::ReturnedDelivery => ctx.deliver(&peer, Reject),
                    Source::ChildExited => ctx.create::<Peer>(()).await.unwrap().stop(),
                    Source::Stopping => ctx.stop(),
                    _ => unreachable!("the test sends these itself"),
                }
            }

            async fn change(&mut self, _: Change, ctx: &mut Context<Self>) -> odeon::Result<u64> {
                Script::of(ctx).change(&mut self.count, &mut self.waiters).await?;
                Ok(self.count)
            }

            async fn defer_change(&mut self, _: DeferChange, ctx: &mut Context<Self>) -> odeon::Result<Deferred> {
                let (reply, deferred) = ctx.defer();
                *Script::of(ctx).late_reply.lock().unwrap() = Some(reply);
                Script::of(ctx).change(&mut self.count, &mut self.waiters).await.map(|()| deferred)
            }

            async fn forward_change(&mut self, _: ForwardChange, ctx: &mut Context<Self>) -> odeon::Result<Forwarded> {
                let forwarded = ctx.forward(&ctx.named::<Peer>("a"), Echo(self.count + 1));
                Script::of(ctx).change(&mut self.count, &mut self.waiters).await.map(|()| forwarded)
            }

            async fn returned(&mut self, _: Returned, ctx: &mut Context<Self>) -> odeon::Result {
                if !matches!(Script::of(ctx).source, Source::ReturnedTell | Source::ReturnedDelivery) {
                    return Ok(());
                }
                Script::of(ctx).change(&mut self.count, &mut self.waiters).await
            }

            async fn child_exited(&mut self, _: ChildExited, ctx: &mut Context<Self>) -> odeon::Result {
                Script::of(ctx).change(&mut self.count, &mut self.waiters).await
            }

            async fn stopping(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
                Script::of(ctx).change(&mut self.count, &mut self.waiters).await
            }
        }
    };
}

ledger!(Plain, "endings.plain", transactional = false);
ledger!(Transactional, "endings.transactional", transactional);
