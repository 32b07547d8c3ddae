//! Tests durable state within one process.
#![allow(missing_docs, missing_debug_implementations, unreachable_pub, reason = "a test's own actors")]
#![allow(clippy::unwrap_used, reason = "a test's helpers and actors may fail it")]

use odeon::{Reason, prelude::*};
use tempfile::tempdir;

#[message(reply = u64)]
pub struct Add(u64);
#[message(reply = (u64, u64))]
pub struct Get;
#[message]
pub struct Save;
#[message]
pub struct Panic;
#[message]
pub struct Grow(u64);
#[message]
pub struct Later;

macro_rules! counters {
    ($($counter:ident: $name:literal [$($option:tt)*];)*) => {$(
        /// A counter that also records how often it has started.
        #[odeon::data]
        #[derive(Default)]
        pub struct $counter {
            value: u64,
            starts: u64,
            filling: Vec<u8>,
        }

        #[actor($name, $($option)*)]
        impl $counter {
            fn started(&mut self) {
                self.starts += 1;
            }

            fn add(&mut self, add: Add) -> u64 {
                self.value += add.0;
                self.value
            }

            fn get(&self, _: Get) -> (u64, u64) {
                (self.value, self.starts)
            }

            async fn save(&mut self, _: Save, ctx: &mut Context<Self>) -> odeon::Result {
                ctx.save(self).await
            }

            fn panic(&mut self, _: Panic) {
                panic!("on purpose");
            }

            fn grow(&mut self, grow: Grow) {
                self.filling = vec![1; grow.0 as usize];
            }

            fn later(&mut self, _: Later, ctx: &mut Context<Self>) {
                ctx.after(Duration::from_secs(600), Get);
            }
        }
    )*};
}

counters! {
    Counter: "test.counter" [durable, within = "1s"];
    Prompt: "test.prompt" [durable, within = "10ms"];
    Careful: "test.careful" [durable];
    Resting: "test.resting" [durable, within = "10ms", idle = "100ms"];
}

/// Persists only one field.
#[derive(Default)]
pub struct Partly {
    kept: Vec<u64>,
    other: Option<std::thread::Thread>,
}

#[actor("test.partly", durable, state = kept)]
impl Partly {
    fn add(&mut self, add: Add) -> u64 {
        self.kept.push(add.0);
        self.other = Some(std::thread::current());
        self.kept.len() as u64
    }
}

#[tokio::test]
async fn a_durable_actor_needs_a_folder_or_permission_to_use_memory() {
    let system = System::local();
    let counter = system.named::<Counter>("a");
    let refusals = [
        counter.ask(Add(1)).await.unwrap_err(),
        counter.tell(Add(1)).await.unwrap_err().into(),
        system.create::<Counter>(()).global_name("test.counter/a").await.unwrap_err(),
    ];
    for error in refusals {
        assert!(matches!(error, Error::StartFailed(_)), "{error:?}");
        let parts = ["test.counter/a is durable", "keep_states_in", "in_memory"];
        assert!(parts.iter().all(|part| error.to_string().contains(part)), "{error}");
    }
    let system = system.in_memory();
    assert_eq!(counter.ask(Add(1)).await.unwrap(), 1);
    system.stop().await;
}

#[tokio::test]
async fn a_state_outlives_its_actor() {
    let system = System::local().in_memory();
    let counter = system.named::<Counter>("a");
    assert_eq!(counter.ask(Add(2)).await.unwrap(), 2);
    counter.stop();
    assert_eq!(counter.ask(Add(3)).await.unwrap(), 5);
    assert_eq!(counter.ask(Get).await.unwrap(), (5, 2));
    assert_eq!(system.named::<Counter>("b").ask(Get).await.unwrap(), (0, 1), "each name has its own");
    let partly = system.named::<Partly>("a");
    assert_eq!(partly.ask(Add(1)).await.unwrap(), 1);
    partly.stop();
    assert_eq!(partly.ask(Add(1)).await.unwrap(), 2);
    counter.stop();
    while !system.forget_name("test.counter/a").await.unwrap() {
        tokio::task::yield_now().await;
    }
    assert_eq!(counter.ask(Get).await.unwrap(), (0, 1), "only a forgotten actor restarts with empty state");
    system.stop().await;
}

#[tokio::test]
async fn stopping_a_dormant_actor_does_not_start_it() {
    let system = System::local().in_memory();
    let counter = system.named::<Counter>("a");
    counter.ask(Add(2)).await.unwrap();
    counter.stop();
    crate::common::eventually("the actor has stopped", async || system.stats().actors == 0).await;
    counter.stop();
    counter.kill();
    assert_eq!(counter.ask(Get).await.unwrap(), (2, 2));
    system.stop().await;
}

#[tokio::test]
async fn a_panic_loses_unsaved_changes() {
    let system = System::local().in_memory();
    let counter = system.named::<Counter>("a");
    counter.ask(Add(2)).await.unwrap();
    counter.tell(Save).await.unwrap();
    counter.ask(Add(3)).await.unwrap();
    counter.tell(Panic).await.unwrap();
    assert_eq!(counter.ask(Get).await.unwrap().0, 2, "of the second change nothing was saved yet");
    let prompt = system.named::<Prompt>("a");
    prompt.ask(Add(2)).await.unwrap();
    tokio::time::sleep(Duration::from_millis(200)).await;
    prompt.tell(Panic).await.unwrap();
    assert_eq!(prompt.ask(Get).await.unwrap().0, 2, "changes are saved by themselves");
    system.stop().await;
}

#[tokio::test]
async fn an_acknowledged_change_of_an_always_saved_actor_is_never_undone() {
    let system = System::local().in_memory();
    let careful = system.named::<Careful>("a");
    for round in 1..50 {
        assert_eq!(careful.ask(Add(1)).await.unwrap(), round);
        careful.tell(Panic).await.unwrap();
        assert_eq!(careful.ask(Get).await.unwrap().0, round);
    }
    system.stop().await;
}

#[tokio::test]
async fn states_in_a_folder_outlive_their_program() {
    let folder = tempdir().unwrap();
    for round in 1..4 {
        let system = System::local().keep_states_in(folder.path()).unwrap();
        let busy = System::local().keep_states_in(folder.path()).unwrap_err();
        assert!(busy.to_string().contains("the folder is in use by another program"), "{busy}");
        assert!(system.find::<Counter>("never").await.unwrap().is_none());
        for name in ["a", "b/ö"] {
            assert_eq!(system.find::<Counter>(name).await.unwrap().is_some(), round > 1, "it rests");
            assert_eq!(system.named::<Counter>(name).ask(Add(1)).await.unwrap(), round);
            assert_eq!(system.named::<Careful>(name).ask(Add(1)).await.unwrap(), round);
        }
        system.stop().await;
    }
    let system = System::local().keep_states_in(folder.path()).unwrap();
    assert!(system.forget_name("test.counter/a").await.unwrap());
    assert_eq!(system.named::<Counter>("a").ask(Get).await.unwrap().0, 0);
    system.stop().await;
}

#[tokio::test]
async fn an_idle_actor_is_deactivated_and_reactivated() {
    let system = System::local().in_memory();
    let resting = system.named::<Resting>("a");
    let busy = system.named::<Resting>("busy");
    let waits = system.named::<Resting>("waits");
    resting.ask(Add(7)).await.unwrap();
    waits.tell(Later).await.unwrap();
    busy.ask(Add(1)).await.unwrap();
    let until = std::time::Instant::now() + Duration::from_millis(600);
    while std::time::Instant::now() < until {
        busy.ask(Get).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(system.stats().actors, 2, "the idle one rests");
    assert_eq!(resting.ask(Get).await.unwrap(), (7, 2));
    assert_eq!(busy.ask(Get).await.unwrap(), (1, 1));
    assert_eq!(waits.ask(Get).await.unwrap(), (0, 1), "an actor with a timer is not deactivated");
    system.stop().await;
}

#[tokio::test]
async fn saving_a_state_that_is_too_large_fails_with_the_reason() {
    let system = System::local().in_memory();
    let careful = system.named::<Careful>("a");
    careful.ask(Add(1)).await.unwrap();
    let error = careful.ask(Grow(2 << 20)).await.unwrap_err();
    assert!(error.reason() == Reason::TooBig && error.may_have_run(), "{error}");
    assert!(error.to_string().contains("the state of test.careful/a is 2097"), "{error}");
    assert_eq!(careful.ask(Add(1)).await.unwrap(), 2);
    system.stop().await;
}

#[tokio::test]
async fn a_read_returns_to_the_last_save_after_an_ask_has_made_the_state_too_large() {
    let system = System::local().in_memory();
    let careful = system.named::<Careful>("a");
    for round in 1..=3 {
        assert_eq!(careful.ask(Add(1)).await.unwrap(), round);
        assert_eq!(careful.ask(Grow(2 << 20)).await.unwrap_err().reason(), Reason::TooBig);
        assert_eq!(careful.ask(Get).await.unwrap(), (round, round + 1));
    }
    system.stop().await;
}

#[tokio::test]
async fn an_anonymous_actor_cannot_save_its_state() {
    let system = System::local().in_memory();
    let counter = system.create::<Counter>(()).await.unwrap();
    assert_eq!(counter.ask(Add(1)).await.unwrap(), 1);
    let error = counter.ask(Save).await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains("cannot save the state of") && text.contains("the actor has no global name"), "{text}");
    system.stop().await;
}
