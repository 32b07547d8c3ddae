//! The built-in workers: poll for the demo, and three for cross-process benchmarks.

use crate::{
    bench_actors::{
        Asker, Driver, Echo, Named,
        durable::{Counter, DurableDriver, IdleCounter},
    },
    failure::{CommandFailure, CommandOutcome},
};
use odeon::Worker;

/// Runs the built-in worker `name` until its agent stops it.
pub(crate) fn run(name: &str) -> CommandOutcome {
    built_in(name)?.run().map_err(CommandFailure::failed)
}

/// Returns the built-in worker `name`.
pub(crate) fn built_in(name: &str) -> Result<Worker, CommandFailure> {
    match name {
        "poll" => Ok(poll::worker()),
        "bench-driver" => Ok(odeon::worker![Driver, Asker, DurableDriver]),
        "bench-echo" => Ok(odeon::worker![Echo, Named]),
        "bench-durable" => Ok(odeon::worker![Counter, IdleCounter]),
        other => Err(CommandFailure::usage(format!(
            "worker: there is no built-in worker {other:?}. Choose poll, bench-driver, bench-echo or bench-durable"
        ))),
    }
}
