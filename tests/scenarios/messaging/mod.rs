//! Watches, topics, streams and remote clients on real hosts.

mod chat;
mod fan_out;
mod remote;

use crate::harness::{
    Agent, Convention, PATIENCE, executable, free_address, http, http_client::Request, http_with, wait_for,
};
use odeon::{ActorRef, ExitCause, System};
use probe::{
    Abort, Counter, Crasher, Get,
    live::{Numbers, OpenStreams, Shard, Speak, Speaker, TOPIC, WhichHost, Word},
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader},
    time::Duration,
};
use tokio::{runtime::Runtime, time::timeout};

/// Hosts with the worker `probe live`, and a runtime for their clients.
struct Cluster {
    convention: Convention,
    /// The HTTP address of the first host.
    http: String,
    runtime: Runtime,
}

impl Cluster {
    fn start(hosts: u8) -> Self {
        let worker = format!("{} live", executable("probe").display());
        let http = free_address("127.0.0.1");
        let mut convention = Convention::one(&["--worker", &worker, "--http", &http]);
        let token = convention.token("voter");
        (1..hosts).for_each(|_| _ = convention.spawn(&token, &["--worker", &worker]));
        convention.agents.iter_mut().for_each(Agent::ready);
        Self { convention, http, runtime: Runtime::new().unwrap() }
    }

    #[track_caller]
    fn run<F: IntoFuture>(&self, future: F) -> F::Output {
        self.runtime.block_on(async { timeout(2 * PATIENCE, future).await }).expect("the future completes in time")
    }

    fn client(&self, host: usize) -> System {
        self.run(System::connect_to(&self.convention.agents[host].data.join("agent.sock"))).unwrap()
    }

    fn create<A: odeon::Actor<Args = ()>>(&self, system: &System, host: &str) -> ActorRef<A> {
        self.run(system.create(()).on(host).wait_for_host(PATIENCE)).unwrap()
    }
}

#[test]
fn a_watch_reports_what_happened_on_another_host() {
    let mut cluster = Cluster::start(3);
    let system = cluster.client(0);
    let other = cluster.client(2);
    let stopped = cluster.create::<Counter>(&system, "h2");
    let watch = system.watch(&stopped);
    stopped.stop();
    assert_eq!(cluster.run(watch).cause, ExitCause::Stopped);

    let named = system.named::<Counter>("moving");
    let watch = system.watch(&named);
    let next = if cluster.run(named.ask(Get)).unwrap().host == "h2" { "h3" } else { "h2" };
    cluster.convention.agents[0].json(&["move", "probe.counter/moving", next]);
    assert_eq!(cluster.run(watch).cause, ExitCause::Moved);

    let crasher = cluster.create::<Crasher>(&system, "h2");
    let watch = system.watch(&crasher);
    cluster.run(crasher.tell(Abort)).unwrap();
    assert_eq!(cluster.run(watch).cause, ExitCause::ProcessLost);

    let (recipient, mut inbox) = other.inbox::<Word>().unwrap();
    let mut watch = system.watch(&recipient);
    let word = Word { number: 7, micros: 0, text: String::new() };
    cluster.run(system.recipient::<Word>(recipient.address()).ask(word)).unwrap();
    assert_eq!(cluster.run(inbox.next()).unwrap().number, 7);
    cluster.convention.agents[2].kill();
    assert!(cluster.run(inbox.next()).is_none(), "an inbox ends with its connection");
    wait_for("the host to be unreachable", || (!watch.is_reachable()).then_some(()));
    assert!(cluster.run(async { timeout(Default::default(), &mut watch).await }).is_err(), "unreachable is not dead");
    cluster.convention.restart(2, &[]);
    assert_eq!(cluster.run(watch).cause, ExitCause::HostLost);
}

#[test]
fn an_inbox_that_is_created_without_an_agent_ends_at_the_reconnection() {
    let mut cluster = Cluster::start(1);
    let system = cluster.client(0);
    let (_, mut before) = system.inbox::<Word>().unwrap();
    cluster.convention.agents[0].kill();
    assert!(cluster.run(before.next()).is_none());
    let (_, mut during) = system.inbox::<Word>().unwrap();
    cluster.convention.restart(0, &[]);
    assert!(cluster.run(during.next()).is_none());

    let (recipient, mut after) = system.inbox::<Word>().unwrap();
    let other = cluster.client(0);
    let word = Word { number: 7, micros: 0, text: String::new() };
    cluster.run(other.recipient::<Word>(recipient.address()).ask(word)).unwrap();
    assert_eq!(cluster.run(after.next()).unwrap().number, 7);
}

#[test]
fn a_topic_reaches_programs_the_command_line_and_browsers_on_other_hosts() {
    let cluster = Cluster::start(2);
    let system = cluster.client(0);
    let agents = &cluster.convention.agents;
    let mut words = cluster.run(system.topic::<Word>(TOPIC).subscribe()).unwrap();
    let line = format!("GET /v1/topics/{TOPIC} HTTP/1.0");
    let stream = Request { line: &line, timeout: Some(PATIENCE), ..Request::default() }.open(&cluster.http).unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.any(|line| line == ": subscribed"));
    let speaker = cluster.create::<Speaker>(&system, "h2");
    let speak = |count| cluster.run(speaker.ask(Speak { count, per_second: 5000, bytes: 1 })).unwrap();
    speak(300);
    let mut events = lines.filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
    for number in 0..300 {
        assert_eq!(cluster.run(words.next()).unwrap().unwrap().number, number);
        assert_eq!(events.next().unwrap()["number"], number);
    }
    let (_command, printed) = agents[0].follow(&["subscribe", TOPIC]);
    let line = wait_for("the command to print a message", || {
        speak(1);
        printed.try_recv().ok()
    });
    assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["text"], "x");
    assert_eq!(http(&cluster.http, "GET /v1/topics/a%0Ab", "").0, 422);
}

#[test]
fn a_stream_crosses_hosts_and_is_cancelled_by_its_consumer() {
    let cluster = Cluster::start(2);
    let system = cluster.client(0);
    let agent = &cluster.convention.agents[0];
    let speaker = cluster.create::<Speaker>(&system, "h2");
    let open_streams = |count| {
        wait_for("the streams to end", || (cluster.run(speaker.ask(OpenStreams)).unwrap() == count).then_some(()))
    };
    let mut numbers = cluster.run(speaker.ask(Numbers(u64::MAX, false))).unwrap();
    (0..20_000).for_each(|number| assert_eq!(cluster.run(numbers.next()).unwrap().unwrap(), number));
    open_streams(1);
    drop(numbers);
    open_streams(0);

    let target = speaker.address().to_string();
    let asked = |fields| agent.odeon(&["ask", &target, "Numbers", fields]);
    let complete = asked("[3, false]");
    let failed = asked("[2, true]");
    assert_eq!((complete.code, &*complete.out, failed.code, &*failed.out), (0, "0\n1\n2\n", 1, "0\n1\n"), "{failed:?}");
    assert!(failed.err.contains("failed on request"), "{failed:?}");
    for (fields, end) in [("[2, false]", "event: end\ndata: {}"), ("[2, true]", "event: error")] {
        let (status, head, body) = http_with(&cluster.http, &format!("POST /v1/ask/{target}/Numbers"), "", fields);
        assert!(status == 200 && head.contains("text/event-stream"), "{head}");
        assert!(body.contains("data: 0\n") && body.contains("data: 1\n") && body.contains(end), "{body}");
    }

    let mut numbers = cluster.run(speaker.ask(Numbers(u64::MAX, false))).unwrap();
    cluster.run(cluster.create::<Crasher>(&system, "h2").tell(Abort)).unwrap();
    let ends_with_error = async { while numbers.next().await.expect("a lost stream does not end silently").is_ok() {} };
    cluster.run(ends_with_error);
}

#[test]
fn an_actor_that_is_about_to_move_does_not_stall_for_new_streams() {
    let cluster = Cluster::start(2);
    let system = cluster.client(0);
    let agent = &cluster.convention.agents[0];
    let speaker = system.named::<Speaker>("moving");
    let mut streams = vec![cluster.run(speaker.ask(Numbers(u64::MAX, false))).unwrap()];
    let next = if agent.json(&["names"])[0]["host"] == "h1" { "h2" } else { "h1" };
    let mut exit = system.watch(&speaker);
    let _command = agent.follow(&["move", "probe.speaker/moving", next]);
    // An actor that waited for the new streams would not reply for five seconds.
    while cluster.run(async { timeout(PATIENCE / 100, &mut exit).await }).is_err() {
        streams.push(cluster.run(speaker.ask(Numbers(u64::MAX, false)).timeout(Duration::from_secs(3))).unwrap());
    }
    let error = cluster.run(async {
        loop {
            if let Err(error) = streams[0].next().await.unwrap() {
                break error;
            }
        }
    });
    assert!(matches!(error, odeon::Error::ActorStopped { .. }), "{error}");
}

#[test]
fn all_hosts_route_a_key_to_the_same_member_also_after_a_host_has_failed() {
    let mut cluster = Cluster::start(3);
    let systems = [cluster.client(0), cluster.client(1)];
    systems.iter().for_each(|system| {
        ["h1", "h2", "h3"].into_iter().for_each(|host| drop(cluster.create::<Counter>(system, host)))
    });
    let members = systems.each_ref().map(|system| system.members(&system.named::<Shard>("shards")));
    let routes = |cluster: &Cluster| {
        let of = |members: &odeon::Members<Shard>| {
            let route =
                |key| cluster.run(async { members.by_key(key).await.map(|member| member.address().to_string()) }).ok();
            (0..100).map(route).collect::<Option<Vec<_>>>()
        };
        let one = of(&members[0])?;
        let other = of(&members[1])?;
        let hosts = cluster.run(members[0].ask_all(WhichHost)).ok()?.into_iter().collect::<Result<Vec<_>, _>>().ok()?;
        (one == other && BTreeSet::from_iter(&one).len() == hosts.len()).then_some(hosts)
    };
    let hosts = wait_for("six members", || routes(&cluster).filter(|hosts| hosts.len() == 6));
    assert!(BTreeSet::from_iter(&hosts).len() > 1, "the members are spread: {hosts:?}");
    cluster.convention.agents[2].kill();
    wait_for("the members of the other hosts", || routes(&cluster).filter(|hosts| !hosts.contains(&"h3".to_owned())));
}
