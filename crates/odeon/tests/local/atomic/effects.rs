//! Crosses each source of a change with each effect and each ending. Either all effects happen or none.
//!
//! `python/tests/test_atomic.py` has the same table for Python.

use odeon::{Table, Task, prelude::*, testing::TestSystem};
use parking_lot::Mutex;
use std::{collections::BTreeMap, future::pending};

#[data]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Ask,
    KeyedAsk,
    Tell,
    Timer,
    Reminder,
    Delivery,
    TaskOutcome,
    Started,
    Returned,
    ChildExited,
    Stopping,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Reply,
    Error,
    Panic,
    Kill,
    /// The handler succeeds, but leaves a state that is too large.
    Unsavable,
}

const EFFECTS: [&str; 7] = ["delivery", "field", "publish", "reminder", "row", "task", "tell"];

/// The cases whose change has not been attempted yet, by the actor's key. A repeated handler does nothing.
static PLANNED: Mutex<BTreeMap<String, (Source, Ending)>> = Mutex::new(BTreeMap::new());

#[message]
struct Arrange(Source);
#[message]
struct Change(Source);
#[message]
struct Reject;
#[message]
struct Effect(String);
#[message(reply = Vec<String>)]
struct Effects;
/// The inputs of the two tasks.
#[message]
struct CauseChange;
#[message]
struct CauseEffect;

#[data]
#[derive(Default)]
struct Subject {
    effects: Vec<String>,
    rows: Table<u8, String>,
}

impl Subject {
    async fn attempt(&mut self, source: Source, ctx: &mut Context<Self>) -> odeon::Result {
        let key = ctx.key().unwrap().to_owned();
        let planned = PLANNED.lock().extract_if(key.clone()..=key, |_, planned| planned.0 == source).next();
        let Some((_, (_, ending))) = planned else { return Ok(()) };
        let witness = ctx.named::<Witness>("a");
        self.effects.push("field".into());
        self.rows.insert(0, "row".into());
        witness.tell(Effect("tell".into())).await?;
        ctx.topic("effects").publish(Effect("publish".into()))?;
        ctx.deliver(&witness, Effect("delivery".into()));
        ctx.remind("effect", Duration::from_secs(1), Effect("reminder".into()));
        ctx.run_task("effect", CauseEffect);
        match ending {
            Ending::Reply => {}
            Ending::Error => return Err(Error::other("a planned error")),
            Ending::Panic => panic!("a planned panic"),
            Ending::Kill => pending().await,
            Ending::Unsavable => self.effects.push("x".repeat(2 << 20)),
        }
        Ok(())
    }
}

#[actor("atomic.subject", durable)]
impl Subject {
    async fn arrange(&mut self, Arrange(source): Arrange, ctx: &mut Context<Self>) {
        match source {
            Source::Timer => _ = ctx.after(Duration::ZERO, Change(source)),
            Source::Reminder => ctx.remind("change", Duration::ZERO, Change(source)),
            Source::Delivery => ctx.deliver(&ctx.me(), Change(source)),
            Source::TaskOutcome => _ = ctx.run_task("change", CauseChange),
            Source::Returned => ctx.named::<Witness>("a").try_tell(Reject).unwrap(),
            Source::ChildExited => ctx.create::<Witness>(()).await.unwrap().stop(),
            Source::Stopping => ctx.stop(),
            Source::Ask | Source::KeyedAsk | Source::Tell | Source::Started => {}
        }
    }

    async fn change(&mut self, Change(source): Change, ctx: &mut Context<Self>) -> odeon::Result {
        self.attempt(source, ctx).await
    }

    fn effect(&mut self, Effect(effect): Effect) {
        self.effects.push(effect);
    }

    async fn effects(&self, _: Effects) -> odeon::Result<Vec<String>> {
        Ok(self.effects.iter().cloned().chain(self.rows.get(&0).await?).collect())
    }

    #[task]
    async fn cause_change(_: CauseChange, _: Task) -> odeon::Result<Change> {
        Ok(Change(Source::TaskOutcome))
    }

    #[task]
    async fn cause_effect(_: CauseEffect, _: Task) -> odeon::Result<Effect> {
        Ok(Effect("task".into()))
    }

    async fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        self.attempt(Source::Started, ctx).await
    }

    async fn returned(&mut self, _: Returned, ctx: &mut Context<Self>) -> odeon::Result {
        self.attempt(Source::Returned, ctx).await
    }

    async fn child_exited(&mut self, _: ChildExited, ctx: &mut Context<Self>) -> odeon::Result {
        self.attempt(Source::ChildExited, ctx).await
    }

    async fn stopping(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        self.attempt(Source::Stopping, ctx).await
    }
}

#[derive(Default)]
struct Witness(Vec<String>);

#[actor("atomic.witness")]
impl Witness {
    async fn started(&mut self, ctx: &mut Context<Self>) -> odeon::Result {
        ctx.subscribe(&ctx.topic::<Effect>("effects")).await
    }

    fn effect(&mut self, Effect(effect): Effect) {
        self.0.push(effect);
    }

    fn effects(&self, _: Effects) -> Vec<String> {
        self.0.clone()
    }

    fn reject(&self, _: Reject) -> Result<(), &'static str> {
        Err("rejected")
    }
}

async fn effects_of(source: Source, ending: Ending) -> Vec<String> {
    let system = TestSystem::new();
    let key = format!("{source:?}-{ending:?}");
    let subject = system.named::<Subject>(&key);
    let witness = system.named::<Witness>("a");
    witness.ask(Effects).await.unwrap();
    PLANNED.lock().insert(key.clone(), (source, ending));
    let cause = async {
        match source {
            Source::Ask => drop(subject.ask(Change(source)).await),
            Source::KeyedAsk => drop(subject.ask(Change(source)).idempotency_key("k").await),
            Source::Tell => subject.tell(Change(source)).await.unwrap(),
            _ => subject.tell(Arrange(source)).await.unwrap(),
        }
        system.settle().await;
    };
    let end = async {
        crate::common::eventually("the change is attempted", async || !PLANNED.lock().contains_key(&key)).await;
        if ending == Ending::Kill {
            subject.kill();
        }
    };
    tokio::join!(cause, end);
    system.crash(&subject).await;
    system.advance(Duration::from_secs(120)).await;
    let mut effects = [subject.ask(Effects).await.unwrap(), witness.ask(Effects).await.unwrap()].concat();
    effects.sort();
    effects
}

#[tokio::test(flavor = "multi_thread")]
async fn all_effects_of_a_change_happen_or_none() {
    use Source::*;
    let sources =
        [Ask, KeyedAsk, Tell, Timer, Reminder, Delivery, TaskOutcome, Started, Returned, ChildExited, Stopping];
    for source in sources {
        for ending in [Ending::Reply, Ending::Error, Ending::Panic, Ending::Kill, Ending::Unsavable] {
            // The last save follows `stopping` even if it returns an error.
            let is_kept = ending == Ending::Reply || (source == Stopping && ending == Ending::Error);
            let expected: &[&str] = if is_kept { &EFFECTS } else { &[] };
            assert_eq!(effects_of(source, ending).await, expected, "{source:?}, {ending:?}");
        }
    }
}
