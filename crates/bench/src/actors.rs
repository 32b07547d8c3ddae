//! The actors that the benchmarks use.

use odeon::prelude::*;
use std::time::Instant;

/// A message of 64 bytes.
#[message]
#[derive(Debug)]
pub(crate) struct Parcel {
    pub(super) words: [u64; 8],
}

/// Replies once this many messages have arrived.
#[message(reply = u64)]
#[derive(Debug)]
pub(crate) struct WhenAll {
    pub(super) count: u64,
}

/// Counts.
#[derive(Debug, Default)]
pub(crate) struct Sink {
    seen: u64,
    waiting: Option<(u64, ReplyTo<u64>)>,
}

#[actor("bench.sink")]
impl Sink {
    fn parcel(&mut self, parcel: Parcel) {
        self.seen += parcel.words[0];
        if let Some((count, reply)) = self.waiting.take_if(|waiting| waiting.0 == self.seen) {
            reply.send(count);
        }
    }

    fn when_all(&mut self, wanted: WhenAll, ctx: &mut Context<Self>) -> odeon::Deferred {
        let (reply, deferred) = ctx.defer();
        if self.seen == wanted.count {
            reply.send(wanted.count);
        } else {
            self.waiting = Some((wanted.count, reply));
        }
        deferred
    }
}

/// Sends the given number of parcels.
#[message]
#[derive(Debug)]
pub(crate) struct Send {
    pub(super) count: u64,
    pub(super) to: ActorRef<Sink>,
}

/// Makes the given number of asks, and replies with the latency of each in nanoseconds.
#[message(reply = Vec<u32>)]
#[derive(Debug)]
pub(crate) struct AskOften {
    pub(super) count: u64,
    pub(super) whom: ActorRef<Echo>,
}

/// Pokes each of these actors the given number of times, and replies once they have handled the pokes.
#[message(reply = ())]
#[derive(Debug)]
pub(crate) struct PokeAll {
    pub(super) rounds: u64,
    pub(super) crowd: Vec<ActorRef<Echo>>,
}

/// The actor that sends tells and asks.
#[derive(Debug, Default)]
pub(crate) struct Source;

#[actor("bench.source")]
impl Source {
    async fn send(&mut self, send: Send) -> odeon::Result {
        for _ in 0..send.count {
            send.to.tell(Parcel { words: [1; 8] }).await?;
        }
        Ok(())
    }

    async fn poke_all(&mut self, all: PokeAll) -> odeon::Result {
        for _ in 0..all.rounds {
            for echo in &all.crowd {
                echo.tell(Poke).await?;
            }
        }
        for (number, echo) in (0..).zip(&all.crowd) {
            echo.ask(Ping { number }).await?;
        }
        Ok(())
    }

    async fn ask_often(&mut self, asks: AskOften) -> odeon::Result<Vec<u32>> {
        let mut nanos = Vec::with_capacity(asks.count as usize);
        for number in 0..asks.count {
            let began = Instant::now();
            asks.whom.ask(Ping { number }).await?;
            nanos.push(began.elapsed().as_nanos() as u32);
        }
        Ok(nanos)
    }
}

/// An ask whose reply is its number.
#[message(reply = u64)]
#[derive(Debug)]
pub(crate) struct Ping {
    pub(super) number: u64,
}

/// A message that changes a counter.
#[message]
#[derive(Debug)]
pub(crate) struct Poke;

/// Answers.
#[derive(Debug, Default)]
pub(crate) struct Echo {
    poked: u64,
}

#[actor("bench.echo")]
impl Echo {
    fn ping(&mut self, ping: Ping) -> u64 {
        ping.number
    }

    fn poke(&mut self, _: Poke) {
        self.poked += 1;
    }
}

/// A message that is passed around a ring.
#[message]
#[derive(Debug)]
pub(crate) struct Token {
    pub(super) left: u64,
}

/// Sets the next actor in the ring, and the actor to notify at the end.
#[message]
#[derive(Debug)]
pub(crate) struct Link {
    pub(super) next: ActorRef<Hop>,
    pub(super) end: ActorRef<Sink>,
}

/// A member of a ring.
#[derive(Debug, Default)]
pub(crate) struct Hop {
    link: Option<Link>,
}

#[actor("bench.hop")]
impl Hop {
    fn link(&mut self, link: Link) {
        self.link = Some(link);
    }

    async fn token(&mut self, token: Token) -> odeon::Result {
        let Some(link) = &self.link else { return Ok(()) };
        if token.left == 0 {
            return Ok(link.end.tell(Parcel { words: [1; 8] }).await?);
        }
        Ok(link.next.tell(Token { left: token.left - 1 }).await?)
    }
}

/// Sets how many actors to create, and whether each one gets a message and is stopped.
#[message(reply = u64)]
#[derive(Debug)]
pub(crate) struct Breed {
    pub(super) count: u64,
    pub(super) stop: bool,
}

/// Creates actors without keeping references to them.
#[derive(Debug, Default)]
pub(crate) struct Breeder {
    ended: u64,
    waiting: Option<(u64, ReplyTo<u64>)>,
}

#[actor("bench.breeder")]
impl Breeder {
    async fn breed(&mut self, breed: Breed, ctx: &mut Context<Self>) -> odeon::Result<odeon::Deferred> {
        let (reply, deferred) = ctx.defer();
        self.ended = 0;
        self.waiting = breed.stop.then_some((breed.count, reply));
        for number in 0..breed.count {
            let child = ctx.create::<Echo>(()).await?;
            if breed.stop {
                child.tell(Poke).await?;
                child.stop();
                if number % 256 == 255 {
                    ctx.yield_now().await;
                }
            }
        }
        Ok(deferred)
    }

    fn child_exited(&mut self, _: ChildExited) {
        self.ended += 1;
        if let Some((count, reply)) = self.waiting.take_if(|waiting| waiting.0 == self.ended) {
            reply.send(count);
        }
    }
}

/// Starts endless work, in slices of 20 µs.
#[message]
#[derive(Debug)]
pub(crate) struct Work;

/// Keeps a core busy by sending messages to itself.
#[derive(Debug, Default)]
pub(crate) struct Busy;

#[actor("bench.busy")]
impl Busy {
    async fn work(&mut self, _: Work, ctx: &mut Context<Self>) -> odeon::Result {
        let began = Instant::now();
        while began.elapsed() < Duration::from_micros(20) {
            std::hint::spin_loop();
        }
        Ok(ctx.me().tell(Work).await?)
    }
}
