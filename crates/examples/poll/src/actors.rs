//! The poll's actors. Translators receive the input, each question counts its responses, and the cast retires idle questions.
//! A translator forwards each response, so its caller gets the reply only after the question has counted and saved it.

use crate::archive::{self, Entry, Lookup, SaveDue};
pub use crate::messages::{Analytics, Heartbeat, Response, Routed};
use crate::page::{AnnounceDue, Announcer};
use crate::settings;
use crate::tally::Tally;
use odeon::prelude::*;

/// One question of the poll.
#[derive(Debug)]
pub struct Question {
    tally: Tally,
    entry: Entry,
    announcer: Announcer,
}
#[actor("poll.question", durable, state = tally, idle = "10m")] // the tally outlives its host
impl Question {
    fn start(id: String) -> odeon::Result<Self> {
        Ok(Self { tally: Tally::default(), entry: Entry::new(id), announcer: Announcer::default() })
    }
    async fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        self.entry.begin(&mut self.tally, ctx).await
    }
    fn count(&mut self, response: Response, ctx: &mut Context<Self>) {
        self.tally.add(response);
        self.entry.save_soon(ctx);
        self.announcer.announce_soon(ctx);
    }
    fn announce(&self, _: AnnounceDue, ctx: &mut Context<Self>) {
        self.announcer.announce(ctx); // to the web pages on all hosts
    }
    fn analytics(&self, _: Analytics) -> Option<Tally> {
        Some(self.tally.clone())
    }
    fn save(&self, _: SaveDue, ctx: &mut Context<Self>) {
        self.entry.save(&self.tally, ctx); // with `&mut self`, Odeon would serialize the unchanged tally
    }
    async fn stopping(&mut self, ctx: &mut Context<Self>) {
        self.announcer.announce(ctx);
        self.entry.close(&self.tally, ctx).await;
    }
}

/// Routes responses and queries from the HTTP frontend to their question.
#[derive(Debug, Default)]
pub struct Translator {
    uses: HashMap<ActorRef<Question>, f64>,
}
#[actor("poll.translator", troupe(max = 16, idle = 2))]
impl Translator {
    fn route(&mut self, response: Response, ctx: &mut Context<Self>) -> Forwarded {
        let question = ctx.named::<Question>(&response.question); // infallible; its first message starts it
        if self.uses.is_empty() {
            ctx.after(settings::heartbeat() / 50, Heartbeat);
        }
        *self.uses.entry(question.clone()).or_default() += 1.0;
        ctx.forward(&question, response)
    }
    fn report(&mut self, _: Heartbeat, ctx: &mut Context<Self>) {
        let _ = ctx.named::<Cast>("cast").try_tell(Routed { uses: self.uses.drain().collect() }); // only a hint
    }
    async fn analytics(&mut self, wanted: Analytics, ctx: &mut Context<Self>) -> odeon::Result<Lookup> {
        Ok(match ctx.find::<Question>(&wanted.question).await? {
            Some(question) => Lookup::Forwarded(ctx.forward(&question, wanted)),
            None => archive::look_up(wanted, ctx),
        })
    }
}

/// Tracks the recent usage of each question, and stops the idle ones.
#[derive(Debug, Default)]
pub struct Cast {
    heat: HashMap<ActorRef<Question>, f64>,
}
#[actor("poll.cast", stateless)]
impl Cast {
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.every(settings::heartbeat(), Heartbeat);
    }
    fn routed(&mut self, routed: Routed) {
        routed.uses.into_iter().for_each(|(question, uses)| *self.heat.entry(question).or_default() += uses);
    }
    fn heartbeat(&mut self, _: Heartbeat) {
        let keep = settings::keep();
        self.heat.values_mut().for_each(|heat| *heat *= keep);
        self.heat.extract_if(|_, heat| *heat < 0.1).for_each(|(question, _)| question.stop()); // after queued messages
    }
}
