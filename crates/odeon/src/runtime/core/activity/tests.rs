//! Tests the figures and the inspections with real actors.

use super::{inspect, stuck::BusyActors};
use crate::{
    ActorRef, System, actor, data,
    data::json,
    message,
    runtime::core::{ActorType, scheduler::HostedRunner},
};
use odeon_protocol::{activity::HandlerActivity, api::ListQuery, limits::HANDLER_STUCK};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    task::Waker,
    time::{Duration, Instant},
};

#[message]
struct Work(bool);

#[message]
struct Hang;

#[message]
struct ComputeLater(Duration);

#[message]
struct AskToHang(ActorRef<Clerk>);

#[data]
#[serde(rename_all = "kebab-case")]
enum Delivery {
    ToDoor {
        #[serde(rename = "no")]
        house_number: u16,
    },
    PickUp,
}

/// An order.
#[message]
#[serde(rename_all = "camelCase")]
struct Order {
    /// How it arrives.
    first_choice: Delivery,
    #[data(was = "amounts")]
    by_item: BTreeMap<u8, Option<(i128, char, f32)>>,
    #[serde(default)]
    from: Vec<[IpAddr; 2]>,
    via: SocketAddr,
    within: Duration,
    notify: Option<crate::Address>,
    free: crate::Json,
}

#[derive(Default)]
struct Clerk;

#[actor("test.clerk")]
impl Clerk {
    fn work(&mut self, Work(fails): Work) -> crate::Result {
        if fails { Err(crate::Error::other("no")) } else { Ok(()) }
    }

    async fn hang(&mut self, _: Hang) {
        std::future::pending::<()>().await;
    }

    async fn ask_to_hang(&mut self, AskToHang(other): AskToHang) -> crate::Result {
        other.hang(Hang).timeout(Duration::from_secs(3600)).await
    }

    async fn compute_later(&mut self, ComputeLater(time): ComputeLater) {
        tokio::time::sleep(Duration::from_millis(1)).await;
        let began = Instant::now();
        while began.elapsed() < time {}
    }

    fn order(&mut self, _: Order) {}
}

#[derive(Default)]
struct Slow;

#[actor("test.slow", blocking)]
impl Slow {
    fn work(&mut self, _: Work) {}
}

async fn until<T>(mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < deadline, "the condition was not met");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test]
async fn every_message_and_error_is_counted_once_while_reports_are_taken() {
    let system = System::local().in_memory();
    let clerk = system.create::<Clerk>(()).await.unwrap();
    let slow = system.create::<Slow>(()).await.unwrap();
    let mut totals = BTreeMap::<String, HandlerActivity>::new();
    for round in 0..20 {
        for _ in 0..500 {
            clerk.tell(Work(false)).await.unwrap();
        }
        assert_eq!(clerk.ask(Work(round % 2 == 0)).await.is_err(), round % 2 == 0);
        slow.ask(Work(false)).await.unwrap();
        let report = system.inner.activity.report(system.inner.scheduler.take_counts(), |_| true);
        report.handlers.iter().for_each(|figures| totals.entry(figures.type_name.clone()).or_default().merge(figures));
    }
    let clerk = &totals["test.clerk"];
    let slow = &totals["test.slow"];
    assert_eq!((clerk.count, clerk.errors, slow.count), (20 * 501, 10, 20));
    assert!(clerk.handler.count() > 0 && clerk.queue.count() > 0 && slow.queue.count() == 19, "{totals:?}");
}

#[tokio::test]
async fn computing_after_an_await_counts_as_work() {
    let system = System::local();
    let clerk = system.create::<Clerk>(()).await.unwrap();
    for _ in 0..10 {
        clerk.ask(ComputeLater(Duration::from_millis(10))).await.unwrap();
    }
    let mut micros = 0;
    let report = || system.inner.activity.report(system.inner.scheduler.take_counts(), |_| true);
    until(|| {
        micros += report().work.micros;
        (micros >= 50_000).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_handler_without_progress_is_stuck_until_it_is_killed() {
    let system = System::local().in_memory();
    let [front, back, _idle] = [(); 3].map(|()| system.create::<Clerk>(()).into_future());
    let front = front.await.unwrap();
    let back = back.await.unwrap();
    let _idle = _idle.await.unwrap();
    front.tell(AskToHang(back.clone())).await.unwrap();
    for _ in 0..3 {
        front.tell(Work(false)).await.unwrap();
    }
    let inner = &system.inner;
    let began = Instant::now();
    let mut busy = BusyActors::default();
    let stuck = until(|| {
        busy = BusyActors::default();
        assert_eq!(busy.scan(inner, began), [], "nothing is stuck when it is first seen");
        // No real time passes between the scans, so an actor that is still starting also looks stuck. The mailbox count is
        // complete only while no runner has the actor.
        Some(busy.scan(inner, began + HANDLER_STUCK)).filter(|stuck| {
            stuck.iter().map(|stuck| &stuck.running.message).eq(["odeon.AskToHang", "odeon.Hang"])
                && stuck[0].running.waiting_for.is_some()
                && !stuck[0].running.blocks_thread
        })
    })
    .await;
    assert_eq!(stuck[0].running.waiting_for, Some(format!("odeon.Hang to {}", back.address())));
    assert_eq!((stuck[0].mailbox, &*stuck[1].running.message, &stuck[1].running.waiting_for), (3, "odeon.Hang", &None));
    assert_eq!(inspect::list(inner, &ListQuery::default()).items.len(), 3);

    [front, back].iter().for_each(ActorRef::kill);
    until(|| (inner.registry.len() == 1).then_some(())).await;
    assert!(busy.scan(inner, began + 2 * HANDLER_STUCK).is_empty() && busy.is_empty());
    assert!(inner.activity.unfinished.lock().is_empty() && inner.activity.probes.lock().is_empty());
}

#[tokio::test]
async fn a_probe_waits_for_a_runner_that_is_late() {
    let system = System::local_on(Some(Waker::noop().clone())).in_memory();
    let inner = system.inner.clone();
    let runner = HostedRunner::new(&system.inner.scheduler).unwrap();
    system.named::<Clerk>("front").tell(AskToHang(system.named("back"))).await.unwrap();
    let cells = until(|| {
        runner.run();
        let cells = inner.registry.all();
        cells.iter().any(|cell| inspect::snapshot(cell.head()).running == Some("odeon.Hang")).then_some(cells)
    })
    .await;
    let probe = std::thread::spawn(move || inspect::awaited(&inner, &cells, Duration::from_secs(20)));
    tokio::time::sleep(Duration::from_millis(100)).await;
    until(|| {
        runner.run();
        probe.is_finished().then_some(())
    })
    .await;
    assert_eq!(Vec::from_iter(probe.join().unwrap().into_iter().flatten()), ["odeon.Hang to test.clerk/back"]);
}

#[test]
fn the_example_of_a_message_is_accepted_without_unknown_fields() {
    let detail = ActorType::of::<Clerk>().detail();
    let order = detail.messages.iter().find(|message| message.name == "odeon.Order").unwrap();
    let read = json::decode_noting_unknown::<Order>(order.example.to_string().as_bytes());
    assert!(matches!(read, Ok((_, None))), "{}: {:?}", order.example, read.map(|(_, unknown)| unknown));
    assert_eq!(order.schema["required"], serde_json::json!(["firstChoice", "byItem", "via", "within", "free"]));
    let choice = &order.schema["properties"]["firstChoice"];
    assert_eq!((&*order.doc, choice["description"].as_str()), ("An order.", Some("How it arrives.")));
    let to_door = odeon_protocol::shape::json_schema::example(&choice["anyOf"][1]);
    assert_eq!(to_door, serde_json::json!({ "to-door": { "no": 1 } }));
}

#[test]
fn a_json_schema_has_the_limits_of_the_types() {
    #[crate::data]
    struct Limits {
        count: std::num::NonZeroU8,
        /// By shelf.
        letters: std::collections::BTreeMap<u16, char>,
    }
    let schema = crate::data::shape::ShapeWriter::written::<Limits>().into_json_schema();
    let [count, letters] = ["count", "letters"].map(|name| &schema["properties"][name]);
    assert!(count["maximum"] == 255 && count["not"]["const"] == 0, "{count}");
    assert!(letters["description"] == "By shelf." && letters["propertyNames"]["pattern"].is_string(), "{letters}");
    assert_eq!(letters["additionalProperties"]["maxLength"], 1);
}
