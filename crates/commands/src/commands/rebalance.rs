//! `odeon rebalance [--dry-run]`.

use crate::{
    client::AgentClient,
    commands::{doctor::convention::many, lists::print_done},
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_protocol::api::{PlannedMoves, RebalanceHost, request};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The command fails if the number of remaining moves does not fall for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// `--json` has all names.
const NAMES_SHOWN: usize = 3;

fn planned(host: &RebalanceHost) -> usize {
    host.moves.iter().map(|to| to.count).sum()
}

/// Returns the number of moves that are planned or running on all hosts.
fn remaining(hosts: &[RebalanceHost]) -> usize {
    hosts.iter().map(|host| planned(host) + host.moving).sum()
}

/// Prints the plan. Unless `dry_run` is set, it then begins the moves and waits for them.
pub(crate) async fn run(client: &AgentClient, dry_run: bool, as_json: bool) -> CommandOutcome {
    let mut hosts: Vec<RebalanceHost> = client.call(request::Rebalance { dry_run: true }).await?;
    if dry_run || remaining(&hosts) == 0 {
        print_done(&hosts, as_json, &describe(&hosts));
        return Ok(());
    }
    if !as_json {
        output::line(describe(&hosts));
    }
    check_not_paused(&hosts)?;
    output::note("moving actors. Press Ctrl-C to stop; hosts that rebalance automatically will continue");
    hosts = client.call(request::Rebalance { dry_run: false }).await?;
    let mut least = remaining(&hosts);
    let mut progressed = Instant::now();
    while remaining(&hosts) > 0 {
        check_not_paused(&hosts)?;
        if remaining(&hosts) < least {
            least = remaining(&hosts);
            progressed = Instant::now();
            output::note(format!("{} left", many(least, "move")));
        } else if progressed.elapsed() > STALL_TIMEOUT {
            let text = format!(
                "rebalance: {} made no progress for {STALL_TIMEOUT:?}. Check the agents' logs",
                many(least, "move")
            );
            return Err(CommandFailure::new(ExitStatus::TimedOut, text));
        }
        sleep(POLL_INTERVAL).await;
        hosts = client.call(request::Rebalance { dry_run: false }).await?;
    }
    let lines: Vec<String> = hosts.iter().map(describe_host).chain(["rebalancing has finished".to_owned()]).collect();
    print_done(&hosts, as_json, &lines.join("\n"));
    Ok(())
}

fn check_not_paused(hosts: &[RebalanceHost]) -> CommandOutcome {
    if let Some((host, why)) =
        hosts.iter().filter(|host| planned(host) > 0).find_map(|host| Some((&host.host, host.paused.as_ref()?)))
    {
        let text = format!("rebalance: {host} cannot move actors now, because {why}. Try again later");
        return Err(CommandFailure::new(ExitStatus::Refused, text));
    }
    Ok(())
}

fn describe(hosts: &[RebalanceHost]) -> String {
    let mut lines: Vec<String> = hosts.iter().map(describe_host).collect();
    if remaining(hosts) == 0 {
        let is_even = hosts.iter().all(|host| host.obstacles.is_empty() && host.error.is_none());
        let why = if is_even { ", because the hosts are even enough" } else { "" };
        lines.push(format!("no moves are planned{why}"));
    }
    lines.join("\n")
}

fn describe_host(host: &RebalanceHost) -> String {
    let name = &host.host;
    if let Some(why) = &host.error {
        return format!("{name}: left out: {why}");
    }
    let mut parts =
        vec![format!("{name}: holds {}", many(host.names, "global name")), format!("{} movable", host.movable)];
    parts.extend(host.work.map(|cores| format!("work {:.1} % of a core", cores * 100.0)));
    let mut counts = BTreeMap::<&str, usize>::new();
    host.moves.iter().for_each(|moves| *counts.entry(&moves.to).or_default() += moves.count);
    parts.extend(counts.iter().map(|(to, count)| format!("{count} to move to {to}")));
    parts.extend(host.paused.iter().map(|why| format!("paused because {why}")));
    parts.extend((!host.automatic).then(|| "automatic rebalancing is off".to_owned()));
    let reasons = host.moves.iter().filter(|moves| !moves.reason.is_empty()).map(describe_reason);
    let obstacles = host.obstacles.iter().map(|obstacle| format!("  {obstacle}"));
    [parts.join(", ")].into_iter().chain(reasons).chain(obstacles).collect::<Vec<_>>().join("\n")
}

fn describe_reason(PlannedMoves { to, count, reason, actors }: &PlannedMoves) -> String {
    let mut line = format!("  {count} to {to}, because {reason}");
    if !actors.is_empty() {
        let shown: Vec<_> = actors.iter().take(NAMES_SHOWN).map(|name| format!("{name:?}")).collect();
        line += &format!(": {}{}", shown.join(", "), if actors.len() > NAMES_SHOWN { ", …" } else { "" });
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_summarized_once_and_an_obstacle_replaces_the_claim_that_hosts_are_even() {
        let moves = |count| PlannedMoves { to: "h2".to_owned(), count, ..PlannedMoves::default() };
        let host = RebalanceHost { host: "h1".to_owned(), automatic: true, ..RebalanceHost::default() };
        let busy = RebalanceHost { moves: vec![moves(2), moves(3)], ..host.clone() };
        assert!(describe(&[busy]).ends_with("0 movable, 5 to move to h2"));
        let stuck = RebalanceHost { obstacles: vec!["its work stays".to_owned()], ..host.clone() };
        assert!(describe(&[stuck]).ends_with("\n  its work stays\nno moves are planned"));
        assert!(describe(&[host]).contains("even enough"));
    }
}
