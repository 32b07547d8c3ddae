//! The actor that owns the output folder. It stores the pages, and so it also knows which URLs remain.
//!
//! Every message carries the plan and can be handled twice, so a new instance on another host continues without further steps.

use crate::{
    CrawlPlan,
    database::{Database, Outcome, Summary},
    frontier::Frontier,
    page::{Page, Visit},
};
use indicatif::{ProgressBar, ProgressStyle};
use odeon::prelude::*;
use std::{path::Path, time::Instant};

/// How often the progress is logged if there is no terminal for the progress bar.
const LOG_PERIOD: Duration = Duration::from_secs(5);

/// Begins a run, which also retries the temporary errors of earlier runs.
#[message(idempotent, internal)]
pub(crate) struct Begin(pub(crate) CrawlPlan);
/// Stores pages of a site. The reply is the beginning of the site's queue.
#[message(reply = Vec<Visit>, idempotent, internal)]
pub(crate) struct Store {
    pub(crate) plan: CrawlPlan,
    pub(crate) site: String,
    pub(crate) pages: Vec<Page>,
}
/// Asks for the number of URLs that remain at each unfinished site.
#[message(reply = BTreeMap<String, usize>, idempotent, internal)]
pub(crate) struct Remaining(pub(crate) CrawlPlan);
/// Writes the CSV files.
#[message(reply = Summary, idempotent, internal)]
pub(crate) struct WriteFiles(pub(crate) CrawlPlan);

#[derive(Default)]
pub(crate) struct Archive {
    open: Option<OpenArchive>,
}

struct OpenArchive {
    plan: CrawlPlan,
    database: Database,
    frontier: Frontier,
    is_exported: bool,
    bar: ProgressBar,
    logged: Instant,
}

#[actor("crawl.archive", blocking, stateless, requires = "archive")]
impl Archive {
    fn begin(&mut self, Begin(plan): Begin) -> Result<(), String> {
        self.open.take_if(|open| open.database.is_gone());
        self.with(&plan, |open| {
            open.database.forget_temporary_errors(&plan)?;
            open.frontier = open.database.frontier(&plan)?;
            Ok(())
        })
    }

    fn store(&mut self, Store { plan, site, pages }: Store) -> Result<Vec<Visit>, String> {
        self.with(&plan, |open| {
            open.is_exported &= pages.is_empty();
            open.database.apply(pages.into_iter().flat_map(|page| open.frontier.visited(page)))?;
            open.show_progress();
            // The queue begins with the URLs that the site's actor is working on, which are up to twice its members.
            let queue = open.frontier.sites.get(&site).into_iter().flat_map(|site| &site.queue);
            Ok(queue.take(3 * plan.members as usize).cloned().collect())
        })
    }

    fn remaining(&mut self, Remaining(plan): Remaining) -> Result<BTreeMap<String, usize>, String> {
        self.with(&plan, |open| {
            let sites = open.frontier.sites.iter().filter(|(_, urls)| !urls.queue.is_empty());
            Ok(sites.map(|(site, urls)| (site.clone(), urls.queue.len())).collect())
        })
    }

    fn write_files(&mut self, WriteFiles(plan): WriteFiles) -> Result<Summary, String> {
        self.with(&plan, OpenArchive::export)
    }

    /// Writes the results so far, for example after Ctrl-C.
    fn stopping(&mut self) -> odeon::Result {
        if let Some(mut open) = self.open.take().filter(|open| !open.is_exported) {
            let summary = open.export().map_err(Error::other)?;
            tracing::warn!("stopped before the end of the crawl, and {}", summary.written);
        }
        Ok(())
    }
}

impl Archive {
    /// Opens the archive if necessary. An error closes it, because the frontier may then be ahead of the database.
    fn with<T>(&mut self, plan: &CrawlPlan, work: impl FnOnce(&mut OpenArchive) -> Outcome<T>) -> Result<T, String> {
        let failed = |error| format!("cannot write to {}: {error}", plan.out);
        let mut open = match self.open.take().filter(|open| open.plan == *plan) {
            Some(open) => open,
            None => OpenArchive::new(plan).map_err(failed)?,
        };
        let result = work(&mut open).map_err(failed)?;
        self.open = Some(open);
        Ok(result)
    }
}

impl OpenArchive {
    fn new(plan: &CrawlPlan) -> Outcome<Self> {
        let database = Database::open(Path::new(&plan.out))?;
        let bar =
            ProgressBar::new(0).with_style(ProgressStyle::with_template("{bar:40} {pos}/{len} pages, {per_sec}")?);
        let frontier = database.frontier(plan)?;
        Ok(Self { plan: plan.clone(), database, frontier, is_exported: false, bar, logged: Instant::now() })
    }

    fn export(&mut self) -> Outcome<Summary> {
        self.bar.finish_and_clear();
        for (site, _) in self.frontier.sites.iter().filter(|(_, urls)| urls.is_cut) {
            tracing::warn!("{site} exceeds the limit of {} pages. The others were not fetched", self.plan.max_pages);
        }
        self.is_exported = true;
        self.database.export(&self.plan)
    }

    fn show_progress(&mut self) {
        let (visited, seen) = self.frontier.progress();
        self.bar.set_length(seen);
        self.bar.set_position(visited);
        if self.bar.is_hidden() && self.logged.elapsed() >= LOG_PERIOD {
            self.logged = Instant::now();
            tracing::info!("crawled {visited} of {seen} pages");
        }
    }
}
