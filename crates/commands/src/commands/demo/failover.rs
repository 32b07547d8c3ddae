//! Kills a host while responses are being posted. It then waits until every question of that host can be queried through every surviving
//! host, and has a higher epoch and its tally.

use super::{Demo, QUESTION_DURING_KILL, is_of, responses_to, stream::Stream};
use crate::failure::{CommandFailure, CommandOutcome, ExitStatus};
use odeon_protocol::api::{NameRow, request};
use poll::client::{Analytics, Client};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::time::sleep;

const TYPE: &str = "poll.question";
/// This host is never killed, because `--stay` tells the user to connect to it.
const FIRST_HOST: &str = "h1";
const FAILOVER_WAIT: Duration = Duration::from_secs(30);

/// Kills the host that has the most questions, other than the first host.
pub(super) async fn kill_one(demo: &mut Demo) -> CommandOutcome {
    let names = names(demo).await?;
    let (victim, questions) = choose(&names)?;
    let index = demo.hosts.all.iter().position(|host| host.name == victim);
    let index = index.ok_or_else(|| CommandFailure::failed(format!("demo: {victim} is not one of the hosts")))?;
    let mut host = demo.hosts.all.remove(index);
    let pid = host.pid().unwrap_or_default();
    let responses = responses_to(QUESTION_DURING_KILL)?;
    demo.say(&format!("posting {} more responses to the other hosts", responses.len()));
    let stream = Stream::start(&demo.urls(), responses);
    stream.half().await;
    demo.say(&format!("meanwhile killing {victim} (agent {pid}), which has {} questions", questions.len()));
    let killed = Instant::now();
    host.kill().await;
    let took = until_answered(demo, &questions, killed).await?;
    until_links_closed(demo, &victim, killed).await?;
    let streamed = stream.end().await?;
    demo.settle(&streamed).await;
    demo.say(&format!(
        "responses accepted: {}, with unknown outcome: {}",
        streamed.accepted.len(),
        streamed.unknown.len()
    ));
    demo.report.killed = victim;
    demo.report.failover_ms = took.as_secs_f64() * 1e3;
    demo.report.lost_after_last_save = lost(demo, &questions).await;
    demo.say(&format!(
        "all its questions are available on every surviving host, {:.1} s after the kill",
        took.as_secs_f64()
    ));
    Ok(())
}

/// The questions of a host, by key, with their epochs.
type Questions = BTreeMap<String, u64>;

async fn names(demo: &Demo) -> Result<Vec<NameRow>, CommandFailure> {
    demo.hosts.all[0].client().await?.call(request::Names).await
}

fn questions_by_host(names: &[NameRow]) -> BTreeMap<String, Questions> {
    let mut hosts: BTreeMap<String, Questions> = BTreeMap::new();
    for row in names.iter().filter(|row| row.type_name == TYPE) {
        let key = row.name.strip_prefix(TYPE).and_then(|rest| rest.strip_prefix('/')).unwrap_or(&row.name);
        hosts.entry(row.host.clone()).or_default().insert(key.to_owned(), row.epoch);
    }
    hosts
}

fn choose(names: &[NameRow]) -> Result<(String, Questions), CommandFailure> {
    questions_by_host(names)
        .into_iter()
        .filter(|(host, _)| host != FIRST_HOST)
        .max_by_key(|(_, questions)| questions.len())
        .ok_or_else(|| CommandFailure::failed("demo: all questions are on the first host"))
}

/// Asks for every question until all survivors give the tally that is expected, then until all epochs are higher.
async fn until_answered(demo: &Demo, questions: &Questions, killed: Instant) -> Result<Duration, CommandFailure> {
    let urls = demo.urls();
    let mut pending: Vec<(usize, String)> =
        (0..urls.len()).flat_map(|url| questions.keys().map(move |key| (url, key.clone()))).collect();
    let mut clients: Vec<Client> =
        urls.iter().map(|url| Client::new(std::slice::from_ref(url), 0).patience(Duration::from_millis(300))).collect();
    loop {
        let mut left = Vec::new();
        for (url, key) in pending {
            let is_counting = is_of(QUESTION_DURING_KILL, &key);
            let is_right = |seen: &Analytics| {
                let wanted = demo.expected.get(&key);
                wanted.is_none_or(|wanted| wanted == seen || is_counting && seen.total >= wanted.total)
            };
            if !matches!(clients[url].analytics(&key).await, Ok(Some(seen)) if is_right(&seen)) {
                left.push((url, key));
            }
        }
        pending = left;
        if pending.is_empty() && all_newer(&names(demo).await?, questions) {
            return Ok(killed.elapsed());
        }
        if killed.elapsed() > FAILOVER_WAIT {
            let first = match pending.first() {
                Some((url, key)) => format!(
                    "{key:?} at {}: {:?}",
                    urls[*url],
                    clients[*url].analytics(key).await.map(|seen| seen.map(|seen| seen.total))
                ),
                None => "all questions reply, but not all have a higher epoch".to_owned(),
            };
            let text = format!("demo: {} queries still fail {FAILOVER_WAIT:?} after the kill: {first}", pending.len());
            return Err(CommandFailure::new(ExitStatus::TimedOut, text));
        }
    }
}

/// Waits until the survivors have closed their links to the killed host. Until then, a message to a troupe member on that host gets no
/// reply, and its sender cannot know whether it was handled.
async fn until_links_closed(demo: &Demo, victim: &str, killed: Instant) -> CommandOutcome {
    for host in &demo.hosts.all {
        let client = host.client().await?;
        loop {
            let links = client.call(request::Links).await?;
            if !links.iter().any(|link| link.host == victim && link.state == "up") {
                break;
            }
            if killed.elapsed() > FAILOVER_WAIT {
                let text = format!("demo: {} is still connected to the killed host {victim}", host.name);
                return Err(CommandFailure::new(ExitStatus::TimedOut, text));
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

fn all_newer(names: &[NameRow], before: &Questions) -> bool {
    let now: Questions = questions_by_host(names).into_values().flatten().collect();
    before.iter().all(|(key, epoch)| now.get(key).is_some_and(|after| after > epoch))
}

/// Counts the accepted responses that are missing from the tallies.
async fn lost(demo: &Demo, questions: &Questions) -> u64 {
    let mut client = Client::new(&demo.urls(), 0);
    let mut lost = 0;
    for key in questions.keys() {
        let wanted = demo.expected.get(key).map_or(0, |poll| poll.total);
        let counted = client.analytics(key).await.ok().flatten().map_or(0, |seen| seen.total);
        lost += wanted.saturating_sub(counted);
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_with_most_questions_is_chosen_but_never_the_first() {
        let name = |name: &str, kind: &str, host: &str, epoch: u64| NameRow {
            name: name.into(),
            type_name: kind.into(),
            host: host.into(),
            epoch,
            ..NameRow::default()
        };
        let names = [
            name("poll.cast/cast", "poll.cast", "h3", 1),
            name("poll.question/a", TYPE, "h1", 2),
            name("poll.question/b", TYPE, "h1", 3),
            name("poll.question/c", TYPE, "h2", 4),
        ];
        let (victim, questions) = choose(&names).unwrap();
        assert_eq!(victim, "h2");
        assert_eq!(questions, Questions::from([("c".to_owned(), 4)]));
        assert!(!all_newer(&names, &questions));
        assert!(all_newer(&[name("poll.question/c", TYPE, "h1", 5)], &questions));
    }
}
