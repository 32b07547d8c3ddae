//! `probe.relay`: sends numbered messages to another actor and tracks the outcome of each.
//!
//! An accepted message is handled, returned without having run (`returned`), or reported as lost (`unsettled`), in which case it may have
//! run. Messages arrive in order, so the relay sends an ask after its last message. When the reply arrives, every returned message has
//! either been processed or is in the relay's mailbox ahead of the message that finishes the count.

use crate::{Gaps, Next, Sequence};
use odeon::{Deferred, ReplyTo, Returned, prelude::*};
use std::{sync::Arc, time::Instant};

/// Sends numbered messages. The numbering continues from the previous run for the same receiver.
#[message(reply = Sent)]
#[derive(Clone, Debug)]
pub struct Send {
    /// The receiver's address or global name.
    pub to: ActorRef<Sequence>,
    /// How many.
    pub count: u64,
    /// How large the padding of each is.
    #[serde(default)]
    pub bytes: usize,
    /// Messages per second, whether or not the receiver keeps up. By default, they are sent as fast as they are accepted.
    ///
    /// Messages that backpressure has delayed are sent as soon as possible.
    pub rate: Option<f64>,
    /// The time limit in seconds. Messages that are not sent by then are skipped.
    pub seconds: Option<f64>,
}

/// The answer to [`Send`], when all is settled.
#[data]
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sent {
    /// Messages that the runtime accepted.
    pub accepted: u64,
    /// Accepted messages that were returned unhandled.
    pub returned: u64,
    /// Accepted messages that were reported as lost and may have run.
    pub unsettled: u64,
    /// Messages that the runtime did not accept.
    pub refused: u64,
    /// How long it took until all was settled.
    pub seconds: f64,
    /// Messages accepted per second while sending.
    #[serde(default)]
    pub rate: f64,
    /// How many seconds it fell behind the rate that was asked for, at worst.
    #[serde(default)]
    pub behind: f64,
}

/// Tells the relay itself to continue sending.
#[message]
#[derive(Clone, Debug)]
pub struct GoOn {
    /// With which run.
    pub run: u64,
}

/// Tells the relay itself that all returned messages have arrived.
#[message]
#[derive(Clone, Debug)]
pub struct Settled {
    /// Which run it concerns.
    pub run: u64,
}

/// Due messages are sent in batches at this interval. Timers are no finer, and batching is cheaper at high rates.
const BURST: Duration = Duration::from_millis(1);
/// How long the relay sends before it processes returned messages.
const TURN: Duration = Duration::from_millis(50);
/// How long the receiver may take to handle the messages.
const SETTLING: Duration = Duration::from_secs(600);

/// A run that is not settled yet.
#[derive(Debug)]
struct Run {
    number: u64,
    send: Send,
    padding: Arc<String>,
    to: String,
    began: Instant,
    /// Messages tried so far.
    tried: u64,
    sent: Sent,
    reply: ReplyTo<Sent>,
}

/// The actor.
#[derive(Debug, Default)]
pub struct Relay {
    /// Receiver → the next number.
    numbers: HashMap<String, u64>,
    runs: Vec<Run>,
    /// Runs begun so far.
    begun: u64,
}

#[actor("probe.relay")]
impl Relay {
    async fn send(&mut self, send: Send, ctx: &mut Context<Self>) -> Deferred {
        let (reply, deferred) = ctx.defer::<Sent>();
        self.begun += 1;
        let number = self.begun;
        let to = send.to.address().to_string();
        let padding = Arc::new("x".repeat(send.bytes));
        let sent = Sent::default();
        self.runs.push(Run { number, send, padding, to, began: Instant::now(), tried: 0, sent, reply });
        // An actor can always send a tell to itself.
        let _ = ctx.me().tell(GoOn { run: number }).await;
        deferred
    }

    async fn go_on(&mut self, turn: GoOn, ctx: &mut Context<Self>) {
        let Some(run) = self.runs.iter_mut().find(|run| run.number == turn.run) else { return };
        let number = self.numbers.entry(run.to.clone()).or_insert(1);
        let me = ctx.me();
        let to = run.send.to.clone();
        let all = run.take_turn(number).await;
        if !all {
            let _ = me.tell(turn).await;
            return;
        }
        ctx.spawn(async move {
            // The reply or the error arrives after all returned messages.
            let _ = to.ask(Gaps).timeout(SETTLING).await;
            let _ = me.tell(Settled { run: turn.run }).await;
        });
    }

    fn settled(&mut self, settled: Settled) {
        if let Some(at) = self.runs.iter().position(|run| run.number == settled.run) {
            let run = self.runs.remove(at);
            run.reply.send(Sent { seconds: run.began.elapsed().as_secs_f64(), ..run.sent });
        }
    }

    fn returned(&mut self, back: Returned) {
        let to = back.to().to_string();
        let Some(run) = self.runs.iter_mut().find(|run| run.to == to) else { return };
        let ended = if back.may_have_run() { &mut run.sent.unsettled } else { &mut run.sent.returned };
        *ended += u64::from(back.count());
    }
}

impl Run {
    /// Sends messages for a limited time. Returns true if the run has none left.
    async fn take_turn(&mut self, number: &mut u64) -> bool {
        let end = self.began.elapsed() + TURN;
        let last = self.send.seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        loop {
            let passed = self.began.elapsed();
            let all = self.tried == self.send.count || last.is_some_and(|last| passed >= last);
            if all || passed >= end {
                self.sent.rate = self.sent.accepted as f64 / passed.as_secs_f64();
                return all;
            }
            if let Some(early) = self.early(passed) {
                tokio::time::sleep(early.max(BURST)).await;
                continue;
            }
            self.tried += 1;
            match self.send.to.tell(Next { n: *number, pad: self.padding.clone() }).await {
                Ok(()) => {
                    self.sent.accepted += 1;
                    *number += 1;
                }
                Err(_) => self.sent.refused += 1,
            }
        }
    }

    /// Returns the time until the next message is due. In an open loop, this does not depend on earlier messages.
    fn early(&mut self, passed: Duration) -> Option<Duration> {
        let rate = self.send.rate.filter(|rate| *rate > 0.0)?;
        let due = Duration::try_from_secs_f64(self.tried as f64 / rate).unwrap_or(Duration::MAX);
        let behind = passed.saturating_sub(due).as_secs_f64();
        self.sent.behind = self.sent.behind.max(behind);
        (due > passed).then(|| due - passed)
    }
}
