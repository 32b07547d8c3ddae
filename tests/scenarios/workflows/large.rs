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

/// Pays once, and returns the latency.
async fn pay(admin: &Admin, name: &str, key_number: Option<u64>) -> Duration {
    let hall = name.parse().expect("a name");
    let began = Instant::now();
    let reply = match key_number {
        Some(number) => admin.ask_json_with_key(&hall, &key(number), "Pay", "null", TIMEOUT).await,
        None => admin.ask_json(&hall, "Pay", "null", TIMEOUT).await,
    };
    reply.expect("a reply");
    began.elapsed()
}

/// Returns the bytes that a replica writes for each change. Keys begin with this number.
fn bytes_of_a_change(convention: &Convention, name: &str, first_key: Option<u64>, changes: u64) -> u64 {
    let [h1, _, h3] = &convention.agents[..] else { panic!("three hosts") };
    move_to_first_host(convention, name);
    let before = written_bytes(h3);
    runtime().block_on(async {
        let admin = connect(h1).await;
        for number in 0..changes {
            pay(&admin, name, first_key.map(|first| first + number)).await;
        }
    });
    (written_bytes(h3) - before) / changes
}

/// Returns the median latencies of changes of the empty hall and of the large one. They alternate, because the disk's speed varies.
fn latencies(convention: &Convention, first_key: Option<u64>, changes: u64) -> [Duration; 2] {
    let mut latencies = [Vec::new(), Vec::new()];
    runtime().block_on(async {
        let admin = connect(&convention.agents[0]).await;
        for number in 0..changes {
            latencies[0].push(pay(&admin, EMPTY_HALL, None).await);
            latencies[1].push(pay(&admin, HALL, first_key.map(|first| first + number)).await);
        }
    });
    latencies.map(|mut all| *all.select_nth_unstable(changes as usize / 2).1)
}

fn compare(convention: &Convention, beside: &str, first_key: Option<u64>, changes: u64) {
    if changes == 0 {
        return;
    }
    let usual_bytes = bytes_of_a_change(convention, EMPTY_HALL, None, changes);
    let bytes = bytes_of_a_change(convention, HALL, first_key, changes);
    let [usual, latency] = latencies(convention, first_key.map(|first| first + changes), changes);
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
    assert_eq!(read(&convention.agents[1], HALL, "Counts")["payments"], count + 8 * changes);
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
    everything_happens_once(Sizes { work: 100_000, keys: 0..1_000_000, seconds: 25, changes: 2000 });
}
