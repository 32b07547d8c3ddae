//! Runs one seed of each simulation, which is quick enough without optimization. The target `simulations` runs more.

use odeon_testkit::{convention, crowd::Crowd, seeds, states, tables};
use std::fmt::Display;

/// Runs seed 0. Unlike a direct call, `run_all` also notices a panic in a spawned task.
fn first_seed<R: Send + 'static, B: Display + Send + 'static>(run: fn(u64) -> Result<R, B>) -> R {
    seeds::run_all(&(0..1), run, |_| 0, |_| String::new()).remove(0)
}

#[test]
fn messages_under_faults() {
    assert!(first_seed(convention::traffic).traffic.handled > 0);
}

#[test]
fn agents_under_faults() {
    assert!(first_seed(convention::run).answered > 0);
}

#[test]
fn durable_actors_under_faults() {
    assert!(first_seed(convention::durable_actors).answered > 0);
}

#[test]
fn a_rollout_under_faults() {
    assert!(first_seed(convention::deployments).answered > 0);
}

#[test]
fn a_rollout_with_siblings_under_faults() {
    assert!(first_seed(convention::deployments_with_siblings).answered > 0);
}

#[test]
fn state_replicas_under_faults() {
    assert!(first_seed(states::run).saves > 0);
}

#[test]
fn tables_under_faults() {
    assert!(first_seed(tables::run)["flush"] > 0);
}

#[test]
fn twenty_agents_find_each_other_by_gossip() {
    assert!(Crowd::new(1).storm(20).is_some());
}
