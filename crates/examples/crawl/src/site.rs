//! One actor per site. It takes URLs from the archive, hands them to fetchers at the site's pace, and passes the pages to the archive.

use crate::{
    CrawlPlan,
    archive::Store,
    cookies::Cookies,
    fetcher::{Fetch, Fetched, Fetcher},
    limits::{LINK_BYTES_MAX, REDIRECTS_MAX, REPEATS_MAX},
    pace::Pace,
    page::{Page, Trouble, Visit},
    robots::{DISALLOWED, Robots},
};
use odeon::{Deferred, Handler, Message, prelude::*};
use std::collections::{BTreeSet, VecDeque};

/// Starts the crawl of a site, or joins it. The reply is sent when no URL remains, or when the site is given up.
#[message(idempotent, internal)]
pub(crate) struct CrawlSite {
    pub(crate) site: String,
    pub(crate) plan: CrawlPlan,
}
#[message(internal)]
struct Stored {
    urls: Vec<String>,
    queue: Vec<Visit>,
}
#[message(internal)]
struct GiveUp(String);
/// Ends a pause.
#[message(internal)]
struct Resume;

#[derive(Default)]
pub(crate) struct Site {
    pace: Pace,
    run: Option<Run>,
}

/// The work in progress. It is not saved, because the archive has every unfinished URL, and the callers repeat their ask after a crash.
struct Run {
    site: String,
    plan: CrawlPlan,
    callers: Vec<ReplyTo<()>>,
    fetchers: ActorRef<Fetcher>,
    robots: Option<Robots>,
    cookies: Cookies,
    queue: VecDeque<Visit>,
    /// The URLs that have left the queue and are not stored yet. A crash fetches these again.
    taken: BTreeSet<String>,
    fetching: usize,
    pages: Vec<Page>,
    is_storing: bool,
}

#[actor("crawl.site", durable, within = "1s", state = pace)]
impl Site {
    async fn crawl(&mut self, CrawlSite { site, plan }: CrawlSite, ctx: &mut Context<Self>) -> odeon::Result<Deferred> {
        let run = match &mut self.run {
            Some(run) => run,
            None => {
                // Start all members now, because links come in bursts.
                let fetchers = ctx.create::<Fetcher>(()).troupe(plan.members, plan.members).await?;
                let run = self.run.insert(Run::new(site, plan, fetchers));
                run.store(ctx);
                run
            }
        };
        let (caller, deferred) = ctx.defer();
        run.callers.retain(ReplyTo::is_awaited);
        run.callers.push(caller);
        Ok(deferred)
    }

    fn fetched(&mut self, Fetched { page, set_cookies, robots }: Fetched, ctx: &mut Context<Self>) {
        let Some(run) = &mut self.run else { return };
        run.fetching -= 1;
        run.cookies.store(&page.visit.url, &set_cookies);
        // An error page with the status 500 shows that the site is up. For robots.txt, RFC 9309 forbids crawling after any server error.
        match page.trouble.filter(|trouble| *trouble != Trouble::ServerError || robots.is_some()) {
            None => self.pace.succeeded(run.plan.members),
            Some(trouble) => {
                let error = format!("{}: {}", page.visit.url, page.error.as_deref().unwrap_or_default());
                if self.pace.paused_until(ctx.now()).is_none() {
                    tracing::warn!("backing off after an error at {error}");
                }
                let outage = self.pace.failed(ctx.now(), trouble, page.retry_after, run.plan.members);
                if outage >= run.plan.patience {
                    return self
                        .end(Err(format!("all requests have failed for {outage:.0?}. The last was {error}")), ctx);
                }
            }
        }
        match robots.map(|body| Robots::new(&body, ctx.now())) {
            None => run.pages.push(page),
            Some(_) if page.trouble.is_some() => {}
            Some(Ok(robots)) => run.robots = Some(robots),
            Some(Err(why)) => return self.end(Err(why), ctx),
        }
        self.advance(ctx);
    }

    fn stored(&mut self, Stored { urls, queue }: Stored, ctx: &mut Context<Self>) {
        let Some(run) = &mut self.run else { return };
        for url in urls {
            run.taken.remove(&url);
        }
        run.queue = queue.into_iter().filter(|visit| !run.taken.contains(&visit.url)).collect();
        run.is_storing = false;
        self.advance(ctx);
    }

    fn resume(&mut self, _: Resume, ctx: &mut Context<Self>) {
        self.advance(ctx);
    }

    fn give_up(&mut self, GiveUp(why): GiveUp, ctx: &mut Context<Self>) {
        self.end(Err(why), ctx);
    }
}

impl Site {
    /// Starts as many requests as the pace allows, and stores the pages that have arrived.
    fn advance(&mut self, ctx: &mut Context<Self>) {
        let (Some(run), now) = (&mut self.run, ctx.now()) else { return };
        while run.fetching < self.pace.concurrency(run.plan.members)
            && run.taken.len() + 1 < 2 * run.plan.members as usize
            && let Some(next) = run.queue.front()
        {
            let robots = run.robots.as_ref().filter(|robots| robots.is_valid(now));
            if let Some(why) = robots.and_then(|robots| refusal(next, robots)) {
                let visit = run.take_next();
                run.pages.push(Page { visit, error: Some(why.to_owned()), ..Page::default() });
            } else if robots.is_none() && run.fetching > 0 {
                break;
            } else if let Some(end) = self.pace.paused_until(now) {
                ctx.remind_at("pause", end, Resume);
                break;
            } else {
                self.pace.pause(now, robots.map(Robots::delay).unwrap_or_default().max(run.plan.delay));
                run.fetch(robots.is_none(), ctx);
            }
        }
        if !run.is_storing && !run.pages.is_empty() {
            run.store(ctx);
        } else if !run.is_storing && run.queue.is_empty() && run.taken.is_empty() {
            self.end(Ok(()), ctx);
        }
    }

    /// Replies to the callers. Stopping the actor also ends its tasks and its fetchers.
    fn end(&mut self, outcome: Result<(), String>, ctx: &mut Context<Self>) {
        for caller in self.run.take().into_iter().flat_map(|run| run.callers) {
            match &outcome {
                Ok(()) => caller.send(()),
                Err(why) => caller.fail(why),
            }
        }
        ctx.stop();
    }
}

impl Run {
    fn new(site: String, plan: CrawlPlan, fetchers: ActorRef<Fetcher>) -> Self {
        let (callers, robots, cookies, queue, taken, fetching, pages, is_storing) = Default::default();
        Self { site, plan, callers, fetchers, robots, cookies, queue, taken, fetching, pages, is_storing }
    }

    fn take_next(&mut self) -> Visit {
        let visit = self.queue.pop_front().unwrap_or_default();
        self.taken.insert(visit.url.clone());
        visit
    }

    fn fetch(&mut self, is_robots: bool, ctx: &mut Context<Site>) {
        let visit = match is_robots {
            true => Visit { url: format!("{}/robots.txt", self.site), ..Visit::default() },
            false => self.take_next(),
        };
        self.fetching += 1;
        // The request may wait behind others, or be repeated after the loss of a host.
        let timeout = self.plan.timeout * 4 + Duration::from_secs(30);
        let fetch = Fetch { cookies: self.cookies.header(&visit.url), visit, timeout: self.plan.timeout, is_robots };
        report(ctx, self.fetchers.ask(fetch).retry().timeout(timeout).into_future());
    }

    /// Stores all pages that fit into one message, so that they share a commit.
    fn store(&mut self, ctx: &mut Context<Site>) {
        let mut bytes = 0;
        let fits = |page: &mut Page| {
            let has_room = bytes < LINK_BYTES_MAX;
            bytes += page.link_bytes();
            has_room
        };
        let pages: Vec<_> = self.pages.extract_if(.., fits).collect();
        let urls = pages.iter().map(|page| page.visit.url.clone()).collect();
        let store = Store { plan: self.plan.clone(), site: self.site.clone(), pages };
        let stored = self.plan.ask_archive(&ctx.system(), store).into_future();
        self.is_storing = true;
        report(ctx, async { Ok(Stored { urls, queue: stored.await? }) });
    }
}

/// Waits for the outcome of an ask in a task, and sends it to the site as a message.
fn report<M: Message>(ctx: &mut Context<Site>, outcome: impl Future<Output = odeon::Result<M>> + Send + 'static)
where
    Site: Handler<M>,
{
    let site = ctx.me();
    ctx.spawn(async move {
        match outcome.await {
            Ok(message) => drop(site.ask(message).timeout(Duration::MAX).await),
            // The fetchers have stopped, for example with their process. The callers then start this actor again.
            Err(Error::NoSuchActor(_)) => site.stop(),
            Err(error) if error.is_temporary() => {
                tracing::warn!("stopping the site's actor, so that it starts afresh: {error}");
                site.stop();
            }
            Err(error) => drop(site.ask::<GiveUp>(GiveUp(error.to_string())).timeout(Duration::MAX).await),
        }
    });
}

fn refusal(visit: &Visit, robots: &Robots) -> Option<&'static str> {
    let names = || visit.url.split('/');
    if !robots.allows(&visit.url) {
        Some(DISALLOWED)
    } else if visit.redirects > REDIRECTS_MAX {
        Some("too many redirects")
    } else {
        names()
            .any(|name| names().filter(|other| *other == name).count() > REPEATS_MAX)
            .then_some("the path repeats a segment too often")
    }
}
