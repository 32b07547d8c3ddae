//! The long runs, which also print the figures of docs/benchmarks.md.

use super::{
    clients::{Asks, Repeat, Request, read_all},
    tasks::{ORDER, Payments, orders_pay_once, pay, start_orders, until_no_task_is_left},
    transfers::{request, transfer, until_received},
    *,
};
use crate::{
    harness::{status_of, wait_within},
    postgres::server::Postgres,
};
use std::time::{Duration, Instant};

#[test]
#[ignore = "long: .ci/long workflows"]
fn a_hundred_thousand_transfers_stay_exact() {
    transfers::under_faults(transfers::FULL, &[]);
}

#[test]
#[ignore = "long, and needs Postgres: .ci/long workflows"]
fn a_hundred_thousand_transfers_stay_exact_on_postgres() {
    let server = Postgres::new();
    transfers::under_faults(transfers::FULL, &["--state", &server.url()]);
}

/// Returns the resident memory of each agent and of its workers, in MiB.
fn memory(convention: &Convention) -> Vec<(u64, u64)> {
    let of = |pid| status_of(pid, "RssAnon:").unwrap_or(0) / 1024;
    convention.agents.iter().map(|agent| (of(agent.pid()), agent.children().into_iter().map(of).sum())).collect()
}

/// Creates actors whose reminders become due at this rate from the time `first`, and returns how long that has taken.
fn set_reminders(convention: &Convention, count: usize, first: u64, per_second: u64) -> Duration {
    let began = Instant::now();
    let set = move |key| Request {
        name: format!("probe.alarm/{key}"),
        message: "SetAlarm",
        fields: json!({ "at": first + key as u64 * 1000 / per_second }),
        repeat: Repeat::Always,
    };
    Asks::begin(convention, count, set).replies();
    println!("{count} actors have set their reminders in {:.1?}", began.elapsed());
    began.elapsed()
}

/// Estimates how long this machine needs to set the reminders and restart the hosts, from a tenth of the actors in another cluster.
fn time_to_prepare(count: usize) -> Duration {
    const RESTART: Duration = Duration::from_secs(25);
    let tenth = set_reminders(&start(3, &[]), count / 10, unix_millis() + 3_600_000, 1);
    // Ten times the sample, and half as much again as a margin.
    RESTART + tenth * 15
}

/// Sets reminders that become due at this rate, restarts all hosts before the first is due, and returns the sorted lateness in milliseconds.
fn lateness_after_an_outage(count: usize, per_second: u64) -> Vec<u64> {
    let delay = time_to_prepare(count);
    let mut convention = start(3, &[]);
    let first = unix_millis() + delay.as_millis() as u64;
    set_reminders(&convention, count, first, per_second);
    wait_within(delay, "all actors to be dormant", || {
        let running = |agent: &Agent| agent.json(&["actors", "--type", "probe.alarm", "--limit", "1"]);
        convention.agents.iter().all(|agent| running(agent) == json!([])).then_some(())
    });
    println!("before the outage, MiB of each agent and its worker: {:?}", memory(&convention));
    convention.agents.iter_mut().for_each(Agent::kill);
    convention.agents.iter_mut().for_each(|agent| agent.again(&[]));
    convention.agents.iter_mut().for_each(Agent::ready);
    let spare = first.checked_sub(unix_millis()).expect("the hosts are back before the first reminder is due");
    wait_within(delay, "the first reminder", || (unix_millis() + 500 > first).then_some(()));
    println!("after waiting for {} s: {:?}", spare / 1000, memory(&convention));
    wait_within(Duration::from_secs(count as u64 / 300), "all reminders to fire", || {
        std::thread::park_timeout(Duration::from_secs(2));
        (convention.agents[0].json(&["reminders", "--limit", "1"]) == json!([])).then_some(())
    });
    let alarms = read_all(&convention, "probe.alarm", count, "Rings");
    assert_eq!(alarms.iter().find(|alarm| alarm["rings"] != 1 || alarm["late_ms"] == u64::MAX), None);
    let mut late = Vec::from_iter(alarms.iter().filter_map(|alarm| alarm["late_ms"].as_u64()));
    let worst_by_second = late.chunks(per_second as usize).map(|second| second.iter().copied().max().unwrap_or(0));
    println!("the worst lateness of each second, in ms: {:?}", Vec::from_iter(worst_by_second));
    late.sort_unstable();
    println!(
        "{count} reminders at {per_second}/s each fired once. Lateness in ms: p50 {}, p99 {}, max {}",
        late[count / 2],
        late[count * 99 / 100],
        late[count - 1]
    );
    late
}

#[test]
#[ignore = "long: .ci/long workflows"]
fn a_hundred_thousand_dormant_actors_get_their_reminders_after_an_outage() {
    lateness_after_an_outage(100_000, 1000);
}

/// `ODEON_REMINDERS` sets another count.
#[test]
#[ignore = "long: .ci/long workflows"]
fn reminders_that_are_due_in_the_same_second_all_fire() {
    let count = std::env::var("ODEON_REMINDERS").map_or(50_000, |count| count.parse().expect("a number"));
    lateness_after_an_outage(count, count as u64);
}

#[test]
#[ignore = "long: .ci/long workflows"]
fn an_account_with_200_000_senders_has_a_small_state() {
    const SENDERS: usize = 200_000;
    let convention = start(3, &[]);
    Asks::begin(&convention, SENDERS, |index| request((index + 1, 0, 1), Repeat::WithKey("once".into()))).replies();
    assert_eq!(until_received(&convention, "probe.payer", 1, SENDERS)[0]["balance"], SENDERS);
    let size = wait_within(Duration::from_secs(60), "the receipts to be released", || {
        let states = convention.agents[0].json(&["state", "list"]);
        let account = states.as_array()?.iter().find(|state| state["name"] == "probe.payer/0")?;
        account["bytes"].as_u64().filter(|size| *size < 10 << 10)
    });
    println!("after deliveries from {SENDERS} senders, the state has {size} bytes");
}

/// The size of one round of a measurement.
const ACTORS: usize = 1000;
const COUNT: usize = 100_000;

fn counter_rate(convention: &Convention) -> f64 {
    let raise = |index| Request {
        name: format!("probe.careful/{}", transfer(index, ACTORS).0),
        message: "Raise",
        fields: json!({ "by": 1 }),
        repeat: Repeat::IfNotRun,
    };
    read_all(convention, "probe.careful", ACTORS, "Look");
    let began = Instant::now();
    Asks::begin(convention, COUNT, raise).replies();
    COUNT as f64 / began.elapsed().as_secs_f64()
}

#[test]
#[ignore = "a measurement: .ci/long workflows"]
fn transfers_beside_a_plain_durable_counter() {
    let convention = start(3, &[]);
    let mut deposits = 0;
    for round in 1..=3 {
        let counter = counter_rate(&convention);
        read_all(&convention, "probe.payer", ACTORS, "Totals");
        let began = Instant::now();
        Asks::begin(&convention, COUNT, |index| request(transfer(index, ACTORS), Repeat::IfNotRun)).replies();
        deposits += COUNT;
        until_received(&convention, "probe.payer", ACTORS, deposits);
        let transfers = COUNT as f64 / began.elapsed().as_secs_f64();
        println!("round {round}: counter {counter:.0}/s, transfers {transfers:.0}/s, ratio {:.2}", transfers / counter);
    }
}

#[test]
#[ignore = "long: .ci/long workflows"]
fn ten_thousand_orders_pay_once_with_tasks() {
    orders_pay_once(10_000, 20, &[]);
}

#[test]
#[ignore = "a measurement: .ci/long workflows"]
fn tasks_beside_a_plain_durable_counter() {
    let payments = Payments::start(0, 0);
    let convention = start_orders(3, &payments, &[]);
    for round in 1..=3 {
        let counter = counter_rate(&convention);
        read_all(&convention, ORDER, ACTORS, "Outcomes");
        let began = Instant::now();
        Asks::begin(&convention, COUNT, move |index| pay(transfer(index, ACTORS).0, round * COUNT + index)).replies();
        until_no_task_is_left(&convention.agents[0]);
        let tasks = COUNT as f64 / began.elapsed().as_secs_f64();
        assert_eq!(payments.state().calls, (round * COUNT) as u64);
        println!("round {round}: counter {counter:.0}/s, tasks {tasks:.0}/s, ratio {:.2}", tasks / counter);
    }
}

#[test]
#[ignore = "a measurement: .ci/long workflows"]
fn status_requests_beside_ten_thousand_waiting_tasks() {
    const ORDERS: usize = 10_000;
    let payments = Payments::start(1_000_000, 0);
    let convention = start_orders(3, &payments, &[]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let admin = runtime.block_on(odeon::client::Admin::connect(&convention.agents[0].data.join("agent.sock"))).unwrap();
    let latency = |index: usize| {
        let order = odeon::Address::named(format!("{ORDER}/{}", index % ORDERS), true);
        let began = Instant::now();
        runtime.block_on(admin.ask_json(&order, "Outcomes", "", Duration::from_secs(10))).unwrap();
        began.elapsed()
    };
    let p99 = || {
        read_all(&convention, ORDER, ORDERS, "Outcomes");
        // The first pass fills the caches of names.
        let mut latencies = Vec::from_iter((0..7 * ORDERS).map(latency)).split_off(ORDERS);
        latencies.sort_unstable();
        latencies[latencies.len() * 99 / 100]
    };
    let usual = p99();
    Asks::begin(&convention, ORDERS, |index| pay(index, 0)).replies();
    wait_for("all tasks to wait", || (payments.state().ids.len() == ORDERS).then_some(()));
    println!("p99 of status requests: {usual:.0?} usually, and {:.0?} with {ORDERS} waiting tasks", p99());
    assert_eq!(convention.agents[0].json(&["status"])["problems"], json!([]));
}
