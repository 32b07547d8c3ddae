//! Measures one table on three hosts while it grows to ten million rows. `docs/benchmarks.md` has the figures.
#![expect(clippy::print_stdout, reason = "the test reports its measurements on stdout")]

use super::*;
use crate::harness::status_of;
use std::{fs, time::Instant};

const COUNTER: &str = "probe.careful/a";
const CHANGES: u64 = 2000;

/// Returns the sorted latencies of asks that are sent one after the other.
fn latencies(agent: &Agent, (name, message): (&str, &str), bodies: impl Iterator<Item = String>) -> Vec<Duration> {
    runtime().block_on(async {
        let admin = Admin::connect(&agent.data.join("agent.sock")).await.expect("the agent runs");
        let (name, mut all) = (name.parse().expect("a name"), Vec::new());
        for body in bodies {
            let began = Instant::now();
            admin.ask_json(&name, message, &body, Duration::from_secs(30)).await.expect("a reply");
            all.push(began.elapsed());
        }
        all.sort_unstable();
        all
    })
}

fn written_bytes(convention: &Convention) -> u64 {
    let of = |agent: &Agent| {
        let report = fs::read_to_string(format!("/proc/{}/io", agent.pid())).ok()?;
        report.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse::<u64>().ok())
    };
    convention.agents.iter().map(|agent| of(agent).expect("the kernel counts writes")).sum()
}

/// Puts both actors on the first host.
fn gather(agent: &Agent) {
    for (name, message, body) in [(COUNTER, "Raise", "{}"), (JOURNAL, "Append", "0")] {
        agent.ask(name, message, body);
        agent.json(&["move", name, "h1"]);
    }
}

fn measure_changes(convention: &Convention, rows: u64) {
    let measure = |ask: (&str, &str), body: &dyn Fn(u64) -> String| {
        gather(&convention.agents[0]);
        let before = written_bytes(convention);
        let all = latencies(&convention.agents[0], ask, (0..CHANGES).map(body));
        let (p50, p99, mean) =
            (all[all.len() / 2], all[all.len() * 99 / 100], all.iter().sum::<Duration>() / CHANGES as u32);
        let bytes = (written_bytes(convention) - before) / CHANGES;
        println!("{rows} rows, {}: p50 {p50:.2?}, p99 {p99:.2?}, mean {mean:.2?}, {bytes} bytes on three disks", ask.1);
    };
    measure((COUNTER, "Raise"), &|_| r#"{"by": 1}"#.to_owned());
    measure((JOURNAL, "Append"), &|_| "1".to_owned());
    measure((JOURNAL, "Rewrite"), &|number| (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % rows).to_string());
}

#[test]
#[ignore = "takes minutes: .ci/long tables"]
fn ten_million_rows_need_little_memory() {
    let mut convention = start(3, &[], 0);
    let h1 = &convention.agents[0];
    until_replicated(h1, 3);
    gather(h1);
    for rows in [10_000, 1_000_000, 10_000_000] {
        let began = Instant::now();
        grow_to(h1, rows);
        println!("{rows} rows after another {:.1?}", began.elapsed());
        measure_changes(&convention, rows);
    }
    let began = Instant::now();
    assert_eq!(audit(h1), 10_000_000 + CHANGES);
    let workers = convention.agents.iter().flat_map(Agent::children);
    let peak = workers.filter_map(|worker| status_of(worker, "VmHWM:")).max().unwrap() / 1024;
    println!("a scan of all rows took {:.1?}, and the largest worker has had {peak} MiB", began.elapsed());
    assert!(peak < 200);

    for key in (1..10).map(|part| part * 999_983) {
        h1.json(&["stop", JOURNAL]);
        println!("a wake with one read: {:.2?}", latencies(h1, (JOURNAL, "ReadRow"), [key.to_string()].into_iter())[0]);
    }

    until_replicated(h1, 3);
    gather(h1);
    convention.agents[0].kill();
    let (began, h2) = (Instant::now(), &convention.agents[1]);
    for ask in [[COUNTER, "Look", "null"], [JOURNAL, "ReadRow", "5"]] {
        wait_for("a reply", || {
            (h2.odeon(&[&["ask", "--timeout", "200ms"], &ask[..]].concat()).code == 0).then_some(())
        });
        println!("{} replied {:.2?} after its host was killed", ask[0], began.elapsed());
    }
}
