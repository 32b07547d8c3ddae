//! The poll's executable. Without arguments it runs the worker, and it has two commands that generate traffic.

use clap::{Parser, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use poll::{load, replay, survey};
use std::error::Error;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Requests and messages are allocated on one thread and freed on another. The C library's allocator spends a tenth of the run time on
/// that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Counts poll responses. Without a command, runs the service, either under an agent or standalone.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    Replay(Replay),
    Verify(Verify),
    Load(Load),
    /// Prints the number of responses that are saved in an archive file.
    Saved {
        /// The archive's SQLite file.
        file: PathBuf,
    },
}

/// Compares every poll's analytics on every host with a survey file. They match after one replay into an empty service.
#[derive(clap::Args)]
struct Verify {
    /// The survey file, with the same columns as data/anes96.csv.
    file: PathBuf,
    /// The value of --polls that the file was replayed with.
    #[arg(long, default_value_t = 6)]
    polls: usize,
    /// The URL of the service. Repeat the option for each host.
    #[arg(long = "url", default_value = "http://127.0.0.1:8080")]
    urls: Vec<String>,
}

/// Posts every answer of every respondent in a survey file.
#[derive(clap::Args)]
struct Replay {
    /// The survey file, with the same columns as data/anes96.csv.
    file: PathBuf,
    /// The number of polls to spread the responses over, rounded up to a multiple of the survey's six questions.
    #[arg(long, default_value_t = 6)]
    polls: usize,
    /// The URL of the service. Repeat the option for each host.
    #[arg(long = "url", default_value = "http://127.0.0.1:8080")]
    urls: Vec<String>,
    /// The maximum number of concurrent requests.
    #[arg(long, default_value_t = 32)]
    in_flight: usize,
    /// Afterwards, compare every poll's analytics on every host with the file. They match only if the service was empty before.
    #[arg(long)]
    verify: bool,
    /// Print one JSON document instead of text.
    #[arg(long)]
    json: bool,
}

/// Posts responses at a fixed rate while querying analytics, and measures throughput and latency.
#[derive(clap::Args)]
struct Load {
    /// The number of responses to post per second.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: u64,
    /// The number of polls to spread the responses over.
    #[arg(long, default_value_t = 500)]
    polls: usize,
    /// The duration of the run.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// The total number of connections [default: one for every 16 responses per second, from 64 to 960].
    #[arg(long, value_parser = clap::value_parser!(u16).range(load::CONNECTIONS_MIN as i64..))]
    connections: Option<u16>,
    /// Count a request as failed even if it is safe to retry.
    #[arg(long)]
    no_retries: bool,
    /// The URL of the service. Repeat the option for each host.
    #[arg(long = "url", default_value = "http://127.0.0.1:8080")]
    urls: Vec<String>,
    /// Print one JSON document instead of text.
    #[arg(long)]
    json: bool,
}

type Done = Result<bool, Box<dyn Error>>;

fn main() -> ExitCode {
    let done = match Arguments::parse().command {
        None => poll::worker().run().map(|()| true).map_err(Into::into),
        Some(Command::Replay(replay)) => block_on(replay.run()),
        Some(Command::Verify(verify)) => block_on(verify.run()),
        Some(Command::Load(load)) => block_on(load.run()),
        Some(Command::Saved { file }) => saved(&file),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "poll: {error}");
            ExitCode::FAILURE
        }
    }
}

fn block_on(command: impl Future<Output = Done>) -> Done {
    // Use one thread. Two would keep waking each other, on cores that the service may need.
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}

impl Replay {
    async fn run(self) -> Done {
        let file = read(&self.file)?;
        let responses = survey::responses(file.as_bytes(), self.polls)?;
        let bar = bar(responses.len() as u64);
        let options = replay::Options { in_flight: self.in_flight, ..replay::Options::default() };
        let progress = bar.clone();
        let report = poll::replay(&self.urls, responses, options, move |done| progress.set_position(done)).await;
        bar.finish_and_clear();
        let mismatches = match self.verify {
            true => poll::verify(&self.urls, &poll::expected(&file, self.polls)).await,
            false => Vec::new(),
        };

        let mut out = std::io::stdout();
        if self.json {
            let mut document = serde_json::to_value(&report)?;
            if self.verify {
                document["mismatches"] = mismatches.len().into();
            }
            writeln!(out, "{document}")?;
        } else {
            let replay::Report { sent, accepted, failures, seconds, .. } = report;
            writeln!(out, "{sent} responses sent, {accepted} accepted, {failures} failed, in {seconds:.2} s")?;
            if let Some(failure) = &report.first_failure {
                writeln!(out, "first failure: {failure}")?;
            }
            if self.verify {
                mismatches.iter().try_for_each(|mismatch| writeln!(out, "{mismatch}"))?;
                writeln!(out, "{}", count(mismatches.len(), "mismatch", "mismatches"))?;
            }
        }
        Ok(failures_are_none(&report) && mismatches.is_empty())
    }
}

impl Verify {
    async fn run(self) -> Done {
        let expected = poll::expected(&read(&self.file)?, self.polls);
        let mismatches = poll::verify(&self.urls, &expected).await;
        let mut out = std::io::stdout();
        mismatches.iter().try_for_each(|mismatch| writeln!(out, "{mismatch}"))?;
        let polls = count(expected.len(), "poll", "polls");
        let urls = count(self.urls.len(), "URL", "URLs");
        writeln!(out, "compared {polls} at {urls}")?;
        writeln!(out, "{}", count(mismatches.len(), "mismatch", "mismatches"))?;
        Ok(mismatches.is_empty())
    }
}

/// Reads a survey file and normalizes its format.
fn read(file: &Path) -> Result<String, Box<dyn Error>> {
    let text = std::fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(survey::plain(&text).map_err(|error| format!("{}: {error}", file.display()))?)
}

fn saved(file: &Path) -> Done {
    let totals = poll::archive::store::totals(file).map_err(|e| format!("{}: {e}", file.display()))?;
    writeln!(std::io::stdout(), "{}", totals.values().sum::<u64>())?;
    Ok(true)
}

fn count(number: usize, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}

fn failures_are_none(report: &replay::Report) -> bool {
    report.failures == 0 && report.first_failure.is_none()
}

impl Load {
    async fn run(self) -> Done {
        let bar = bar(self.rate * self.seconds);
        let Self { rate, polls, seconds, .. } = self;
        let connections = self.connections.map_or_else(|| load::connections_for(rate), usize::from);
        let options = load::Options { rate, polls, seconds, connections, retries: !self.no_retries };
        let progress = bar.clone();
        let measured = load::load(&self.urls, options, move |done| progress.set_position(done)).await?;
        bar.finish_and_clear();

        let mut out = std::io::stdout();
        if self.json {
            writeln!(out, "{}", serde_json::to_string(&measured)?)?;
        } else {
            let m = &measured;
            writeln!(out, "accepted   {} of {} sent, {:.0}/s", m.accepted, m.sent, m.accepted_per_second)?;
            writeln!(out, "POST       p50 {:.2} ms, p99 {:.2} ms", m.post_p50_ms, m.post_p99_ms)?;
            writeln!(out, "silence    p50 {:.2} ms, p99 {:.2} ms", m.silence_p50_ms, m.silence_p99_ms)?;
            writeln!(out, "GET        p50 {:.2} ms, p99 {:.2} ms", m.get_p50_ms, m.get_p99_ms)?;
            writeln!(out, "freshness  p50 {:.2} ms, p99 {:.2} ms", m.freshness_p50_ms, m.freshness_p99_ms)?;
            writeln!(out, "counted    {} (including {} sent to create the polls)", m.counted, m.opened)?;
            if let Some(failure) = &m.first_failure {
                writeln!(out, "failures   {} (first: {failure})", m.failures)?;
            }
        }
        Ok(measured.first_failure.is_none())
    }
}

/// Creates a progress bar. It is hidden if standard error is not a terminal.
fn bar(length: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:40} {pos}/{len} responses, {per_sec}, {eta} to go");
    ProgressBar::new(length).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}
