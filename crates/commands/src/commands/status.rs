//! `odeon status`: summarizes the cluster, its state store and its problems.

use crate::{client::AgentClient, commands::doctor::convention::FAR_US, failure::CommandOutcome, output};
use odeon_node::problems::store;
use odeon_protocol::{
    api::{DatabaseStatus, HostRow, MissingLink, Problem, ProblemKind, StateStore, Status, request},
    limits::PROBLEMS_PER_KIND_MAX,
};
use std::time::{Duration, UNIX_EPOCH};

pub(crate) async fn run(client: &AgentClient, as_json: bool) -> CommandOutcome {
    if as_json {
        output::json(&client.call_json(request::Status).await?);
        return Ok(());
    }
    let status: Status = client.call(request::Status).await?;
    let mut voters: Vec<HostRow> = client.call(request::Hosts).await?;
    voters.retain(|host| status.voters.contains(&host.name));
    row("convention", &status.convention);
    row("leader", status.leader.as_deref().unwrap_or("-"));
    row("voters", status.voters.join(", "));
    if !status.stand_bys.is_empty() {
        row("standbys", status.stand_bys.join(", "));
    }
    row("hosts", format!("{} ({} up)", status.hosts, status.up));
    row("names", status.names);
    row("actors", status.actors);
    row("failover", if status.failover { "yes".to_owned() } else { no_failover(&status, &voters) });
    print_store(status.states);
    if let Some(far) = far_voter(&voters) {
        row("distance", far);
    }
    for MissingLink { from, to, seconds } in status.missing_links {
        row("link", format!("{from} cannot reach {to} (for {})", output::span(seconds)));
    }
    for problem in &status.problems {
        row(problem.severity.word(), with_age(problem));
        row("", output::printable(&problem.remedy));
    }
    if status.problems.chunk_by(|a, b| a.kind == b.kind).any(|of_a_kind| of_a_kind.len() >= PROBLEMS_PER_KIND_MAX) {
        row(
            "note",
            format!("there may be more problems, because only {PROBLEMS_PER_KIND_MAX} of each kind are listed"),
        );
    }
    Ok(())
}

/// Returns the cause of a problem with its age, on one line.
pub(super) fn with_age(Problem { cause, since, .. }: &Problem) -> String {
    let age = (UNIX_EPOCH + Duration::from_millis(*since)).elapsed().unwrap_or_default();
    format!("{} (for {})", output::printable(cause), output::span(age.as_secs()))
}

fn row(head: &str, text: impl std::fmt::Display) {
    output::line(format!("{head:<12}{text}"));
}

fn print_store(states: Option<StateStore>) {
    match states {
        Some(StateStore::Database(DatabaseStatus { database, fault, .. })) => match fault {
            Some(fault) => row("states", format!("in {database}: UNAVAILABLE: {fault}")),
            None => row("states", format!("in {database}")),
        },
        Some(StateStore::BuiltIn(mut store)) => {
            store.recoverable |= store.available;
            row("states", store::summary(&store));
            store.replicas.iter().filter_map(store::problem).for_each(|problem| row("replica", problem));
            store::advice(&store).into_iter().for_each(|advice| row("", advice));
        }
        None => row("states", "none stored"),
    }
}

/// Describes the farthest voter, if its latency is high enough to delay or prevent grants of global names.
fn far_voter(voters: &[HostRow]) -> Option<String> {
    let times = voters.iter().filter_map(|host| Some((&host.name, host.round_trip_ms?)));
    let (host, time) = times.max_by(|(_, one), (_, other)| one.total_cmp(other))?;
    (time * 1e3 > FAR_US as f64)
        .then(|| format!("voter {host} has a round-trip time of {time:.0} ms. See `odeon doctor`"))
}

/// Explains why the cluster cannot currently tolerate the failure of a host.
fn no_failover(status: &Status, voters: &[HostRow]) -> String {
    let all = status.voters.len();
    let is_replicated = !matches!(&status.states, Some(StateStore::BuiltIn(store)) if store.may_lose == 0);
    let has_disk_problem =
        status.problems.iter().any(|it| matches!(it.kind, ProblemKind::DiskFull | ProblemKind::SlowDisk));
    match voters.iter().filter(|host| host.state == "up" || host.state == "draining").count() {
        _ if all == 1 => "no (1 voter)".to_owned(),
        up if up > all / 2 && status.leader.is_none() => "no (there is no leader)".to_owned(),
        up if up >= all / 2 + 2 && is_replicated && has_disk_problem => {
            "no (the disk of a voter is full or hangs)".to_owned()
        }
        up if up >= all / 2 + 2 => "no (the states are not fully replicated)".to_owned(),
        up if up > all / 2 => format!("no ({up} of {all} voters are up)"),
        up => format!("no ({up} of {all} voters are up, so no global name can be granted)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distant_voter_is_reported() {
        let voters = [("h1", None), ("h2", Some(450.2))].map(|(name, round_trip_ms)| HostRow {
            name: name.into(),
            round_trip_ms,
            ..HostRow::default()
        });
        assert!(far_voter(&voters).is_some_and(|text| text.starts_with("voter h2 has a round-trip time of 450 ms")));
        assert_eq!(far_voter(&voters[..1]), None);
    }
}
