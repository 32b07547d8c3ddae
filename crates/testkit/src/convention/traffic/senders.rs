//! The senders. Each sends numbered tells and asks to one receiver, and records their outcomes.

use super::{
    TrafficEvent,
    receivers::{Echo, Numbered, Receiver},
    saw,
};
use crate::{
    convention::stage::{self, StageEvent},
    sleepers::sleep,
};
use odeon::{Address, prelude::*};
use odeon_protocol::limits::{CHUNK_BYTES, LARGE_FRAME_BYTES};

/// The timeout of an ask. It is longer than a run, so that a missing reply leaves its sender waiting.
const ASK_TIMEOUT: Duration = Duration::from_secs(3600);

/// The messages that a sender sends.
#[message]
#[derive(Clone, Debug)]
pub(in crate::convention) struct SendPlan {
    /// The receiver's key.
    pub(in crate::convention) key: u64,
    pub(in crate::convention) address: Address,
    pub(in crate::convention) count: u64,
    /// The time between two messages.
    pub(in crate::convention) gap: Duration,
    /// The time that the receiver takes for each message.
    pub(in crate::convention) takes: Duration,
    /// The sender pauses after this many messages, so that its flow closes.
    pub(in crate::convention) pause_every: Option<u64>,
    /// One in this many messages is an ask.
    pub(in crate::convention) ask_every: Option<u64>,
    /// One in this many messages is large.
    pub(in crate::convention) large_every: Option<u64>,
    /// Whether the sender forwards its tells, which never waits.
    pub(in crate::convention) forwards: bool,
}

/// The length of a sender's pause.
const PAUSE: Duration = Duration::from_secs(8);

/// Makes a sender send its next message.
#[message]
#[derive(Debug)]
struct SendNext;

/// Carries out a [`SendPlan`]. It sends one message in each turn, so that it handles returned messages in between.
#[derive(Debug)]
struct Sender {
    id: u64,
    plan: SendPlan,
    receiver: ActorRef<Receiver>,
    sent: u64,
    /// The id of its latest message. A loss report covers all earlier messages, but may have arrived before this one was accepted.
    latest: u64,
}

#[actor("sim.sender")]
impl Sender {
    async fn start(plan: SendPlan, ctx: &mut Context<Self>) -> odeon::Result<Self> {
        let id = stage::number();
        let receiver = ctx.system().reference(plan.address.clone());
        stage::saw(StageEvent::Wanted(id));
        Ok(Self { id, plan, receiver, sent: 0, latest: 0 })
    }

    async fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        Ok(ctx.me().tell(SendNext).await?)
    }

    async fn send_next(&mut self, _: SendNext, ctx: &mut Context<Self>) -> odeon::Result {
        if self.sent == self.plan.count || stage::is_calm() {
            stage::saw(StageEvent::Done(self.id));
            return Ok(());
        }
        self.sent += 1;
        sleep(if self.is_due(self.plan.pause_every) { PAUSE } else { self.plan.gap }).await;
        self.latest = stage::number();
        let message = Numbered { id: self.latest, by: self.id, takes: self.plan.takes, padding: self.padding() };
        if self.is_due(self.plan.ask_every) {
            self.ask(message).await;
        } else if self.plan.forwards {
            self.forward(message, ctx);
        } else {
            self.tell(message).await;
        }
        Ok(ctx.me().tell(SendNext).await?)
    }

    fn returned(&mut self, mut back: Returned) {
        if let Some(message) = back.take::<Numbered>() {
            let why = (back.may_have_run(), back.text().to_owned());
            stage::saw(StageEvent::Returned { id: message.id, why });
        } else if !back.is::<Numbered>() && !back.is::<SendNext>() {
            // A message that is returned without its body was consumed by its handler, so it counts as handled.
            // A report says nothing about the forwarded messages that are still in the backlog.
            let since = if self.plan.forwards { 0 } else { self.latest };
            stage::saw(StageEvent::Lost { by: self.id, to: self.plan.key, count: back.count(), since });
        }
    }
}

impl Sender {
    fn is_due(&self, every: Option<u64>) -> bool {
        every.is_some_and(|every| self.sent.is_multiple_of(every))
    }

    /// Returns the padding of the current message. A large message exceeds the threshold for large frames by up to six chunks.
    fn padding(&self) -> String {
        if !self.is_due(self.plan.large_every) {
            return String::new();
        }
        let number = self.sent as usize;
        "x".repeat(LARGE_FRAME_BYTES + number % 6 * CHUNK_BYTES + number)
    }

    async fn tell(&self, message: Numbered) {
        let id = message.id;
        stage::saw(StageEvent::Tells { id, by: self.id, to: self.plan.key, holding: None });
        saw(TrafficEvent::Waits { sender: self.id });
        let outcome = self.receiver.tell(message).await;
        saw(TrafficEvent::Continues { sender: self.id });
        stage::saw(match outcome {
            Ok(()) => StageEvent::Accepted { id, at: stage::number() },
            Err(failed) => StageEvent::Returned { id, why: (failed.error.may_have_run(), failed.error.to_string()) },
        });
    }

    fn forward(&self, message: Numbered, ctx: &mut Context<Self>) {
        let id = message.id;
        stage::saw(StageEvent::Tells { id, by: self.id, to: self.plan.key, holding: None });
        let _: Forwarded = ctx.forward(&self.receiver, message);
        stage::saw(StageEvent::Accepted { id, at: stage::number() });
    }

    async fn ask(&self, message: Numbered) {
        let id = message.id;
        let size = message.padding.len();
        stage::saw(StageEvent::Asks(id));
        let reply = self.receiver.ask(Echo(message)).timeout(ASK_TIMEOUT).await;
        if reply.as_ref().is_ok_and(|padding| padding.len() != size) {
            saw(TrafficEvent::WrongReply { id });
        }
        let failed = reply.err().map(|error| (error.may_have_run(), error.to_string()));
        stage::saw(StageEvent::Answered { id, failed });
    }
}

/// Creates a sender in this process.
pub(in crate::convention) async fn create(system: System, plan: SendPlan) {
    // The process may be stopping.
    drop(system.create::<Sender>(plan).await);
}
