//! An open-loop load generator.
//!
//! Requests are scheduled at fixed times, whether or not earlier ones have completed, and latency is measured from the scheduled time. A
//! service that stalls therefore cannot hide the stall by receiving fewer requests (coordinated omission).

use crate::actors::Response;
use crate::client::{Client, Failure};
use crate::replay::{self, Report};
use crate::survey;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Analytics queries per second.
const GETS_PER_SECOND: u64 = 200;
/// The minimum number of connections for analytics queries. Larger runs use one connection in [`GETS_SHARE`].
const GET_CONNECTIONS: usize = 6;
const GETS_SHARE: usize = 16;
/// The number of questions on which freshness is measured. Each has one connection that posts and one that polls.
const WATCHED: usize = 2;
/// Freshness samples per second for each of these questions.
const WATCHED_PER_SECOND: u64 = 25;
/// The minimum interval between releases of due requests, so that they are sent in batches.
const PACE: Duration = Duration::from_micros(200);
/// The minimum number of connections that a run needs.
pub const CONNECTIONS_MIN: usize = GET_CONNECTIONS + 2 * WATCHED + 1;

/// The settings of a load run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Responses per second.
    pub rate: u64,
    /// The number of polls to spread the responses over.
    pub polls: usize,
    /// The duration of the run.
    pub seconds: u64,
    /// The total number of keep-alive connections.
    pub connections: usize,
    /// Whether to retry requests that are safe to retry.
    pub retries: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { rate: 1000, polls: 500, seconds: 10, connections: 64, retries: true }
    }
}

/// Returns the number of connections for `rate` responses per second. A response occupies its connection until two hosts have written it to
/// disk, so with too few connections the generator would be the bottleneck. The result stays below the default limit on open files.
#[must_use]
pub fn connections_for(rate: u64) -> usize {
    const ANSWERS_A_SECOND: u64 = 16;
    (rate / ANSWERS_A_SECOND).clamp(64, 960) as usize
}

/// The results of a run. Latencies are in milliseconds, measured from when the request was due.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Measured {
    /// Responses sent.
    pub sent: u64,
    /// Responses accepted (201).
    pub accepted: u64,
    /// Requests of any kind that failed.
    pub failures: u64,
    /// The message of the first failure.
    pub first_failure: Option<String>,
    /// The time from when the first response was due until the last one completed.
    pub seconds: f64,
    /// Responses accepted per second.
    pub accepted_per_second: f64,
    /// The p50 latency of posts.
    pub post_p50_ms: f64,
    /// The p99 latency of posts.
    pub post_p99_ms: f64,
    /// The p50, across polls, of each poll's slowest post.
    pub silence_p50_ms: f64,
    /// The p99, across polls, of each poll's slowest post.
    pub silence_p99_ms: f64,
    /// The p50 latency of analytics queries.
    pub get_p50_ms: f64,
    /// The p99 latency of analytics queries.
    pub get_p99_ms: f64,
    /// The p50 time from a 201 until the response appears in the analytics. They are queried on another host if there is one.
    pub freshness_p50_ms: f64,
    /// The p99 of the same time.
    pub freshness_p99_ms: f64,
    /// The increase in the polls' totals. It equals the number of responses accepted before and during the measurement.
    pub counted: u64,
    /// Responses that created the polls before the measurement began. They are included in `counted`.
    pub opened: u64,
}

/// Generates load on the service at `urls`. `progress` is called with the number of completed posts.
///
/// Before the measurement, one response is posted to each poll to create it.
///
/// # Errors
/// Fails if the polls cannot be created, or if their totals cannot be read.
pub async fn load(
    urls: &[String],
    options: Options,
    progress: impl Fn(u64) + Send + Sync + 'static,
) -> Result<Measured, Failure> {
    let polls = Arc::new(Polls::new(options.polls)?);
    let before = polls.total(urls).await?;
    let opening = (0..polls.count()).map(|n| polls.response(n).to_response()).collect::<Vec<_>>();
    let opened = replay::replay(urls, opening, replay::Options::default(), |_| ()).await;
    if let Some(failure) = opened.first_failure {
        return Err(Failure::NotAccepted(failure));
    }

    let mut parts = run(urls, &options, &polls, progress).await;
    let mut measured = Measured {
        sent: parts.posts.sent,
        accepted: parts.posts.accepted,
        failures: parts.posts.failures,
        first_failure: parts.posts.first_failure.take(),
        seconds: parts.posts.seconds,
        accepted_per_second: parts.posts.accepted as f64 / parts.posts.seconds.max(f64::MIN_POSITIVE),
        opened: opened.accepted,
        ..Measured::default()
    };
    (measured.post_p50_ms, measured.post_p99_ms) = parts.post_latencies.percentiles();
    (measured.get_p50_ms, measured.get_p99_ms) = parts.get_latencies.percentiles();
    (measured.freshness_p50_ms, measured.freshness_p99_ms) = parts.freshness.percentiles();
    let slowest = polls.slowest.iter().map(|micros| micros.load(Ordering::Relaxed) as u32);
    (measured.silence_p50_ms, measured.silence_p99_ms) = Latencies(slowest.collect()).percentiles();
    measured.counted = polls.total(urls).await? - before;
    Ok(measured)
}

/// The polls of the load, with the answers of real respondents.
struct Polls {
    titles: Vec<String>,
    answers: Vec<Response>,
    /// The slowest post of each, in microseconds.
    slowest: Vec<AtomicU64>,
}

impl Polls {
    fn new(count: usize) -> Result<Self, Failure> {
        let answers =
            survey::responses(survey::ANES96.as_bytes(), 1).map_err(|e| Failure::NotAccepted(e.to_string()))?;
        Ok(Self {
            titles: (0..count.max(1)).map(|n| format!("load {n}")).collect(),
            answers,
            slowest: (0..count.max(1)).map(|_| AtomicU64::new(0)).collect(),
        })
    }

    fn count(&self) -> usize {
        self.titles.len()
    }

    /// Returns the n-th response. Responses are assigned to the polls round-robin.
    fn response(&self, n: usize) -> BorrowedResponse<'_> {
        let Response { answer, respondent, .. } = &self.answers[n / self.titles.len() % self.answers.len()];
        BorrowedResponse { question: &self.titles[n % self.titles.len()], answer, respondent }
    }

    async fn total(&self, urls: &[String]) -> Result<u64, Failure> {
        let mut client = Client::new(urls, 0);
        let mut total = 0;
        for title in &self.titles {
            total += client.total(title).await?;
        }
        Ok(total)
    }
}

/// A [`Response`] that can be posted without cloning its strings.
#[derive(Serialize)]
struct BorrowedResponse<'a> {
    question: &'a str,
    answer: &'a str,
    respondent: &'a BTreeMap<String, String>,
}

impl BorrowedResponse<'_> {
    fn to_response(&self) -> Response {
        Response { question: self.question.into(), answer: self.answer.into(), respondent: self.respondent.clone() }
    }
}

/// The results of one connection.
#[derive(Default)]
struct Part {
    posts: Report,
    post_latencies: Latencies,
    get_latencies: Latencies,
    freshness: Latencies,
}

async fn run(
    urls: &[String],
    options: &Options,
    polls: &Arc<Polls>,
    progress: impl Fn(u64) + Send + Sync + 'static,
) -> Part {
    let begun = Instant::now();
    let seconds = options.seconds;
    let posts = Schedule::new(begun, options.rate, seconds);
    let gets = Schedule::new(begun, GETS_PER_SECOND, seconds);
    let progress = Arc::new(progress);
    let mut running = JoinSet::new();
    let client = |n| if options.retries { Client::new(urls, n) } else { Client::new(urls, n).patience(Duration::ZERO) };
    let getting = GET_CONNECTIONS.max(options.connections / GETS_SHARE);
    for n in 0..options.connections.saturating_sub(getting + 2 * WATCHED).max(1) {
        running.spawn(post(client(n), Arc::clone(polls), Arc::clone(&posts), Arc::clone(&progress)));
    }
    for n in 0..getting {
        running.spawn(get(client(n), Arc::clone(polls), Arc::clone(&gets)));
    }
    for n in 0..WATCHED {
        let poster = client(n);
        let looker = client(n + 1);
        let due = Schedule::new(begun, WATCHED_PER_SECOND, seconds);
        running.spawn(watch(poster, looker, format!("load, watched {n}"), due));
    }
    let mut whole = Part::default();
    while let Some(part) = running.join_next().await {
        match part {
            Ok(part) => whole.add(part),
            Err(panic) => whole.posts.first_failure = Some(panic.to_string()),
        }
    }
    whole
}

impl Part {
    fn add(&mut self, mut part: Self) {
        self.posts.seconds = self.posts.seconds.max(part.posts.seconds);
        self.posts.add(part.posts);
        self.post_latencies.0.append(&mut part.post_latencies.0);
        self.get_latencies.0.append(&mut part.get_latencies.0);
        self.freshness.0.append(&mut part.freshness.0);
    }
}

/// The schedule of requests. The connections share it, and a free connection takes the next request.
struct Schedule {
    begun: Instant,
    rate: u64,
    count: u64,
    /// A permit for each request that is due and not taken.
    due: Semaphore,
    next: AtomicU64,
    done: AtomicU64,
}

impl Schedule {
    fn new(begun: Instant, rate: u64, seconds: u64) -> Arc<Self> {
        let due = Semaphore::new(0);
        let next = AtomicU64::new(0);
        let done = AtomicU64::new(0);
        let schedule = Arc::new(Self { begun, rate, count: rate * seconds, due, next, done });
        let weak = Arc::downgrade(&schedule);
        // Use a thread, because the runtime's timers have a resolution of one millisecond.
        std::thread::spawn(move || {
            let mut released = 0;
            while let Some(pause) = weak.upgrade().and_then(|schedule| schedule.release(&mut released)) {
                std::thread::park_timeout(pause);
            }
        });
        schedule
    }

    /// Releases all requests that are due. Returns how long to wait for the next one, if there is one.
    fn release(&self, released: &mut u64) -> Option<Duration> {
        let elapsed = self.begun.elapsed().as_nanos() * u128::from(self.rate) / 1_000_000_000;
        let due = u64::try_from(elapsed).unwrap_or(u64::MAX).saturating_add(1).min(self.count);
        self.due.add_permits(usize::try_from(due - *released).unwrap_or(0));
        *released = due;
        let next = self.at(due).saturating_duration_since(Instant::now());
        // A request takes more than a microsecond to send, so the backlog lasts at least this long. Waking earlier would waste CPU time.
        let backlog = Duration::from_micros(self.due.available_permits() as u64);
        (due < self.count).then(|| next.max(PACE).max(backlog))
    }

    /// Returns when the n-th request is due.
    fn at(&self, n: u64) -> Instant {
        self.begun + Duration::from_nanos(n * 1_000_000_000 / self.rate)
    }

    /// Waits until the next request is due, and returns its number and its scheduled time.
    async fn next(&self) -> Option<(usize, Instant)> {
        let n = self.next.fetch_add(1, Ordering::Relaxed);
        if n >= self.count {
            return None;
        }
        self.due.acquire().await.ok()?.forget();
        Some((usize::try_from(n).unwrap_or(usize::MAX), self.at(n)))
    }
}

async fn post(mut client: Client, polls: Arc<Polls>, due: Arc<Schedule>, progress: Arc<impl Fn(u64)>) -> Part {
    let mut part = Part::default();
    while let Some((n, at)) = due.next().await {
        part.posts.sent += 1;
        match client.post(&polls.response(n)).await {
            Ok(()) => {
                part.posts.accepted += 1;
                part.post_latencies.since(at);
                polls.slowest[n % polls.count()].fetch_max(at.elapsed().as_micros() as u64, Ordering::Relaxed);
            }
            Err(failure) => part.posts.failed(&failure),
        }
        progress(due.done.fetch_add(1, Ordering::Relaxed) + 1);
    }
    part.posts.seconds = due.begun.elapsed().as_secs_f64();
    part
}

async fn get(mut client: Client, polls: Arc<Polls>, due: Arc<Schedule>) -> Part {
    let mut part = Part::default();
    while let Some((n, at)) = due.next().await {
        // A prime stride visits all polls, in a different order than the posts do.
        match client.total(&polls.titles[n * 7919 % polls.count()]).await {
            Ok(_) => part.get_latencies.since(at),
            Err(failure) => part.posts.failed(&failure),
        }
    }
    part
}

/// Measures freshness: posts to a dedicated question, and polls until the response appears in its analytics.
async fn watch(mut poster: Client, mut looker: Client, question: String, due: Arc<Schedule>) -> Part {
    let mut part = Part::default();
    let mut total = match looker.total(&question).await {
        Ok(total) => total,
        Err(failure) => {
            part.posts.failed(&failure);
            return part;
        }
    };
    let respondent = [("age".to_owned(), "30-39".to_owned())].into();
    let response = Response { question, answer: "yes".to_owned(), respondent };
    while due.next().await.is_some() {
        let seen = match poster.respond(&response).await {
            Ok(()) => Ok(Instant::now()),
            Err(failure) => Err(failure),
        };
        let seen = match seen {
            Ok(accepted) => looks(&mut looker, &response.question, total + 1).await.map(|now| (accepted, now)),
            Err(failure) => Err(failure),
        };
        match seen {
            Ok((accepted, now)) => {
                total = now;
                part.freshness.since(accepted);
            }
            Err(failure) => part.posts.failed(&failure),
        }
    }
    part
}

/// Polls until the question's total has reached `wanted`.
async fn looks(looker: &mut Client, question: &str, wanted: u64) -> Result<u64, Failure> {
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        let total = looker.total(question).await?;
        if total >= wanted {
            return Ok(total);
        }
        if Instant::now() >= deadline {
            return Err(Failure::Unknown(format!("accepted, but not in the analytics of {question:?}")));
        }
    }
}

/// Latencies in microseconds.
#[derive(Default)]
struct Latencies(Vec<u32>);

impl Latencies {
    fn since(&mut self, begun: Instant) {
        self.0.push(u32::try_from(begun.elapsed().as_micros()).unwrap_or(u32::MAX));
    }

    /// Returns p50 and p99, in milliseconds.
    fn percentiles(&mut self) -> (f64, f64) {
        self.0.sort_unstable();
        (self.at(50), self.at(99))
    }

    fn at(&self, percent: usize) -> f64 {
        let last = self.0.len().saturating_sub(1);
        self.0.get((self.0.len() * percent / 100).min(last)).map_or(0.0, |micros| f64::from(*micros) / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_of_the_sorted() {
        let mut latencies = Latencies((1..=1000).rev().map(|ms| ms * 1000).collect());
        assert_eq!(latencies.percentiles(), (501.0, 991.0));
        assert_eq!(Latencies::default().percentiles(), (0.0, 0.0));
    }

    #[tokio::test]
    async fn what_is_due_does_not_wait_for_what_is_late() {
        let begun = Instant::now().checked_sub(Duration::from_secs(2)).unwrap();
        let due = Schedule::new(begun, 10, 1);
        for n in 0..10 {
            let (number, at) = due.next().await.unwrap();
            assert_eq!((number, at), (n, begun + Duration::from_millis(100) * u32::try_from(n).unwrap()));
        }
        assert!(due.next().await.is_none());
    }

    #[test]
    fn the_polls_take_turns() {
        let polls = Polls::new(3).unwrap();
        let titles: Vec<_> = (0..4).map(|n| polls.response(n).question).collect();
        assert_eq!(titles, ["load 0", "load 1", "load 2", "load 0"]);
    }

    #[test]
    fn a_borrowed_response_has_the_json_of_a_response() {
        let polls = Polls::new(3).unwrap();
        let borrowed = polls.response(7);
        assert_eq!(serde_json::to_string(&borrowed).unwrap(), serde_json::to_string(&borrowed.to_response()).unwrap());
    }
}
