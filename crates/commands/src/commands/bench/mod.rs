//! `odeon bench`: benchmarks each message path on this machine.
//!
//! - `local.*`: within one process. Each benchmark runs in its own child process, so that it is not affected by the memory or threads of
//!   another. A measurement that yields only one value per process, such as idle memory, is repeated in several processes.
//! - `host.*`: one agent with two worker processes. The driver runs in one and the echo actor in the other.
//! - `hosts.*`: two agents on separate loopback addresses, with TLS and one worker each.
//! - `embedded.*`: the same, but the actors run inside the agents' processes.
//! - `durable.*`: three voters, each with a replica of the built-in store. The driver runs on one, and the durable actors on the other two.
//!
//! `tell1k`, `tell64k` and `tell1m` send strings of those sizes. `crowd` tells ten thousand actors in turn, `new` asks global names that do
//! not exist yet, and `http` asks through the agent's gateway. `sleeping` asks while 16 handlers block their threads by sleeping,
//! `computing` asks while one handler is CPU-bound, and `unheld` is the baseline without such handlers.
//!
//! `durable.change` changes the state of a running actor, `durable.wake` reads from actors that were deactivated for being idle, and
//! `durable.new` starts new actors with 500 asks in flight. Their runs last a third of `--seconds`.
//!
//! Every result is the median of several runs after one warm-up run. No process that the command starts outlives it.

mod between;
mod by_http;
mod figures;
mod inside;

use crate::{
    args::BenchArgs,
    failure::{CommandFailure, CommandOutcome},
    output, signals,
};
use between::{Layout, MeasuredKind};
use figures::Figure;
use odeon_bench::{Metric, Scale};
use serde_json::Value;

/// The number of runs after the warm-up run.
const RUNS: u32 = 5;
/// The number of processes for a benchmark that yields one value per process.
const PROCESSES: u32 = 3;

/// What one path measures.
#[derive(Clone, Copy, Debug)]
enum Path {
    /// Inside a process, by that function.
    Inside { name: &'static str, measure: fn(Scale) -> Vec<Metric>, processes: u32 },
    /// Between processes.
    Between { name: &'static str, layout: Layout, kind: MeasuredKind },
}

impl Path {
    const fn name(self) -> &'static str {
        match self {
            Self::Inside { name, .. } | Self::Between { name, .. } => name,
        }
    }

    /// Returns whether `wanted` is this path's name or its group, which is the part before the dot.
    fn is_named(self, wanted: &str) -> bool {
        self.name() == wanted || self.name().split_once('.').is_some_and(|(group, _)| group == wanted)
    }
}

const fn inside(name: &'static str, measure: fn(Scale) -> Vec<Metric>, processes: u32) -> Path {
    Path::Inside { name, measure, processes }
}

const fn between(name: &'static str, layout: Layout, kind: MeasuredKind) -> Path {
    Path::Between { name, layout, kind }
}

/// All paths, in the order in which they are measured and shown.
const PATHS: [Path; 34] = [
    inside("local.tell", odeon_bench::tell, 1),
    inside("local.fanin", odeon_bench::fan_in, 1),
    inside("local.crowd", odeon_bench::crowd, 1),
    inside("local.ask", odeon_bench::ask, 1),
    inside("local.ring", odeon_bench::ring, 1),
    inside("local.create", odeon_bench::create, 1),
    inside("local.lifecycle", odeon_bench::lifecycle, 1),
    inside("local.idle", odeon_bench::idle, PROCESSES),
    inside("local.busy", odeon_bench::busy, PROCESSES),
    between("host.tell", Layout::Host, MeasuredKind::Tell),
    between("host.tell1k", Layout::Host, MeasuredKind::TellText(1 << 10)),
    between("host.tell64k", Layout::Host, MeasuredKind::TellText(64 << 10)),
    between("host.tell1m", Layout::Host, MeasuredKind::TellText(1 << 20)),
    between("host.crowd", Layout::Host, MeasuredKind::TellCrowd),
    between("host.ask", Layout::Host, MeasuredKind::Ask),
    between("host.ask1000", Layout::Host, MeasuredKind::AskMany),
    between("host.http", Layout::Host, MeasuredKind::AskByHttp),
    between("hosts.tell", Layout::Hosts, MeasuredKind::Tell),
    between("hosts.tell1k", Layout::Hosts, MeasuredKind::TellText(1 << 10)),
    between("hosts.tell64k", Layout::Hosts, MeasuredKind::TellText(64 << 10)),
    between("hosts.tell1m", Layout::Hosts, MeasuredKind::TellText(1 << 20)),
    between("hosts.crowd", Layout::Hosts, MeasuredKind::TellCrowd),
    between("hosts.ask", Layout::Hosts, MeasuredKind::Ask),
    between("hosts.ask1000", Layout::Hosts, MeasuredKind::AskMany),
    between("hosts.new", Layout::Hosts, MeasuredKind::AskNew),
    between("hosts.unheld", Layout::Hosts, MeasuredKind::AskBeside { holders: 0, computes: false }),
    between("hosts.sleeping", Layout::Hosts, MeasuredKind::AskBeside { holders: 16, computes: false }),
    between("hosts.computing", Layout::Hosts, MeasuredKind::AskBeside { holders: 1, computes: true }),
    between("embedded.tell", Layout::Embedded, MeasuredKind::Tell),
    between("embedded.ask", Layout::Embedded, MeasuredKind::Ask),
    between("embedded.ask1000", Layout::Embedded, MeasuredKind::AskMany),
    between("durable.change", Layout::Durable, MeasuredKind::Change),
    between("durable.wake", Layout::Durable, MeasuredKind::Wake),
    // This path is the last one, because its actors keep running.
    between("durable.new", Layout::Durable, MeasuredKind::StartNew),
];

/// Measures the wanted paths, or all, and prints the figures.
pub(crate) async fn run(args: BenchArgs, as_json: bool) -> CommandOutcome {
    let paths = selected_paths(&args.paths)?;
    let before = args.compare.as_deref().map(figures::read).transpose()?.unwrap_or_default();
    if args.here {
        return inside::here(&paths, args.seconds).await;
    }
    let mut measured = Vec::new();
    let ended = tokio::select! {
        ended = measure(&paths, args.seconds, &mut measured) => ended,
        // The child processes exit with this process.
        stopped = signals::wait() => stopped.and_then(|()| Err(CommandFailure::failed("bench: stopped by a signal"))),
    };
    // The table also shows the results that were measured before a failure.
    if as_json && ended.is_ok() {
        output::json(&Value::Array(measured.iter().map(Figure::json).collect()));
    } else if !as_json && !measured.is_empty() {
        figures::print(&measured, &before);
    }
    ended
}

fn selected_paths(names: &[String]) -> Result<Vec<Path>, CommandFailure> {
    if let Some(unknown) = names.iter().find(|name| !PATHS.iter().any(|path| path.is_named(name))) {
        let known: Vec<_> = PATHS.iter().map(|path| path.name()).collect();
        return Err(CommandFailure::usage(format!(
            "bench: unknown path {unknown:?}. The paths are {}",
            known.join(", ")
        )));
    }
    let is_wanted = |path: &Path| names.is_empty() || names.iter().any(|name| path.is_named(name));
    Ok(PATHS.into_iter().filter(is_wanted).collect())
}

async fn measure(paths: &[Path], seconds: u64, measured: &mut Vec<Figure>) -> CommandOutcome {
    if cfg!(debug_assertions) {
        eprintln!("bench: this is a debug build, so the results are not representative of a release build");
    }
    for path in paths {
        if let Path::Inside { name, processes, .. } = *path {
            eprintln!("measuring {name}");
            measured.extend(inside::measure(name, processes, seconds).await?);
        }
    }
    for layout in [Layout::Host, Layout::Hosts, Layout::Embedded, Layout::Durable] {
        let of_layout = |path: &Path| match *path {
            Path::Between { name, layout: own, kind } if own == layout => Some((name, kind)),
            _ => None,
        };
        let kinds: Vec<_> = paths.iter().filter_map(of_layout).collect();
        if !kinds.is_empty() {
            between::measure(layout, &kinds, seconds, measured).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn benchmarks_are_selected_by_name_or_by_group() {
        let names = |wanted_names: &[&str]| {
            let wanted_names: Vec<_> = wanted_names.iter().map(|name| (*name).to_owned()).collect();
            selected_paths(&wanted_names).map(|paths| paths.into_iter().map(Path::name).collect::<Vec<_>>())
        };
        assert_eq!(names(&["hosts.ask"]).expect("known"), ["hosts.ask"]);
        assert!(names(&["host"]).expect("known").iter().all(|name| name.starts_with("host.")));
        assert_eq!(names(&["durable"]).expect("known"), ["durable.change", "durable.wake", "durable.new"]);
        assert_eq!(names(&[]).expect("all").len(), PATHS.len());
        assert!(names(&["nothing"]).expect_err("unknown").text.contains("local.tell"));
    }
}
