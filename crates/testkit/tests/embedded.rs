//! Tests an agent in this process, with an embedded worker and a program that uses its actors.

use odeon::{HostChange, System, prelude::*};
use odeon_node::{Agent, AgentConfig, Bind};
use std::{
    path::Path,
    sync::{
        Barrier,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(30);

#[message(reply = u32)]
struct Count;

#[derive(Default)]
struct Counter {
    count: u32,
}

#[actor("test.counter")]
impl Counter {
    fn count(&mut self, _: Count) -> u32 {
        self.count += 1;
        self.count
    }
}

#[message(reply = String)]
struct WhichThread;

/// Blocks the thread until [`RELEASED`], if it is the router's thread.
#[message(reply = bool)]
struct HoldRouter;

static HOLDS: AtomicBool = AtomicBool::new(false);
static RELEASED: Barrier = Barrier::new(2);

#[derive(Default)]
struct Lodger;

fn thread_name() -> String {
    std::thread::current().name().unwrap_or_default().to_owned()
}

#[actor("test.lodger")]
impl Lodger {
    fn which_thread(&self, _: WhichThread) -> String {
        thread_name()
    }

    fn hold_router(&self, _: HoldRouter) -> bool {
        let holds = thread_name() == "odeon-router";
        if holds {
            HOLDS.store(true, Ordering::SeqCst);
            RELEASED.wait();
        }
        holds
    }
}

async fn start(data: &Path) -> (Agent, System) {
    let mut config = AgentConfig::new("h1", data);
    config.listen = Bind::asked(([127, 0, 0, 1], 0).into());
    config.http = None;
    config.bootstrap = true;
    let agent = Agent::start(config).await.expect("it starts");
    let worker = odeon::worker![Counter, Lodger].attach(agent.connect()).await.expect("it is let in");
    assert!(agent.ready().await);
    (agent, worker)
}

async fn next(hosts: &mut odeon::Hosts) -> HostChange {
    timeout(PATIENCE, hosts.next()).await.expect("in time").expect("it goes on")
}

#[tokio::test(flavor = "multi_thread")]
async fn references_and_streams_outlive_the_agent() {
    let data = tempfile::tempdir().expect("a folder");
    let (agent, _) = start(data.path()).await;
    let system = System::connect_to(agent.socket_path()).await.expect("it listens");
    let counter = system.named::<Counter>("one");
    let mut hosts = system.hosts().expect("it runs");
    // This actor runs in the client program itself.
    let own = system.create::<Counter>(()).await.expect("it is made");
    assert_eq!((counter.ask(Count).await.unwrap(), own.ask(Count).await.unwrap()), (1, 1));
    assert!(matches!(next(&mut hosts).await, HostChange::Here(_)));

    agent.stop().await;
    let mut change = next(&mut hosts).await;
    while matches!(&change, HostChange::Here(host) if host.draining) {
        change = next(&mut hosts).await;
    }
    assert!(matches!(change, HostChange::Unreachable(_)), "{change:?}");
    assert_eq!(counter.ask(Count).await.unwrap_err().kind(), "unreachable");
    let (agent, _) = start(data.path()).await;
    let begun = Instant::now();
    let answer = loop {
        match counter.ask(Count).await {
            Ok(answer) => break answer,
            Err(error) => assert!(begun.elapsed() < PATIENCE, "{error}"),
        }
        sleep(Duration::from_millis(20)).await;
    };
    assert_eq!(answer, 1, "its host has lost it");
    assert!(matches!(next(&mut hosts).await, HostChange::Here(_)));
    assert_eq!(own.ask(Count).await.unwrap(), 2, "it has gone on");
    let another = system.create::<Counter>(()).await.expect("it is made");
    assert!(another != own && another.ask(Count).await.unwrap() == 1 && own.ask(Count).await.unwrap() == 3);
    system.stop().await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_handler_that_blocks_the_routers_thread_does_not_block_routing() {
    let data = tempfile::tempdir().expect("a folder");
    let (agent, _) = start(data.path()).await;
    let system = System::connect_to(agent.socket_path()).await.expect("it listens");
    let holder = system.named::<Lodger>("holder");
    let other = system.named::<Lodger>("other");
    // A runner thread may get the message first, and after slow turns the runners get the next messages for a while.
    let holding = tokio::spawn(async move { while !holder.ask(HoldRouter).timeout(2 * PATIENCE).await.unwrap() {} });
    let begun = Instant::now();
    while !HOLDS.load(Ordering::SeqCst) {
        assert!(begun.elapsed() < PATIENCE, "no handler runs on the router's thread");
        sleep(Duration::from_millis(5)).await;
    }
    other.ask(WhichThread).await.expect("another thread routes");
    RELEASED.wait();
    holding.await.expect("the held ask is answered");
    while other.ask(WhichThread).await.expect("it goes on") != "odeon-router" {
        assert!(begun.elapsed() < PATIENCE, "the new thread is never lent");
    }
    agent.stop().await;
}
