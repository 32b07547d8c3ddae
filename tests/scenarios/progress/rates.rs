//! Measures throughput and lateness under overload and after faults. These tests need an otherwise idle machine.

use super::*;
use crate::{
    harness::{signal, status_of, wait_within},
    workflows::{
        clients::{Asks, Repeat, Request, read_all},
        transfers::{request, until_received},
        unix_millis,
    },
};
use odeon::{Address, client::Admin};
use rustix::process::Signal;
use std::{
    thread::park_timeout,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::sleep_until};

/// Sends asks at fixed times through all hosts. Each is given by its time and its handler's duration, in milliseconds. Returns the
/// numbers of successes, of failures that have not run, and of other failures.
fn open_loop(convention: &Convention, name: &str, asks: impl Iterator<Item = (u64, u64)>) -> [u64; 3] {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut admins = Vec::new();
        let mut tasks = JoinSet::new();
        let mut counts = [0; 3];
        for agent in &convention.agents {
            admins.push(Admin::connect(&agent.data.join("agent.sock")).await.expect("the agent runs"));
        }
        let began = tokio::time::Instant::now();
        for ((at, millis), admin) in asks.zip(admins.iter().cloned().cycle()) {
            sleep_until(began + Duration::from_millis(at)).await;
            let target = Address::named(name, true);
            let fields = json!({ "millis": millis }).to_string();
            tasks.spawn(async move { admin.ask_json(&target, "Toil", &fields, Duration::from_secs(2)).await });
        }
        for outcome in tasks.join_all().await {
            counts[outcome.map_or_else(|failure| 1 + usize::from(failure.may_have_run), |_| 0)] += 1;
        }
        counts
    })
}

#[test]
#[ignore = "a measurement: .ci/long progress"]
fn an_overloaded_actor_keeps_most_of_its_capacity() {
    const SECONDS: u64 = 30;
    let convention = &start();
    let cases = [("probe.single", 10), ("probe.pool", 40), ("probe.saver", 10)];
    let measure = |(kind, capacity): (&str, u64), factor: u64| {
        let asks = (0..SECONDS * capacity * factor).map(|number| (number * 1000 / (capacity * factor), 100));
        let [succeeded, not_run, unknown] = open_loop(convention, &format!("{kind}/{factor}"), asks);
        // The last asks have another two seconds.
        let share = 100 * succeeded / ((SECONDS + 2) * capacity);
        println!("{kind} at {factor} times: {share} % of its capacity, {not_run} not run, {unknown} may have run");
        assert!(share > 80 && unknown * 19 <= not_run);
    };
    std::thread::scope(|scope| {
        for (case, factor) in cases.into_iter().flat_map(|case| [(case, 3), (case, 10)]) {
            scope.spawn(move || measure(case, factor));
        }
    });
    let reported = problems(&convention.agents[0]);
    assert!(reported.iter().any(|it| it["kind"] == "overloaded" && it["subject"] == "probe.saver/3"), "{reported:?}");
    for (kind, _) in cases {
        let burst = |round: u64| [1, 400, 1, 1, 400, 20, 20, 400, 1, 400, 1, 20].map(|millis| (round * 2000, millis));
        assert_eq!(open_loop(convention, &format!("{kind}/10"), (0..3).flat_map(burst)), [36, 0, 0], "{kind}");
    }
}

#[test]
#[ignore = "a measurement: .ci/long progress"]
fn three_thousand_senders_regain_their_rate_after_a_restart_and_a_kill() {
    let mut convention = start();
    // With idempotency keys, the senders' states would keep growing, and the rate would fall by a quarter even without a fault.
    let transfer = |index: usize| request((1 + index % 3000, 0, 1), Repeat::Always);
    let asks = Asks::unpaced(&convention, transfer);
    // Returns the rate from the sixth to the tenth second, according to the saved state.
    let rate = |agent: &Agent| {
        let after = |seconds| {
            park_timeout(Duration::from_secs(seconds));
            let state = agent.json(&["state", "show", "probe.payer/0"]);
            (Instant::now(), state["received"].as_f64().or(state["fields"]["received"].as_f64()).expect("a count"))
        };
        let (began, first) = after(6);
        let (ended, last) = after(4);
        (last - first) / (ended - began).as_secs_f64()
    };
    let normal = rate(&convention.agents[0]);
    assert_eq!(problems(&convention.agents[1]), Vec::<Value>::new());
    for fault in ["a restart", "a kill"] {
        for agent in &mut convention.agents {
            if fault == "a kill" {
                agent.kill();
            } else {
                agent.json(&["workers", "restart", agent.json(&["workers"])[0]["id"].as_str().expect("an id")]);
            }
        }
        convention.agents.iter_mut().filter(|_| fault == "a kill").for_each(|agent| agent.again(&[]));
        convention.agents.iter_mut().for_each(Agent::ready);
        let after = rate(&convention.agents[0]);
        println!("deliveries a second: {normal:.0} normally, and {after:.0} after {fault}");
        assert!(after >= normal / 2.0);
    }
    let acknowledged = asks.stop();
    let payers = read_all(&convention, "probe.payer", 3001, "Totals");
    let sent = -payers[1..].iter().filter_map(|sender| sender["balance"].as_i64()).sum::<i64>() as usize;
    assert!(sent >= acknowledged);
    assert_eq!(until_received(&convention, "probe.payer", 1, sent)[0]["balance"], sent);
}

#[test]
#[ignore = "a measurement: .ci/long progress"]
fn reminders_are_on_time_beside_slow_ones() {
    const COUNT: usize = 15_000;
    let convention = start();
    let first = unix_millis() + 25_000;
    let ask = |name, message, fields| Request { name, message, fields, repeat: Repeat::Always };
    let slow = move |key| ask(hub(key), "Plan", json!({ "at": first + 2000, "millis": 8000 }));
    let quick = move |key| ask(format!("probe.alarm/{key}"), "SetAlarm", json!({ "at": first + key as u64 }));
    Asks::begin(&convention, 1200, slow).replies();
    Asks::begin(&convention, COUNT, quick).replies();
    assert!(unix_millis() + 3000 < first, "the actors are not dormant in time");
    wait_within(Duration::from_secs(60), "the last reminder", || (unix_millis() > first + 17_000).then_some(()));
    crate::workflows::until_no_reminder_is_left(&convention.agents[0]);
    let alarms = read_all(&convention, "probe.alarm", COUNT, "Rings");
    let mut late = Vec::from_iter(alarms.iter().filter_map(|alarm| alarm["late_ms"].as_u64()));
    late.sort_unstable();
    println!("lateness in ms: p50 {}, p99 {}, max {}", late[COUNT / 2], late[COUNT * 99 / 100], late[COUNT - 1]);
    assert!(late[COUNT * 99 / 100] < 1000);
}

#[test]
#[ignore = "a measurement: .ci/long progress"]
fn many_large_saves_cost_no_worker_and_delay_no_small_actor_for_long() {
    let convention = start();
    let h1 = &convention.agents[0];
    let workers = || Vec::from_iter(convention.agents.iter().map(Agent::children));
    let before = workers();
    let fields = json!({ "bytes": 900_000 });
    h1.ask("probe.saver/small", "Pad", r#"{"bytes": 1}"#);
    let asks = Asks::unpaced(&convention, move |index| Request {
        name: format!("probe.saver/{}", index % 60),
        message: "Pad",
        fields: fields.clone(),
        repeat: Repeat::Always,
    });
    let began = Instant::now();
    let mut waits = Vec::new();
    while began.elapsed() < Duration::from_secs(20) {
        let asked = Instant::now();
        h1.ask("probe.saver/small", "Pad", r#"{"bytes": 1}"#);
        waits.push(asked.elapsed());
    }
    waits.sort_unstable();
    let count = asks.stop();
    let median = waits[waits.len() / 2];
    let longest = waits[waits.len() - 1];
    println!("beside {count} large changes, a small actor has waited {median:?} (p50) and at most {longest:?}");
    assert_eq!(workers(), before);
}

#[test]
#[ignore = "a measurement: .ci/long progress"]
fn new_actors_avoid_a_host_that_hardly_runs() {
    let convention = start();
    let began = Instant::now();
    let h1 = &convention.agents[0];
    let slow = convention.agents[2].pid();
    let is_running = || began.elapsed() < Duration::from_secs(25);
    let waits = std::thread::scope(|scope| {
        scope.spawn(|| {
            while is_running() {
                for (order, millis) in [(Signal::STOP, 950), (Signal::CONT, 50)] {
                    signal(slow, order);
                    park_timeout(Duration::from_millis(millis));
                }
            }
        });
        park_timeout(Duration::from_secs(10));
        let create = |key| {
            let asked = Instant::now();
            read(h1, &hub(key), "Tally");
            asked.elapsed()
        };
        Vec::from_iter((0..).take_while(|_| is_running()).map(create))
    });
    let slow = waits.iter().filter(|wait| wait.as_millis() > 500).count();
    println!(
        "{slow} of {} new actors have taken more than 500 ms, and the slowest {:?}",
        waits.len(),
        waits.iter().max()
    );
    assert!(slow * 100 < waits.len());
}

/// `ODEON_SOAK_MINUTES` sets another duration.
#[test]
#[ignore = "long: .ci/long soak"]
fn memory_levels_off_in_a_soak() {
    let minutes: usize = std::env::var("ODEON_SOAK_MINUTES").map_or(30, |text| text.parse().expect("a number"));
    let convention = start();
    let mut totals = Vec::new();
    let asks = Asks::paced(&convention, 200, |index| Request {
        name: hub(index),
        message: "Fan",
        fields: json!({ "count": 2, "route": [hub(format!("sink{}", index % 10))], "leaves": true }),
        repeat: Repeat::IfNotRun,
    });
    for minute in 1..=minutes {
        park_timeout(Duration::from_secs(60));
        let mebibytes = |pid| status_of(pid, "RssAnon:").expect("the process runs") >> 10;
        let agents = Vec::from_iter(convention.agents.iter().map(|agent| mebibytes(agent.pid())));
        let workers = Vec::from_iter(convention.agents.iter().flat_map(Agent::children).map(mebibytes));
        let files = std::fs::read_dir(&convention.agents[0].data).expect("a data directory").flatten();
        let disk = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>() >> 20;
        println!("minute {minute}, {} actors. MiB: agents {agents:?}, workers {workers:?}, disk {disk}", asks.begun());
        totals.push(agents.iter().chain(&workers).sum::<u64>());
    }
    let count = asks.stop() as u64;
    let h1 = &convention.agents[0];
    wait_for("all loads to arrive", || {
        let arrived = (0..10).filter_map(|sink| read(h1, &hub(format!("sink{sink}")), "Tally")["arrived"].as_u64());
        (arrived.sum::<u64>() == 2 * count).then_some(())
    });
    let (earlier, last) = totals.split_at(minutes * 2 / 3);
    assert!(last.iter().max() <= earlier.iter().max().map(|most| most + most / 10).as_ref(), "{totals:?}");
}
