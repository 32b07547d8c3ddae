//! `odeon demo`: runs the poll service on three local hosts, loads real survey data, kills one host and checks the results.
//!
//! The service's results are compared with tallies that [`poll::expected`] computes directly from the file.

mod failover;
mod pulse;
mod report;
mod stream;

use crate::{
    args::DemoArgs,
    failure::{CommandFailure, CommandOutcome},
    local_hosts::{LocalHosts, Plan},
    output, signals,
};
use indicatif::{ProgressBar, ProgressStyle};
use poll::{
    actors::Response,
    client::{Analytics, Client},
    survey,
};
use report::DemoReport;
use std::{
    collections::BTreeMap,
    path::Path,
    time::{Duration, Instant},
};
use stream::Streamed;
use tempfile::TempDir;

/// The number of polls into which the survey is split.
const POLLS: usize = 504;
/// The question whose responses are posted again while a host is killed.
const QUESTION_DURING_KILL: &str = "PID";
/// The question whose responses are posted again after the failover.
const QUESTION_AFTER_FAILOVER: &str = "vote";

/// The state that the steps of the demo share.
struct Demo {
    hosts: LocalHosts,
    expected: BTreeMap<String, Analytics>,
    report: DemoReport,
    began: Instant,
}

/// Runs the demo; fails if anything does not match.
pub(crate) async fn run(args: DemoArgs, as_json: bool) -> CommandOutcome {
    let root = tempfile::Builder::new().prefix("odeon-demo-").tempdir().map_err(CommandFailure::failed)?;
    let ended = tokio::select! {
        ended = perform(&args, root.path()) => ended,
        stopped = signals::wait() => {
            // The agents end with this process.
            stopped?;
            Err(CommandFailure::failed("demo: stopped by a signal"))
        }
    };
    let demo = match ended {
        Ok(demo) => demo,
        Err(failure) => return Err(keep(root, failure)),
    };
    demo.report.print(as_json);
    let failure = demo.report.failure();
    if args.stay {
        demo.stay(root.path()).await?;
    }
    demo.hosts.stop().await;
    failure.map_or(Ok(()), |failure| Err(keep(root, failure)))
}

/// Keeps the logs of a failed demo, and adds their path to the error.
fn keep(root: TempDir, failure: CommandFailure) -> CommandFailure {
    let path = root.keep();
    CommandFailure::new(failure.code, format!("{}. The agents' logs are in {}", failure.text, path.display()))
}

async fn perform(args: &DemoArgs, root: &Path) -> Result<Demo, CommandFailure> {
    let mut demo = Demo::start(args.hosts, root).await?;
    demo.replay().await?;
    demo.report.mismatches = demo.compare().await;
    failover::kill_one(&mut demo).await?;
    demo.report.mismatches_after_kill = demo.compare().await;
    demo.post_again().await?;
    demo.report.mismatches_after_kill += demo.compare().await;
    demo.report.counted = demo.counted().await;
    Ok(demo)
}

impl Demo {
    async fn start(hosts: u8, root: &Path) -> Result<Self, CommandFailure> {
        let began = Instant::now();
        say(began, &format!("starting {hosts} agents on 127.0.0.1 to 127.0.0.{hosts}, each with the poll service"));
        let executable = std::env::current_exe().map_err(CommandFailure::failed)?;
        let plan = Plan {
            hosts,
            workers: vec![format!("'{}' worker poll", executable.display())],
            listeners: vec![("poll".to_owned(), 8080)],
            environment: vec![("POLL_ARCHIVE".to_owned(), "off".to_owned())],
            ..Plan::default()
        };
        let hosts = LocalHosts::start(&plan, root).await?;
        let expected = poll::expected(survey::ANES96, POLLS);
        let report = DemoReport { hosts: hosts.all.len(), polls: expected.len(), ..DemoReport::default() };
        say(began, "all hosts have joined the cluster");
        Ok(Self { hosts, expected, report, began })
    }

    fn say(&self, text: &str) {
        say(self.began, text);
    }

    /// Returns the poll service's URL on each running host.
    fn urls(&self) -> Vec<String> {
        self.hosts
            .all
            .iter()
            .filter_map(|host| host.listener("poll"))
            .map(|address| format!("http://{address}"))
            .collect()
    }

    async fn replay(&mut self) -> CommandOutcome {
        let responses = survey::responses(survey::ANES96.as_bytes(), POLLS).map_err(CommandFailure::failed)?;
        self.say(&format!(
            "posting the answers of 944 people: {} responses to {} polls",
            responses.len(),
            self.report.polls
        ));
        let pulse = pulse::Pulse::start(self.urls(), self.expected.keys().cloned().collect());
        let posted = self.post(responses).await?;
        let measured = pulse.stop().await;
        self.report.sent = posted.accepted;
        self.report.entries_per_second = posted.accepted as f64 / posted.seconds;
        self.report.pulse(&measured);
        self.say(&format!("accepted {} responses in {:.1} s", posted.accepted, posted.seconds));
        Ok(())
    }

    async fn post(&self, responses: Vec<Response>) -> Result<poll::replay::Report, CommandFailure> {
        let bar = ProgressBar::new(responses.len() as u64);
        if let Ok(style) = ProgressStyle::with_template("  {bar:40} {pos}/{len} responses, {per_sec}") {
            bar.set_style(style);
        }
        let moving = bar.clone();
        let report = poll::replay(&self.urls(), responses, poll::replay::Options::default(), move |done| {
            moving.set_position(done);
        })
        .await;
        bar.finish_and_clear();
        match &report.first_failure {
            None => Ok(report),
            Some(text) => {
                let text =
                    format!("demo: {} responses were not accepted. The first error was: {text}", report.failures);
                Err(CommandFailure::failed(text))
            }
        }
    }

    /// Compares every tally on every running host, and returns the number of mismatches.
    async fn compare(&self) -> usize {
        let mismatches = poll::verify(&self.urls(), &self.expected).await;
        for mismatch in mismatches.iter().take(5) {
            self.say(&format!("MISMATCH {mismatch}"));
        }
        let polls = self.expected.len();
        self.say(&format!(
            "compared {polls} tallies on {} hosts with the file: {} mismatches",
            self.urls().len(),
            mismatches.len()
        ));
        mismatches.len()
    }

    /// Posts the answers to one question again, and expects its polls doubled.
    async fn post_again(&mut self) -> CommandOutcome {
        let again = responses_to(QUESTION_AFTER_FAILOVER)?;
        self.say(&format!("posting {} more responses to the surviving hosts", again.len()));
        let posted = self.post(again).await?;
        for poll in self.expected.values_mut().filter(|poll| is_of(QUESTION_AFTER_FAILOVER, &poll.question)) {
            double(poll);
        }
        self.report.sent_after_kill = posted.accepted;
        self.report.sent += posted.accepted;
        Ok(())
    }

    /// Updates the expected tallies after the kill. They must include every accepted response, and may include those with an unknown
    /// outcome.
    async fn settle(&mut self, streamed: &Streamed) {
        let mut client = Client::new(&self.urls(), 0).patience(Duration::from_secs(10));
        for poll in self.expected.values_mut().filter(|poll| is_of(QUESTION_DURING_KILL, &poll.question)) {
            let (least, most) = streamed.bounds(poll);
            let before = poll.total;
            let seen = client.analytics(&poll.question).await.ok().flatten().unwrap_or_default();
            *poll = if stream::is_between(&least, &seen, &most) { seen } else { least };
            self.report.sent += poll.total - before;
        }
    }

    /// The sum of all tallies, as one survivor gives them.
    async fn counted(&self) -> u64 {
        let mut client = Client::new(&self.urls(), 0).patience(Duration::from_secs(10));
        let mut counted = 0;
        for question in self.expected.keys() {
            if let Ok(Some(analytics)) = client.analytics(question).await {
                counted += analytics.total;
            }
        }
        counted
    }

    async fn stay(&self, root: &Path) -> CommandOutcome {
        // The demo has split each question into many small polls, whose charts would be nearly empty.
        self.say("loading the whole survey for the web page");
        self.post(survey::responses(survey::ANES96.as_bytes(), 1).map_err(CommandFailure::failed)?).await?;
        output::note("Open the poll of two hosts side by side, and vote on one of them:");
        for (host, url) in self.hosts.all.iter().zip(self.urls()) {
            output::note(format!("{}  {url}/  agent http://{}", host.name, host.http));
        }
        self.hosts
            .all
            .iter()
            .take(1)
            .for_each(|host| output::note(format!("The dashboard is at {}", host.dashboard())));
        output::note(format!("odeon --agent {} hosts\nCtrl-C stops everything", root.join("h1/agent.sock").display()));
        signals::wait().await
    }
}

/// Returns whether `poll` belongs to `question`.
fn is_of(question: &str, poll: &str) -> bool {
    poll.split(' ').next() == Some(question)
}

fn responses_to(question: &str) -> Result<Vec<Response>, CommandFailure> {
    let mut all = survey::responses(survey::ANES96.as_bytes(), POLLS).map_err(CommandFailure::failed)?;
    all.retain(|response| is_of(question, &response.question));
    Ok(all)
}

fn double(poll: &mut Analytics) {
    poll.total *= 2;
    poll.answers.values_mut().for_each(|count| *count *= 2);
    poll.by.values_mut().flat_map(BTreeMap::values_mut).flat_map(BTreeMap::values_mut).for_each(|count| *count *= 2);
}

/// Progress goes to standard error, so that `--json` leaves standard output alone.
fn say(began: Instant, text: &str) {
    eprintln!("{:6.1} s  {text}", began.elapsed().as_secs_f64());
}
