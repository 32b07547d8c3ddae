//! Tests that nothing which a durable actor sends leaves before the commit of its earlier changes.

use super::agent::{Agent, until};
use odeon::{Reason, prelude::*};
use odeon_protocol::control::ToAgent;
use std::sync::atomic::{AtomicUsize, Ordering};

const LONG: Duration = Duration::from_secs(20);

#[message]
struct Event(String);
#[message(reply = Vec<String>)]
struct Events;

#[derive(Default)]
struct Witness(Vec<String>);

#[actor("held.witness")]
impl Witness {
    fn event(&mut self, Event(text): Event) {
        self.0.push(text);
    }

    fn events(&self, _: Events) -> Vec<String> {
        self.0.clone()
    }
}

/// Changes the state, and reveals that in a tell.
#[message]
struct Change;
/// These reveal the state without changing it.
#[message]
struct TellFromRead;
#[message]
struct TellFromTask;
#[message]
struct Forward;
#[message]
struct Ask;
#[message]
struct Panic;

#[derive(Default)]
struct Account {
    text: String,
}

/// The number of handlers that have begun in each test, by the actor's key.
static BEGUN: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];

fn witness(ctx: &Context<Account>) -> ActorRef<Witness> {
    BEGUN[ctx.key().unwrap().parse::<usize>().unwrap()].fetch_add(1, Ordering::SeqCst);
    ctx.named("a")
}

#[actor("held.account", durable, state = text)]
impl Account {
    fn change(&mut self, _: Change, ctx: &mut Context<Self>) {
        self.text = "a change".into();
        witness(ctx).try_tell(Event("tell".into())).unwrap();
    }

    fn tell_from_read(&self, _: TellFromRead, ctx: &mut Context<Self>) {
        witness(ctx).try_tell(Event("read".into())).unwrap();
    }

    fn forward(&self, _: Forward, ctx: &mut Context<Self>) -> Forwarded {
        ctx.forward(&witness(ctx), Event("forward".into()))
    }

    fn tell_from_task(&self, _: TellFromTask, ctx: &mut Context<Self>) {
        let witness = witness(ctx);
        ctx.spawn(async move { drop(witness.tell(Event("task".into())).await) });
    }

    async fn on_ask(&self, _: Ask, ctx: &mut Context<Self>) -> odeon::Result {
        witness(ctx).ask(Event("ask".into())).timeout(LONG).await
    }

    fn panic(&mut self, _: Panic, ctx: &mut Context<Self>) {
        witness(ctx).try_tell(Event("panic".into())).unwrap();
        panic!("a planned panic");
    }
}

/// Returns an account whose change waits for its commit.
async fn uncommitted(key: usize) -> (Agent, System, ActorRef<Account>) {
    let agent = Agent::new();
    let system = odeon::worker![Account, Witness].attach(agent.socket()).await.unwrap();
    let account = system.named::<Account>(key.to_string());
    system.named::<Witness>("a").ask(Events).await.unwrap();
    account.ask(Forward).await.unwrap();
    BEGUN[key].store(0, Ordering::SeqCst);
    agent.hold_saves();
    account.tell(Change).await.unwrap();
    until("the change is being saved", || agent.holds_save_with("a change")).await;
    (agent, system, account)
}

/// Returns the events after that of the setup.
async fn events(system: &System) -> Vec<String> {
    system.named::<Witness>("a").ask(Events).await.unwrap().split_off(1)
}

fn has_ended(agent: &Agent) -> bool {
    agent.was_told(|_, said| matches!(said, ToAgent::Ended { .. }))
}

#[tokio::test(flavor = "multi_thread")]
async fn tells_forwards_and_asks_leave_in_order_after_the_commit_and_never_without_it() {
    for commits in [true, false] {
        let (agent, system, account) = uncommitted(0).await;
        account.tell(TellFromRead).await.unwrap();
        account.tell(Forward).await.unwrap();
        account.tell(TellFromTask).await.unwrap();
        let asked = tokio::spawn(account.ask(Ask).timeout(LONG));
        until("all handlers have begun", || BEGUN[0].load(Ordering::SeqCst) == 5).await;
        assert_eq!(events(&system).await, [""; 0]);
        if commits {
            agent.commit_saves();
            asked.await.unwrap().unwrap();
            let seen = events(&system).await;
            assert_eq!(seen[..3], ["tell", "read", "forward"]);
            assert!(seen.contains(&"ask".to_owned()));
        } else {
            agent.refuse_saves(Reason::Fenced);
            asked.await.unwrap().unwrap_err();
            until("the actor has ended", || has_ended(&agent)).await;
            assert_eq!(events(&system).await, [""; 0]);
        }
        system.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_does_not_lose_the_tell_of_a_save_in_flight() {
    let (agent, system, account) = uncommitted(1).await;
    account.ask(Panic).await.unwrap_err();
    assert!(!has_ended(&agent));
    agent.commit_saves();
    until("the actor has ended", || has_ended(&agent)).await;
    assert_eq!(events(&system).await, ["tell"]);
    system.stop().await;
}
