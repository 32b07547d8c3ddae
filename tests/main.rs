//! Black-box scenarios against the built executables. One target, so that it links once.

mod bad_input;
mod boards;
mod book;
mod builds;
mod capabilities;
mod clocks;
mod counters;
mod deployments;
mod doctor;
mod examples;
mod figures;
#[expect(dead_code, reason = "the scenarios in namespaces use the rest")]
mod harness;
mod joining;
mod kept_data;
mod levels;
mod membership;
mod moves;
mod one_host;
mod poll_service;
mod postgres;
mod recovery;
mod states;
mod three_hosts;
mod tidy;
