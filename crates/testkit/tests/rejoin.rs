//! A program that talks to actors, and the agent of its host, which ends and starts again.

use odeon::{HostChange, System, prelude::*};
use odeon_node::{Agent, AgentConfig, Bind};
use std::{
    path::Path,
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

async fn start(data: &Path) -> (Agent, System) {
    let mut config = AgentConfig::new("h1", data);
    config.listen = Bind::asked(([127, 0, 0, 1], 0).into());
    config.http = None;
    config.bootstrap = true;
    let agent = Agent::start(config).await.expect("it starts");
    let worker = odeon::worker![Counter].attach(agent.connect()).await.expect("it is let in");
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
    let (counter, mut hosts) = (system.named::<Counter>("one"), system.hosts().expect("it runs"));
    // One that lives in this very program.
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
