//! Hosts form a cluster, also with wrong clocks and in large numbers.

mod clocks;
mod joining;
mod scale;
mod seeds;
