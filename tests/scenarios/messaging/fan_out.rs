//! Many subscribers, and subscribers that stop reading.

use super::Cluster;
use crate::harness::{http_client::Request, status_of, wait_for};
use odeon::{ActorRef, System};
use probe::live::{Audience, DELAY_STEP_MICROS, Gather, Heard, Speak, Speaker, Summary, TOPIC, Word};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(55);

fn gather(cluster: &Cluster, system: &System, listeners: [u32; 3]) -> Vec<ActorRef<Audience>> {
    let on_host = |(host, listeners)| {
        let audience = cluster.create::<Audience>(system, host);
        cluster.run(audience.ask(Gather { listeners, are_stuck: false }).timeout(PATIENCE)).unwrap();
        audience
    };
    ["h1", "h2", "h3"].into_iter().zip(listeners).map(on_host).collect()
}

/// Waits for this many words, checks that they are complete and in order, and describes their delays.
fn check(cluster: &Cluster, audiences: &[ActorRef<Audience>], words: u64) -> String {
    let heard = wait_for("all words", || {
        let mut heard = Heard::default();
        audiences.iter().for_each(|audience| heard.add(cluster.run(audience.ask(Summary).timeout(PATIENCE)).unwrap()));
        (heard.words + heard.missed >= words).then_some(heard)
    });
    assert_eq!((heard.words, heard.missed, heard.out_of_order), (words, 0, 0));
    let percentile = |share: u64| {
        let mut counted = 0;
        let reaches = |(_, count): &(&u64, &u64)| {
            counted += **count;
            counted >= words * share / 100
        };
        (heard.delays.iter().find(reaches).unwrap().0 + 1) as f64 * DELAY_STEP_MICROS as f64 / 1000.0
    };
    format!("{words} deliveries, p50 {:.1} ms, p99 {:.1} ms", percentile(50), percentile(99))
}

#[test]
#[ignore = "a measurement for `.ci/long live`"]
fn two_thousand_subscribers_get_a_hundred_messages_a_second() {
    for has_stuck_subscriber in [false, true] {
        let cluster = Cluster::start(3);
        let system = cluster.client(0);
        let audiences = gather(&cluster, &system, [667, 667, 666]);
        cluster.run(audiences[1].ask(Gather { listeners: has_stuck_subscriber.into(), are_stuck: true })).unwrap();
        let speaker = cluster.create::<Speaker>(&system, "h1");
        cluster.run(speaker.ask(Speak { count: 3000, per_second: 100, bytes: 100 }).timeout(PATIENCE)).unwrap();
        println!("with a stuck subscriber: {has_stuck_subscriber}; {}", check(&cluster, &audiences, 2000 * 3000));
    }
}

#[test]
#[ignore = "a measurement for `.ci/long live`"]
fn stuck_subscribers_use_bounded_memory_and_do_not_slow_others() {
    const WORDS: u64 = 20_000;
    let cluster = Cluster::start(3);
    let system = cluster.client(0);
    let agent = &cluster.convention.agents[0];
    let audiences = gather(&cluster, &system, [1, 1, 1]);
    // An actor, a subscription, an HTTP client and a whole process stop reading.
    cluster.run(audiences[0].ask(Gather { listeners: 1, are_stuck: true })).unwrap();
    let mut subscription = cluster.run(system.topic::<Word>(TOPIC).subscribe()).unwrap();
    let line = format!("GET /v1/topics/{TOPIC} HTTP/1.1");
    let _browser = Request { line: &line, ..Request::default() }.open(&cluster.http).unwrap();
    let (command, printed) = agent.follow(&["subscribe", TOPIC]);
    let speaker = cluster.create::<Speaker>(&system, "h2");
    let speak =
        |count| cluster.run(speaker.ask(Speak { count, per_second: 2000, bytes: 10_000 }).timeout(PATIENCE)).unwrap();
    let mut spoken = 0;
    wait_for("the command to subscribe", || {
        speak(1);
        spoken += 1;
        printed.try_recv().ok()
    });
    command.suspend();
    let megabytes = || {
        [agent.pid()].into_iter().chain(agent.children()).filter_map(|pid| status_of(pid, "VmRSS:")).sum::<u64>() >> 10
    };
    let before = megabytes();
    speak(WORDS);
    let grown = megabytes().saturating_sub(before);
    let delays = check(&cluster, &audiences, 3 * (spoken + WORDS));
    println!("200 MB published; the agent and its worker grew by {grown} MiB; {delays}");
    assert!(grown < 100, "{grown} MiB");
    let mut accounted = 0;
    while accounted < spoken + WORDS {
        accounted += cluster.run(subscription.next()).unwrap().map_or_else(|missed| missed.count, |_| 1);
    }
    assert_eq!(accounted, spoken + WORDS);
}
