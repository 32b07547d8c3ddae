//! Actors that publish, subscribe and stream.

use crate::{Add, Counter, Crasher, Get};
use odeon::{Missed, ReplyStream, prelude::*};
use std::{sync::Arc, time::SystemTime};

/// The topic that speakers and listeners use.
pub const TOPIC: &str = "probe/words";
/// Delays are counted in steps of this many microseconds.
pub const DELAY_STEP_MICROS: u64 = 100;

/// Returns the worker `probe live`.
pub fn worker() -> odeon::Worker {
    odeon::worker![Speaker, Audience, Shard, Counter, Crasher]
}

/// The number of words that [`ask_remotely`] publishes just before it stops.
pub const LAST_WORDS: u64 = 50;

/// Adds one to a counter through the agent at `address`, with the token in `ODEON_TOKEN`, and prints the result.
///
/// # Errors
/// Fails if the client is refused or the ask fails.
#[expect(clippy::print_stdout, reason = "this is the program's output")]
pub fn ask_remotely(address: &str) -> odeon::Result {
    tokio::runtime::Runtime::new()?.block_on(async {
        let system = System::connect_remote(address, &std::env::var("ODEON_TOKEN").unwrap_or_default()).await?;
        let counter = system.named::<Counter>("remote");
        counter.tell(Add { by: 1 }).await?;
        println!("{}", counter.ask(Get).await?.value);
        (0..LAST_WORDS)
            .try_for_each(|number| system.topic(TOPIC).publish(Word { number, micros: 0, text: "x".repeat(2000) }))?;
        system.stop().await;
        Ok(())
    })
}

fn now_micros() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros() as u64)
}

/// What a speaker publishes.
#[message]
#[derive(Debug)]
pub struct Word {
    /// It counts up from zero for each speaker.
    pub number: u64,
    /// The time of day at which it was published.
    pub micros: u64,
    /// The padding.
    pub text: String,
}

/// Publishes words at a steady rate, and replies afterwards.
#[message]
#[derive(Debug)]
pub struct Speak {
    /// The number of words.
    pub count: u64,
    /// The rate.
    pub per_second: u32,
    /// The padding of each word.
    pub bytes: usize,
}

/// Streams the numbers below this one, and then fails if the flag is set.
#[message(stream = u64)]
#[derive(Debug)]
pub struct Numbers(pub u64, pub bool);

/// Asks for the number of streams that are being produced.
#[message(reply = usize)]
#[derive(Debug)]
pub struct OpenStreams;

/// Publishes and streams.
#[derive(Debug, Default)]
pub struct Speaker {
    spoken: u64,
    streams: Arc<()>,
}

#[actor("probe.speaker")]
impl Speaker {
    async fn speak(&mut self, speak: Speak, ctx: &mut Context<Self>) -> odeon::Result {
        let topic = ctx.topic(TOPIC);
        let mut ticks = tokio::time::interval(Duration::from_secs(1) / speak.per_second.max(1));
        for _ in 0..speak.count {
            ticks.tick().await;
            topic.publish(Word { number: self.spoken, micros: now_micros(), text: "x".repeat(speak.bytes) })?;
            self.spoken += 1;
        }
        Ok(())
    }

    fn numbers(&self, Numbers(count, fails): Numbers, ctx: &mut Context<Self>) -> ReplyStream<u64> {
        let open = self.streams.clone();
        ctx.stream(|items| async move {
            let _open = open;
            for number in 0..count {
                items.send(number).await?;
            }
            if fails { Err(Error::other("failed on request")) } else { Ok(()) }
        })
    }

    fn open_streams(&self, _: OpenStreams) -> usize {
        Arc::strong_count(&self.streams) - 1
    }
}

/// What listeners have received.
#[data]
#[derive(Clone, Debug, Default)]
pub struct Heard {
    /// The number of words.
    pub words: u64,
    /// The words that did not follow the previous one.
    pub out_of_order: u64,
    /// The words that were reported as missed.
    pub missed: u64,
    /// The number of words for each delay, in steps of [`DELAY_STEP_MICROS`].
    pub delays: BTreeMap<u64, u64>,
}

impl Heard {
    /// Adds the figures of other listeners.
    pub fn add(&mut self, other: Self) {
        self.words += other.words;
        self.out_of_order += other.out_of_order;
        self.missed += other.missed;
        other.delays.into_iter().for_each(|(delay, count)| *self.delays.entry(delay).or_default() += count);
    }
}

/// Asks what was received.
#[message(reply = Heard)]
#[derive(Debug)]
pub struct Summary;

/// Creates listeners in the audience's process, and replies once they have subscribed.
#[message]
#[derive(Debug)]
pub struct Gather {
    /// The number of listeners.
    pub listeners: u32,
    /// Whether they never finish their first word. Such listeners are left out of the summary.
    pub are_stuck: bool,
}

/// The parent of many listeners.
#[derive(Debug, Default)]
pub struct Audience {
    listeners: Vec<ActorRef<Listener>>,
}

#[actor("probe.audience")]
impl Audience {
    async fn gather(&mut self, gather: Gather, ctx: &mut Context<Self>) -> odeon::Result {
        for _ in 0..gather.listeners {
            let listener = ctx.create::<Listener>(gather.are_stuck).await?;
            listener.ask(Summary).await?;
            self.listeners.extend((!gather.are_stuck).then_some(listener));
        }
        Ok(())
    }

    async fn summary(&mut self, _: Summary) -> odeon::Result<Heard> {
        let mut heard = Heard::default();
        for listener in &self.listeners {
            heard.add(listener.ask(Summary).await?);
        }
        Ok(heard)
    }
}

/// Subscribes to the words.
#[derive(Debug)]
pub struct Listener {
    is_stuck: bool,
    heard: Heard,
}

#[actor("probe.listener")]
impl Listener {
    async fn start(is_stuck: bool, ctx: &mut Context<Self>) -> odeon::Result<Self> {
        ctx.subscribe(&ctx.topic::<Word>(TOPIC)).await?;
        Ok(Self { is_stuck, heard: Heard::default() })
    }

    async fn word(&mut self, word: Word) {
        if self.is_stuck {
            std::future::pending::<()>().await;
        }
        self.heard.out_of_order += u64::from(word.number != self.heard.words + self.heard.missed);
        self.heard.words += 1;
        *self.heard.delays.entry(now_micros().saturating_sub(word.micros) / DELAY_STEP_MICROS).or_default() += 1;
    }

    fn missed(&mut self, missed: Missed) {
        self.heard.missed += missed.count;
    }

    fn summary(&self, _: Summary) -> Heard {
        self.heard.clone()
    }
}

/// Asks a member for its host.
#[message(reply = String)]
#[derive(Clone, Debug)]
pub struct WhichHost;

/// A member of a troupe of constant size.
#[derive(Debug, Default)]
pub struct Shard;

#[actor("probe.shard", troupe(max = 6, idle = 6))]
impl Shard {
    fn which_host(&self, _: WhichHost, ctx: &mut Context<Self>) -> String {
        ctx.host().to_owned()
    }
}
