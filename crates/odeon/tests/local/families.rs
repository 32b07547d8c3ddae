//! Tests which actors stop together with others, and which are restarted.
#![allow(missing_docs, missing_debug_implementations, unreachable_pub, reason = "a test's own actors")]
#![allow(clippy::unwrap_used, reason = "a test's helpers and actors may fail it")]

use crate::common::eventually;
use odeon::prelude::*;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Semaphore;

/// Creates children, and exits on request.
#[derive(Default)]
pub struct Founder;
#[message(reply = ActorRef<Heir>)]
pub struct Found {
    name: String,
}
#[message(reply = ActorRef<Guest>)]
pub struct Invite;

#[actor("test.founder")]
impl Founder {
    async fn found(&mut self, found: Found, ctx: &mut Context<Self>) -> odeon::Result<ActorRef<Heir>> {
        ctx.create::<Heir>(()).global_name(found.name).restart(9, Duration::from_secs(60)).await
    }

    async fn invite(&mut self, _: Invite, ctx: &mut Context<Self>) -> odeon::Result<ActorRef<Guest>> {
        ctx.create::<Guest>(()).await
    }
}

#[derive(Default)]
pub struct Heir;
#[message(reply = u64)]
pub struct Epoch;
#[message]
pub struct Crash;
#[message]
pub struct Wait;

/// An actor that receives a [`Wait`] handles no further message until this semaphore has a permit.
static MAY_GO_ON: Semaphore = Semaphore::const_new(0);

#[actor("test.heir")]
impl Heir {
    async fn wait(&mut self, _: Wait) {
        MAY_GO_ON.acquire().await.unwrap().forget();
    }

    fn epoch(&mut self, _: Epoch, ctx: &mut Context<Self>) -> u64 {
        ctx.epoch()
    }

    fn crash(&mut self, _: Crash) {
        panic!("on purpose");
    }
}

#[derive(Default)]
pub struct Guest;
#[message]
pub struct Greet;

#[actor("test.guest", troupe(max = 3, idle = 1))]
impl Guest {
    fn greet(&mut self, _: Greet) {}
}

#[tokio::test]
async fn a_named_actor_restarts_after_its_parent_has_exited() {
    let system = System::local();
    let founder = system.create::<Founder>(()).await.unwrap();
    let heir = founder.ask(Found { name: "heir".into() }).await.unwrap();
    let first = heir.ask(Epoch).await.unwrap();
    founder.stop();
    eventually("its parent has ended", async || system.stats().actors == 1).await;
    assert_eq!(heir.ask(Epoch).await.unwrap(), first);
    heir.ask(Crash).await.unwrap_err();
    assert!(heir.ask(Epoch).await.unwrap() > first);
    system.stop().await;
}

#[tokio::test]
async fn an_actor_that_was_told_to_stop_never_restarts() {
    let system = System::local();
    let founder = system.create::<Founder>(()).await.unwrap();
    let heir = founder.ask(Found { name: "tired".into() }).await.unwrap();
    // The actor must not crash before it is told to stop, because a restart would then be correct.
    heir.tell(Wait).await.unwrap();
    heir.tell(Crash).await.unwrap();
    heir.stop();
    MAY_GO_ON.add_permits(1);
    eventually("it has ended", async || system.stats().panics == 1 && system.stats().actors == 1).await;
    assert_eq!(system.stats().restarts, 0);
    system.stop().await;
}

#[tokio::test]
async fn an_anonymous_troupe_stops_with_its_parent() {
    let system = System::local();
    let founder = system.create::<Founder>(()).await.unwrap();
    let guests = founder.ask(Invite).await.unwrap();
    guests.ask(Greet).await.unwrap();
    founder.stop();
    eventually("all are gone", async || system.stats().actors == 0).await;
    assert_eq!(guests.ask(Greet).await.unwrap_err().kind(), "no_such_actor");
    system.stop().await;
}

static TRIED: AtomicU64 = AtomicU64::new(0);

pub struct Broken;

#[actor("test.broken", troupe(max = 3, idle = 1))]
impl Broken {
    fn start((): ()) -> odeon::Result<Self> {
        TRIED.fetch_add(1, Ordering::SeqCst);
        Err(Error::other("no database"))
    }

    fn greet(&mut self, _: Greet) {}
}

#[tokio::test]
async fn messages_of_a_troupe_member_that_fails_to_start_are_returned() {
    let system = System::local();
    let broken = system.create::<Broken>(()).await.unwrap();
    for _ in 0..3 {
        let error = broken.ask(Greet).await.unwrap_err();
        assert!(error.kind() == "start_failed" && error.to_string().contains("no database"), "{error}");
    }
    let tried = TRIED.load(Ordering::SeqCst);
    assert!(tried <= 4, "for three messages it was started {tried} times");
    system.stop().await;
}

/// Sets a timer when it starts. The first instance sets a short one, and later instances set a long one.
pub struct Sleeper {
    life: u64,
}
static LIVES: AtomicU64 = AtomicU64::new(0);
#[message]
pub struct Wake;
#[message(reply = u64)]
pub struct Woken;
static WOKEN: AtomicU64 = AtomicU64::new(0);

#[actor("test.sleeper", restart(max = 9, within = "60s"))]
impl Sleeper {
    fn start((): (), ctx: &mut Context<Self>) -> odeon::Result<Self> {
        let life = LIVES.fetch_add(1, Ordering::SeqCst);
        ctx.after(Duration::from_millis(if life == 0 { 50 } else { 600_000 }), Wake);
        Ok(Self { life })
    }

    fn wake(&mut self, _: Wake) {
        WOKEN.fetch_add(self.life, Ordering::SeqCst);
    }

    fn crash(&mut self, _: Crash) {
        panic!("on purpose");
    }

    /// Replies with the number of this instance, after waiting for longer than the first instance's timer.
    async fn woken(&mut self, _: Woken) -> u64 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        self.life
    }
}

#[tokio::test]
async fn timers_of_an_earlier_instance_do_not_fire_after_a_restart() {
    let system = System::local();
    let sleeper = system.create::<Sleeper>(()).await.unwrap();
    sleeper.ask(Crash).await.unwrap_err();
    assert_eq!(sleeper.ask(Woken).await.unwrap(), 1);
    // A timer that fired in the meantime is ahead of this ask in the mailbox.
    assert_eq!(sleeper.ask(Woken).await.unwrap(), 1);
    assert_eq!(WOKEN.load(Ordering::SeqCst), 0);
    system.stop().await;
}

/// Stops its own system.
#[derive(Default)]
pub struct Closer;
#[message]
pub struct Close {
    by_task: bool,
}

#[actor("test.closer")]
impl Closer {
    async fn close(&mut self, close: Close, ctx: &mut Context<Self>) {
        let system = ctx.system().clone();
        if close.by_task {
            ctx.spawn(async move { system.stop().await });
        } else {
            system.stop().await;
        }
    }
}

#[tokio::test]
async fn an_actor_can_stop_the_system() {
    for by_task in [false, true] {
        let system = System::local();
        let mut returned = system.returned().unwrap();
        system.create::<Closer>(()).await.unwrap().tell(Close { by_task }).await.unwrap();
        // This ends when the system stops.
        assert!(returned.next().await.is_none());
        assert_eq!(system.stats().actors, 0);
    }
}

#[tokio::test]
async fn a_panic_in_a_dead_letter_callback_stops_no_actor() {
    let system = System::local();
    system.on_dead_letter(|_| panic!("on purpose"));
    let founder = system.create::<Founder>(()).await.unwrap();
    let guests = founder.ask(Invite).await.unwrap();
    founder.stop();
    eventually("all are gone", async || system.stats().actors == 0).await;
    for _ in 0..100 {
        let _ = guests.tell(Greet).await;
    }
    let heir = system.create::<Heir>(()).await.unwrap();
    heir.ask(Epoch).await.unwrap();
    system.stop().await;
}

/// Fails after one of its children has exited.
#[derive(Default)]
pub struct Guardian {
    told: u64,
}
#[message]
pub struct FailLater;
#[message(reply = u64)]
pub struct Told;

#[actor("test.guardian", restart(max = 9, within = "60s"))]
impl Guardian {
    async fn fail(&mut self, _: FailLater, ctx: &mut Context<Self>) -> odeon::Result {
        let child = ctx.create::<Heir>(()).await?;
        child.stop();
        while child.ask(Epoch).await.is_ok() {}
        // Wait until this is the only actor.
        while ctx.system().stats().actors > 1 {
            tokio::task::yield_now().await;
        }
        panic!("on purpose");
    }

    fn told(&mut self, _: Told) -> u64 {
        self.told
    }

    fn child_exited(&mut self, _: ChildExited) {
        self.told += 1;
    }
}

#[tokio::test]
async fn a_new_instance_is_not_notified_of_a_child_of_the_previous_one() {
    let system = System::local();
    let guardian = system.create::<Guardian>(()).await.unwrap();
    guardian.ask(FailLater).await.unwrap_err();
    assert_eq!(guardian.ask(Told).await.unwrap(), 0);
    system.stop().await;
}
