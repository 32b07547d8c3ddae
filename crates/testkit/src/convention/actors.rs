//! The simulated actors: holders of global names, troupe members, the users that send to them, and the users' children.

use super::stage::{self, Holding, StageEvent};
use crate::sleepers::sleep;
use odeon::{Ask, prelude::*};
use odeon_protocol::simulated;

/// Handled by the current holder of the name.
#[message(reply = u64)]
#[derive(Debug)]
pub(super) struct Use {
    /// The message's id.
    pub(super) id: u64,
    /// The sender's id.
    pub(super) by: u64,
    /// Whether the holder stops after this message.
    pub(super) last: bool,
}

/// A message like [`Use`], without a reply.
#[message]
#[derive(Debug)]
pub(super) struct Note {
    pub(super) id: u64,
    pub(super) by: u64,
}

/// The number of global names. Their keys are `0..NAMES`.
pub(super) const NAMES: u64 = 12;
/// The key of the troupe's name.
pub(super) const TROUPE: u64 = 100;

/// Extracts the key from a global name.
pub(super) fn key_of(name: &str) -> u64 {
    let key = name.rsplit('/').next().and_then(|key| key.parse().ok());
    key.expect("the keys of all names are numbers")
}

/// The holder of a name. It records each message with its epoch, and occasionally sends a tell to another name.
#[derive(Debug)]
pub(super) struct Holder {
    instance: u64,
}

#[actor("sim.bearer")]
impl Holder {
    async fn start(_: String) -> odeon::Result<Self> {
        may_start()?;
        Ok(Self { instance: stage::number() })
    }

    async fn use_it(&mut self, message: Use, ctx: &mut Context<Self>) -> u64 {
        self.says(ctx, Some((message.id, message.by)));
        sleep(Duration::from_millis(random(40))).await;
        // The runtime has checked the lease again after the `await`.
        self.says(ctx, None);
        if random(4) == 0 {
            let to = random(NAMES);
            tells(&ctx.named::<Self>(to.to_string()), (self.instance, to, Some(holding(ctx)))).await;
        }
        if message.last {
            ctx.stop();
        }
        stage::saw(StageEvent::Answers { id: message.id, holding: holding(ctx) });
        ctx.epoch()
    }

    async fn note(&mut self, message: Note, ctx: &mut Context<Self>) {
        self.says(ctx, Some((message.id, message.by)));
    }

    fn returned(&mut self, mut back: Returned) {
        record_return(&mut back);
    }
}

/// Fails occasionally while faults are being injected, like a dependency that actors need to start.
fn may_start() -> odeon::Result {
    match !stage::is_calm() && random(20) == 0 {
        true => Err(odeon::Error::other("the database is away")),
        false => Ok(()),
    }
}

/// A message that any member of the troupe handles.
#[message(reply = u64)]
#[derive(Debug)]
struct Share {
    id: u64,
}

/// A message that is forwarded to the holder of the name `to`, which replies.
#[message(reply = u64)]
#[derive(Debug)]
struct Pass {
    id: u64,
    to: u64,
}

/// A member of the troupe (pool).
#[derive(Debug)]
pub(super) struct Member;

#[actor("sim.member", troupe(max = 4, idle = 1))]
impl Member {
    async fn start(_: String) -> odeon::Result<Self> {
        may_start()?;
        Ok(Self)
    }

    async fn share(&mut self, message: Share) -> u64 {
        stage::saw(StageEvent::Takes(message.id));
        sleep(Duration::from_millis(random(60))).await;
        message.id
    }

    fn pass(&mut self, message: Pass, ctx: &mut Context<Self>) -> Forwarded {
        let Pass { id, to } = message;
        // The message gets a unique sender id, because messages from different members are not ordered.
        ctx.forward(&ctx.named::<Holder>(to.to_string()), Use { id, by: id, last: false })
    }

    async fn note(&mut self, message: Note) {
        stage::saw(StageEvent::Takes(message.id));
        sleep(Duration::from_millis(random(20))).await;
    }
}

/// Sends a tell to the holder of a name.
async fn tells<A: Handler<Note>>(bearer: &ActorRef<A>, (by, to, holding): (u64, u64, Option<Holding>)) {
    let id = stage::number();
    stage::saw(StageEvent::Tells { id, by, to, holding });
    match bearer.tell(Note { id, by }).await {
        Ok(()) => stage::saw(StageEvent::Accepted { id, at: stage::number() }),
        Err(error) => {
            stage::saw(StageEvent::Returned { id, why: (error.error.may_have_run(), error.error.to_string()) });
        }
    }
}

/// Records a returned message. It returns false if `back` is only a loss report.
fn record_return(back: &mut Returned) -> bool {
    let why = (back.may_have_run(), back.text().to_owned());
    let Some(note) = back.take::<Note>() else { return false };
    stage::saw(StageEvent::Returned { id: note.id, why });
    true
}

fn holding(ctx: &Context<Holder>) -> Holding {
    Holding { name: key_of(ctx.global_name().unwrap_or_default()), epoch: ctx.epoch() }
}

impl Holder {
    fn says(&self, ctx: &Context<Self>, begins: Option<(u64, u64)>) {
        stage::saw(StageEvent::Handles { holding: holding(ctx), instance: self.instance, begins });
    }
}

/// Makes a user send messages to a name, and optionally create a child.
#[message]
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) number: u64,
    /// The key of the name.
    pub(super) key: u64,
    /// The host on which to create a child.
    pub(super) born_on: Option<String>,
    /// The number of tells before the ask.
    pub(super) tells: u64,
    /// Whether to use the troupe as well.
    pub(super) shares: bool,
}

/// Sends tells and asks, records their outcomes, and creates children.
#[derive(Debug)]
pub(super) struct User {
    number: u64,
    /// The number of its latest attempt. Any report that it handles now arrived after that attempt was requested.
    since: u64,
}

/// The timeout of an ask.
const PATIENCE: Duration = Duration::from_secs(4);

/// Records and sends an ask. `ask` builds it from its id.
async fn asks<A, M>(ask: impl FnOnce(u64) -> Ask<A, M>)
where
    A: Handler<M>,
    M: Message<Reply = u64>,
{
    let id = stage::number();
    stage::saw(StageEvent::Asks(id));
    let answer = ask(id).timeout(PATIENCE).await;
    stage::saw(StageEvent::Answered {
        id,
        failed: answer.err().map(|error| (error.may_have_run(), error.to_string())),
    });
}

#[actor("sim.user")]
impl User {
    async fn start(_: ()) -> odeon::Result<Self> {
        Ok(Self { number: stage::number(), since: 0 })
    }

    async fn attempt(&mut self, attempt: Attempt, ctx: &mut Context<Self>) {
        self.since = attempt.number;
        if let Some(host) = attempt.born_on {
            let lives = Duration::from_millis(random(6000));
            if let Ok(child) = ctx.create::<Child>(lives).on(host).await {
                stage::saw(StageEvent::Born(child.address().to_string()));
            }
        }
        let bearer = ctx.named::<Holder>(attempt.key.to_string());
        let by = self.number;
        for _ in 0..attempt.tells {
            tells(&bearer, (by, attempt.key, None)).await;
        }
        asks(|id| bearer.ask(Use { id, by, last: random(40) == 0 })).await;
        if attempt.shares {
            let troupe = ctx.named::<Member>(TROUPE.to_string());
            for _ in 0..attempt.tells {
                tells(&troupe, (by, TROUPE, None)).await;
            }
            match random(3) {
                0 => asks(|id| troupe.ask(Pass { id, to: attempt.key })).await,
                _ => asks(|id| troupe.ask(Share { id })).await,
            }
        }
        stage::saw(StageEvent::Done(attempt.number));
    }

    fn returned(&mut self, mut back: Returned) {
        if record_return(&mut back) {
            return;
        }
        // A loss report of a troupe covers only some members. Other members may still handle earlier messages.
        let (to, since) = match back.to().name().map(|name| key_of(name)) {
            Some(to) if to != TROUPE => (to, self.since),
            _ => (TROUPE, 0),
        };
        stage::saw(StageEvent::Lost { by: self.number, to, count: back.count(), since });
    }

    fn child_exited(&mut self, exit: ChildExited) {
        stage::saw(StageEvent::Ended(exit.child.to_string()));
    }
}

/// A child that stops after a while.
#[derive(Debug)]
pub(super) struct Child;

/// Makes a child stop.
#[message]
#[derive(Debug)]
struct Over;

#[actor("sim.child")]
impl Child {
    fn start(lives: Duration, ctx: &mut Context<Self>) -> odeon::Result<Self> {
        ctx.after(lives, Over);
        Ok(Self)
    }

    fn over(&mut self, _: Over, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

/// Returns a random number that is determined by the seed.
pub(super) fn random(below: u64) -> u64 {
    simulated::random().unwrap_or_default() % below
}
