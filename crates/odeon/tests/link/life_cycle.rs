//! Tests how workers and their actors are created, restarted and stopped through an agent.

use super::{
    actors::{Breed, Breeder, Crash, Double, Gated, KEPT, Record, Recorder, Seen, Teller, Told, gate},
    agent::{Agent, until},
    pair::{LONG, pair},
};
use odeon::{System, prelude::*};
use odeon_protocol::control::{FromAgent, ToAgent};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn creations_and_lookups_go_through_the_agent() {
    let pair = pair().await;
    pair.agent.place_at(1);
    assert!(pair.one.find_name::<Recorder>("r1").await.unwrap().is_none());
    let made = pair.one.create::<Recorder>(()).global_name("r1").await.unwrap();
    assert_eq!(made.ask(Double { n: 1 }).await.unwrap(), 2);
    let found = pair.one.find_name::<Recorder>("r1").await.unwrap().unwrap();
    assert_eq!(found.ask(Double { n: 2 }).await.unwrap(), 4);
    assert_eq!((pair.one.stats().actors, pair.two.stats().actors), (0, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_is_told_to_stop_stops_its_actors() {
    let agent = Agent::new();
    let (sender, system) = tokio::sync::oneshot::channel();
    let worker = odeon::worker![Recorder, Gated, Teller].serve(|system: System| async move {
        let _ = sender.send(system.clone());
        system.stopping().await;
        Ok(())
    });
    let running = tokio::spawn(worker.run_in(agent.socket()));
    let system = system.await.unwrap();
    let gated = system.named::<Gated>("told");
    gate("told").add_permits(10);
    gated.tell(Record { n: 1 }).await.unwrap();
    assert_eq!(gated.ask(Seen).await.unwrap(), [1]);
    agent.say(0, &FromAgent::Stop);
    tokio::time::timeout(LONG, running).await.unwrap().unwrap().unwrap();
    assert_eq!(KEPT.lock().unwrap().get("told"), Some(&vec![1]));
    until("it said goodbye", || agent.was_told(|_, message| matches!(message, ToAgent::Stopped))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retired_worker_lets_its_service_finish_the_requests_in_flight() {
    let agent = Agent::new();
    let (begun, has_begun) = tokio::sync::oneshot::channel();
    let (retired, is_retired) = tokio::sync::oneshot::channel();
    let (answer, answered) = tokio::sync::oneshot::channel();
    let worker = odeon::worker![Recorder].serve(|system: System| async move {
        let recorder = system.create::<Recorder>(()).await?;
        begun.send(()).unwrap();
        system.stopping().await;
        retired.send(()).unwrap();
        tokio::time::sleep(Duration::from_millis(300)).await;
        answer.send(recorder.ask(Double { n: 2 }).await).unwrap();
        Ok(())
    });
    let running = tokio::spawn(worker.run_in(agent.socket()));
    has_begun.await.unwrap();
    agent.say(0, &FromAgent::Retire);
    is_retired.await.unwrap();
    agent.say(0, &FromAgent::Stop);
    assert_eq!(answered.await.expect("the request is not cut off").unwrap(), 4);
    tokio::time::timeout(LONG, running).await.unwrap().unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dedicated_process_does_not_serve() {
    let agent = Agent::new();
    agent.dedicate();
    let worker = odeon::worker![Recorder].serve(|_| async { Err(Error::other("it has no listener")) });
    let system = worker.attach(agent.socket()).await.unwrap();
    until("it is ready", || agent.was_told(|_, message| matches!(message, ToAgent::Listening))).await;
    let made = system.create::<Recorder>(()).global_name("alone").await.unwrap();
    assert_eq!(made.ask(Double { n: 1 }).await.unwrap(), 2);
    assert!(!agent.was_told(|_, message| matches!(message, ToAgent::Leaving)), "it stops");
    system.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_in_another_process_ends_with_its_parent() {
    let pair = pair().await;
    pair.agent.place_at(1);
    let breeder = pair.one.create::<Breeder>(()).await.unwrap();
    let child = breeder.ask(Breed).await.unwrap();
    assert_eq!(child.ask(Double { n: 1 }).await.unwrap(), 2);
    assert_eq!(pair.two.stats().actors, 1);
    breeder.stop();
    until("the child is gone", || pair.two.stats().actors == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_parent_is_not_notified_of_earlier_children() {
    let pair = pair().await;
    for process in [0, 1] {
        pair.agent.place_at(process);
        let breeder = pair.one.create::<Breeder>(()).await.unwrap();
        let child = breeder.ask(Breed).await.unwrap();
        child.ask(Double { n: 1 }).await.unwrap();
        breeder.ask(Crash).await.unwrap_err();
        until("the child is gone", || pair.one.stats().actors + pair.two.stats().actors == 1).await;
        let another = breeder.ask(Breed).await.unwrap();
        another.stop();
        // A notification for the first child would have arrived before this one.
        eventually_told(&breeder, 1).await;
        breeder.stop();
        until("all are gone", || pair.one.stats().actors == 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn actors_are_reached_in_every_block_of_serials() {
    let pair = pair().await;
    pair.agent.place_at(1);
    for name in ["one", "two"] {
        pair.agent.begin_block(1);
        let made = pair.one.create::<Recorder>(()).global_name(name).await.unwrap();
        assert_eq!(made.ask(Double { n: 4 }).await.unwrap(), 8);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_placed_anonymous_actor_restarts_in_its_process() {
    let pair = pair().await;
    pair.agent.place_at(1);
    let placed = pair.one.create::<Breeder>(()).on("test").await.unwrap();
    placed.ask(Crash).await.unwrap_err();
    assert_eq!(placed.ask(Told).await.unwrap(), 0);
    assert!(!pair.agent.was_told(|_, message| matches!(message, ToAgent::Ended { .. })));
}

async fn eventually_told(breeder: &ActorRef<Breeder>, times: u64) {
    let begun = std::time::Instant::now();
    loop {
        let told = breeder.ask(Told).await.unwrap();
        assert!(told <= times && begun.elapsed() < LONG, "told {told} times");
        if told == times {
            return;
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
