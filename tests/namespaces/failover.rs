//! Tests failover under load. A worker, a host or the leader's host is killed with a thousand names on it, while both
//! other hosts ask these names at a steady rate. It measures the time from the kill until the last name's new instance
//! first replies.

use crate::{
    figures, full,
    harness::{Agent, kill, wait_for},
    world::{Asking, World, ask_meanwhile, counted, worker},
};
use serde_json::{Value, json};
use std::{
    env, thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// The maximum number of names on the victim, unless `ODEON_NAMES` is set. Three times as many are started, a third on
/// each host.
const WATCHED: usize = 1000;
/// The number of keys that fit on a command line.
const KEYS_MAX: usize = 8000;
/// The asks per second from each of the two surviving hosts. From half a second after the kill, they wait for the next
/// instance.
const PER_SECOND: f64 = 2500.0;
/// How long a watch takes.
const WATCH: Duration = Duration::from_secs(10);
/// The seconds of messages that are sent before the victim is killed. This exceeds the number of earlier messages that
/// a worker may not have reported yet.
const BEFORE: f64 = 2.0;

/// The process or host that is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Worker,
    Host,
    Leader,
}

impl Victim {
    /// Returns the index of its host among the agents.
    fn host(self) -> usize {
        if self == Self::Leader { 2 } else { 1 }
    }

    /// Returns the time within which its names must reply again.
    fn limit(self) -> Duration {
        Duration::from_secs(if self == Self::Worker { 1 } else { 5 })
    }
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn names_of_a_killed_worker_answer_again_under_load() {
    failover(Victim::Worker);
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn names_of_a_killed_host_answer_again_under_load() {
    failover(Victim::Host);
}

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn names_of_a_killed_leader_answer_again_under_load() {
    failover(Victim::Leader);
}

/// Meanwhile, the names on one surviving host receive asks and tells from the other.
#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_lost_leader_delays_only_new_names() {
    let mut world = World::start();
    let watcher = world.create(world.sender(), "probe.watch", None);
    let names: Vec<String> = (0..WATCHED).map(|number| number.to_string()).collect();
    let known = begin(&world, &watcher, &names, &world.receiver().name);
    let watch = json!({ "keys": known, "per_second": 1000.0, "seconds": 8.0, "timeout_ms": 8000 });
    let relay = world.create(world.sender(), "probe.relay", None);
    let told = world.create(world.receiver(), "probe.sequence", Some("probe.sequence/known"));
    let tell = json!({ "to": told, "count": 8000, "rate": 1000.0 });
    let leader = world.agents[2].pid();
    let load = Load::of(world.sender());
    let (granted, asked, told) = thread::scope(|scope| {
        let asking = ask_meanwhile(scope, world.sender(), (&watcher, "Watch"), watch, WATCH * 3);
        let telling = ask_meanwhile(scope, world.sender(), (&relay, "Send"), tell, WATCH * 3);
        load.wait(2000.0);
        let killed = Instant::now();
        kill(leader);
        let made = world.sender().odeon(&["create", "probe.counter", "--name", "new", "--on", &world.sender().name]);
        assert_eq!(made.code, 0, "{made:?}");
        let granted = killed.elapsed();
        (granted, asking.join().expect("it is answered"), telling.join().expect("it is answered"))
    });
    world.agents[2].kill();
    let slowest = asked["slowest_ms"].as_f64().expect("a time");
    let behind = told["behind"].as_f64().expect("a time");
    figures(&format!(
        "the first new name is granted after {granted:.2?}; known ones answer within {slowest:.0} ms, \
         and their sender is {behind:.3} s late at most"
    ));
    assert_eq!(asked["failed"], json!({}), "{asked}");
    let ends = ["accepted", "returned", "unsettled", "refused"].map(|end| told[end].as_u64());
    assert_eq!(ends, [8000, 0, 0, 0].map(Some), "{told}");
    let unmissed = slowest < 500.0 && behind < 0.5;
    assert!(!full() || granted <= Duration::from_secs(3) && unmissed, "{granted:?}, {slowest} ms, {behind} s");
}

/// Detects when a host's worker has begun to send.
struct Load<'a> {
    agent: &'a Agent,
    before: u64,
}

impl<'a> Load<'a> {
    /// Call this before the sending begins.
    fn of(agent: &'a Agent) -> Self {
        Self { agent, before: counted(agent, "accepted") }
    }

    /// Waits until [`BEFORE`] seconds of messages have been sent at this rate.
    fn wait(&self, per_second: f64) {
        let enough = self.before + (per_second * BEFORE) as u64;
        wait_for("the load", || (counted(self.agent, "accepted") >= enough).then_some(()));
    }
}

fn failover(victim: Victim) {
    let runs = asked_for("ODEON_RUNS").unwrap_or(if full() { 5 } else { 1 });
    let mut took: Vec<Duration> = (0..runs).map(|_| run(victim)).collect();
    took.sort_unstable();
    let half = took[took.len() / 2];
    let worst = took[took.len() - 1];
    figures(&format!("{victim:?} killed, {runs} runs: its last name answers after {half:.2?}, at worst {worst:.2?}"));
    // A single run beside other work is not a meaningful measurement.
    assert!(!full() || worst <= victim.limit(), "{victim:?}: {took:?}, and {:?} is the limit", victim.limit());
}

/// Reads a number from an environment variable.
fn asked_for(variable: &str) -> Option<usize> {
    env::var(variable).ok().and_then(|number| number.parse().ok())
}

fn watched() -> usize {
    asked_for("ODEON_NAMES").unwrap_or(WATCHED)
}

/// Kills the victim once, and returns the time until the last name replied again.
fn run(victim: Victim) -> Duration {
    let mut world = World::start();
    let others: Vec<usize> = (0..3).filter(|host| *host != victim.host()).collect();
    let watchers: Vec<String> =
        others.iter().map(|host| world.create(&world.agents[*host], "probe.watch", None)).collect();
    let keys = names_on(&world, &watchers[0], &world.agents[victim.host()].name);
    let watch = |watcher: usize| {
        let mut keys = keys.clone();
        let first = first_asked(watcher, keys.len());
        keys.rotate_left(first);
        json!({
            "keys": keys, "per_second": PER_SECOND, "seconds": WATCH.as_secs_f64(), "timeout_ms": 8000,
        })
    };
    let process = worker(&world.agents[victim.host()]);
    let loads: Vec<Load<'_>> = others.iter().map(|host| Load::of(&world.agents[*host])).collect();
    let (killed_at, reports) = {
        let agents = &world.agents;
        thread::scope(|scope| {
            let watching: Vec<Asking<'_>> = others
                .iter()
                .zip(&watchers)
                .enumerate()
                .map(|(number, (host, watcher))| {
                    ask_meanwhile(scope, &agents[*host], (watcher, "Watch"), watch(number), WATCH * 3)
                })
                .collect();
            loads.iter().for_each(|load| load.wait(PER_SECOND));
            let at = SystemTime::now();
            kill(if victim == Victim::Worker { process } else { agents[victim.host()].pid() });
            let reports: Vec<Value> = watching.into_iter().map(|watch| watch.join().expect("it is answered")).collect();
            (at, reports)
        })
    };
    if victim != Victim::Worker {
        world.agents[victim.host()].kill();
    }
    last_answer(killed_at, &keys, &reports)
}

/// Returns the index of a watcher's first name. Each watcher starts at a different name, so that a name is asked at
/// even intervals.
const fn first_asked(watcher: usize, names: usize) -> usize {
    watcher * names / 2
}

/// Returns the keys of the names to watch on this host. It starts enough names for each host to have more than that.
fn names_on(world: &World, watcher: &str, host: &str) -> Vec<String> {
    let keys: Vec<String> = (0..watched() * 10 / 3).map(|number| number.to_string()).collect();
    let mut there: Vec<String> = keys.chunks(KEYS_MAX).flat_map(|some| begin(world, watcher, some, host)).collect();
    assert!(there.len() >= watched(), "{} names live on {host}", there.len());
    there.truncate(watched());
    there
}

/// Starts these names by asking them, and returns the keys of those that run on this host.
fn begin(world: &World, watcher: &str, keys: &[String], host: &str) -> Vec<String> {
    let per_second = (keys.len() / 3).max(1000);
    let watch = json!({ "keys": keys, "per_second": per_second, "seconds": 4.0, "timeout_ms": 20_000 });
    let seen = wait_for("the names to live", || {
        let ran = world.sender().odeon(&["ask", watcher, "Watch", &watch.to_string(), "--timeout", "60s"]);
        (ran.code == 0).then(|| ran.json())
    });
    let bearers = seen["bearers"].as_array().expect("a list");
    keys.iter().zip(bearers).filter(|(_, bearer)| bearer["host"] == host).map(|(key, _)| key.clone()).collect()
}

/// Returns the time from the kill until the last of the names first replied to any watcher.
fn last_answer(killed_at: SystemTime, keys: &[String], reports: &[Value]) -> Duration {
    let killed_us = killed_at.duration_since(UNIX_EPOCH).expect("a clock").as_micros() as u64;
    let first = |at: usize| {
        let seen = reports.iter().enumerate().filter_map(|(watcher, report)| {
            let place = (at + keys.len() - first_asked(watcher, keys.len())) % keys.len();
            report["bearers"][place]["since_us"].as_u64()
        });
        seen.filter(|since| *since > killed_us).min()
    };
    for report in reports {
        figures(&format!(
            "{} asks answered, failed {}, slowest {:.0} ms",
            report["answered"],
            report["failed"],
            report["slowest_ms"].as_f64().unwrap_or_default()
        ));
        // Any other error means that a name was unreachable for long although it was running.
        let known = ["unreachable", "host_lost", "worker_lost"];
        let failed = report["failed"].as_object().expect("reasons");
        assert!(failed.keys().all(|why| known.contains(&why.as_str())), "{failed:?}");
    }
    let lasts: Vec<u64> = (0..keys.len())
        .map(|at| first(at).unwrap_or_else(|| panic!("the name {} never answered again", keys[at])))
        .collect();
    Duration::from_micros(lasts.into_iter().max().unwrap_or(killed_us) - killed_us)
}
