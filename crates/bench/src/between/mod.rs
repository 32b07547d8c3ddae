//! Actors for cross-process benchmarks: a driver in one worker and an echo actor in another.

mod durable;
mod http;

pub use http::ask_by_http;

use odeon::{Worker, prelude::*};
use std::time::Instant;

const OUTSTANDING: usize = 1000;
/// The number of actors that [`TellCrowd`] sends to in turn.
const CROWD: usize = 10_000;
/// The number of in-process asks between two pauses. Without pauses, the two actors would never need a free thread.
const BURST: usize = 50;
/// How long handlers block their threads before the measurement starts.
const BLOCKING_HEAD_START: Duration = Duration::from_secs(1);

/// Returns the worker that sends the messages and measures them.
pub fn driver_worker() -> Worker {
    odeon::worker![Driver, Asker, durable::DurableDriver]
}

/// Returns the worker that receives the messages.
pub fn echo_worker() -> Worker {
    odeon::worker![Echo, Named]
}

/// Returns the worker with the durable counters.
pub fn durable_worker() -> Worker {
    odeon::worker![durable::Counter, durable::IdleCounter]
}

/// A 64-byte message that the echo counts.
#[message]
pub(crate) struct Item {
    a: [u64; 8],
}

/// A string message that the echo counts.
#[message]
pub(crate) struct Text {
    text: String,
}

/// Returns the number of items received.
#[message(reply = u64)]
pub(crate) struct Counted;

/// Returns its item unchanged.
#[message(reply = Item)]
pub(crate) struct Ping {
    item: Item,
}

/// Blocks the thread for `ms` milliseconds by sleeping or computing, which a real handler should never do.
#[message]
pub(crate) struct Hold {
    ms: u64,
    computes: bool,
}

/// Asks an actor in the same process repeatedly for `ms` milliseconds.
#[message(reply = Measured)]
pub(crate) struct AskNeighbour {
    ms: u64,
}

/// Counts and echoes.
#[derive(Debug, Default)]
pub(crate) struct Echo {
    items: u64,
}

#[actor("bench.echo", mailbox = 4096)]
impl Echo {
    fn item(&mut self, _item: Item) {
        self.items += 1;
    }
    fn text(&mut self, _text: Text) {
        self.items += 1;
    }
    fn counted(&mut self, _: Counted) -> u64 {
        self.items
    }
    fn ping(&mut self, ping: Ping) -> Item {
        ping.item
    }
    fn hold(&mut self, hold: Hold) {
        let from = Instant::now();
        let limit = Duration::from_millis(hold.ms);
        if !hold.computes {
            #[expect(clippy::disallowed_methods, reason = "what it does to others is measured")]
            std::thread::sleep(limit);
        }
        while from.elapsed() < limit {
            std::hint::black_box((0..1000).map(std::hint::black_box).sum::<u64>());
        }
    }
    async fn ask_neighbour(&mut self, run: AskNeighbour, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        let neighbour = ctx.create::<Self>(()).await?;
        ask_in_turn(&neighbour, Duration::from_millis(run.ms), Some(BURST)).await
    }
}

/// Has a global name, and is started by its first message.
#[derive(Debug, Default)]
pub(crate) struct Named;

#[actor("bench.named")]
impl Named {
    fn ping(&mut self, ping: Ping) -> Item {
        ping.item
    }
}

/// The results of one run. Times are in microseconds.
#[odeon::data]
#[derive(Debug, Default)]
pub(crate) struct Measured {
    /// Messages or asks per second.
    pub(crate) rate: f64,
    /// The median latency of an ask.
    pub(crate) p50: f64,
    /// The p99 latency of an ask.
    pub(crate) p99: f64,
    /// The p99 latency of an ask from the receiver's own process, if that is measured too.
    pub(crate) p99_inside: f64,
}

impl Measured {
    /// Summarizes the latencies of sequential asks. `times` must not be empty.
    fn of(mut times: Vec<Duration>, from: Instant) -> Self {
        let rate = times.len() as f64 / from.elapsed().as_secs_f64();
        times.sort_unstable();
        let at = |share: f64| times[((times.len() - 1) as f64 * share) as usize].as_secs_f64() * 1e6;
        Self { rate, p50: at(0.5), p99: at(0.99), p99_inside: 0.0 }
    }
}

/// Sends sequential asks to `echo` for `limit`, and then stops it. If `burst` is set, pauses after every `burst` asks.
async fn ask_in_turn(echo: &ActorRef<Echo>, limit: Duration, burst: Option<usize>) -> odeon::Result<Measured> {
    let from = Instant::now();
    let mut times = Vec::new();
    while times.is_empty() || from.elapsed() < limit {
        let start = Instant::now();
        echo.ask(Ping { item: Item { a: [1; 8] } }).await?;
        times.push(start.elapsed());
        if burst.is_some_and(|burst| times.len() % burst == 0) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    let measured = Measured::of(times, from);
    echo.stop();
    Ok(measured)
}

/// Waits until the echoes have handled every message, and then stops them.
async fn count(echoes: &[ActorRef<Echo>], sent: u64, from: Instant) -> odeon::Result<Measured> {
    let mut counted = 0;
    for echo in echoes {
        counted += echo.ask(Counted).timeout(Duration::from_secs(30)).await?;
    }
    let rate = counted as f64 / from.elapsed().as_secs_f64();
    echoes.iter().for_each(ActorRef::stop);
    if counted == sent {
        Ok(Measured { rate, ..Measured::default() })
    } else {
        Err(Error::other("some messages were lost"))
    }
}

/// Sends tells to an echo on `host` for `ms` milliseconds, and waits until all are counted.
#[message(reply = Measured)]
pub(crate) struct Tell {
    host: String,
    ms: u64,
}

/// Like [`Tell`], but sends strings of `bytes` bytes.
#[message(reply = Measured)]
pub(crate) struct TellText {
    host: String,
    ms: u64,
    bytes: usize,
}

/// Sends tells to ten thousand echoes on `host` in turn, for `ms` milliseconds.
#[message(reply = Measured)]
pub(crate) struct TellCrowd {
    host: String,
    ms: u64,
}

/// Asks a new global name each time, for `ms` milliseconds.
#[message(reply = Measured)]
pub(crate) struct AskNew {
    host: String,
    ms: u64,
}

/// Sends sequential asks to an echo on `host` for `ms` milliseconds.
#[message(reply = Measured)]
pub(crate) struct AskOne {
    host: String,
    ms: u64,
}

/// Like [`AskOne`], while handlers block threads of the echo's worker. The driver asks for the first half of the time, and an actor in that
/// worker for the second half.
#[message(reply = Measured)]
pub(crate) struct AskBeside {
    host: String,
    ms: u64,
    holders: usize,
    computes: bool,
}

/// Asks an echo on `host` from a thousand actors for `ms` milliseconds.
#[message(reply = Measured)]
pub(crate) struct AskMany {
    host: String,
    ms: u64,
}

/// Runs the measurements.
#[derive(Debug, Default)]
pub(crate) struct Driver {
    run: Option<Run>,
    /// The number of global names used so far.
    names: u64,
}

/// A running [`AskMany`] measurement.
#[derive(Debug)]
struct Run {
    reply: odeon::ReplyTo<Measured>,
    from: Instant,
    left: usize,
    asks: u64,
    failure: Option<String>,
}

// The request for the next run can arrive while the exit notifications of a whole `CROWD` are still in the mailbox.
#[actor("bench.driver", mailbox = 16_384)]
impl Driver {
    async fn tell_all(&mut self, run: Tell, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        let echo = ctx.create::<Echo>(()).on(run.host).await?;
        let from = Instant::now();
        let limit = Duration::from_millis(run.ms);
        let mut sent = 0;
        while from.elapsed() < limit {
            for _ in 0..64 {
                echo.tell(Item { a: [sent; 8] }).await?;
                sent += 1;
            }
        }
        count(&[echo], sent, from).await
    }

    async fn tell_text(&mut self, run: TellText, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        let echo = ctx.create::<Echo>(()).on(run.host).await?;
        let from = Instant::now();
        let limit = Duration::from_millis(run.ms);
        let mut sent = 0;
        let text = "x".repeat(run.bytes);
        while from.elapsed() < limit {
            echo.tell(Text { text: text.clone() }).await?;
            sent += 1;
        }
        count(&[echo], sent, from).await
    }

    async fn tell_crowd(&mut self, run: TellCrowd, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        let mut crowd = Vec::with_capacity(CROWD);
        for _ in 0..CROWD {
            crowd.push(ctx.create::<Echo>(()).on(run.host.clone()).await?);
        }
        let from = Instant::now();
        let limit = Duration::from_millis(run.ms);
        let mut sent = 0;
        while from.elapsed() < limit {
            for echo in &crowd {
                echo.tell(Item { a: [sent; 8] }).await?;
                sent += 1;
            }
        }
        count(&crowd, sent, from).await
    }

    async fn ask_new(&mut self, run: AskNew, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        let from = Instant::now();
        let limit = Duration::from_millis(run.ms);
        let mut times = Vec::new();
        let mut asked = Vec::new();
        let me = ctx.me().address();
        while from.elapsed() < limit {
            self.names += 1;
            let start = Instant::now();
            let named = ctx.named::<Named>(&format!("{me} {}", self.names));
            named.ask(Ping { item: Item { a: [1; 8] } }).await?;
            times.push(start.elapsed());
            asked.push(named);
        }
        let measured = Measured::of(times, from);
        // Stop the actors only after the measurement, because the name directory also logs every exit.
        asked.iter().for_each(ActorRef::stop);
        Ok(measured)
    }

    async fn ask_one(&mut self, run: AskOne, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        let echo = ctx.create::<Echo>(()).on(run.host).await?;
        ask_in_turn(&echo, Duration::from_millis(run.ms), None).await
    }

    async fn ask_beside(&mut self, run: AskBeside, ctx: &mut Context<Self>) -> odeon::Result<Measured> {
        let mut holders = Vec::new();
        for _ in 0..run.holders + 2 {
            holders.push(ctx.create::<Echo>(()).on(run.host.clone()).await?);
        }
        let asked = holders.split_off(run.holders);
        let half = run.ms / 2;
        let held = BLOCKING_HEAD_START + Duration::from_millis(run.ms);
        for holder in &holders {
            holder.tell(Hold { ms: held.as_millis() as u64, computes: run.computes }).await?;
        }
        tokio::time::sleep(BLOCKING_HEAD_START).await;
        let measured = ask_in_turn(&asked[0], Duration::from_millis(half), None).await?;
        let inside = asked[1].ask(AskNeighbour { ms: half }).timeout(2 * held).await?;
        // The next run begins with free threads.
        holders.extend(asked.into_iter().skip(1));
        count(&holders, 0, Instant::now()).await?;
        Ok(Measured { p99_inside: inside.p99, ..measured })
    }

    async fn ask_many(&mut self, run: AskMany, ctx: &mut Context<Self>) -> odeon::Result<odeon::Deferred> {
        let echo = ctx.create::<Echo>(()).on(run.host).await?;
        let (reply, deferred) = ctx.defer();
        self.run = Some(Run { reply, from: Instant::now(), left: OUTSTANDING, asks: 0, failure: None });
        for _ in 0..OUTSTANDING {
            let asker = ctx.create::<Asker>(()).await?;
            asker.tell(Go { echo: echo.clone(), ms: run.ms, driver: ctx.me() }).await?;
        }
        Ok(deferred)
    }

    fn done(&mut self, done: Done) {
        let Some(run) = &mut self.run else { return };
        run.asks += done.asks;
        run.left -= 1;
        run.failure = run.failure.take().or(done.failure);
        if run.left == 0
            && let Some(run) = self.run.take()
        {
            let rate = run.asks as f64 / run.from.elapsed().as_secs_f64();
            match run.failure {
                None => run.reply.send(Measured { rate, ..Measured::default() }),
                Some(failure) => run.reply.fail(failure),
            }
        }
    }
}

/// Asks `echo` for `ms` milliseconds, and then reports to the driver.
#[message]
pub(crate) struct Go {
    echo: ActorRef<Echo>,
    ms: u64,
    driver: ActorRef<Driver>,
}

/// The number of asks that an asker completed, and the error that stopped it early.
#[message]
pub(crate) struct Done {
    asks: u64,
    failure: Option<String>,
}

/// One of the thousand actors of [`AskMany`].
#[derive(Debug, Default)]
pub(crate) struct Asker;

#[actor("bench.asker")]
impl Asker {
    async fn go(&mut self, go: Go, ctx: &mut Context<Self>) -> odeon::Result {
        let from = Instant::now();
        let limit = Duration::from_millis(go.ms);
        let mut asks = 0;
        let mut failure = None;
        while failure.is_none() && from.elapsed() < limit {
            match go.echo.ask(Ping { item: Item { a: [asks; 8] } }).await {
                Ok(_) => asks += 1,
                Err(error) => failure = Some(error.to_string()),
            }
        }
        go.driver.tell(Done { asks, failure }).await?;
        ctx.stop();
        Ok(())
    }
}
