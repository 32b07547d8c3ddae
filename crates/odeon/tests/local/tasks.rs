//! Durable tasks, on a paused clock.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::eventually;
use odeon::{Error, Task, TaskFailed, prelude::*, testing::TestSystem};
use parking_lot::Mutex;
use std::sync::Arc;

/// The input of the task, and the message that runs it under a key.
#[message]
struct Call(String, Behaviour);

#[data]
#[derive(Clone, Copy, Debug)]
enum Behaviour {
    Takes(u64),
    SucceedsAt(u32),
    Panics,
    IsRefused,
    ReturnsBytes(usize),
    /// The handler of its result fails or panics during the first minute.
    IsHandledLate {
        panics: bool,
    },
}

#[message]
struct Answer(String, Behaviour, Vec<u8>);
#[message]
struct Cancel(String);
#[message]
struct CallAndFail;
#[message]
struct CallAndDelete;
#[message(reply = Vec<String>)]
struct Outcomes;

#[data]
#[derive(Default)]
struct Caller {
    outcomes: Vec<String>,
}

async fn service(Call(key, behaviour): Call, task: Task) -> odeon::Result<Answer> {
    match behaviour {
        Behaviour::Takes(seconds) => task.sleep(Duration::from_secs(seconds)).await,
        Behaviour::SucceedsAt(attempt) if task.attempt() < attempt => return Err(Error::other("unavailable")),
        Behaviour::Panics => panic!("a bug"),
        Behaviour::IsRefused => return Err(Error::permanent("refused")),
        Behaviour::ReturnsBytes(count) => return Ok(Answer(key, behaviour, vec![0; count])),
        Behaviour::SucceedsAt(_) | Behaviour::IsHandledLate { .. } => {}
    }
    Ok(Answer(key, behaviour, Vec::new()))
}

#[actor("test.caller", durable, transactional, idle = "1s")]
impl Caller {
    fn call(&mut self, call: Call, ctx: &mut Context<Self>) {
        ctx.run_task(call.0.clone(), call);
    }

    #[task(timeout = "30s", attempts = 3, concurrency = 2)]
    async fn attempt(call: Call, task: Task) -> odeon::Result<Answer> {
        service(call, task).await
    }

    fn answer(&mut self, Answer(key, behaviour, _): Answer, ctx: &mut Context<Self>) -> Result<(), &'static str> {
        self.outcomes.push(key);
        let is_early = ctx.now() < std::time::UNIX_EPOCH + Duration::from_secs(1_893_456_060);
        match behaviour {
            Behaviour::IsHandledLate { panics: true } if is_early => panic!("not yet"),
            Behaviour::IsHandledLate { .. } if is_early => Err("not yet"),
            _ => Ok(()),
        }
    }

    fn failed(&mut self, TaskFailed { error, attempts, may_have_run, .. }: TaskFailed) {
        self.outcomes.push(format!("{attempts} {may_have_run} {error}"));
    }

    fn cancel(&mut self, Cancel(key): Cancel, ctx: &mut Context<Self>) {
        ctx.cancel_task(key);
    }

    fn call_and_fail(&mut self, _: CallAndFail, ctx: &mut Context<Self>) -> Result<(), &'static str> {
        ctx.run_task("undone", Call("undone".into(), Behaviour::Takes(0)));
        Err("no")
    }

    fn call_and_delete(&mut self, _: CallAndDelete, ctx: &mut Context<Self>) {
        ctx.run_task("last", Call("last".into(), Behaviour::SucceedsAt(2)));
        ctx.delete();
    }

    fn outcomes(&self, _: Outcomes) -> Vec<String> {
        self.outcomes.clone()
    }
}

struct Fixture {
    system: TestSystem,
    caller: ActorRef<Caller>,
    /// The task id of each attempt.
    calls: Arc<Mutex<Vec<String>>>,
}

impl Fixture {
    fn new() -> Self {
        let system = TestSystem::new();
        let calls = Arc::<Mutex<Vec<_>>>::default();
        let recorded = calls.clone();
        system.fake_task(move |call, task| {
            recorded.lock().push(task.id().to_owned());
            service(call, task)
        });
        Self { caller: system.named("a"), system, calls }
    }

    async fn call(&self, key: &str, behaviour: Behaviour) {
        self.caller.ask(Call(key.into(), behaviour)).await.unwrap();
        self.system.settle().await;
    }

    async fn outcomes_after(&self, seconds: u64) -> Vec<String> {
        self.system.advance(Duration::from_secs(seconds)).await;
        self.caller.ask(Outcomes).await.unwrap()
    }

    /// Returns the number of attempts, and of different ids among them.
    fn attempts_and_ids(&self) -> (usize, usize) {
        let calls = self.calls.lock();
        (calls.len(), std::collections::BTreeSet::from_iter(&*calls).len())
    }
}

#[tokio::test]
async fn a_task_keeps_its_id_through_errors_and_the_next_one_gets_another() {
    let test = Fixture::new();
    test.call("k", Behaviour::SucceedsAt(3)).await;
    test.call("k", Behaviour::IsRefused).await;
    assert_eq!(test.outcomes_after(3).await, ["k"], "a key that is in use is left as it is");
    test.call("k", Behaviour::Takes(0)).await;
    assert_eq!((test.outcomes_after(600).await.len(), test.attempts_and_ids()), (2, (4, 2)));
}

#[tokio::test]
async fn a_task_continues_after_crashes_and_stops_without_a_message() {
    let test = Fixture::new();
    test.call("k", Behaviour::Takes(20)).await;
    assert!(test.outcomes_after(10).await.is_empty(), "the actor replies meanwhile");
    test.system.crash(&test.caller).await;
    test.caller.stop();
    test.system.settle().await;
    test.system.crash(&test.caller).await;
    assert_eq!(test.attempts_and_ids(), (4, 1), "interruptions do not count towards `attempts`");
    assert_eq!(test.outcomes_after(20).await, ["k"]);
    test.system.crash(&test.caller).await;
    assert_eq!((test.outcomes_after(600).await.len(), test.attempts_and_ids()), (1, (4, 1)));
}

#[tokio::test]
async fn crashes_of_the_actor_that_its_process_survives_never_count_as_attempts() {
    let test = Fixture::new();
    test.call("k", Behaviour::Takes(20)).await;
    for attempt in 1..=6 {
        assert_eq!(test.attempts_and_ids(), (attempt, 1));
        test.system.crash(&test.caller).await;
        for _ in 0..60 {
            if test.attempts_and_ids().0 == attempt {
                test.system.advance(Duration::from_secs(1)).await;
            }
        }
    }
    assert_eq!(test.outcomes_after(20).await, ["k"]);
}

#[tokio::test]
async fn each_kind_of_failure_arrives_once_with_its_cause() {
    for (behaviour, expected) in [
        (Behaviour::SucceedsAt(4), "3 true unavailable"),
        (Behaviour::Panics, "3 true the task panicked: a bug"),
        (Behaviour::Takes(31), "3 true the attempt has exceeded the task's `timeout` of 30s"),
        (Behaviour::IsRefused, "1 false refused"),
        (Behaviour::ReturnsBytes(600_000), "1 true the task has run, but its result cannot be used: it has 600"),
    ] {
        let test = Fixture::new();
        test.call("k", behaviour).await;
        let outcomes = test.outcomes_after(600).await;
        assert!(outcomes.len() == 1 && outcomes[0].starts_with(expected), "{outcomes:?}");
    }
}

#[tokio::test]
async fn a_result_whose_handler_fails_is_kept_and_its_task_is_not_repeated() {
    for panics in [false, true] {
        let test = Fixture::new();
        test.call("k", Behaviour::IsHandledLate { panics }).await;
        assert!(test.outcomes_after(30).await.is_empty());
        test.system.crash(&test.caller).await;
        assert_eq!((test.outcomes_after(120).await, test.attempts_and_ids()), (vec!["k".to_owned()], (1, 1)));
    }
}

#[tokio::test]
async fn an_undone_task_never_runs_and_a_cancelled_one_has_no_result() {
    let test = Fixture::new();
    test.caller.ask(CallAndFail).await.unwrap_err();
    test.call("k", Behaviour::Takes(5)).await;
    test.caller.ask(Cancel("k".into())).await.unwrap();
    test.call("k", Behaviour::Takes(20)).await;
    assert!(test.outcomes_after(19).await.is_empty());
    assert_eq!((test.outcomes_after(1).await.len(), test.attempts_and_ids()), (1, (2, 2)));
}

#[tokio::test]
async fn queued_attempts_do_not_time_out() {
    let test = Fixture::new();
    for key in 0..6 {
        test.call(&key.to_string(), Behaviour::Takes(20)).await;
    }
    for finished in [2, 4, 6] {
        assert_eq!(test.outcomes_after(20).await.len(), finished);
    }
    assert_eq!(test.attempts_and_ids(), (6, 6));
}

#[tokio::test]
async fn a_full_actor_refuses_new_tasks_and_takes_the_message_that_cancels_one() {
    let test = Fixture::new();
    let large_key = |number: u32| format!("{number:02}").repeat(250_000);
    for number in 0..26 {
        test.call(&large_key(number), Behaviour::Takes(20)).await;
    }
    let refused = test.caller.ask(Call("more".into(), Behaviour::Takes(0))).await;
    assert!(matches!(refused, Err(Error::Full(text)) if text.contains("unfinished tasks: 26")));
    for number in 0..26 {
        test.caller.ask(Cancel(large_key(number))).await.unwrap();
    }
    test.call("more", Behaviour::Takes(0)).await;
    assert_eq!(test.outcomes_after(60).await, ["more"]);
}

#[tokio::test]
async fn the_backlog_of_one_actor_does_not_starve_another() {
    let test = Fixture::new();
    for key in 0..20 {
        test.call(&key.to_string(), Behaviour::Takes(10)).await;
    }
    let other = test.system.named::<Caller>("b");
    other.ask(Call("k".into(), Behaviour::Takes(10))).await.unwrap();
    test.system.settle().await;
    assert_eq!((test.outcomes_after(20).await.len(), other.ask(Outcomes).await.unwrap().len()), (3, 1));
    assert_eq!(test.outcomes_after(100).await.len(), 20);
}

#[tokio::test]
async fn a_deletion_waits_for_the_tasks() {
    let test = Fixture::new();
    test.caller.ask(CallAndDelete).await.unwrap();
    test.system.advance(Duration::from_secs(2)).await;
    assert_eq!((test.attempts_and_ids(), test.system.keys::<Caller>().next().await.unwrap()), ((2, 1), None));
}

#[tokio::test]
async fn a_standalone_program_continues_its_tasks_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let start = || System::local().keep_states_in(folder.path()).unwrap();
    let system = start();
    system.named::<Caller>("a").ask(Call("k".into(), Behaviour::Takes(1))).await.unwrap();
    system.stop().await;
    let system = start();
    eventually("the result", async || system.named::<Caller>("a").ask(Outcomes).await.unwrap() == ["k"]).await;
    system.stop().await;
}
