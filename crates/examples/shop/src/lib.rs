//! A shop whose money and goods stay exact through crashes. README.md explains how to run it.

pub mod account;
pub mod order;
pub mod payments;
pub mod stock;
