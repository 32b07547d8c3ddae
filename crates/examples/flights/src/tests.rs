//! Tests of the actors together, in the test kit.

use crate::{
    aircraft::{Aircraft, FLIGHTS_MAX, Flown},
    fleet::{FleetTotals, Totals, Warnings, fleet},
    flight::Flight,
    schedule::{BATCH, Event, collate},
};
use odeon::{prelude::*, testing::TestSystem};
use serde_json::json;

#[message]
struct Publish(Vec<Event>);

#[data]
#[derive(Default)]
struct Source {}

#[actor("test.source", durable = "always")]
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
async fn a_placeholder_tail_number_causes_a_warning_and_stops_nothing() {
    let system = TestSystem::new();
    let events: Vec<_> = (0..4500).map(|number| event(number, "UNKNOW", 20, (0, 0))).collect();
    assert_eq!(publish(&system, &events).await, (4500, 1, 4500));
    // The first flight is no longer listed, but its correction still counts.
    assert_eq!(publish(&system, &[event(0, "N1", 0, (0, 0))]).await, (4500, 2, 4499));
    assert_eq!(system.named::<Aircraft>("UNKNOW").ask(Flown { day: None }).await.unwrap().len(), FLIGHTS_MAX);
    assert!(fleet(&system).ask(Warnings).await.unwrap()[0].starts_with("UNKNOW lists only"));
}
