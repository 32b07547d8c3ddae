//! Posts responses while a host is killed, and computes which tallies are valid afterwards.

use crate::failure::CommandFailure;
use poll::{
    actors::Response,
    client::{Analytics, Client, Failure},
    tally::Answers,
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::sleep};

/// The number of concurrent requests.
const IN_FLIGHT: usize = 32;
const PATIENCE: Duration = Duration::from_secs(30);

/// Responses that are being posted.
pub(super) struct Stream {
    shared: Arc<Shared>,
    posting: JoinSet<Result<Streamed, Failure>>,
}

struct Shared {
    responses: Vec<Response>,
    next: AtomicUsize,
    accepted: AtomicUsize,
}

/// The outcomes of the posted responses.
#[derive(Default)]
pub(super) struct Streamed {
    /// Acknowledged with status 201, so they must be counted.
    pub(super) accepted: Vec<Response>,
    /// Their outcome was lost with the host, so they may or may not be counted.
    pub(super) unknown: Vec<Response>,
}

impl Stream {
    pub(super) fn start(urls: &[String], responses: Vec<Response>) -> Self {
        let shared = Arc::new(Shared { responses, next: AtomicUsize::new(0), accepted: AtomicUsize::new(0) });
        let mut posting = JoinSet::new();
        for first in 0..IN_FLIGHT {
            posting.spawn(post(Client::new(urls, first).patience(PATIENCE), shared.clone()));
        }
        Self { shared, posting }
    }

    /// Waits until half of the responses are accepted, or until a timeout.
    pub(super) async fn half(&self) {
        let deadline = Instant::now() + PATIENCE;
        while self.shared.accepted.load(Ordering::Relaxed) < self.shared.responses.len() / 2
            && Instant::now() < deadline
        {
            sleep(Duration::from_millis(1)).await;
        }
    }

    pub(super) async fn end(mut self) -> Result<Streamed, CommandFailure> {
        let mut all = Streamed::default();
        while let Some(ended) = self.posting.join_next().await {
            let part = ended.map_err(CommandFailure::failed)?;
            let part = part.map_err(|failure| CommandFailure::failed(format!("demo: after the kill: {failure}")))?;
            all.accepted.extend(part.accepted);
            all.unknown.extend(part.unknown);
        }
        Ok(all)
    }
}

async fn post(mut client: Client, shared: Arc<Shared>) -> Result<Streamed, Failure> {
    let mut streamed = Streamed::default();
    while let Some(response) = shared.responses.get(shared.next.fetch_add(1, Ordering::Relaxed)) {
        match client.respond(response).await {
            Ok(()) => {
                shared.accepted.fetch_add(1, Ordering::Relaxed);
                streamed.accepted.push(response.clone());
            }
            Err(Failure::Unknown(_)) => streamed.unknown.push(response.clone()),
            Err(failure) => return Err(failure),
        }
    }
    Ok(streamed)
}

impl Streamed {
    /// Returns the lowest and the highest valid tallies for a poll that started at `before`.
    pub(super) fn bounds(&self, before: &Analytics) -> (Analytics, Analytics) {
        let add = |to: &Analytics, responses: &[Response]| {
            let mut poll = to.clone();
            responses.iter().filter(|response| response.question == to.question).for_each(|each| add(&mut poll, each));
            poll
        };
        let least = add(before, &self.accepted);
        let most = add(&least, &self.unknown);
        (least, most)
    }
}

fn add(poll: &mut Analytics, response: &Response) {
    let count = |answers: &mut Answers| *answers.entry(response.answer.clone()).or_default() += 1;
    poll.total += 1;
    count(&mut poll.answers);
    for (demographic, value) in &response.respondent {
        count(poll.by.entry(demographic.clone()).or_default().entry(value.clone()).or_default());
    }
}

/// Returns whether every count of `seen` lies between those of `least` and `most`.
pub(super) fn is_between(least: &Analytics, seen: &Analytics, most: &Analytics) -> bool {
    let least = counts(least);
    let seen = counts(seen);
    let most = counts(most);
    let of = |counts: &Counts<'_>, which| counts.get(which).copied().unwrap_or(0);
    most.keys().chain(seen.keys()).all(|which| (of(&least, which)..=of(&most, which)).contains(&of(&seen, which)))
}

/// Counts by demographic, value and answer. The total has three empty strings as its key.
type Counts<'a> = BTreeMap<[&'a str; 3], u64>;

fn counts(poll: &Analytics) -> Counts<'_> {
    let mut counts = Counts::from([([""; 3], poll.total)]);
    counts.extend(poll.answers.iter().map(|(answer, count)| (["", "", answer], *count)));
    for (demographic, values) in &poll.by {
        for (value, answers) in values {
            counts.extend(answers.iter().map(|(answer, count)| ([&**demographic, value, answer], *count)));
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tallies_include_all_accepted_and_only_sent_responses() {
        let response = |answer: &str| Response {
            question: "q".into(),
            answer: answer.into(),
            respondent: [("age".to_owned(), "30-39".to_owned())].into(),
        };
        let before = Analytics { question: "q".into(), ..Analytics::default() };
        let streamed = Streamed { accepted: vec![response("a"), response("a")], unknown: vec![response("b")] };
        let (least, most) = streamed.bounds(&before);
        assert_eq!((least.total, most.total, least.by["age"]["30-39"]["a"]), (2, 3, 2));
        assert!(is_between(&least, &least, &most) && is_between(&least, &most, &most));
        assert!(!is_between(&least, &before, &most), "an answered one is missing");
        let mut other = least.clone();
        add(&mut other, &response("c"));
        assert!(!is_between(&least, &other, &most), "nobody sent this");
    }
}
