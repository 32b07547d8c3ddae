//! One actor with very many reminders, tasks and idempotency keys. `docs/benchmarks.md` has the figures.

use super::*;
use crate::{
    harness::wait_within,
    storage::{load::runtime, until_replicated},
};
use odeon::client::Admin;
use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::task::JoinSet;

const HALL: &str = "probe.hall/a";
/// It has no reminders, tasks or keys.
const EMPTY_HALL: &str = "probe.hall/b";
const PER_MESSAGE: u64 = 20_000;
const ASCENDING_KEYS: u64 = 950_000;
const IN_FLIGHT: u64 = 256;
const TIMEOUT: Duration = Duration::from_secs(30);

struct Sizes {
    work: u64,
    keys: Range<u64>,
    /// How long the work waits before it begins.
    seconds: u64,
    /// How many changes are measured beside the waiting work, and beside the keys.
    changes: u64,
}

/// The first keys ascend, because those are stored several times as fast. The later ones are scattered among them, as random UUIDs are.
fn key(number: u64) -> String {
    let step = if number < ASCENDING_KEYS { u64::MAX / ASCENDING_KEYS } else { 0x9e37_79b9_7f4a_7c15 };
    format!("{:016x}", number.wrapping_mul(step))
}

async fn connect(agent: &Agent) -> Arc<Admin> {
    Arc::new(Admin::connect(&agent.data.join("agent.sock")).await.expect("the agent runs"))
}

/// Pays once with each key, and returns the sum of the replies.
fn pay_with_keys(agent: &Agent, numbers: Range<u64>) -> u64 {
    runtime().block_on(async {
        let admin = connect(agent).await;
        let mut clients = JoinSet::new();
        for client in 0..IN_FLIGHT {
            let admin = admin.clone();
            let own = numbers.clone().skip(client as usize).step_by(IN_FLIGHT as usize);
            clients.spawn(async move {
                let hall = HALL.parse().expect("a name");
                let mut sum = 0;
                for key in own.map(key) {
                    let reply = admin.ask_json_with_key(&hall, &key, "Pay", "null", TIMEOUT).await;
                    sum += reply.expect("a reply").parse::<u64>().expect("a number");
                }
                sum
            });
        }
        clients.join_all().await.into_iter().sum()
    })
}

fn move_to_first_host(convention: &Convention, name: &str) {
    let h1 = &convention.agents[0];
    read(h1, name, "Counts");
    wait_for("the move", || (h1.odeon(&["move", name, "h1"]).code == 0).then_some(()));
    read(h1, name, "Counts");
}

/// Returns all bytes that an agent has written. They include the zeros of each new log file, so only a long average is useful.
fn written_bytes(agent: &Agent) -> u64 {
    let io = std::fs::read_to_string(format!("/proc/{}/io", agent.pid())).expect("Linux");
    io.lines().find_map(|line| line.strip_prefix("wchar: ")?.parse().ok()).expect("a count")
}

/// Returns the median latency of a change, and the bytes that a replica writes for each. Keys begin with this number.
fn measure(convention: &Convention, name: &str, first_key: Option<u64>, changes: u64) -> (Duration, u64) {
    let [h1, _, h3] = &convention.agents[..] else { panic!("three hosts") };
    move_to_first_host(convention, name);
    let before = written_bytes(h3);
    let mut latencies = Vec::new();
    runtime().block_on(async {
        let admin = connect(h1).await;
        let hall = name.parse().expect("a name");
        for number in 0..changes {
            let began = Instant::now();
            let reply = match first_key {
                Some(first) => admin.ask_json_with_key(&hall, &key(first + number), "Pay", "null", TIMEOUT).await,
                None => admin.ask_json(&hall, "Pay", "null", TIMEOUT).await,
            };
            reply.expect("a reply");
            latencies.push(began.elapsed());
        }
    });
    latencies.sort_unstable();
    (latencies[latencies.len() / 2], (written_bytes(h3) - before) / changes)
}

fn compare(convention: &Convention, beside: &str, first_key: Option<u64>, changes: u64) {
    if changes == 0 {
        return;
    }
    let (usual, usual_bytes) = measure(convention, EMPTY_HALL, None, changes);
    let (latency, bytes) = measure(convention, HALL, first_key, changes);
    println!("a change beside {beside}: p50 {latency:.2?} and {bytes} bytes, instead of {usual:.2?} and {usual_bytes}");
    assert!(bytes <= usual_bytes + if first_key.is_some() { 60_000 } else { 10_000 });
}

/// Kills the workers or the agent of the first host.
fn crash_first_host(convention: &mut Convention, round: usize) {
    crash(&mut convention.agents[0], round, &[]);
    let began = Instant::now();
    read(&convention.agents[1], HALL, "Counts");
    println!("the actor replied {:.2?} after a kill", began.elapsed());
}

fn everything_happens_once(Sizes { work: count, keys, seconds, changes }: Sizes) {
    let mut convention = Convention::start(3, &[]);
    convention.agents[0].json(&["deploy", "hall", text(&executable("probe")), "--", "hall"]);
    convention.agents[0].ask(EMPTY_HALL, "Pay", "");
    until_replicated(&convention.agents[0], 3);
    for (round, work) in ["reminders", "tasks"].into_iter().enumerate() {
        let numbers = round as u64 * count..(round as u64 + 1) * count;
        move_to_first_host(&convention, HALL);
        let at = unix_millis() / 1000 + seconds;
        for first in numbers.clone().step_by(PER_MESSAGE as usize) {
            let begin = json!({ "work": work, "first": first, "count": PER_MESSAGE.min(count), "at": at });
            convention.agents[0].ask(HALL, "Begin", &begin.to_string());
        }
        compare(&convention, &format!("{count} {work}"), None, changes);
        let counts = |convention: &Convention| read(&convention.agents[1], HALL, "Counts");
        let patience = Duration::from_secs(seconds + 120);
        wait_within(patience, "the first ones", || {
            (counts(&convention)["finished"].as_u64()? > numbers.start).then_some(())
        });
        let began = Instant::now();
        crash_first_host(&mut convention, 2 * round);
        let all = wait_within(patience, "all", || {
            Some(counts(&convention)).filter(|all| all["finished"].as_u64() >= Some(numbers.end))
        });
        println!("the {work} finished after {:.2?}", began.elapsed());
        assert!(all["finished"] == numbers.end && all["sum"] == (0..numbers.end).sum::<u64>(), "{all}");
    }

    move_to_first_host(&convention, HALL);
    let mut replies = 0;
    for (order, part) in [("ascending", keys.start..ASCENDING_KEYS), ("scattered", ASCENDING_KEYS..keys.end)] {
        let began = Instant::now();
        replies += pay_with_keys(&convention.agents[0], part.clone());
        println!("{} {order} keys took {:.2?}", part.count(), began.elapsed());
    }
    let count = keys.end - keys.start;
    compare(&convention, &format!("{count} keys"), None, changes);
    compare(&convention, &format!("{count} keys, with a new key"), Some(keys.end), changes);
    crash_first_host(&mut convention, 0);
    let began = Instant::now();
    assert_eq!(pay_with_keys(&convention.agents[1], keys), replies);
    println!("their repeats took {:.2?}", began.elapsed());
    assert_eq!(read(&convention.agents[1], HALL, "Counts")["payments"], count + 4 * changes);
}

#[test]
fn thousands_of_reminders_tasks_and_keys_of_one_actor_take_effect_once_through_kills() {
    everything_happens_once(Sizes {
        work: 3000,
        keys: ASCENDING_KEYS - 1000..ASCENDING_KEYS + 2000,
        seconds: 2,
        changes: 0,
    });
}

#[test]
#[ignore = "long: .ci/long workflows"]
fn a_hundred_thousand_reminders_and_tasks_and_a_million_keys_take_effect_once_through_kills() {
    everything_happens_once(Sizes { work: 100_000, keys: 0..1_000_000, seconds: 15, changes: 2000 });
}
