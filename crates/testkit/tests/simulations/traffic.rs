//! Simulates messages under faults. `ODEON_SHOW=info` shows the agents' logs.

use crate::convention::show;
use odeon_protocol::planted;
use odeon_testkit::{
    convention::{self, ConventionBroken, ConventionReport, PHASES, TRAFFIC_FAULTS, TimedFault},
    seeds,
};
use std::thread;

#[test]
fn every_message_has_one_outcome() {
    show();
    let first = |found: &ConventionBroken| format!("{}: {}", found.seed, found.what);
    let reports = seeds::run_all(&seeds::asked(), convention::traffic, |found| found.story.len(), first);
    let sum = |of: fn(&ConventionReport) -> u64| reports.iter().map(of).sum::<u64>();
    println!(
        "{} seeds: {} s, {} messages, {} handled ({} large), {} returned, {} lost; sum {:x}",
        reports.len(),
        sum(|report| report.seconds),
        sum(|report| report.traffic.sent),
        sum(|report| report.traffic.handled),
        sum(|report| report.traffic.large),
        sum(|report| report.traffic.returned),
        sum(|report| report.traffic.lost),
        reports.iter().fold(0, |all, report| all ^ report.sum)
    );
    println!("{:>20} {PHASES:?}", "");
    let mut has_gap = false;
    for fault in TRAFFIC_FAULTS {
        let row = PHASES.map(|phase| count(&reports, TimedFault { fault, phase }));
        println!("{:>20} {row:?}", format!("{fault:?}"));
        has_gap |= row.contains(&0);
    }
    assert!(reports.len() < 500 || !has_gap, "a fault has not occurred in every phase");
    assert!(sum(|report| report.traffic.sent) >= 2_000 * reports.len() as u64);
}

fn count(reports: &[ConventionReport], timed: TimedFault) -> u64 {
    reports.iter().filter_map(|report| report.traffic.faults.get(&timed)).sum()
}

#[test]
fn a_seed_reproduces_its_run() {
    for seed in seeds::cases(0..12) {
        assert_eq!(convention::traffic(seed).unwrap(), convention::traffic(seed).unwrap());
    }
}

#[test]
fn each_planted_fault_is_found() {
    // Each search has its own thread, because a planted fault is thread-local.
    let search = |fault| {
        thread::spawn(move || {
            let (seed, found) = seeds::first_to_find(fault, convention::traffic);
            println!("{fault:?}: found by seed {seed}: {}", found.what);
            assert!(!found.what.contains("panicked"), "an invariant must find it");
        })
    };
    for search in planted::OF_MESSAGES.map(search) {
        search.join().expect("it is found");
    }
}
