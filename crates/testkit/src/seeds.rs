//! Runs many seeds in parallel on all cores.

use crate::panics;
use odeon_protocol::planted::{self, Fault};
use std::{env, fmt::Display, ops::Range, thread};

/// Returns the seeds in `ODEON_SEEDS=from..to`, or `0..20` by default.
///
/// # Panics
/// Panics if the variable has another format.
#[must_use]
pub fn asked() -> Range<u64> {
    let Ok(text) = env::var("ODEON_SEEDS") else { return 0..20 };
    let (from, to) = text.split_once("..").expect("ODEON_SEEDS=from..to");
    from.parse().expect("a number")..to.parse().expect("a number")
}

/// Selects the cases of a simulation that has its own list of seeds and parameters.
///
/// It returns all of them if `ODEON_SEEDS` asks for at least 100 seeds, and otherwise the first and the last.
pub fn cases<T>(all: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut all: Vec<T> = all.into_iter().collect();
    if asked().count() < 100 && all.len() > 2 {
        all.drain(1..all.len() - 1);
    }
    all
}

/// Runs the seeds.
///
/// # Panics
/// Panics if a seed fails. The message has the summary that `first` returns for each failure, and the whole failure
/// with the smallest `length`.
pub fn run_all<R, B>(
    seeds: &Range<u64>,
    run: fn(u64) -> Result<R, B>,
    length: fn(&B) -> usize,
    first: fn(&B) -> String,
) -> Vec<R>
where
    R: Send + 'static,
    B: Display + Send + 'static,
{
    let threads = thread::available_parallelism().map_or(1, usize::from) as u64;
    let workers: Vec<_> = (0..threads)
        .map(|first| {
            let seeds = seeds.clone().skip(first as usize).step_by(threads as usize);
            let run = move |seed| panics::watch(|| run(seed)).map_err(|why| format!("{seed}: {why}"));
            thread::spawn(move || seeds.map(run).collect::<Vec<_>>())
        })
        .collect();
    let outcomes = workers.into_iter().flat_map(|worker| worker.join().expect("panics of runs are caught"));
    let mut reports = Vec::new();
    let mut broken = Vec::new();
    let mut firsts = Vec::new();
    for outcome in outcomes {
        match outcome {
            Ok(Ok(report)) => reports.push(report),
            Ok(Err(found)) => broken.push(found),
            Err(why) => firsts.push(why),
        }
    }
    broken.sort_by_key(length);
    firsts.extend(broken.iter().map(first));
    if !firsts.is_empty() {
        let count = firsts.len();
        let all = firsts.len() + reports.len();
        let shortest = broken.first().map(ToString::to_string).unwrap_or_default();
        panic!("{count} of {all} seeds broke:\n{}\nthe shortest:\n{shortest}", firsts.join("\n"));
    }
    reports
}

/// The seed at which the search for a planted fault starts. Recording it only saves time: if a change of the code makes the
/// seed pass, the search continues, and the test prints the new seed.
const fn recorded_seed(fault: Fault) -> u64 {
    match fault {
        Fault::AnswerBeforeSave => 196,
        Fault::AnswersGivenUp => 14,
        Fault::DedupeOff => 1,
        Fault::DeliverBeforeSave => 58,
        Fault::EpochsNotReserved => 7,
        Fault::FenceBeforeSave => 79,
        Fault::ForwardInsteadOfBounce => 1,
        Fault::LeaveWithoutHandover => 35,
        Fault::NoCatchUp => 45,
        Fault::ReleaseBeforeSave => 6,
        Fault::ResendToNewerBoot => 11,
        Fault::SendBeforeSave => 31,
        Fault::SettleOnReceipt => 1,
        Fault::TaskBeforeSave => 43,
        _ => 0,
    }
}

/// Plants a fault and searches a thousand seeds for one that fails. Returns the seed and its failure.
///
/// # Panics
/// Panics if no seed fails, or if the seed also fails without the fault.
pub fn first_to_find<R, B: Display>(fault: Fault, run: impl Fn(u64) -> Result<R, B>) -> (u64, B) {
    planted::plant(Some(fault));
    let start = recorded_seed(fault);
    let found = (start..1000).chain(0..start).find_map(|seed| run(seed).err().map(|found| (seed, found)));
    planted::plant(None);
    let (seed, found) = found.unwrap_or_else(|| panic!("{fault:?} was not found"));
    if let Err(other) = run(seed) {
        panic!("{fault:?} was not found: without it, too, {other}");
    }
    (seed, found)
}
