//! The built-in workers: poll for the demo, and three for cross-process benchmarks.

use crate::failure::{CommandFailure, CommandOutcome};
use odeon::Worker;

/// Runs the built-in worker `name` until its agent stops it.
pub(crate) fn run(name: &str) -> CommandOutcome {
    built_in(name)?.run().map_err(CommandFailure::failed)
}

/// Returns the built-in worker `name`.
pub(crate) fn built_in(name: &str) -> Result<Worker, CommandFailure> {
    match name {
        "poll" => Ok(poll::worker()),
        "bench-driver" => Ok(odeon_bench::driver_worker()),
        "bench-echo" => Ok(odeon_bench::echo_worker()),
        "bench-durable" => Ok(odeon_bench::durable_worker()),
        other => Err(CommandFailure::usage(format!(
            "worker: there is no built-in worker {other:?}. Choose poll, bench-driver, bench-echo or bench-durable"
        ))),
    }
}
