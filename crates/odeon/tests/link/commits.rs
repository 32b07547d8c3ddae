//! Tests that no outcome of a message to a durable actor is sent before the state is committed.

use super::agent::{Agent, until};
use odeon::{Deferred, Reason, client::Admin, prelude::*};
use odeon_protocol::{
    control::{FromAgent, ToAgent},
    limits::STATES_SAVING_BYTES,
};
use std::thread;
use tokio::time::timeout;

const LONG: Duration = Duration::from_secs(20);
/// Every change adds this text to the state.
const CHANGE: &str = "a change";

#[message(reply = u64)]
struct Count;
#[message(reply = u64)]
struct Refuse;
#[message(reply = u64)]
struct Forward(ActorRef<Helper>);
#[message(reply = u64)]
struct ForwardToItself(u32);
#[message(reply = u64)]
struct Defer(Then);
#[message(reply = u64)]
struct Keep(ActorRef<Account>);
#[message]
struct Finish(ReplyTo<u64>);
#[message]
struct FailKept;

/// What happens to a deferred reply.
#[data]
enum Then {
    SendFromThread,
    FailFromThread,
    Drop,
    PassTo(ActorRef<Helper>),
    PassToAccount(ActorRef<Account>),
    GiveToTest,
}

/// A deferred reply that the test sends itself.
static GIVEN: std::sync::Mutex<Option<ReplyTo<u64>>> = std::sync::Mutex::new(None);

#[derive(Default)]
struct Account {
    changes: Vec<String>,
    kept: Option<ReplyTo<u64>>,
}

#[actor("commits.account", durable, transactional = false, state = changes)]
impl Account {
    fn count(&self, _: Count) -> u64 {
        self.changes.len() as u64
    }

    fn refuse(&mut self, _: Refuse) -> Result<u64, &'static str> {
        self.changes.push(CHANGE.into());
        Err("refused")
    }

    fn forward(&mut self, Forward(helper): Forward, ctx: &mut Context<Self>) -> Forwarded {
        self.changes.push(CHANGE.into());
        ctx.forward(&helper, Count)
    }

    fn forward_to_itself(&mut self, ForwardToItself(left): ForwardToItself, ctx: &mut Context<Self>) -> Forwarded {
        self.changes = vec![CHANGE.into()];
        if left == 0 { ctx.forward(&ctx.me(), Count) } else { ctx.forward(&ctx.me(), ForwardToItself(left - 1)) }
    }

    fn defer(&mut self, Defer(then): Defer, ctx: &mut Context<Self>) -> Deferred {
        self.changes.push(CHANGE.into());
        let (reply, deferred) = ctx.defer::<u64>();
        match then {
            Then::SendFromThread => thread::spawn(|| reply.send(7)).join().unwrap(),
            Then::FailFromThread => thread::spawn(|| reply.fail("refused")).join().unwrap(),
            Then::Drop => drop(reply),
            Then::PassTo(helper) => helper.try_tell(Finish(reply)).unwrap(),
            Then::PassToAccount(account) => account.try_tell(Finish(reply)).unwrap(),
            Then::GiveToTest => *GIVEN.lock().unwrap() = Some(reply),
        }
        deferred
    }

    /// Defers without a change, so that only the change of a later handler can hold the reply.
    fn keep(&mut self, Keep(account): Keep, ctx: &mut Context<Self>) -> Deferred {
        let (reply, deferred) = ctx.defer();
        self.kept = Some(reply);
        account.try_tell(FailKept).unwrap();
        deferred
    }

    fn fail_kept(&mut self, _: FailKept) {
        self.changes.push(CHANGE.into());
        let reply = self.kept.take().unwrap();
        thread::spawn(|| reply.fail("refused")).join().unwrap();
    }

    fn finish(&mut self, Finish(reply): Finish) {
        self.changes.push(CHANGE.into());
        reply.fail("refused");
    }
}

#[message(reply = u64)]
struct Delegate(ActorRef<Account>);
#[message(reply = bool)]
struct Pause;
#[message]
struct Resume;

#[derive(Default)]
struct Helper {
    is_paused: bool,
    waiting: Option<ReplyTo<u64>>,
}

#[actor("commits.helper")]
impl Helper {
    fn count(&mut self, _: Count, ctx: &mut Context<Self>) -> Deferred {
        let (reply, deferred) = ctx.defer::<u64>();
        if self.is_paused {
            self.waiting = Some(reply)
        } else {
            reply.send(7)
        }
        deferred
    }

    fn finish(&mut self, Finish(reply): Finish) {
        reply.send(7);
    }

    fn delegate(&mut self, Delegate(account): Delegate, ctx: &mut Context<Self>) -> Deferred {
        let (reply, deferred) = ctx.defer();
        account.try_tell(Finish(reply)).unwrap();
        deferred
    }

    fn pause(&mut self, _: Pause) -> bool {
        self.is_paused = true;
        self.waiting.is_some()
    }

    fn resume(&mut self, _: Resume) {
        self.waiting.take().unwrap().send(7);
    }
}

/// Two workers. The account runs in the first one, and its saves are held.
struct Setup {
    agent: Agent,
    systems: [System; 2],
    account: ActorRef<Account>,
    helper: ActorRef<Helper>,
}

impl Setup {
    /// The arguments are the workers of the asker and of the helper.
    async fn new(asker: usize, helper: usize) -> Self {
        let agent = Agent::new();
        let attach = async || odeon::worker![Account, Helper].attach(agent.socket()).await.unwrap();
        let systems = [attach().await, attach().await];
        agent.place_at(0);
        let account = systems[asker].named::<Account>("a");
        assert_eq!(account.ask(Count).await.unwrap(), 0);
        let helper = systems[asker].bind(&systems[helper].create::<Helper>(()).await.unwrap());
        agent.hold_saves();
        Self { agent, systems, account, helper }
    }

    /// Returns once the change is being saved, and a reply that does not wait for the commit has been sent.
    async fn await_save(&self) {
        until("the change is being saved", || self.agent.holds_save_with(CHANGE)).await;
        // This ask takes the same way as the account's messages, so it arrives after them.
        assert_eq!(self.systems[0].bind(&self.helper).ask(Count).await.unwrap(), 7);
    }

    async fn assert_settled(&self) {
        until("all messages are settled", || self.systems.iter().all(|system| system.stats().flows == 0)).await;
    }
}

/// Asks from both workers, with the helper in both. The outcome must be `expected` after a commit, and `Fenced` after a refusal.
async fn assert_waits<A, M>(ask: impl Fn(&Setup) -> odeon::Ask<A, M>, expected: Result<u64, &str>)
where
    A: Actor,
    M: Message<Reply = u64>,
{
    for (asker, helper) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        for commits in [false, true] {
            let setup = Setup::new(asker, helper).await;
            let asked = tokio::spawn(ask(&setup).timeout(LONG));
            setup.await_save().await;
            if commits {
                setup.agent.commit_saves()
            } else {
                setup.agent.refuse_saves(Reason::Fenced)
            }
            let outcome = asked.await.unwrap();
            let is_right = match (&outcome, expected) {
                (Err(error), _) if !commits => error.reason() == Reason::Fenced && error.may_have_run(),
                (Err(error), Err(text)) => error.to_string().contains(text),
                (Ok(reply), Ok(expected)) => commits && *reply == expected,
                _ => false,
            };
            assert!(is_right, "asker in {asker}, helper in {helper}, committed: {commits}: {outcome:?}");
            setup.assert_settled().await;
            for system in setup.systems {
                system.stop().await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handlers_error_waits() {
    assert_waits(|setup| setup.account.ask(Refuse), Err("refused")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reply_to_a_forwarded_ask_waits() {
    assert_waits(|setup| setup.account.ask(Forward(setup.helper.clone())), Ok(7)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferred_reply_from_another_thread_waits() {
    assert_waits(|setup| setup.account.ask(Defer(Then::SendFromThread)), Ok(7)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferred_failure_waits() {
    assert_waits(|setup| setup.account.ask(Defer(Then::FailFromThread)), Err("refused")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_reply_waits() {
    assert_waits(|setup| setup.account.ask(Defer(Then::Drop)), Err("without replying")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_that_was_passed_on_in_a_message_waits() {
    assert_waits(|setup| setup.account.ask(Defer(Then::PassTo(setup.helper.clone()))), Ok(7)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferred_reply_waits_for_changes_made_after_it_was_deferred() {
    assert_waits(|setup| setup.account.ask(Keep(setup.account.clone())), Err("refused")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_of_a_reply_that_another_actor_deferred_waits() {
    assert_waits(|setup| setup.helper.ask(Delegate(setup.account.clone())), Err("refused")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_waits_for_every_actor_that_it_passed() {
    for commits_first in [false, true] {
        let setup = Setup::new(1, 1).await;
        setup.agent.commit_saves();
        let other = setup.systems[1].named::<Account>("b");
        other.ask(Count).await.unwrap();
        setup.agent.hold_saves();
        let asked = tokio::spawn(setup.account.ask(Defer(Then::PassToAccount(other))).timeout(LONG));
        until("the first change is being saved", || setup.agent.held_saves() == 1).await;
        if commits_first {
            setup.agent.commit_saves_of("commits.account/a");
            until("the second change is being saved", || setup.agent.held_saves() == 1).await;
        }
        setup.agent.refuse_saves(Reason::Fenced);
        assert_eq!(asked.await.unwrap().unwrap_err().reason(), Reason::Fenced, "{commits_first}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_chain_of_forwards_does_not_overflow_the_stack() {
    let setup = Setup::new(0, 0).await;
    setup.agent.commit_saves();
    assert_eq!(setup.account.ask(ForwardToItself(20_000)).timeout(LONG).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_tell_is_returned_after_the_commit() {
    for (sender, commits) in [(0, false), (0, true), (1, false), (1, true)] {
        let setup = Setup::new(sender, 1).await;
        let mut returned = setup.systems[sender].returned().unwrap();
        setup.account.tell(Refuse).await.unwrap();
        setup.await_save().await;
        if commits {
            setup.agent.commit_saves()
        } else {
            setup.agent.refuse_saves(Reason::Fenced)
        }
        let back = timeout(LONG, returned.next()).await.unwrap().unwrap();
        let reason = if commits { Reason::Failed } else { Reason::Fenced };
        assert_eq!((back.reason(), back.text().contains(": refused"), back.may_have_run()), (reason, commits, true));
        setup.assert_settled().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tell_whose_change_is_lost_is_returned_and_not_reported_as_handled() {
    let setup = Setup::new(1, 1).await;
    let mut returned = setup.systems[1].returned().unwrap();
    setup.account.tell(Defer(Then::Drop)).await.unwrap();
    setup.await_save().await;
    setup.agent.refuse_saves(Reason::Fenced);
    let back = timeout(LONG, returned.next()).await.unwrap().unwrap();
    assert_eq!((back.reason(), back.may_have_run()), (Reason::Fenced, true));
    setup.assert_settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_from_another_worker_to_a_json_client_waits() {
    for (message, commits) in [("Forward", false), ("Forward", true), ("Defer", false), ("Defer", true)] {
        let setup = Setup::new(1, 1).await;
        let admin = Admin::over(setup.agent.socket()).await.unwrap();
        let helper = format!(r#""{}""#, setup.helper.address());
        let body = if message == "Forward" { helper } else { format!(r#"{{"PassTo": {helper}}}"#) };
        let respond = async {
            setup.await_save().await;
            if commits { setup.agent.commit_saves() } else { setup.agent.refuse_saves(Reason::Fenced) }
        };
        let target = setup.account.address();
        let (outcome, ()) = tokio::join!(admin.ask_json(&target, message, &body, LONG), respond);
        let expected = if commits { Ok("7".to_owned()) } else { Err(Reason::Fenced) };
        assert_eq!(outcome.map_err(|failure| failure.reason), expected, "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_after_the_actors_end_leaves_only_if_its_changes_were_committed() {
    for kill in [true, false] {
        let setup = Setup::new(1, 1).await;
        let asked = tokio::spawn(setup.account.ask(Defer(Then::GiveToTest)).timeout(LONG));
        setup.await_save().await;
        if kill {
            setup.account.kill();
        } else {
            setup.agent.commit_saves();
            setup.account.stop();
        }
        until("the actor has ended", || setup.agent.was_told(|_, said| matches!(said, ToAgent::Ended { .. }))).await;
        GIVEN.lock().unwrap().take().unwrap().send(7);
        setup.agent.refuse_saves(Reason::NoQuorum);
        let outcome = asked.await.unwrap().map_err(|error| (error.reason(), error.may_have_run()));
        assert_eq!(outcome, if kill { Err((Reason::ActorStopped, true)) } else { Ok(7) });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_worker_stays_for_a_reply_that_passes_through_it() {
    let setup = Setup::new(1, 1).await;
    setup.agent.commit_saves();
    setup.helper.ask(Pause).await.unwrap();
    let asked = tokio::spawn(setup.account.ask(Forward(setup.helper.clone())).timeout(LONG));
    until("the change is committed", || setup.agent.has_committed(CHANGE)).await;
    let is_forwarded = async { while !setup.helper.ask(Pause).await.unwrap() {} };
    timeout(LONG, is_forwarded).await.expect("the helper has the forwarded ask");
    setup.agent.say(0, &FromAgent::Stop);
    until("the actor has ended", || setup.agent.was_told(|_, said| matches!(said, ToAgent::Ended { .. }))).await;
    setup.helper.tell(Resume).await.unwrap();
    assert_eq!(asked.await.unwrap().unwrap(), 7);
    until("the worker has stopped", || setup.agent.was_told(|_, said| matches!(said, ToAgent::Stopped))).await;
}

#[message(reply = u64)]
struct DeferAndDeliver(ActorRef<Helper>, String);
#[message]
struct Note(String);

#[derive(Default)]
struct LazySender {
    note: String,
}

#[actor("commits.lazy_sender", durable, within = "1h", state = note)]
impl LazySender {
    fn defer_and_deliver(
        &mut self,
        DeferAndDeliver(helper, note): DeferAndDeliver,
        ctx: &mut Context<Self>,
    ) -> Deferred {
        let (reply, deferred) = ctx.defer();
        ctx.deliver(&ctx.me(), Note(note));
        helper.try_tell(Finish(reply)).unwrap();
        deferred
    }

    fn note(&mut self, Note(note): Note) {
        self.note = note;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_that_was_deferred_before_a_delivery_waits_for_its_commit() {
    for commits in [true, false] {
        let agent = Agent::new();
        let system = odeon::worker![LazySender, Helper].attach(agent.socket()).await.unwrap();
        let sender = system.named::<LazySender>("a");
        let helper = system.named::<Helper>("a");
        sender.ask(Note(String::new())).await.unwrap();
        agent.hold_saves();
        let (reply, ()) = tokio::join!(sender.ask(DeferAndDeliver(helper.clone(), CHANGE.into())), async {
            until("the delivery is being saved", || agent.holds_save_with(CHANGE)).await;
            helper.ask(Count).await.unwrap();
            if commits { agent.commit_saves() } else { agent.refuse_saves(Reason::Fenced) }
        });
        assert_eq!(reply.is_ok(), commits, "{reply:?}");
        system.stop().await;
    }
}

#[message]
struct Fill(usize);

#[derive(Default)]
struct Document {
    text: String,
}

#[actor("commits.document", durable = "always", state = text)]
impl Document {
    fn fill(&mut self, Fill(bytes): Fill) {
        self.text = "x".repeat(bytes);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_save_above_the_limit_in_flight_begins_after_the_others_are_committed() {
    const BYTES: usize = 1_000_000;
    let agent = Agent::new();
    let count = STATES_SAVING_BYTES.div_ceil(BYTES);
    let system = odeon::worker![Document].attach(agent.socket()).await.unwrap();
    let documents: Vec<_> = (0..=count).map(|key| system.named::<Document>(key.to_string())).collect();
    for document in &documents {
        document.ask(Fill(1)).await.unwrap();
    }
    agent.hold_saves();
    for document in &documents[1..] {
        document.tell(Fill(BYTES)).await.unwrap();
    }
    until("the limit is reached", || agent.held_saves() == count).await;
    let mut asked = tokio::spawn(documents[0].ask(Fill(2)).timeout(LONG));
    assert!(timeout(Duration::from_millis(100), &mut asked).await.is_err());
    assert_eq!(agent.held_saves(), count, "the last save is postponed");
    agent.commit_saves();
    asked.await.unwrap().unwrap();
    system.stop().await;
}
