//! `odeon logs` and `odeon events`: print the recent entries of all hosts, and optionally follow new ones.

use crate::{client::AgentClient, failure::CommandOutcome, output, signals};
use odeon_protocol::{
    api::{Event, LogLine, Page, RecentQuery, Request, request},
    limits::PAGE_ENTRIES_MAX,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A log line or an event.
trait Entry: Serialize + DeserializeOwned {
    /// Each request of `--follow` reaches back this much further than to the previous one.
    const OVERLAP: Duration;
    const PLURAL: &str;
    fn request(query: RecentQuery) -> impl Request<Reply = Page<Self>>;
    /// Returns its host, and its number on that host.
    fn position(&self) -> (&str, u64);
    fn line(&self) -> String;
}

impl Entry for LogLine {
    const OVERLAP: Duration = Duration::from_secs(2);
    const PLURAL: &str = "log lines";

    fn request(query: RecentQuery) -> impl Request<Reply = Page<Self>> {
        request::Logs(query)
    }

    fn position(&self) -> (&str, u64) {
        (&self.host, self.sequence)
    }

    fn line(&self) -> String {
        let level = format!("{:?}", self.level).to_uppercase();
        format!("{}  {}  {level:<5}  {}: {}", output::utc(self.time), self.host, self.target, self.text)
    }
}

impl Entry for Event {
    /// The agent recognizes another host's record of a change only if the first record is in the same reply.
    const OVERLAP: Duration = Duration::from_secs(60);
    const PLURAL: &str = "events";

    fn request(query: RecentQuery) -> impl Request<Reply = Page<Self>> {
        request::Events(query)
    }

    fn position(&self) -> (&str, u64) {
        (&self.host, self.sequence)
    }

    fn line(&self) -> String {
        let kind = output::cell(&json!(self.kind));
        let by = self.by.as_ref().map(|by| format!(" (by {by})"));
        format!(
            "{}  {}  {kind:<16}  {}: {}{}",
            output::utc(self.time),
            self.host,
            self.subject,
            self.detail,
            by.unwrap_or_default()
        )
    }
}

pub(crate) async fn logs(client: &AgentClient, query: RecentQuery, follows: bool, as_json: bool) -> CommandOutcome {
    run::<LogLine>(client, query, follows, as_json).await
}

pub(crate) async fn events(client: &AgentClient, query: RecentQuery, follows: bool, as_json: bool) -> CommandOutcome {
    run::<Event>(client, query, follows, as_json).await
}

async fn run<T: Entry>(client: &AgentClient, query: RecentQuery, follows: bool, as_json: bool) -> CommandOutcome {
    if follows {
        return tokio::select! {
            failed = follow::<T>(client, query, as_json) => failed,
            stopped = signals::wait() => stopped,
            () = output::reader_gone() => Ok(()),
        };
    }
    let page: Page<T> = client.call(T::request(query.clone())).await?;
    if as_json {
        output::json(&page.items);
    } else if page.items.is_empty() {
        output::note(format!("no {} match", T::PLURAL));
    } else {
        page.items.iter().for_each(|entry| output::line(output::printable(&entry.line())));
    }
    if Some(page.items.len()) == query.limit {
        output::note(format!("there may be earlier {}. Raise --limit to see them", T::PLURAL));
    }
    output::missing_hosts(&page.missing);
    Ok(())
}

async fn follow<T: Entry>(client: &AgentClient, mut query: RecentQuery, as_json: bool) -> CommandOutcome {
    let mut printed = BTreeMap::<String, u64>::new();
    let mut missing = Vec::new();
    let began = Instant::now();
    let mut is_first = true;
    let mut earliest = query.since_ms.map(Duration::from_millis);
    loop {
        let asked = Instant::now();
        let page: Page<T> = client.call(T::request(query.clone())).await?;
        let is_new = |entry: &&T| printed.get(entry.position().0).is_none_or(|last| *last < entry.position().1);
        let new: Vec<_> = page.items.iter().filter(is_new).collect();
        if Some(new.len()) == query.limit {
            output::note(format!("some earlier {} are not shown", T::PLURAL));
            // Those entries must not follow later, out of order.
            earliest = if is_first { Some(Duration::ZERO) } else { earliest };
        }
        for entry in new {
            output::line(if as_json { json!(entry).to_string() } else { output::printable(&entry.line()) });
            let (host, number) = entry.position();
            printed.entry(host.to_owned()).and_modify(|last| *last = number.max(*last)).or_insert(number);
        }
        if page.missing != missing {
            missing = page.missing;
            output::missing_hosts(&missing);
        }
        sleep(POLL_INTERVAL).await;
        let since = earliest
            .map_or(Duration::MAX, |earliest| earliest.saturating_add(began.elapsed()))
            .min(asked.elapsed() + T::OVERLAP);
        query.since_ms = Some(since.as_millis() as u64);
        query.limit = Some(PAGE_ENTRIES_MAX);
        is_first = false;
    }
}
