//! Tests each source of a change with each ending: nothing that was acknowledged is undone, and all work finishes.
//!
//! `python/tests/test_endings.py` has the same table for Python.

mod ledger;
mod starts;

use super::agent::{Agent, until};
use ledger::{
    Adopt, Arrange, Change, DeferChange, Dismiss, ForwardChange, Look, Peer, Plain, Script, Transactional, Wait, WaitAt,
};
use odeon::{Reason, prelude::*, testing::TestSystem};
use std::sync::{Arc, atomic::Ordering};
use tokio::{
    spawn,
    task::JoinHandle,
    time::{sleep, timeout},
};

const LONG: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Ask,
    KeyedAsk,
    DeferredAsk,
    KeyedDeferredAsk,
    ForwardedAsk,
    Tell,
    Timer,
    Reminder,
    Delivery,
    ReturnedTell,
    ReturnedDelivery,
    ChildExited,
    Stopping,
}

const ASKS: [Source; 5] =
    [Source::Ask, Source::KeyedAsk, Source::DeferredAsk, Source::KeyedDeferredAsk, Source::ForwardedAsk];
const TELLS: [Source; 4] = [Source::Tell, Source::Timer, Source::Reminder, Source::Delivery];
const HOOKS: [Source; 4] = [Source::ReturnedTell, Source::ReturnedDelivery, Source::ChildExited, Source::Stopping];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Reply,
    Error,
    Panic,
    /// The actor is killed in its handler or hook.
    Kill,
    /// The actor loses its name between its handler or hook and the commit.
    LostSave,
}

trait Ledger:
    Handler<Wait>
    + Handler<Adopt>
    + Handler<Look>
    + Handler<Arrange>
    + Handler<Change>
    + Handler<DeferChange>
    + Handler<ForwardChange>
{
    const UNDOES_ERRORS: bool;
}

impl Ledger for Plain {
    const UNDOES_ERRORS: bool = false;
}

impl Ledger for Transactional {
    const UNDOES_ERRORS: bool = true;
}

type Asked = JoinHandle<odeon::Result<u64>>;

/// Returns the value that an ask has acknowledged. A failure must not be a timeout, and must not claim that nothing has run.
async fn acknowledged(asked: Asked) -> Option<u64> {
    let check = |error: &Error| assert!(error.may_have_run() && error.reason() != Reason::Deadline, "{error:?}");
    asked.await.unwrap().inspect_err(check).ok()
}

/// One cell of the table.
struct Case<A: Ledger> {
    script: Arc<Script>,
    ledger: ActorRef<A>,
    peer: ActorRef<Peer>,
}

impl<A: Ledger> Case<A> {
    fn new(system: &System, agent: Option<Agent>, source: Source, ending: Ending) -> Self {
        let script = Arc::new(Script { source, ending, agent, has_changed: false.into(), late_reply: None.into() });
        Self { ledger: system.named(script.register()), peer: system.named("a"), script }
    }

    /// Returns whether the change of the first attempt is saved.
    fn is_kept(&self) -> bool {
        match self.script.ending {
            Ending::Reply => true,
            Ending::Error if HOOKS.contains(&self.script.source) => self.script.source == Source::Stopping,
            Ending::Error => !A::UNDOES_ERRORS,
            Ending::Panic | Ending::Kill | Ending::LostSave => false,
        }
    }

    fn final_count(&self) -> u64 {
        let is_retried = match self.script.source {
            Source::Reminder | Source::ReturnedDelivery => self.script.ending != Ending::Reply,
            Source::Delivery => !matches!(self.script.ending, Ending::Reply | Ending::Error),
            _ => self.is_asked_again(),
        };
        u64::from(self.is_kept()) + u64::from(is_retried)
    }

    async fn until_it_shows(&self, expected: (u64, usize)) {
        let shows = async {
            while self.ledger.ask(Look).await.ok() != Some(expected) {
                sleep(Duration::from_millis(2)).await;
            }
        };
        assert!(timeout(LONG, shows).await.is_ok(), "the count and the waiters are not {expected:?}");
    }

    /// Leaves three deferred replies with the actor: its own, one of another actor, and one with an idempotency key.
    async fn add_waiters(&self) -> [Asked; 3] {
        let waiters = [
            spawn(self.ledger.ask(Wait).timeout(LONG)),
            spawn(self.peer.ask(WaitAt(self.ledger.recipient())).timeout(LONG)),
            spawn(self.ledger.ask(Wait).timeout(LONG).idempotency_key("wait").into_future()),
        ];
        self.until_it_shows((0, waiters.len())).await;
        waiters
    }

    /// Returns the ask that causes the change, if the source is one.
    fn cause_change(&self) -> Option<Asked> {
        let ledger = &self.ledger;
        match self.script.source {
            Source::Ask => Some(spawn(ledger.ask(Change).timeout(LONG))),
            Source::KeyedAsk => Some(spawn(ledger.ask(Change).timeout(LONG).idempotency_key("k").into_future())),
            Source::DeferredAsk => Some(spawn(ledger.ask(DeferChange).timeout(LONG))),
            Source::KeyedDeferredAsk => {
                Some(spawn(ledger.ask(DeferChange).timeout(LONG).idempotency_key("k").into_future()))
            }
            Source::ForwardedAsk => Some(spawn(ledger.ask(ForwardChange).timeout(LONG))),
            Source::Tell => ledger.try_tell(Change).map(|()| None).unwrap(),
            _ => ledger.try_tell(Arrange).map(|()| None).unwrap(),
        }
    }

    /// Returns whether the caller repeats its ask, because it has a key and the error is temporary.
    fn is_asked_again(&self) -> bool {
        matches!(self.script.source, Source::KeyedAsk | Source::KeyedDeferredAsk)
            && matches!(self.script.ending, Ending::Kill | Ending::LostSave)
    }

    async fn check_replies(&self, [own, adopted, keyed]: [Asked; 3], asked: Option<Asked>) {
        let Script { source, ending, late_reply, .. } = &*self.script;
        let saved = self.is_kept().then_some(1);
        assert_eq!(acknowledged(own).await, saved, "the deferred reply");
        assert_eq!(acknowledged(adopted).await, saved, "the reply that another actor has deferred");
        assert_eq!(acknowledged(keyed).await, saved, "the deferred reply with a key");
        let Some(asked) = asked else { return };
        until("the ask has finished", || {
            late_reply.lock().unwrap().take().into_iter().for_each(|reply| reply.send(1));
            asked.is_finished()
        })
        .await;
        let gets_error = *ending == Ending::Error && matches!(source, Source::Ask | Source::KeyedAsk);
        let expected = if self.is_asked_again() { Some(1) } else { saved.filter(|_| !gets_error) };
        assert_eq!(acknowledged(asked).await, expected, "the ask that made the change");
    }
}

async fn run_alone<A: Ledger>(source: Source, ending: Ending) {
    let system = TestSystem::new();
    let case = Case::<A>::new(&system, None, source, ending);
    let waiters = case.add_waiters().await;
    let asked = case.cause_change();
    let changed = until("the change is made", || case.script.has_changed.load(Ordering::SeqCst));
    let end = async {
        changed.await;
        if ending == Ending::Kill {
            case.ledger.kill();
        }
    };
    tokio::join!(system.settle(), end);
    case.check_replies(waiters, asked).await;
    system.crash(&case.ledger).await;
    system.advance(Duration::from_secs(60)).await;
    assert_eq!(case.ledger.ask(Look).await.unwrap(), (case.final_count(), 0));
}

async fn run_with_lost_save<A: Ledger>(source: Source) {
    let agent = Agent::new();
    let system = odeon::worker![Plain, Transactional, Peer].attach(agent.socket()).await.unwrap();
    let case = Case::<A>::new(&system, Some(agent.clone()), source, Ending::LostSave);
    let waiters = case.add_waiters().await;
    let asked = case.cause_change();
    until("the change is being saved", || agent.held_saves() > 0).await;
    agent.refuse_saves(Reason::Fenced);
    case.check_replies(waiters, asked).await;
    case.until_it_shows((case.final_count(), 0)).await;
    system.stop().await;
}

async fn run_table<A: Ledger>() {
    let mut failures = Vec::new();
    for ending in [Ending::Reply, Ending::Error, Ending::Panic, Ending::Kill, Ending::LostSave] {
        let run = |source| match ending {
            Ending::LostSave => (source, spawn(run_with_lost_save::<A>(source))),
            _ => (source, spawn(run_alone::<A>(source, ending))),
        };
        for (source, cell) in Vec::from_iter(ASKS.into_iter().chain(TELLS).chain(HOOKS).map(run)) {
            failures.extend(cell.await.err().map(|error| format!("{source:?}, {ending:?}: {error}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_acknowledged_is_undone_in_a_plain_actor() {
    run_table::<Plain>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_acknowledged_is_undone_in_a_transactional_actor() {
    run_table::<Transactional>().await;
}

#[tokio::test]
async fn a_transaction_that_fails_without_a_change_still_sends_its_deferred_replies() {
    let system = TestSystem::new();
    let case = Case::<Transactional>::new(&system, None, Source::Ask, Ending::Error);
    let waiters = case.add_waiters().await;
    case.ledger.ask(Dismiss).await.unwrap_err();
    for waiter in waiters {
        assert_eq!(acknowledged(waiter).await, Some(0));
    }
}
