//! Tests that a reminder waits for the commit that sets it.

use super::agent::{Agent, until};
use odeon::{Reason, prelude::*, testing::TestSystem};
use std::sync::Mutex;

/// What the actors have done outside their state, by their keys.
static EFFECTS: Mutex<Vec<(String, &str)>> = Mutex::new(Vec::new());

fn record<A: Actor>(ctx: &Context<A>, effect: &'static str) {
    EFFECTS.lock().unwrap().push((ctx.key().unwrap().to_owned(), effect));
}

fn effects_of(key: &str) -> Vec<&'static str> {
    EFFECTS.lock().unwrap().iter().filter(|(of, _)| of == key).map(|(_, effect)| *effect).collect()
}

#[message]
struct Pay;
#[message]
struct Charge;
#[message]
struct Visit;
#[message]
struct Grow(usize);

macro_rules! order {
    ($name:ident, $($options:tt)*) => {
        #[derive(Default)]
        struct $name {
            notes: String,
        }

        #[actor($($options)*, state = notes)]
        impl $name {
            fn pay(&mut self, _: Pay, ctx: &mut Context<Self>) {
                self.notes.push_str("paying");
                ctx.remind("charge", Duration::ZERO, Charge);
            }

            fn charge(&mut self, _: Charge, ctx: &mut Context<Self>) {
                record(ctx, "charged");
            }

            fn visit(&mut self, _: Visit, ctx: &mut Context<Self>) {
                record(ctx, "visited");
            }

            fn grow(&mut self, Grow(size): Grow) {
                self.notes = "x".repeat(size);
            }
        }
    };
}

order!(Always, "reminders.always", durable = "always");
order!(Lazy, "reminders.lazy", durable, within = "1h");

async fn assert_waits<A: Handler<Pay> + Handler<Visit> + Handler<Grow>>(key: &str, commits: bool) {
    let agent = Agent::new();
    let system = odeon::worker![Always, Lazy].attach(agent.socket()).await.unwrap();
    let order = system.named::<A>(key);
    order.ask(Grow(0)).await.unwrap();
    agent.hold_saves();
    order.tell(Pay).await.unwrap();
    until("the reminder is being saved", || agent.holds_save_with("paying")).await;
    // This message is behind the reminder in the mailbox, and a slow store delays it only for a while.
    order.tell(Visit).await.unwrap();
    until("the later message is handled", || effects_of(key).contains(&"visited")).await;
    assert_eq!(effects_of(key), ["visited"], "{key}");
    if commits {
        agent.commit_saves();
        until("the reminder has fired", || effects_of(key).contains(&"charged")).await;
    } else {
        agent.refuse_saves(Reason::Fenced);
    }
    system.stop().await;
    assert_eq!(effects_of(key).len(), 1 + usize::from(commits), "{key}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reminder_fires_only_after_its_commit() {
    tokio::join!(
        assert_waits::<Always>("always-committed", true),
        assert_waits::<Always>("always-refused", false),
        assert_waits::<Lazy>("lazy-committed", true),
        assert_waits::<Lazy>("lazy-refused", false),
    );
}

#[tokio::test]
async fn a_reminder_fires_in_a_lazy_actor_that_cannot_be_saved() {
    let system = TestSystem::new();
    let order = system.named::<Lazy>("lazy-large");
    order.ask(Grow(2 << 20)).await.unwrap();
    order.ask(Pay).await.unwrap();
    system.advance(Duration::from_secs(2)).await;
    until("the reminder has fired", || effects_of("lazy-large") == ["charged"]).await;
}

#[tokio::test]
async fn a_reminder_fires_after_a_change_that_could_not_be_saved() {
    let system = TestSystem::new();
    let order = system.named::<Always>("large");
    order.ask(Grow(2 << 20)).await.unwrap_err();
    order.ask(Pay).await.unwrap();
    system.settle().await;
    assert_eq!(effects_of("large"), ["charged"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reminder_that_every_message_sets_again_still_fires() {
    let agent = Agent::new();
    let system = odeon::worker![Lazy].attach(agent.socket()).await.unwrap();
    let order = system.named::<Lazy>("busy");
    // It also fires after the store was slow once, so that messages have stopped waiting for it.
    order.ask(Grow(0)).await.unwrap();
    agent.hold_saves();
    for _ in 0..4 {
        order.ask(Pay).await.unwrap();
    }
    // The next save shows that the worker has received this commit. Until then, the store is still slow from its point of view.
    agent.commit_saves_of("reminders.lazy/busy");
    until("the next save has begun", || agent.held_saves() > 0).await;
    agent.commit_saves();
    for _ in 0..60 {
        order.ask(Pay).await.unwrap();
    }
    // The next ask can reach the mailbox before the reminder does, so two messages may share one.
    assert!(effects_of("busy").len() >= 25, "{:?}", effects_of("busy"));
    system.stop().await;
}
