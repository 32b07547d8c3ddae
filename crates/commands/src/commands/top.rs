//! `odeon top`: shows the rates, errors and latencies of the handlers of all hosts.

use crate::{client::AgentClient, failure::CommandOutcome, output, signals};
use odeon_protocol::api::{ActorLoad, HandlerStats, Percentiles, Stats, request};
use serde_json::json;
use std::{
    io::{IsTerminal, stdout},
    time::Duration,
};
use tokio::time::sleep;

const REFRESH: Duration = Duration::from_secs(2);
const ACTORS_SHOWN: usize = 10;
const FAILURES_SHOWN: usize = 5;

pub(crate) async fn run(client: &AgentClient, watch: bool, as_json: bool) -> CommandOutcome {
    let show = async {
        loop {
            let stats: Stats = client.call(request::Stats).await?;
            match (as_json, watch) {
                (true, true) => output::line(json!(stats).to_string()),
                (true, false) => output::json(&stats),
                (false, _) => {
                    if watch {
                        // The escape sequence clears the screen.
                        output::line(if stdout().is_terminal() { "\x1b[2J\x1b[H" } else { "" });
                    }
                    print(&stats);
                }
            }
            if !watch {
                return Ok(());
            }
            sleep(REFRESH).await;
        }
    };
    tokio::select! {
        shown = show => shown,
        stopped = signals::wait(), if watch => stopped,
    }
}

fn print(stats: &Stats) {
    if stats.handlers.is_empty() {
        output::line("no actor has handled a message since the agents started");
    } else {
        let heads =
            ["TYPE", "MESSAGE", "RATE/S", "ERRORS/S", "QUEUE P50", "P99", "HANDLER P50", "P99", "TOTAL", "ERRORS"];
        output::table(&heads, &stats.handlers.iter().map(handler_row).collect::<Vec<_>>());
    }
    let actor_row = |load: &ActorLoad| {
        vec![load.actor.clone(), load.host.clone(), rate(load.rate), output::millis(load.handler_ms)]
    };
    section(&["BUSIEST ACTORS", "HOST", "RATE/S", "MEAN"], stats.busiest.iter().take(ACTORS_SHOWN).map(actor_row));
    let stuck = stats
        .stuck
        .iter()
        .map(|one| vec![one.actor.clone(), one.host.clone(), one.mailbox.to_string(), one.running.to_string()]);
    section(&["STUCK ACTORS", "HOST", "MAILBOX", "HANDLER"], stuck);
    let failures = stats.failures.iter().take(FAILURES_SHOWN);
    let failures =
        failures.map(|one| vec![one.actor.clone(), output::utc(one.time), one.message.clone(), one.error.clone()]);
    section(&["LAST FAILURES", "TIME", "MESSAGE", "ERROR"], failures);
    output::missing_hosts(&stats.missing);
}

fn section(heads: &[&str], rows: impl Iterator<Item = Vec<String>>) {
    let rows: Vec<_> = rows.collect();
    if !rows.is_empty() {
        output::line("");
        output::table(heads, &rows);
    }
}

fn handler_row(row: &HandlerStats) -> Vec<String> {
    let times = |of: Option<Percentiles>| {
        of.map_or(["-".to_owned(), "-".to_owned()], |of| [of.p50, of.p99].map(output::millis))
    };
    let mut cells = vec![row.type_name.clone(), row.message.clone(), rate(row.rate), rate(row.error_rate)];
    cells.extend([row.queue_ms, row.handler_ms].into_iter().flat_map(times));
    cells.extend([row.total, row.errors].map(|count| count.to_string()));
    cells
}

fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 10.0 { format!("{per_second:.1}") } else { format!("{per_second:.0}") }
}
