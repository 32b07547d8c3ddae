//! Simulates durable states under faults.

use odeon_protocol::planted;
use odeon_testkit::{
    seeds,
    states::{self, StatesReport},
};

#[test]
fn every_committed_state_is_loaded() {
    let reports = seeds::run_all(&seeds::asked(), states::run, |found| found.story.len(), |found| found.fault.clone());
    let sum = |of: fn(&StatesReport) -> u64| reports.iter().map(of).sum::<u64>();
    println!(
        "{} seeds: {} saves, {} loads, {} moves of copies, {} disks lost, {} hosts ended",
        reports.len(),
        sum(|report| report.saves),
        sum(|report| report.loads),
        sum(|report| report.moves),
        sum(|report| report.wiped),
        sum(|report| report.ended),
    );
    let runs = reports.len() as u64;
    assert!(sum(|run| run.saves) > 500 * runs && sum(|run| run.loads) > 20 * runs && sum(|run| run.moves) > 0);
    assert!(runs < 20 || sum(|report| report.wiped) > 0);
}

#[test]
fn a_seed_reproduces_its_run() {
    for seed in 0..5 {
        assert_eq!(states::run(seed).unwrap(), states::run(seed).unwrap());
    }
}

#[test]
fn each_planted_fault_of_states_is_found() {
    for fault in planted::OF_STATES {
        let (seed, found) = seeds::first_to_find(fault, states::run);
        println!("{fault:?}: found by seed {seed}: {}", found.fault);
    }
}

#[test]
fn an_old_disk_that_is_trusted_is_found() {
    let (seed, found) = seeds::first_to_find(planted::Fault::OldDiskIsTrusted, states::run);
    println!("OldDiskIsTrusted: found by seed {seed}: {}", found.fault);
}
