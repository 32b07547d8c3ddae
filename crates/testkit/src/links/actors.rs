//! The simulated actors: senders of numbered messages, and receivers that record them.

use super::stage;
use crate::sleepers;
use odeon::{Returned, prelude::*};
use odeon_protocol::limits::{CHUNK_BYTES, LARGE_FRAME_BYTES};
use std::time::Duration;

/// The next message of a sender to a receiver.
#[message]
#[derive(Debug)]
pub(super) struct Next {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) number: u64,
    /// Padding that makes some messages large. It is a string because bytes would be serialized one at a time.
    pub(super) filler: String,
}

/// A message like [`Next`], sent as an ask.
#[message(reply = u64)]
#[derive(Debug)]
pub(super) struct Question {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) number: u64,
    pub(super) filler: String,
}

/// An ask whose reply is as large as the request.
#[message(reply = String)]
#[derive(Debug)]
pub(super) struct Echo {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) number: u64,
    pub(super) filler: String,
}

/// Makes a sender send messages.
#[message]
#[derive(Debug)]
pub(super) struct Go {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) receiver: ActorRef<Sink>,
    pub(super) count: u64,
    /// Microseconds between two messages.
    pub(super) gap_us: u64,
    /// The sender pauses after this many messages, or never if it is 0.
    pub(super) pause_every: u64,
    /// One in this many messages is an ask, or none if it is 0.
    pub(super) ask_every: u64,
    /// One in this many messages is large, or none if it is 0.
    pub(super) large_every: u64,
}

impl Go {
    /// Returns a message's padding. A large message exceeds the threshold for large frames by one to six chunks.
    fn filler(&self, number: u64) -> String {
        let large = self.large_every > 0 && number.is_multiple_of(self.large_every);
        let size = LARGE_FRAME_BYTES + (number % 6) as usize * CHUNK_BYTES + number as usize;
        if large { "x".repeat(size) } else { String::new() }
    }
}

/// Carries out a [`Go`]. It sends one message per turn, so that it can handle returned messages in between.
#[derive(Debug, Default)]
pub(super) struct Source {
    me: u32,
}

#[actor("sim.source")]
impl Source {
    async fn go(&mut self, go: Go, ctx: &mut Context<Self>) -> odeon::Result {
        self.me = go.from;
        let flow = (go.from, go.to);
        if go.count == 0 {
            stage::with(|stage| stage.log.finished(flow));
            return Ok(());
        }
        let rests = go.pause_every > 0 && go.count.is_multiple_of(go.pause_every);
        sleepers::sleep(Duration::from_micros(if rests { 8_000_000 } else { go.gap_us })).await;
        let number = stage::with(|stage| {
            stage.waiting += 1;
            stage.log.next(flow)
        });
        if go.ask_every > 0 && number.is_multiple_of(go.ask_every) {
            let from = go.from;
            let to = go.to;
            let filler = go.filler(number);
            let patience = Duration::from_secs(3600);
            let failed = if filler.is_empty() {
                go.receiver.ask(Question { from, to, number, filler }).timeout(patience).await.err()
            } else {
                let size = filler.len();
                let echo = go.receiver.ask(Echo { from, to, number, filler }).timeout(patience).await;
                echo.inspect(|echo| assert_eq!(echo.len(), size, "the answer came whole")).err()
            };
            let failed = failed.map(|error| error.may_have_run());
            stage::with(|stage| stage.log.answered(flow, number, failed));
        } else {
            let told = go.receiver.tell(Next { from: go.from, to: go.to, number, filler: go.filler(number) }).await;
            stage::with(|stage| stage.log.told(flow, number, told.is_ok()));
        }
        stage::with(|stage| stage.waiting -= 1);
        Ok(ctx.me().tell(Go { count: go.count - 1, ..go }).await?)
    }

    fn returned(&mut self, mut back: Returned) {
        let count = back.count();
        let reason = back.reason();
        let may_have_run = back.may_have_run();
        let to = back.to().to_string();
        let message = back.take::<Next>();
        stage::with(|stage| match message {
            Some(Next { from, to, number, .. }) => stage.log.returned((from, to), number, reason, may_have_run),
            None => stage.log.lost(self.me, &to, count),
        });
    }
}

/// Records the messages that it receives.
#[derive(Debug)]
pub(super) struct Sink;

#[actor("sim.sink", on_stop = dormant)]
impl Sink {
    async fn start(_: String) -> odeon::Result<Self> {
        let span = stage::with(|stage| stage.start_takes);
        sleepers::sleep(span).await;
        Ok(Self)
    }

    async fn stopping(&mut self) -> odeon::Result {
        let span = stage::with(|stage| stage.stop_takes);
        sleepers::sleep(span).await;
        Ok(())
    }

    async fn next(&mut self, next: Next) {
        let slowness = stage::with(|stage| {
            stage.log.handled((next.from, next.to), next.number);
            stage.log.large += u64::from(!next.filler.is_empty());
            stage.slowness.get(&next.to).copied()
        });
        if let Some(slowness) = slowness {
            sleepers::sleep(slowness).await;
        }
    }

    async fn echo(&mut self, echo: Echo) -> String {
        let Echo { from, to, number, filler } = echo;
        stage::with(|stage| stage.log.large += 1);
        self.question(Question { from, to, number, filler: String::new() }).await;
        filler
    }

    async fn question(&mut self, question: Question) -> u64 {
        let slowness = stage::with(|stage| {
            stage.log.handled((question.from, question.to), question.number);
            stage.slowness.get(&question.to).copied()
        });
        if let Some(slowness) = slowness {
            sleepers::sleep(slowness).await;
        }
        question.number
    }
}
