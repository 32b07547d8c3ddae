//! A crawler. Read [`crawl`] first, and then [`site`].

mod archive;
mod cookies;
mod database;
mod fetcher;
mod frontier;
mod limits;
mod links;
mod logins;
mod pace;
mod page;
mod robots;
mod site;

use archive::{Archive, Begin, Remaining, WriteFiles};
use clap::{CommandFactory, Parser, error::ErrorKind, value_parser};
use database::Summary;
use fetcher::Fetcher;
use odeon::{Handler, Message, Retry, prelude::*};
use site::{CrawlSite, Site};
use std::{collections::BTreeSet, io::Write, process::ExitCode};
use tokio::task::JoinSet;

/// How long the archive may be unreachable. It is longer than a failover takes.
const ARCHIVE_WAIT: Duration = Duration::from_secs(120);

/// Fetches every page of the given sites. Run the same command again to resume an interrupted crawl.
#[data]
#[derive(Clone, PartialEq, Parser)]
#[command(version)]
struct CrawlPlan {
    /// The URLs to start from. Links to other sites are recorded but not followed.
    #[arg(required = true, value_name = "URL")]
    urls: Vec<String>,
    /// The output folder for pages.csv, links.csv, errors.csv and crawl.sqlite.
    #[arg(long, value_name = "FOLDER")]
    out: String,
    /// The maximum number of concurrent requests to one site.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u32).range(1..=1024))]
    members: u32,
    /// The delay between two requests to one site, unless its robots.txt asks for a longer one.
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = seconds)]
    delay: Duration,
    /// The timeout for fetching one page.
    #[arg(long, value_name = "SECONDS", default_value = "20", value_parser = seconds)]
    timeout: Duration,
    /// How long all requests to a site may fail before it is given up.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    patience: Duration,
    /// The maximum number of pages to fetch from one site.
    #[arg(long, default_value_t = 50_000, value_parser = value_parser!(u32).range(1..))]
    max_pages: u32,
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.trim_end_matches('s').parse().ok().filter(|seconds| (0.0..=3600.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("expected a number of seconds from 0 to 3600, such as 0.5")
}

impl CrawlPlan {
    /// Parses the command line, and moves the passwords out of the URLs. Errors do not repeat a URL, because it may contain one.
    fn from_command_line() -> Self {
        let mut plan = Self::parse();
        let mut originals = Vec::new();
        for (text, number) in plan.urls.iter_mut().zip(1..) {
            let url: Option<reqwest::Url> = text.parse().ok();
            *text = url.clone().and_then(links::plain).unwrap_or_else(|| {
                let why =
                    format!("URL number {number} is invalid. Expected a URL that starts with http:// or https://, and has a valid host and port");
                Self::command().error(ErrorKind::InvalidValue, why).exit()
            });
            originals.extend(url);
        }
        logins::remember(&originals);
        plan
    }

    fn ask_archive<M: Message>(&self, system: &System, message: M) -> Retry<M>
    where
        Archive: Handler<M>,
    {
        system.named::<Archive>(&self.out).ask(message).retry().timeout(ARCHIVE_WAIT)
    }
}

fn main() -> ExitCode {
    let plan = CrawlPlan::from_command_line();
    // The output folder has everything that a later run needs.
    let worker = odeon::worker![Site, Fetcher, Archive].in_memory_if_alone();
    worker.capability_if_alone("archive", true).run_job(|system| crawl(system, plan))
}

/// Crawls sites until none has URLs left. A site that has finished can get new URLs from another one.
///
/// Every host runs this function, so the crawl continues as long as any host does. The retried ask restarts a site whose host is lost.
async fn crawl(system: System, plan: CrawlPlan) -> odeon::Result {
    plan.ask_archive(&system, Begin(plan.clone())).await?;
    let mut asks = JoinSet::new();
    let mut started = BTreeSet::new();
    let mut problems = Vec::new();
    loop {
        for site in plan.ask_archive(&system, Remaining(plan.clone())).await?.into_keys() {
            if started.insert(site.clone()) {
                let actor = system.named::<Site>(format!("{site} {}", plan.out));
                let ask =
                    actor.ask(CrawlSite { site: site.clone(), plan: plan.clone() }).retry().timeout(Duration::MAX);
                asks.spawn(async move { (site, ask.await) });
            }
        }
        match asks.join_next().await.transpose().map_err(Error::other)? {
            Some((site, Ok(()))) => drop(started.remove(&site)),
            Some((site, Err(error))) => problems.push(format!("{site} was given up: {}", error.text())),
            None => break,
        }
    }
    let remaining = plan.ask_archive(&system, Remaining(plan.clone())).await?.into_values().sum();
    let summary = plan.ask_archive(&system, WriteFiles(plan.clone())).await?;
    writeln!(std::io::stdout(), "{}", summary.written)?;
    conclude(summary, remaining, problems)
}

/// Fails with a list of the problems if the results are incomplete.
fn conclude(summary: Summary, remaining: usize, mut problems: Vec<String>) -> odeon::Result {
    problems.extend(summary.failed_starts.iter().map(|error| format!("a start URL has failed: {error}")));
    if summary.successes == 0 && problems.is_empty() {
        problems.push("no page could be fetched. See errors.csv and the redirects in links.csv".to_owned());
    }
    if remaining > 0 || summary.temporary_errors > 0 {
        problems.push(format!(
            "URLs not fetched: {remaining}, temporary errors: {}. Run the same command again to retry them",
            summary.temporary_errors
        ));
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(Error::other(format!("the crawl is incomplete:\n  {}", problems.join("\n  "))))
}
