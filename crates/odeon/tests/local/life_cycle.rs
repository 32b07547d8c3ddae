//! Deleting, expiring and listing named actors.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{prelude::*, testing::TestSystem};

const DAY: Duration = Duration::from_secs(24 * 3600);
const RACE_ROUNDS: usize = 500;

#[message(reply = u64)]
struct Visit;
#[message]
struct Leave;
#[message]
struct Plan;
#[message]
struct Book(Duration);

#[data]
#[derive(Default)]
struct Guest {
    visits: u64,
}

#[actor("cycle.guest", durable, idle = "1m", expire = "10d")]
impl Guest {
    fn visit(&mut self, _: Visit) -> u64 {
        self.visits += 1;
        self.visits
    }

    fn plan(&mut self, _: Plan, ctx: &mut Context<Self>) {
        ctx.remind("once", 30 * DAY, Visit);
        ctx.remind_every("always", 4 * DAY, Visit);
    }

    fn book(&mut self, Book(delay): Book, ctx: &mut Context<Self>) {
        ctx.remind("once", delay, Visit);
    }

    fn leave(&mut self, _: Leave, ctx: &mut Context<Self>) {
        ctx.remind("never", DAY, Visit);
        ctx.delete();
    }
}

async fn keys(system: &System) -> Vec<String> {
    system.keys::<Guest>().all().await.unwrap()
}

#[tokio::test]
async fn deleting_removes_the_name_and_the_state_of_a_running_or_dormant_actor() {
    for idle_for in [Duration::ZERO, DAY] {
        let system = TestSystem::new();
        let guest = system.named::<Guest>("a");
        guest.ask(Visit).await.unwrap();
        system.advance(idle_for).await;
        assert_eq!([system.delete(&guest).await.unwrap(), system.delete(&guest).await.unwrap()], [true, false]);
        assert!(keys(&system).await.is_empty());
        assert_eq!(guest.ask(Visit).await.unwrap(), 1);
    }
}

#[tokio::test]
async fn a_message_behind_a_deletion_reaches_a_new_actor_or_is_refused() {
    let system = TestSystem::new();
    let guest = system.named::<Guest>("a");
    for _ in 0..50 {
        let (left, visits) = tokio::join!(biased; guest.ask(Leave), guest.ask(Visit));
        left.unwrap();
        assert!(visits.as_ref().map_or_else(|error| !error.may_have_run(), |visits| *visits == 1), "{visits:?}");
    }
}

#[tokio::test]
async fn the_reminders_of_a_deleted_actor_do_not_create_it_again() {
    let system = TestSystem::new();
    system.named::<Guest>("a").ask(Leave).await.unwrap();
    system.advance(2 * DAY).await;
    assert!(keys(&system).await.is_empty());
}

#[tokio::test]
async fn an_actor_expires_only_after_it_was_not_used_for_long_enough() {
    let system = TestSystem::new();
    for expected in 1..=3 {
        assert_eq!(system.named::<Guest>("a").ask(Visit).await.unwrap(), expected);
        system.advance(10 * DAY - Duration::from_secs(1)).await;
    }
    system.advance(DAY / 5).await;
    assert!(keys(&system).await.is_empty());
}

#[tokio::test]
async fn an_existing_reference_wakes_an_actor_but_creates_none() {
    let system = TestSystem::new();
    let guest = system.existing::<Guest>("a");
    assert!(matches!(guest.ask(Visit).await, Err(Error::NoSuchActor(_))));
    system.named::<Guest>("a").ask(Visit).await.unwrap();
    system.advance(DAY).await;
    assert_eq!(guest.ask(Visit).await.unwrap(), 2);
}

#[tokio::test]
async fn keys_lists_running_and_dormant_actors_over_several_pages() {
    let system = TestSystem::new();
    let expected = Vec::from_iter((0..1100).map(|number| format!("{number:04}")));
    for (index, key) in expected.iter().enumerate() {
        system.named::<Guest>(key).ask(Visit).await.unwrap();
        if index == 500 {
            system.advance(DAY).await;
        }
    }
    assert_eq!(keys(&system).await, expected);
}

#[tokio::test]
async fn a_standalone_program_lists_and_deletes_the_actors_of_an_earlier_run() {
    let folder = tempfile::tempdir().unwrap();
    for (run, expected) in [&["a", "b"][..], &["b"], &["b"]].into_iter().enumerate() {
        let system = System::local().register::<Guest>().keep_states_in(folder.path()).unwrap();
        if run == 0 {
            for key in expected {
                system.named::<Guest>(key).ask(Visit).await.unwrap();
            }
        } else {
            assert_eq!(system.delete(&system.existing::<Guest>("a")).await.unwrap(), run == 1);
        }
        assert_eq!(keys(&system).await, expected);
        system.stop().await;
    }
}

#[tokio::test]
async fn only_a_reminder_that_fires_once_postpones_the_expiry() {
    let system = TestSystem::new();
    system.named::<Guest>("a").ask(Plan).await.unwrap();
    system.advance(29 * DAY).await;
    assert_eq!(keys(&system).await, ["a"]);
    system.advance(2 * DAY).await;
    assert!(keys(&system).await.is_empty());
}

#[tokio::test]
async fn a_wake_does_not_create_an_actor_that_is_expiring() {
    let system = TestSystem::new();
    for round in 0..RACE_ROUNDS {
        // After the reminder, the expiry is overdue. The actor deletes itself while the store wakes it for the same reason.
        system.named::<Guest>("a").ask(Book(11 * DAY)).await.unwrap();
        system.advance(12 * DAY).await;
        assert!(keys(&system).await.is_empty(), "round {round}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_wake_does_not_create_an_actor_that_a_caller_is_deleting() {
    let system = TestSystem::new();
    for round in 0..RACE_ROUNDS {
        let guest = system.named::<Guest>("a");
        let caller = System::clone(&system);
        guest.ask(Book(DAY)).await.unwrap();
        system.advance(DAY / 2).await;
        let deletion = tokio::spawn(async move { caller.delete(&guest).await });
        system.advance(DAY).await;
        assert!(deletion.await.unwrap().unwrap());
        assert!(keys(&system).await.is_empty(), "round {round}");
    }
}
