//! Tests several hosts in one process: real agents on loopback, with fake processes.

use super::common::{Behavior, Host, PATIENCE, Process, agent, hosts, join, spec, until};
use odeon_protocol::{
    Address, Direct, ExitCause, Reason,
    control::{FromAgent, OnStop, Placed, Policy, Refusal, Spec, ToAgent, Troupe},
    directory::{NameState, Role},
    frame::{Header, Kind, flags},
};
use std::time::{Duration, Instant};

async fn create(process: &Process, spec: Spec) -> Result<Placed, Refusal> {
    let request = process.number();
    process.say(&ToAgent::Create { request, spec });
    match process.answer(request).await {
        FromAgent::Created { result, .. } => result,
        other => panic!("{other:?}"),
    }
}

fn on(host: &str, spec: Spec) -> Spec {
    Spec { on: Some(host.into()), ..spec }
}

fn place_of(placed: &Placed) -> Direct {
    match placed.address {
        Address::Direct(place) | Address::Troupe(place) => place,
        Address::Named { hint, .. } => hint,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_cross_hosts_and_losses_are_reported() {
    let hosts = hosts(2).await;
    let far = Process::worker(&hosts[1].agent, &[("t.echo", Policy::default())]).await;
    let client = Process::client(&hosts[0].agent).await;
    hosts[0].sees_type("t.echo").await;
    let mut wanted = spec("t.echo", None);
    wanted.parent = client.me();
    let placed = create(&client, wanted).await.unwrap();
    assert_eq!(placed.host, "h2");
    let place = place_of(&placed);
    client.send(&client.direct(Kind::Ask, place, 100));
    assert_eq!(client.back(100).await.header.kind, Kind::Reply);

    far.set_behavior(Behavior::Hangs);
    client.send(&client.direct(Kind::Ask, place, 101));
    far.got(1).await;
    far.die().await;
    assert_eq!(client.reason(101).await, (Reason::WorkerLost, true));
    client.told("the child's end", |message| matches!(message, FromAgent::ChildExited { .. })).await;
    client.told("the loss", |message| matches!(message, FromAgent::Lost { node, .. } if *node == place.node)).await;
    client.send(&client.direct(Kind::Ask, place, 102));
    assert_eq!(client.reason(102).await, (Reason::WorkerLost, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_resolves_to_one_actor_on_every_host() {
    let hosts = hosts(3).await;
    let mut workers = Vec::new();
    for host in &hosts {
        workers.push(Process::worker(&host.agent, &[("t.named", Policy::default())]).await);
    }
    for host in &hosts {
        host.sees_hosts_with_type("t.named", 3).await;
    }
    let mut clients = Vec::new();
    for host in &hosts {
        clients.push(Process::client(&host.agent).await);
    }
    let requests: Vec<_> = (0..60)
        .map(|number| {
            let client = &clients[number % 3];
            let request = client.number();
            client.say(&ToAgent::Create { request, spec: spec("t.named", Some("n")) });
            (client, request)
        })
        .collect();
    let mut created = 0;
    let mut places = Vec::new();
    for (client, request) in requests {
        match client.answer(request).await {
            FromAgent::Created { result: Ok(placed), .. } => {
                created += u32::from(placed.created);
                places.push(place_of(&placed));
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(created, 1);
    places.dedup();
    assert_eq!(places.len(), 1);
    for client in &clients {
        client.send(&client.named(Kind::Ask, "n", true, 1000));
        assert_eq!(client.back(1000).await.header.kind, Kind::Reply);
    }
    assert_eq!(workers.iter().map(Process::starts).sum::<usize>(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn senders_reach_the_new_instance_of_a_dormant_name() {
    let hosts = hosts(2).await;
    let dormant = Policy { on_stop: OnStop::Dormant, ..Policy::default() };
    let far = Process::worker(&hosts[1].agent, &[("t.dormant", dormant)]).await;
    let client = Process::client(&hosts[0].agent).await;
    hosts[0].sees_type("t.dormant").await;
    client.send(&client.named(Kind::Ask, "t.dormant/k", true, 1));
    assert_eq!(client.back(1).await.header.kind, Kind::Reply);
    let serial = far.start(0).await.serial;
    far.stop(serial);
    far.ended(serial, ExitCause::Stopped);
    hosts[1].sees_name_in_state("t.dormant/k", NameState::Dormant).await;
    client.send(&client.named(Kind::Ask, "t.dormant/k", false, 2));
    assert_eq!(client.back(2).await.header.kind, Kind::Reply);
    assert!(far.start(1).await.epoch > far.start(0).await.epoch);
}

#[tokio::test(flavor = "multi_thread")]
async fn names_of_a_lost_host_restart_elsewhere() {
    let hosts = hosts(3).await;
    let near = Process::worker(&hosts[0].agent, &[("t.named", Policy::default())]).await;
    let far = Process::worker(&hosts[2].agent, &[("t.named", Policy::default())]).await;
    let client = Process::client(&hosts[1].agent).await;
    hosts[1].sees_hosts_with_type("t.named", 2).await;
    let mut wanted = spec("t.named", Some("n"));
    wanted.near = Some(far.me());
    let placed = create(&client, wanted).await.unwrap();
    assert_eq!(placed.host, "h3");
    let epoch = far.start(0).await.epoch;
    client.send(&client.named(Kind::Ask, "n", false, 1));
    assert_eq!(client.back(1).await.header.kind, Kind::Reply);
    hosts[2].fall_silent().await;
    let again = near.start(0).await;
    assert!(again.epoch > epoch);
    let mut correlation = 10;
    loop {
        correlation += 1;
        client.send(&client.named(Kind::Ask, "n", false, correlation));
        if client.back(correlation).await.header.kind == Kind::Reply {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_troupe_spreads_and_is_used_from_other_hosts() {
    let hosts = hosts(2).await;
    let policy = Policy { troupe: Some(Troupe { max: 4, idle: 1 }), ..Policy::default() };
    let far = Process::worker(&hosts[1].agent, &[("t.troupe", policy.clone())]).await;
    let one = Process::client(&hosts[0].agent).await;
    let two = Process::client(&hosts[1].agent).await;
    hosts[0].sees_type("t.troupe").await;
    let mut wanted = spec("t.troupe", None);
    wanted.policy = Some(policy);
    let placed = create(&one, wanted).await.unwrap();
    let Address::Troupe(troupe) = placed.address else { panic!("{placed:?}") };
    far.set_behavior(Behavior::Hangs);
    for (number, client) in (0..12).map(|number| (number, if number % 2 == 0 { &one } else { &two })) {
        let frame = client.direct(Kind::Ask, troupe, number + 1);
        let mut header = frame.header;
        header.flags |= flags::TROUPE;
        client.send(&frame.with_header(header));
        far.got(number as usize).await;
    }
    until("four members", || (far.starts() == 4).then_some(())).await;
}

/// The troupe has no member on the sender's host or on the keeper's host.
#[tokio::test(flavor = "multi_thread")]
async fn a_named_troupe_is_used_and_stopped_from_everywhere() {
    let hosts = hosts(3).await;
    let policy = Policy { troupe: Some(Troupe { max: 2, idle: 2 }), ..Policy::default() };
    let near = Process::worker(&hosts[0].agent, &[("t.troupe", policy.clone())]).await;
    let far = Process::worker(&hosts[2].agent, &[("t.troupe", policy.clone())]).await;
    let mut clients = Vec::new();
    for host in &hosts {
        clients.push(Process::client(&host.agent).await);
        host.sees_hosts_with_type("t.troupe", 2).await;
    }
    let mut wanted = spec("t.troupe", Some("all"));
    wanted.policy = Some(policy);
    wanted.near = Some(near.me());
    let placed = create(&clients[1], wanted).await.unwrap();
    assert_eq!(placed.host, "h1");
    near.die().await;
    let mut got: usize = 0;
    for client in &clients {
        client.send(&client.named(Kind::Ask, "all", false, 1));
        assert_eq!(client.back(1).await.header.kind, Kind::Reply);
        let tell = client.named(Kind::Tell, "all", false, 0);
        client.send(&tell.with_header(Header { flow: 5, ..tell.header }));
        got += 2;
        far.got(got - 1).await;
    }
    far.set_behavior(Behavior::Hangs);
    for (number, client) in clients.iter().enumerate() {
        client.send(&client.named(Kind::Ask, "all", false, 2));
        far.got(got + number).await;
    }
    until("two members", || (far.starts() == 2).then_some(())).await;
    clients[1].say(&ToAgent::End { target: Address::named("all", false), kill: false, sender: Direct::NONE, flow: 0 });
    until("both to be told to stop", || was_asked_to_stop(&far, 0).and(was_asked_to_stop(&far, 1))).await;
}

/// Returns `Some` if the actor with this start index was asked to stop.
fn was_asked_to_stop(worker: &Process, number: usize) -> Option<()> {
    let serial = worker.started(number);
    worker.all_got().iter().any(|got| got.by == serial && got.frame.header.kind == Kind::Signal).then_some(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_a_troupe_stop_once_its_keepers_host_is_gone() {
    let hosts = hosts(3).await;
    let policy = Policy { troupe: Some(Troupe { max: 2, idle: 2 }), ..Policy::default() };
    let far = Process::worker(&hosts[2].agent, &[("t.troupe", policy.clone())]).await;
    let client = Process::client(&hosts[0].agent).await;
    hosts[0].sees_type("t.troupe").await;
    create(&client, Spec { policy: Some(policy), ..spec("t.troupe", None) }).await.unwrap();
    // The member's address is known before its worker receives the start request.
    far.start(1).await;
    assert_eq!(far.starts(), 2, "those that stay when idle are there from the beginning");
    let keeper = client.me().node;
    hosts[0].fall_silent().await;
    // There may be no leader for a moment.
    let deadline = Instant::now() + PATIENCE;
    while let Err(why) = hosts[1].agent.convention().evict(keeper).await {
        assert!(Instant::now() < deadline, "{why}");
    }
    until("the member to be told to stop", || was_asked_to_stop(&far, 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_host_is_unreachable_and_is_gone_after_eviction() {
    let (first, dir) = agent("h1").await;
    let first = Host::new(first, dir);
    let convention = first.agent.convention();
    let token = convention.create_token(Role::Member, Duration::from_secs(600), None).await.unwrap();
    let second = join(&first, "h2", &token).await;
    assert!(second.agent.ready().await);
    let node = second.agent.convention().me();
    let client = Process::client(&first.agent).await;
    client.say(&ToAgent::WatchHosts);
    let is = |message: &FromAgent, unreachable: bool| match message {
        FromAgent::Host(host) => host.node == node && host.unreachable == unreachable,
        _ => false,
    };
    client.told("the other host", |message| is(message, false)).await;
    second.fall_silent().await;
    client.told("that it is unreachable", |message| is(message, true)).await;
    convention.evict(node).await.unwrap();
    client.told("that it is gone", |message| *message == FromAgent::HostGone { node }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_creation_explains_why_no_host_is_suitable() {
    let hosts = hosts(2).await;
    let _far = Process::worker(&hosts[1].agent, &[("t.echo", Policy::default())]).await;
    let client = Process::client(&hosts[0].agent).await;
    hosts[0].sees_type("t.echo").await;
    let refused = create(&client, on("h1", spec("t.echo", None))).await.unwrap_err();
    assert_eq!(refused.reason, Reason::NoHost);
    let mut wanted = spec("t.echo", None);
    wanted.policy = Some(Policy { requires: "gpu >= 1".into(), ..Policy::default() });
    let refused = create(&client, wanted).await.unwrap_err();
    assert!(refused.reason == Reason::NoHost && refused.text.contains("gpu"), "{refused}");
}

/// The router is blocked, as a stalled disk, memory pressure or an unread log could cause, so the host's names are
/// unreachable.
#[tokio::test(flavor = "multi_thread")]
async fn names_leave_a_host_that_forwards_nothing() {
    let hosts = hosts(3).await;
    let types = [("t.named", Policy::default())];
    let mut workers = vec![Process::worker(&hosts[2].agent, &types).await];
    hosts[0].sees_hosts_with_type("t.named", 1).await;
    let client = Process::client(&hosts[0].agent).await;
    let name = "n";
    let held = place_of(&create(&client, spec("t.named", Some(name))).await.unwrap());
    // These workers cannot pause. If they had names, a late renewal of their hosts' leases would end them permanently.
    for host in &hosts[..2] {
        workers.push(Process::worker(&host.agent, &types).await);
    }
    hosts[0].sees_hosts_with_type("t.named", 3).await;
    let router = hosts[2].agent.connect().runtime().expect("a link inside the process").clone();
    let (goes_on, stands_still) = std::sync::mpsc::channel::<()>();
    // `recv` fails once the sender is dropped.
    router.spawn(async move { _ = stands_still.recv() });
    let begun = Instant::now();
    until("the name to live elsewhere", || {
        let holder = hosts[0].agent.convention().directory(|all| all.name(name).and_then(|record| record.holder));
        holder.is_some_and(|holder| holder.node != held.node).then_some(())
    })
    .await;
    assert!(begun.elapsed() < Duration::from_secs(15), "{:?}", begun.elapsed());
    drop(goes_on);
    client.send(&client.named(Kind::Ask, name, false, 7));
    let answer = client.back(7).await;
    assert_eq!(answer.header.kind, Kind::Reply, "{:?}", answer.reason());
}
