//! In-process benchmarks. Each one runs in a separate child process of this executable.

use super::{Figure, Path, RUNS};
use crate::{
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon_bench::{Metric, Scale};
use rustix::process::{Signal, set_parent_process_death_signal};
use serde_json::Value;
use std::process::Stdio;
use tokio::process::Command;

/// Measures the paths in this process, and prints the results for the parent process.
pub(super) async fn here(paths: &[Path], seconds: u64) -> CommandOutcome {
    // Exit if the parent is killed. Ctrl-C at the terminal already reaches both processes.
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(CommandFailure::failed)?;
    let mut figures = Vec::new();
    for path in paths {
        let Path::Inside { name, measure, processes } = *path else { continue };
        // Do not scale a benchmark that yields one value per process, because its size is part of the measurement.
        let size = if processes > 1 { 1.0 } else { seconds as f64 };
        let measured = tokio::task::spawn_blocking(move || measure(Scale { runs: RUNS, size })).await;
        let measured = measured.map_err(|error| CommandFailure::failed(format!("bench: {name}: {error}")))?;
        figures.extend(measured.into_iter().flat_map(with_rate));
    }
    output::json(&Value::Array(figures.iter().map(Figure::json).collect()));
    Ok(())
}

/// A time per hop is shown as a rate too.
fn with_rate(metric: Metric) -> Vec<Figure> {
    if metric.metric != "hop" {
        return vec![metric.into()];
    }
    let value = 1e9 / metric.value;
    let min = 1e9 / metric.max;
    let max = 1e9 / metric.min;
    let rate = Metric { metric: "rate", unit: "1/s", value, min, max, ..metric.clone() };
    vec![metric.into(), rate.into()]
}

/// Measures the path `name` once in each of `processes` new processes.
pub(super) async fn measure(name: &str, processes: u32, seconds: u64) -> Result<Vec<Figure>, CommandFailure> {
    let mut each = Vec::new();
    for _ in 0..processes {
        each.push(process(name, seconds).await?);
    }
    let metrics = each.iter().map(Vec::len).min().unwrap_or_default();
    let merged = (0..metrics).filter_map(|place| {
        Figure::merged(each.iter().filter_map(|figures: &Vec<Figure>| figures.get(place).cloned()).collect())
    });
    Ok(merged.collect())
}

async fn process(name: &str, seconds: u64) -> Result<Vec<Figure>, CommandFailure> {
    let executable = std::env::current_exe().map_err(CommandFailure::failed)?;
    let child = Command::new(executable)
        .args(["bench", name, "--here", "--json", "--seconds", &seconds.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| {
            CommandFailure::failed(format!("bench: {name}: cannot start the benchmark process: {error}"))
        })?;
    let output = child.wait_with_output().await.map_err(CommandFailure::failed)?;
    if !output.status.success() {
        return Err(CommandFailure::failed(format!("bench: {name}: the benchmark process failed ({})", output.status)));
    }
    let list: Vec<Value> = serde_json::from_slice(&output.stdout).map_err(|error| {
        CommandFailure::failed(format!("bench: {name}: the benchmark process printed no valid results: {error}"))
    })?;
    Ok(list.iter().filter_map(Figure::from_json).collect())
}
