//! Reminders.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]
#![expect(deprecated, reason = "the compiler warns of the panic that `Forgetful` tests")]

use odeon::{prelude::*, testing::TestSystem};
use std::time::SystemTime;

const HOUR: Duration = Duration::from_secs(3600);

#[message]
enum Set {
    Once(Ring, Duration),
    Every(Ring, Duration),
    Cancel,
}

/// The handler fails or panics until a time.
#[message]
#[derive(Default)]
struct Ring {
    fails_until: Option<SystemTime>,
    panics: bool,
}

#[message(reply = Vec<SystemTime>)]
struct Rings;

#[data]
#[derive(Default)]
struct Bell {
    rings: Vec<SystemTime>,
}

#[actor("reminders.bell", durable = "always", transactional, idle = "1m")]
impl Bell {
    fn set(&mut self, set: Set, ctx: &mut Context<Self>) {
        match set {
            Set::Once(ring, delay) => ctx.remind("ring", delay, ring),
            Set::Every(ring, period) => ctx.remind_every("ring", period, ring),
            Set::Cancel => ctx.cancel_reminder("ring"),
        }
    }

    fn ring(&mut self, ring: Ring, ctx: &mut Context<Self>) -> Result<(), &'static str> {
        self.rings.push(ctx.now());
        let fails = ring.fails_until.is_some_and(|until| ctx.now() < until);
        assert!(!(fails && ring.panics), "a planned panic");
        if fails { Err("not yet") } else { Ok(()) }
    }

    fn rings(&self, _: Rings) -> Vec<SystemTime> {
        self.rings.clone()
    }
}

#[derive(Default)]
struct Forgetful;

#[actor("reminders.forgetful")]
impl Forgetful {
    fn rings(&mut self, _: Rings, ctx: &mut Context<Self>) -> Vec<SystemTime> {
        ctx.remind("again", HOUR, Rings);
        Vec::new()
    }
}

/// Returns a system, its time, and a bell that has handled `set`.
async fn bell(set: Set) -> (TestSystem, SystemTime, ActorRef<Bell>) {
    let system = TestSystem::new();
    let began = system.now();
    let bell = system.named::<Bell>("a");
    bell.ask(set).await.unwrap();
    (system, began, bell)
}

#[tokio::test]
async fn a_reminder_fires_once_and_on_time_whether_its_actor_is_idle_stopped_or_crashed() {
    for ending in 0..3 {
        let (system, began, bell) = bell(Set::Once(Ring::default(), HOUR)).await;
        match ending {
            0 => {}
            1 => bell.stop(),
            _ => system.crash(&bell).await,
        }
        system.advance(3 * HOUR).await;
        assert_eq!(bell.ask(Rings).await.unwrap(), [began + HOUR]);
    }
}

#[tokio::test]
async fn a_reminder_can_be_replaced_repeated_and_cancelled() {
    let (system, began, bell) = bell(Set::Once(Ring::default(), HOUR / 2)).await;
    bell.ask(Set::Every(Ring::default(), HOUR)).await.unwrap();
    system.advance(2 * HOUR + HOUR / 2).await;
    bell.ask(Set::Cancel).await.unwrap();
    system.advance(5 * HOUR).await;
    assert_eq!(bell.ask(Rings).await.unwrap(), [began + HOUR, began + 2 * HOUR]);
}

#[tokio::test]
async fn a_reminder_that_fails_or_panics_is_retried_with_backoff_and_takes_effect_once() {
    for panics in [false, true] {
        let fails_until = Some(TestSystem::new().now() + HOUR + Duration::from_secs(100));
        let (system, began, bell) = bell(Set::Once(Ring { fails_until, panics }, HOUR)).await;
        system.advance(2 * HOUR).await;
        // The delays are 1, 2, 4, 8, 16, 32 and 64 s.
        assert_eq!(bell.ask(Rings).await.unwrap(), [began + HOUR + Duration::from_secs(127)], "{panics}");
    }
}

#[tokio::test]
async fn a_reminder_of_an_actor_that_is_not_durable_is_refused_with_advice() {
    let error = TestSystem::new().named::<Forgetful>("a").ask(Rings).await.unwrap_err();
    assert!(error.to_string().contains("Add `durable`"), "{error}");
}

#[tokio::test]
async fn a_reminder_fires_after_a_standalone_program_has_restarted() {
    let folder = tempfile::tempdir().unwrap();
    let open = || System::local().register::<Bell>().keep_states_in(folder.path()).unwrap();
    let system = open();
    system.named::<Bell>("a").ask(Set::Once(Ring::default(), Duration::from_millis(300))).await.unwrap();
    system.stop().await;
    let file = folder.path().join("reminders.bell%2fa.state");
    let before = std::fs::read(&file).unwrap();
    let system = open();
    // A message would wake the actor, so the test watches its file.
    crate::common::eventually("the reminder's effect is saved", async || {
        std::fs::read(&file).is_ok_and(|now| now.len() < before.len())
    })
    .await;
    assert_eq!(system.named::<Bell>("a").ask(Rings).await.unwrap().len(), 1);
    system.stop().await;
}
