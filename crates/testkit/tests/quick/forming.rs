//! Simulates forming. It is quick enough to run all its seeds without optimization.

use odeon_protocol::planted::Fault;
use odeon_testkit::{forming, seeds};

#[test]
fn hosts_form_exactly_one_cluster() {
    let reports = seeds::run_all(&(0..500), forming::run, String::len, String::clone);
    assert!(reports.iter().filter(|report| report.new_promises > 0).count() >= 20);
    assert!(reports.iter().filter(|report| report.wiped_members > 0).count() >= 20);
}

#[test]
fn each_planted_fault_of_forming_is_found() {
    for fault in [Fault::FormWithoutPromises, Fault::PromiseTwice] {
        let (_, found) = seeds::first_to_find(fault, forming::run);
        assert!(found.contains("two clusters"), "{fault:?}: {found}");
    }
}
