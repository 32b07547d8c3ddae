//! Simulates tables under faults and an operator's actions.

use odeon_protocol::planted::{self, Fault};
use odeon_testkit::{
    seeds,
    tables::{self, TablesReport},
};

/// Twenty seeds have to reach all of these.
#[rustfmt::skip]
const EVENTS: [&str; 16] = [
    "flush", "backoff", "full buffer", "dead slot", "read", "outdated read", "rollback", "reactivation", "clear",
    "sweep", "fenced sweep", "delete", "import", "backup", "restore", "damage on one replica",
];

#[test]
fn tables_keep_their_rows_and_free_their_pages() {
    let reports = seeds::run_all(
        &seeds::asked(),
        tables::run,
        |found| found.story.len(),
        |found| format!("{}: {}", found.seed, found.fault),
    );
    let mut sums = TablesReport::new();
    reports.iter().flatten().for_each(|(event, count)| *sums.entry(event).or_default() += count);
    println!("{} seeds: {sums:?}", reports.len());
    assert_eq!(sums["finish"], 2 * reports.len() as u64);
    EVENTS
        .iter()
        .for_each(|event| assert!(reports.len() < 20 || sums.contains_key(event), "no seed has reached {event:?}"));
}

#[test]
fn a_seed_reproduces_its_run() {
    for seed in 0..3 {
        assert_eq!(tables::run(seed).unwrap(), tables::run(seed).unwrap());
    }
}

#[test]
fn each_planted_fault_of_tables_is_found() {
    for fault in planted::OF_TABLES {
        let (seed, found) = seeds::first_to_find(fault, tables::run);
        println!("{fault:?}: found by seed {seed}: {}", found.fault);
        let symptom = if fault == Fault::FlushDropsByKey { "wrong rows" } else { "cannot be read" };
        assert!(found.fault.contains(symptom), "{fault:?}: {}", found.fault);
    }
}
