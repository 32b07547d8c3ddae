//! The state machines of the directory and of leases under faults, without agents.

use odeon_cluster::lease::{TIMING, Timing};
use odeon_testkit::{DirectoryReport, Faults, Simulation, Violation, seeds};
use std::time::Duration;

fn run(timing: Timing, faults: Faults, seed: u64) -> Result<DirectoryReport, Violation> {
    let mut simulation = Simulation::new(5, timing, faults, seed);
    simulation.run(Duration::from_secs(120))?;
    simulation.settle()
}

fn run_all(faults: Faults, seeds: std::ops::Range<u64>) -> DirectoryReport {
    let mut total = DirectoryReport::default();
    for seed in seeds {
        let report = run(TIMING, faults, seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation:?}"));
        total.grants += report.grants;
        total.leases_lost += report.leases_lost;
        total.boots_dead += report.boots_dead;
        total.elections += report.elections;
    }
    total
}

#[test]
fn a_name_has_one_instance_under_all_faults() {
    let total = run_all(Faults::default(), seeds::asked());
    let runs = seeds::asked().count();
    assert!(runs < 20 || total.grants > 1000 && total.leases_lost > 100 && total.elections > 100, "{total:?}");
}

#[test]
fn a_name_has_one_instance_when_hosts_are_declared_dead() {
    // Leaders last long enough to declare isolated hosts dead.
    let total = run_all(Faults { every: Duration::from_secs(8), ..Faults::default() }, 100..115);
    assert!(total.grants > 1000 && total.leases_lost > 10 && total.boots_dead > 3, "{total:?}");
}

#[test]
fn a_grant_before_the_former_holder_pauses_is_detected() {
    let hasty = Timing { regrant: Duration::from_millis(1200), ..TIMING };
    let found = (0..20).filter_map(|seed| run(hasty, Faults::default(), seed).err());
    assert!({ found }.any(|found| found.what.contains("passes the gate")), "two instances were not noticed");
}

#[test]
fn a_seed_reproduces_its_run() {
    let run = || run(TIMING, Faults::default(), 5);
    assert_eq!(run(), run());
}
