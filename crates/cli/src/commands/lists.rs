//! `odeon status | hosts | names | actors | troupes | workers | types | links`: prints the agent's view as tables or JSON.

use super::store;
use crate::{
    args::{LinksCommand, WorkersCommand},
    client::AgentClient,
    commands::doctor::convention::FAR_US,
    failure::CommandOutcome,
    output,
};
use odeon_node::StoreStatus;
use odeon_protocol::{limits::ARCHIVED_LISTED_MAX, operator::OperatorCommand};
use serde::Deserialize;
use serde_json::Value;

/// `odeon status`
pub(crate) async fn status(client: &AgentClient, as_json: bool) -> CommandOutcome {
    let status = client.admin(OperatorCommand::Status).await?;
    if as_json {
        output::json(&status);
        return Ok(());
    }
    let hosts = client.admin(OperatorCommand::Hosts).await?;
    let failover = match status["failover"] == true {
        true => "yes".to_owned(),
        false => no_failover(&status["voters"], &hosts),
    };
    let row = |head: &str, text: String| output::line(format!("{head:<12}{text}"));
    row("convention", output::cell(&status["convention"]));
    row("leader", output::cell(&status["leader"]));
    row("voters", output::cell(&status["voters"]));
    if status["stand_bys"].as_array().is_some_and(|hosts| !hosts.is_empty()) {
        row("standbys", output::cell(&status["stand_bys"]));
    }
    row("hosts", format!("{} ({} up)", output::cell(&status["hosts"]), output::cell(&status["up"])));
    row("names", output::cell(&status["names"]));
    row("actors", output::cell(&status["actors"]));
    row("failover", failover);
    match (status["states"]["database"].as_str(), StoreStatus::deserialize(&status["states"])) {
        (Some(database), _) => match status["states"]["fault"].as_str() {
            Some(fault) => row("states", format!("in {database}: UNAVAILABLE: {fault}")),
            None => row("states", format!("in {database}")),
        },
        (None, Ok(mut store)) => {
            // An agent of the previous release does not observe the replicas.
            store.available |= status["states"]["available"].is_null();
            store.recoverable |= store.available;
            row("states", store::summary(&store));
            store.replicas.iter().filter_map(store::problem).for_each(|problem| row("replica", problem));
            store::advice(&store).into_iter().for_each(|advice| row("", advice));
        }
        (None, Err(_)) => row("states", "none stored".to_owned()),
    }
    if let Some(far) = far_voter(&status["voters"], &hosts) {
        row("distance", far);
    }
    missing_links(&status).into_iter().for_each(|link| row("link", link));
    Ok(())
}

/// Describes the farthest voter, if its latency is high enough to delay or prevent grants of global names.
fn far_voter(voters: &Value, hosts: &Value) -> Option<String> {
    let voters: &[Value] = voters.as_array().map_or(&[], Vec::as_slice);
    let is_voter = |host: &&Value| voters.contains(&host["name"]);
    let far =
        hosts.as_array()?.iter().filter(is_voter).filter_map(|host| Some((host, host["round_trip_ms"].as_f64()?)));
    let (host, time) = far.max_by(|(_, one), (_, other)| one.total_cmp(other))?;
    if time * 1e3 <= FAR_US as f64 {
        return None;
    }
    Some(format!("voter {} has a round-trip time of {time:.0} ms. See `odeon doctor`", output::cell(&host["name"])))
}

/// Describes the pairs of hosts that cannot reach each other, although other hosts reach both.
fn missing_links(status: &Value) -> Vec<String> {
    let link = |link: &Value| {
        let [from, to] = ["from", "to"].map(|end| output::cell(&link[end]));
        format!("{from} cannot reach {to} (for {})", output::span(link["seconds"].as_u64().unwrap_or_default()))
    };
    status["missing_links"].as_array().into_iter().flatten().map(link).collect()
}

/// Explains why the cluster cannot currently tolerate the failure of a host.
fn no_failover(voters: &Value, hosts: &Value) -> String {
    let voters: &[Value] = voters.as_array().map_or(&[], Vec::as_slice);
    let up = |host: &&Value| (host["state"] == "up" || host["state"] == "draining") && voters.contains(&host["name"]);
    match (hosts.as_array().into_iter().flatten().filter(up).count(), voters.len()) {
        (_, 1) => "no (1 voter)".to_owned(),
        (up, all) if up >= all / 2 + 2 => "no (the states are not fully replicated)".to_owned(),
        (up, all) if up > all / 2 => format!("no ({up} of {all} voters are up)"),
        (up, all) => format!("no ({up} of {all} voters are up, so no global name can be granted)"),
    }
}

/// A table: the command that fetches its rows, its columns, and the text to print if it is empty.
struct List {
    command: OperatorCommand,
    columns: &'static [(&'static str, &'static str)],
    empty: &'static str,
}

const HOSTS: List = List {
    command: OperatorCommand::Hosts,
    columns: &[
        ("NAME", "name"),
        ("STATE", "state"),
        ("ROLE", "role"),
        ("ADDRESS", "address"),
        ("ACTORS", "actors"),
        ("WORKERS", "workers"),
        ("CAPABILITIES", "capabilities"),
    ],
    empty: "no hosts",
};
const NAMES: List = List {
    command: OperatorCommand::Names,
    columns: &[("NAME", "name"), ("STATE", "state"), ("HOST", "host"), ("EPOCH", "epoch"), ("TYPE", "type")],
    empty: "no global names",
};
const ACTORS: List = List {
    command: OperatorCommand::Actors,
    columns: &[
        ("ADDRESS", "address"),
        ("TYPE", "type"),
        ("NAME", "name"),
        ("HOST", "host"),
        ("WORKER", "worker"),
        ("MAILBOX", "mailbox"),
        ("HANDLED", "handled"),
    ],
    empty: "no actors",
};
const TROUPES: List = List {
    command: OperatorCommand::Troupes,
    columns: &[("ADDRESS", "address"), ("TYPE", "type"), ("MAX", "max"), ("MEMBERS", "members")],
    empty: "no troupes",
};
const WORKERS: List = List {
    command: OperatorCommand::Workers,
    columns: &[
        ("ID", "id"),
        ("NAME", "name"),
        ("STATE", "state"),
        ("PID", "pid"),
        ("ACTORS", "actors"),
        ("RESTARTS", "restarts"),
        ("TYPES", "types"),
        ("LISTENS", "listeners"),
        ("WHY", "why"),
    ],
    empty: "no workers",
};
const TYPES: List =
    List { command: OperatorCommand::Types, columns: &[("TYPE", "type"), ("TAKES", "takes")], empty: "no actor types" };

const LINKS: List = List {
    command: OperatorCommand::Links,
    columns: &[("HOST", "host"), ("STATE", "state"), ("QUEUED", "queued")],
    empty: "no links, because nothing has been sent to another host",
};

async fn show(client: &AgentClient, list: &List, as_json: bool) -> CommandOutcome {
    let items = client.admin(list.command.clone()).await?;
    if as_json {
        output::json(&items);
    } else {
        output::list(&items, list.columns, list.empty);
    }
    Ok(())
}

/// `odeon hosts`
pub(crate) async fn hosts(client: &AgentClient, all: bool, as_json: bool) -> CommandOutcome {
    let mut hosts = client.admin(HOSTS.command.clone()).await?;
    if as_json {
        output::json(&hosts);
        return Ok(());
    }
    if let Some(hosts) = hosts.as_array_mut().filter(|_| !all) {
        hosts.retain(|host| host["state"] != "left");
    }
    output::list(&hosts, HOSTS.columns, HOSTS.empty);
    let unreached = |host: &Value| Some((output::cell(&host["name"]), host["unreached"].as_array()?.clone()));
    for (host, unreached) in hosts.as_array().into_iter().flatten().filter_map(unreached) {
        unreached.iter().for_each(|other| output::note(format!("{host} cannot reach {}", output::cell(other))));
    }
    Ok(())
}

/// `odeon names`
pub(crate) async fn names(client: &AgentClient, as_json: bool) -> CommandOutcome {
    let names = client.admin(NAMES.command.clone()).await?;
    if as_json {
        output::json(&names);
    } else {
        output::list(&names, NAMES.columns, NAMES.empty);
    }
    if names.as_array().into_iter().flatten().filter(|name| name["archived"] == true).count() >= ARCHIVED_LISTED_MAX {
        output::note(format!(
            "only the first {ARCHIVED_LISTED_MAX} archived actors are listed. `odeon state list` lists all states"
        ));
    }
    Ok(())
}

/// `odeon actors`
pub(crate) async fn actors(client: &AgentClient, as_json: bool) -> CommandOutcome {
    show(client, &ACTORS, as_json).await
}

/// `odeon troupes`
pub(crate) async fn troupes(client: &AgentClient, as_json: bool) -> CommandOutcome {
    show(client, &TROUPES, as_json).await
}

/// `odeon types`
pub(crate) async fn types(client: &AgentClient, as_json: bool) -> CommandOutcome {
    show(client, &TYPES, as_json).await
}

/// `odeon workers [stop|restart ID]`
pub(crate) async fn workers(client: &AgentClient, command: Option<WorkersCommand>, as_json: bool) -> CommandOutcome {
    let (order, what) = match command {
        None => return show(client, &WORKERS, as_json).await,
        Some(WorkersCommand::Stop { id }) => {
            (OperatorCommand::StopWorker { id: id.clone() }, format!("stopping worker {id}"))
        }
        Some(WorkersCommand::Restart { id }) => {
            (OperatorCommand::RestartWorker { id: id.clone() }, format!("restarting worker {id}"))
        }
    };
    print_done(&client.admin(order).await?, as_json, &what);
    Ok(())
}

/// `odeon links [close HOST]`
pub(crate) async fn links(client: &AgentClient, command: Option<LinksCommand>, as_json: bool) -> CommandOutcome {
    let Some(LinksCommand::Close { name }) = command else { return show(client, &LINKS, as_json).await };
    let done = client.admin(OperatorCommand::CloseLink { host: name.clone() }).await?;
    print_done(&done, as_json, &format!("closed the data connection to {name}. Traffic continues on a new connection"));
    Ok(())
}

/// Prints the reply to an operator command as JSON if `as_json` is set, and `line` otherwise.
pub(crate) fn print_done(answer: &Value, as_json: bool, line: &str) {
    if as_json {
        output::json(answer);
    } else {
        output::line(line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_voter_that_is_far_away_is_said() {
        let hosts = json!([
            { "name": "h1", "round_trip_ms": null },
            { "name": "h2", "round_trip_ms": 450.2 },
            { "name": "h3", "round_trip_ms": 900.0 },
        ]);
        assert!(
            far_voter(&json!(["h1", "h2"]), &hosts)
                .is_some_and(|text| text.starts_with("voter h2 has a round-trip time of 450 ms"))
        );
        assert_eq!(far_voter(&json!(["h1"]), &hosts), None);
    }
}
