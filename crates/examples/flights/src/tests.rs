//! Tests of the actors together, in the test kit.

use crate::{
    aircraft::{Aircraft, Flown},
    fleet::{FleetTotals, Reach, Totals, fleet},
    flight::Flight,
    schedule::{BATCH, Event, collate},
};
use odeon::{prelude::*, testing::TestSystem};
use serde_json::json;
use std::fs;

#[message]
struct Publish(Vec<Event>);

#[data]
#[derive(Default)]
struct Source {}

#[actor("test.source", durable)]
impl Source {
    fn publish(&mut self, Publish(events): Publish, ctx: &mut Context<Self>) {
        collate(ctx, events);
    }
}

fn event(number: usize, tail: &str, delay: i32, (partition, time): (i32, i64)) -> Event {
    let row = json!({ "date": 20130101, "tailnum": tail, "flight": number, "dep_delay": delay }).to_string();
    Event { flight: Flight::from_json(row.as_bytes(), None).expect("a flight"), partition: Some(partition), time }
}

/// Returns the totals after these events: flights, aircraft and delayed flights.
async fn publish(system: &TestSystem, events: &[Event]) -> (u64, u64, u64) {
    for batch in events.chunks(BATCH) {
        system.named::<Source>("source").ask(Publish(batch.to_vec())).await.expect("room");
        system.settle().await;
    }
    let FleetTotals { flights, aircraft, delayed } = fleet(system).ask(Totals).await.expect("totals");
    (flights, aircraft, delayed)
}

#[tokio::test]
async fn a_flight_whose_tail_number_is_corrected_is_counted_once() {
    let system = TestSystem::new();
    assert_eq!(publish(&system, &[event(7, "", 0, (0, 1))]).await, (1, 0, 0));
    assert_eq!(publish(&system, &[event(7, "N1", 20, (1, 2))]).await, (1, 1, 1));
    assert_eq!(publish(&system, &[event(7, "N2", 0, (2, 3))]).await, (1, 1, 0));
    assert!(system.named::<Aircraft>("N1").ask(Flown { day: None }).await.unwrap().is_empty());
}

#[tokio::test]
async fn the_order_of_a_partition_counts_within_it_and_the_time_between_partitions() {
    let system = TestSystem::new();
    assert_eq!(publish(&system, &[event(7, "N1", 0, (0, 9)), event(7, "N1", 20, (0, 5))]).await, (1, 1, 1));
    assert_eq!(publish(&system, &[event(7, "N2", 0, (1, 4))]).await, (1, 1, 1));
}

#[tokio::test]
async fn an_aircraft_lists_any_number_of_flights_by_day() {
    let system = TestSystem::new();
    let events: Vec<_> = (0..4500).map(|number| event(number, "UNKNOW", 20, (0, 0))).collect();
    assert_eq!(publish(&system, &events).await, (4500, 1, 4500));
    assert_eq!(publish(&system, &[event(0, "N1", 0, (0, 0))]).await, (4500, 2, 4499));
    for (day, count) in [(None, 4499), (Some("2013-01-01"), 4499), (Some("2012-12-31"), 0), (Some("2013-01-02"), 0)] {
        let flown = system.named::<Aircraft>("UNKNOW").ask(Flown { day: day.map(Into::into) });
        assert_eq!(flown.await.unwrap().len(), count);
    }
}

/// The version that kept its flights in lists has written `data/lists` from the first two flights of the sample.
#[tokio::test]
async fn the_states_of_an_earlier_release_are_converted() {
    let folder = tempfile::tempdir().unwrap();
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/data/lists")).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), folder.path().join(file.file_name())).unwrap();
    }
    let system = System::local().keep_states_in(folder.path()).unwrap();
    assert_eq!(fleet(&system).ask(Totals).await.unwrap(), FleetTotals { flights: 2, aircraft: 2, delayed: 0 });
    let mut flight = system.named::<Aircraft>("N14228").ask(Flown { day: None }).await.unwrap().remove(0);
    flight.dep_delay = Some(20);
    // Both events go to the same schedule, which has to recognize the first as a correction.
    let new = event(flight.flight as usize, "N1", 0, (0, 0));
    system.named::<Source>("a").ask(Publish(vec![Event { flight, partition: None, time: 0 }, new])).await.unwrap();
    fleet(&system).ask(Reach(3)).await.unwrap();
    assert_eq!(fleet(&system).ask(Totals).await.unwrap(), FleetTotals { flights: 3, aircraft: 3, delayed: 1 });
}
