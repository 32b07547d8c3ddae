//! Tests the parts of the simulations, and runs one seed of each.
//!
//! The library has no unit tests, because Cargo would compile all of it a second time for them.

mod checks;
mod first_seed;
mod forming;
mod ledger;
mod outages;
mod seeds;
