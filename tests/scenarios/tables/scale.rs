//! Measures one table on three hosts while it grows to ten million rows. `docs/benchmarks.md` has the figures.

use super::*;
use crate::{harness::status_of, postgres::server::Postgres};
use std::{fs, process::Command, thread::park_timeout, time::Instant};

const COUNTER: &str = "probe.careful/a";
const CHANGES: u64 = 2000;
const SIZES: [u64; 3] = [10_000, 1_000_000, 10_000_000];
/// A replica has begun its checkpoint after this long without a save.
const IDLE: Duration = Duration::from_secs(3);

/// Returns the sorted latencies of asks that are sent one after the other.
fn latencies(agent: &Agent, (name, message): (&str, &str), bodies: impl Iterator<Item = String>) -> Vec<Duration> {
    runtime().block_on(async {
        let admin = Admin::connect(&agent.data.join("agent.sock")).await.expect("the agent runs");
        let name = name.parse().expect("a name");
        let mut all = Vec::new();
        for body in bodies {
            let began = Instant::now();
            admin.ask_json(&name, message, &body, Duration::from_secs(30)).await.expect("a reply");
            all.push(began.elapsed());
        }
        all.sort_unstable();
        all
    })
}

/// Returns the bytes that the machine has written to its disks, once the background work has ended. The count of a process would be far too
/// high, because it includes the whole unit of the page cache that a write touches.
fn written_bytes() -> u64 {
    let count = || {
        assert!(Command::new("sync").status().is_ok_and(|status| status.success()));
        let report = fs::read_to_string("/proc/vmstat").expect("Linux");
        1024 * report.lines().find_map(|line| line.strip_prefix("pgpgout ")?.parse::<u64>().ok()).expect("a count")
    };
    wait_within(Duration::from_secs(300), "the disk to be idle", || {
        let before = count();
        park_timeout(IDLE);
        Some(count()).filter(|after| after - before < 1 << 20)
    })
}

fn report(what: &str, sorted: &[Duration], bytes: u64) {
    let [p50, p99] = [50, 99].map(|percent| sorted[sorted.len() * percent / 100]);
    let mean = sorted.iter().sum::<Duration>() / CHANGES as u32;
    println!("{what}: p50 {p50:.2?}, p99 {p99:.2?}, mean {mean:.2?}, {} bytes for each copy", bytes / CHANGES);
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
        let before = written_bytes();
        let all = latencies(&convention.agents[0], ask, (0..CHANGES).map(body));
        report(&format!("{rows} rows, {}", ask.1), &all, (written_bytes() - before) / 3);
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
    for rows in SIZES {
        let began = Instant::now();
        grow_to(h1, rows);
        println!("{rows} rows after another {:.1?}", began.elapsed());
        measure_changes(&convention, rows);
    }
    println!("the replica takes {} MB for {:?} bytes of pages", file_bytes(h1) / 1_000_000, stored_bytes(h1));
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
    let began = Instant::now();
    let h2 = &convention.agents[1];
    for ask in [[COUNTER, "Look", "null"], [JOURNAL, "ReadRow", "5"]] {
        wait_for("a reply", || {
            (h2.odeon(&[&["ask", "--timeout", "200ms"], &ask[..]].concat()).code == 0).then_some(())
        });
        println!("{} replied {:.2?} after its host was killed", ask[0], began.elapsed());
    }
}

#[test]
#[ignore = "needs Postgres: .ci/long tables"]
fn the_same_changes_as_upserts() {
    let server = Postgres::new();
    server.sql("CREATE TABLE entries (key bigint PRIMARY KEY, text text); CREATE SEQUENCE next START 20000000");
    let checkpointed = || {
        server.sql("CHECKPOINT");
        written_bytes()
    };
    for (before, rows) in [0].into_iter().chain(SIZES).zip(SIZES) {
        server.sql(&format!(
            "INSERT INTO entries SELECT key, repeat('x', 95) FROM generate_series({before} + 1, {rows}) key"
        ));
        server.sql("VACUUM ANALYZE entries");
        for (what, key) in [("append", "nextval('next')"), ("rewrite", ":key")] {
            let upsert = format!(
                "INSERT INTO entries VALUES ({key}, repeat('y', 95)) ON CONFLICT (key) DO UPDATE SET text = excluded.text"
            );
            server.write("upsert.sql", &format!("\\set key random(1, {rows})\n{upsert}"));
            let before = checkpointed();
            let mut bench = server.command("pgbench");
            bench.args(["-nl", "-M", "prepared", "-f", "upsert.sql", "-t", &CHANGES.to_string(), &server.url()]);
            assert!(bench.output().unwrap().status.success());
            let mut files = fs::read_dir(server.path("")).unwrap().map(|file| file.unwrap().path());
            let file = files.find(|file| text(file).contains("pgbench_log")).unwrap();
            let micros = |line: &str| Duration::from_micros(line.split(' ').nth(2).unwrap().parse().unwrap());
            let mut all = Vec::from_iter(fs::read_to_string(&file).unwrap().lines().map(micros));
            fs::remove_file(file).unwrap();
            all.sort_unstable();
            report(&format!("{rows} rows in Postgres, {what}"), &all, checkpointed() - before);
        }
    }
    assert_eq!(server.query("SELECT count(*) FROM entries"), (SIZES[2] + 3 * CHANGES).to_string());
}
