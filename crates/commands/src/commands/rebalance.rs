//! `odeon rebalance [--dry-run]`.

use crate::{
    client::AgentClient,
    commands::{doctor::convention::many, lists::print_done},
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_protocol::api::{PlannedMoves, RebalanceHost, request};
use std::time::{Duration, Instant};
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
    let (mut least, mut progressed) = (remaining(&hosts), Instant::now());
    while remaining(&hosts) > 0 {
        check_not_paused(&hosts)?;
        if remaining(&hosts) < least {
            (least, progressed) = (remaining(&hosts), Instant::now());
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
        lines.push(
            "no moves are planned: the hosts are even enough, or their other actors cannot move. A host that is \
                    unsteady or has a full disk gets no actors"
                .to_owned(),
        );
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
    parts.extend(host.moves.iter().map(|to| format!("{} to move to {}", to.count, to.to)));
    parts.extend(host.paused.iter().map(|why| format!("paused because {why}")));
    parts.extend((!host.automatic).then(|| "automatic rebalancing is off".to_owned()));
    let reasons = host.moves.iter().filter(|moves| !moves.reason.is_empty()).map(describe_reason);
    [parts.join(", ")].into_iter().chain(reasons).collect::<Vec<_>>().join("\n")
}

fn describe_reason(PlannedMoves { to, count, reason, actors }: &PlannedMoves) -> String {
    let mut line = format!("  {count} to {to}, because {reason}");
    if !actors.is_empty() {
        let shown: Vec<_> = actors.iter().take(NAMES_SHOWN).map(|name| format!("{name:?}")).collect();
        line += &format!(": {}{}", shown.join(", "), if actors.len() > NAMES_SHOWN { ", …" } else { "" });
    }
    line
}
