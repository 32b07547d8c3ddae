//! Tables on real processes. `.ci/long tables` runs the large ones.

mod files;
mod memory;
pub(crate) mod overflow;
mod scale;

use crate::{
    deploying::says,
    harness::{Agent, Convention, Ran, executable, wait_for, wait_within},
    storage::{backups::restore, load::runtime, text, until_replicated},
    workflows::crash,
};
use odeon::client::Admin;
use std::{
    os::unix::fs::MetadataExt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{runtime::Runtime, time::sleep};

pub(crate) use files::export_and_import_under_load;

pub(crate) const JOURNAL: &str = "probe.journal/a";

fn deploy(agent: &Agent, version: &str) -> Ran {
    agent.odeon(&["deploy", "journal", text(&executable("probe")), "--", "journal", version])
}

/// Starts hosts with a journal of this many rows.
pub(crate) fn start(hosts: u8, agent_args: &[&str], rows: u64) -> Convention {
    let convention = Convention::start(hosts, agent_args);
    says(&deploy(&convention.agents[0], "v1"), true, "version 1 is running");
    grow_to(&convention.agents[0], rows);
    convention
}

fn grow_to(agent: &Agent, rows: u64) {
    let append = |count: u64| agent.ask(JOURNAL, "Append", &count.to_string()).as_u64().expect("a number");
    let mut count = append(0);
    while count < rows {
        count = append((rows - count).min(10_000));
    }
    // This waits for the flush of a full buffer.
    append(0);
}

/// Lets the journal verify all its rows, and returns their number.
#[track_caller]
fn audit(agent: &Agent) -> u64 {
    wait_for("the journal to reply", || {
        (agent.odeon(&["ask", JOURNAL, "ReadRow", "0", "--timeout", "2s"]).code == 0).then_some(())
    });
    agent.json(&["ask", JOURNAL, "Audit", "--timeout", "5m"]).as_u64().expect("a number")
}

/// Returns the size of the largest replica.
fn stored_bytes(agent: &Agent) -> Option<u64> {
    agent.json(&["status"])["states"]["replicas"]
        .as_array()?
        .iter()
        .filter_map(|replica| replica["bytes"].as_u64())
        .max()
}

/// Returns the space that a replica's file takes.
fn file_bytes(agent: &Agent) -> u64 {
    512 * agent.data.join("states.redb").metadata().expect("the host has a replica").blocks()
}

/// Appends rows and rewrites scattered ones until it is dropped.
struct Writer {
    acknowledged: Arc<AtomicU64>,
    _runtime: Runtime,
}

impl Writer {
    fn start(agent: &Agent) -> Self {
        let socket = agent.data.join("agent.sock");
        let acknowledged = Arc::new(AtomicU64::new(0));
        let runtime = runtime();
        let rows = acknowledged.clone();
        let journal = JOURNAL.parse().expect("a name");
        let patience = Duration::from_secs(5);
        runtime.spawn(async move {
            loop {
                let admin = Admin::connect(&socket).await;
                while let Ok(admin) = &admin
                    && let Ok(reply) = admin.ask_json(&journal, "Append", "10", patience).await
                {
                    let count: u64 = reply.parse().expect("a number");
                    // The panic ends the writer, which `continues` notices.
                    assert!(rows.fetch_max(count, Ordering::SeqCst) < count, "acknowledged rows are lost");
                    drop(admin.ask_json(&journal, "Rewrite", &(u64::MAX % count).to_string(), patience).await);
                    sleep(Duration::from_millis(5)).await;
                }
                sleep(Duration::from_millis(20)).await;
            }
        });
        let writer = Self { acknowledged, _runtime: runtime };
        writer.continues();
        writer
    }

    /// Waits for enough rows for several flushes, and returns the number of all acknowledged ones.
    #[track_caller]
    fn continues(&self) -> u64 {
        let before = self.acknowledged.load(Ordering::SeqCst);
        wait_for("more rows", || Some(self.acknowledged.load(Ordering::SeqCst)).filter(|rows| *rows > before + 200))
    }
}

fn stays_exact_through_operations(rows: u64, kills: usize) {
    let mut convention = start(3, &[], rows);
    until_replicated(&convention.agents[0], 3);
    let writer = Writer::start(&convention.agents[0]);
    for round in 1..=kills {
        let holder = convention.agents[0].json(&["names"])[0]["host"].take();
        let index = (0..3).find(|index| holder == format!("h{}", index + 1)).expect("the journal has a host");
        crash(&mut convention.agents[index], round, &[]);
        writer.continues();
    }
    let token = convention.token("voter");
    convention.spawn(&token, &[]).ready();
    convention.agents[1].json(&["leave"]);

    let h1 = &convention.agents[0];
    says(&deploy(h1, "narrow"), false, "probe.journal/a, row 256 (field `number`: the value 256 does not fit in u8)");
    says(&deploy(h1, "other-keys"), false, "the upgrade does not keep the table `entries`");
    says(&deploy(h1, "v2"), true, "entries.is_new");
    let backup = h1.data.with_extension("backup");
    let before_backup = writer.continues();
    assert_eq!(h1.json(&["backup", text(&backup)])["states"], 1);
    let acknowledged = writer.continues();
    assert!(h1.json(&["state", "check"])["rows"].as_u64() >= Some(acknowledged));
    drop(writer);
    assert!(audit(h1) >= acknowledged);

    restore(&mut convention, &backup, &[], &[]);
    let restored = &convention.agents[4];
    assert!(audit(restored) >= before_backup);
    assert!(stored_bytes(restored) > Some(100 * rows));
    let before = file_bytes(restored);
    restored.json(&["delete", JOURNAL]);
    wait_within(Duration::from_secs(120), "the pages to be deleted", || {
        stored_bytes(restored).filter(|bytes| *bytes == 0)
    });
    wait_for("the file to shrink", || (file_bytes(restored) < before / 2).then_some(()));
}

#[test]
fn a_table_stays_exact_through_kills_a_new_host_a_deploy_and_a_restore() {
    stays_exact_through_operations(20_000, 2);
}

#[test]
#[ignore = "takes minutes: .ci/long tables"]
fn the_same_with_a_million_rows() {
    stays_exact_through_operations(1_000_000, 8);
}
