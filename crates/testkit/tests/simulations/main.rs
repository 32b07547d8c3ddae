//! All simulations and planted faults. They need an optimized build, so `cargo test` runs them only when they are named:
//!
//! ```text
//! cargo test --profile optimized --test simulations
//! ```

mod convention;
mod crowd;
mod states;
mod tables;
mod traffic;
