//! A standalone program remembers how its durable actors were created.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::{Notebook, eventually};
use odeon::prelude::*;
use std::{fs, sync::Mutex};
use tempfile::{TempDir, tempdir};

/// The epoch and the owner of each instance whose reminder has fired.
static RINGS: Mutex<Vec<(u64, String)>> = Mutex::new(Vec::new());

#[message(reply = u64)]
struct Set;
#[message]
struct Ring;
#[message(reply = String)]
struct Owner;

struct Alarm {
    owner: String,
    rings: u32,
}

#[actor("creations.alarm", durable = "always", state = rings)]
impl Alarm {
    fn start(owner: String) -> odeon::Result<Self> {
        Ok(Self { owner, rings: 0 })
    }

    fn started(&mut self) -> odeon::Result {
        if self.owner.is_empty() { Err(odeon::Error::other("it has no owner")) } else { Ok(()) }
    }

    fn set(&mut self, _: Set, ctx: &mut Context<Self>) -> u64 {
        ctx.remind_every("ring", Duration::from_secs(1), Ring);
        ctx.epoch()
    }

    fn ring(&mut self, _: Ring, ctx: &mut Context<Self>) {
        RINGS.lock().unwrap().push((ctx.epoch(), self.owner.clone()));
    }

    fn owner(&self, _: Owner) -> String {
        self.owner.clone()
    }
}

const NAME: &str = "creations.alarm/key";

fn open(folder: &TempDir) -> System {
    System::local().register::<Alarm>().keep_states_in(folder.path()).unwrap()
}

/// Runs the program once. It creates the actor if there is an `owner`, and then asks for its owner.
async fn run(folder: &TempDir, owner: Option<&str>) -> odeon::Result<String> {
    let system = open(folder);
    let alarm = match owner {
        Some(owner) => system.create::<Alarm>(owner.to_owned()).global_name(NAME).await?,
        None => system.named("key"),
    };
    let owner = alarm.ask(Owner).await;
    system.stop().await;
    owner
}

#[tokio::test]
async fn a_reminder_starts_its_actor_with_the_arguments_of_its_creation() {
    let folder = tempdir().unwrap();
    let system = open(&folder);
    let mut latest = 0;
    for (name, owner) in [(NAME, "ann"), ("kitchen", "bob")] {
        let alarm = system.create::<Alarm>(owner.to_owned()).global_name(name).await.unwrap();
        latest = alarm.ask(Set).await.unwrap();
    }
    system.stop().await;
    let system = open(&folder);
    let has_rung = |owner| RINGS.lock().unwrap().iter().any(|ring| ring.0 > latest && ring.1 == owner);
    eventually("both reminders fire", async || has_rung("ann") && has_rung("bob")).await;
    system.stop().await;
}

#[tokio::test]
async fn arguments_last_until_they_are_replaced_or_the_actor_is_deleted() {
    let folder = tempdir().unwrap();
    for is_running in [false, true] {
        for (created, expected) in [("ann", "ann"), ("bob", "bob"), ("", "bob")] {
            drop(run(&folder, Some(created)).await);
            assert_eq!(run(&folder, None).await.unwrap(), expected);
        }
        let system = open(&folder);
        assert_eq!(system.keys::<Alarm>().all().await.unwrap(), ["key"]);
        let alarm = system.find::<Alarm>("key").await.unwrap().unwrap();
        system.create::<Notebook>(()).global_name(NAME).await.unwrap_err();
        if is_running {
            alarm.ask(Owner).await.unwrap();
        }
        assert!(system.delete(&alarm).await.unwrap());
        system.stop().await;
        run(&folder, Some("")).await.unwrap_err();
        assert_eq!(run(&folder, None).await.unwrap(), "key");
    }
}

#[tokio::test]
async fn damaged_arguments_are_not_replaced_by_the_key() {
    let folder = tempdir().unwrap();
    run(&folder, Some("ann")).await.unwrap();
    fs::write(folder.path().join("creations.alarm%2fkey.creation"), "").unwrap();
    let error = run(&folder, None).await.unwrap_err();
    assert!(error.to_string().contains("key.creation: the file is damaged"), "{error}");
    run(&folder, Some("ann")).await.unwrap();
    assert_eq!(run(&folder, None).await.unwrap(), "ann");
}

#[message(reply = u64)]
struct Tap;

/// Defines a type `creations.seat` with these arguments.
macro_rules! seat {
    ($seat:ident, $args:ty) => {
        #[data]
        struct $seat {
            taps: u64,
        }

        #[actor("creations.seat", durable = "always")]
        impl $seat {
            fn start(_: $args) -> Self {
                Self { taps: 0 }
            }

            fn tap(&mut self, _: Tap) -> u64 {
                self.taps += 1;
                self.taps
            }
        }
    };
}
seat!(AnySeat, String);
seat!(Seat, SeatNumber);

#[data]
struct SeatNumber(u32);

impl odeon::FromKey for SeatNumber {
    fn from_key(key: &str) -> odeon::Result<Self> {
        u32::from_key(key).map(Self)
    }
}

struct Turnstile;

#[actor("creations.turnstile")]
impl Turnstile {
    fn start(_: u32) -> Self {
        Self
    }

    fn tap(&mut self, _: Tap) -> u64 {
        1
    }
}

#[tokio::test]
async fn one_spelling_of_an_integer_key_creates_actors_and_stored_ones_stay_reachable() {
    let folder = tempdir().unwrap();
    let earlier = System::local().keep_states_in(folder.path()).unwrap();
    earlier.named::<AnySeat>("017").ask(Tap).await.unwrap();
    earlier.stop().await;

    let system = System::local().keep_states_in(folder.path()).unwrap();
    let stored = system.named::<Seat>("017");
    for taps in [2, 3] {
        assert_eq!(stored.ask(Tap).await.unwrap(), taps);
        stored.stop();
    }
    assert_eq!(system.named::<Seat>("17").ask(Tap).await.unwrap(), 1);
    assert_eq!(system.named::<Turnstile>("17").ask(Tap).await.unwrap(), 1);
    for key in ["+17", "0017"] {
        for refused in [system.named::<Seat>(key).ask(Tap).await, system.named::<Turnstile>(key).ask(Tap).await] {
            let is_explained = |text: &str| text.contains(key) && text.contains("Write it as \"17\"");
            assert!(matches!(&refused, Err(Error::StartFailed(text)) if is_explained(text)), "{refused:?}");
        }
    }
    assert_eq!(system.keys::<Seat>().all().await.unwrap(), ["017", "17"]);
    system.stop().await;
}
