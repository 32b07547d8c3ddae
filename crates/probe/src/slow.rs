//! Actors with slow starts, replies and streams. The arguments are the version, and the milliseconds that a member takes to start.

use odeon::{Reply, ReplyStream, prelude::*};
use tokio::time::sleep;

/// The members of the version `broken` fail at the end of their start.
pub fn worker() -> odeon::Worker {
    odeon::worker![Model].start::<Thinker>("declared")
}

fn argument(index: usize) -> String {
    std::env::args().nth(index).unwrap_or_default()
}

/// Replies with the version after some time, through a pipe.
#[message(reply = String)]
struct Think {
    millis: u64,
}

#[message(internal)]
struct Thought(ReplyTo<String>);

/// Streams the numbers below ten over some time.
#[message(stream = u64)]
struct Recite {
    millis: u64,
}

fn think<A: odeon::Handler<Thought>>(millis: u64, ctx: &mut Context<A>) -> Reply<String> {
    let (reply, later) = ctx.reply_later();
    ctx.pipe(async move {
        sleep(Duration::from_millis(millis)).await;
        Thought(reply)
    });
    later
}

struct Model;

#[actor("probe.model", troupe(max = 2, idle = 2))]
impl Model {
    async fn start() -> odeon::Result<Self> {
        sleep(Duration::from_millis(argument(3).parse().unwrap_or(0))).await;
        if argument(2) == "broken" { Err(odeon::Error::other("the model is damaged")) } else { Ok(Self) }
    }

    fn think(&mut self, Think { millis }: Think, ctx: &mut Context<Self>) -> Reply<String> {
        think(millis, ctx)
    }

    fn thought(&mut self, Thought(reply): Thought) {
        reply.send(argument(2));
    }
}

#[data]
#[derive(Default)]
struct Thinker {
    version: String,
}

#[actor("probe.thinker", durable, idle = "1s")]
impl Thinker {
    fn started(&mut self) {
        self.version = argument(2);
    }

    fn think(&mut self, Think { millis }: Think, ctx: &mut Context<Self>) -> Reply<String> {
        think(millis, ctx)
    }

    fn thought(&mut self, Thought(reply): Thought) {
        reply.send(argument(2));
    }

    fn recite(&self, Recite { millis }: Recite, ctx: &mut Context<Self>) -> ReplyStream<u64> {
        ctx.stream(move |sender| async move {
            for number in 0..10 {
                sender.send(number).await?;
                sleep(Duration::from_millis(millis / 10)).await;
            }
            Ok(())
        })
    }
}
