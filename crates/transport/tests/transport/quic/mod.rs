//! End-to-end tests of connections between agents over the loopback interface.

mod common;
mod connections;
mod control;
mod garbage;
mod greedy;
mod joining;
mod lanes;
