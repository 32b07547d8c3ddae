//! `odeon hosts | names | actors | troupes | workers | types | links`: prints the agent's lists as tables or JSON.

use crate::{
    args::{LinksCommand, WorkersCommand},
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon_protocol::{
    api::{HostRow, ListKind, ListQuery, NameRow, Page, Request, request},
    limits::ARCHIVED_LISTED_MAX,
};
use serde::Serialize;
use serde_json::Value;

/// A table: its columns, and the text to print if it is empty.
struct List {
    columns: &'static [(&'static str, &'static str)],
    empty: &'static str,
}

const HOSTS: List = List {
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
    columns: &[("NAME", "name"), ("STATE", "state"), ("HOST", "host"), ("EPOCH", "epoch"), ("TYPE", "type")],
    empty: "no global names",
};
const ACTORS: List = List {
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
/// These are added only if an actor has a value.
const THESPIAN_COLUMNS: [(&str, &str); 2] = [("PID", "pid"), ("LOCAL NAME", "local_name")];
const TROUPES: List = List {
    columns: &[("ADDRESS", "address"), ("TYPE", "type"), ("MAX", "max"), ("MEMBERS", "members")],
    empty: "no troupes",
};
const WORKERS: List = List {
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
const TYPES: List = List { columns: &[("TYPE", "type"), ("TAKES", "takes")], empty: "no actor types" };

const LINKS: List = List {
    columns: &[("HOST", "host"), ("STATE", "state"), ("QUEUED", "queued")],
    empty: "no links, because nothing has been sent to another host",
};

async fn show(client: &AgentClient, request: impl Request, list: &List, as_json: bool) -> CommandOutcome {
    let items = client.call_json(request).await?;
    if as_json {
        output::json(&items);
    } else {
        output::list(&items, list.columns, list.empty);
    }
    Ok(())
}

/// `odeon hosts`
pub(crate) async fn hosts(client: &AgentClient, all: bool, as_json: bool) -> CommandOutcome {
    let mut hosts: Vec<HostRow> = client.call(request::Hosts).await?;
    if as_json {
        output::json(&hosts);
        return Ok(());
    }
    hosts.retain(|host| all || host.state != "left");
    output::list(&hosts, HOSTS.columns, HOSTS.empty);
    for host in &hosts {
        host.unreached.iter().for_each(|other| output::note(format!("{} cannot reach {other}", host.name)));
    }
    Ok(())
}

/// Prints the part of a list that a query selects.
async fn show_page(
    client: &AgentClient,
    table: &List,
    list: ListKind,
    query: ListQuery,
    as_json: bool,
) -> CommandOutcome {
    query.check(list).map_err(CommandFailure::usage)?;
    let mut page: Page<Value> = client.call(request::List { list, query: query.clone() }).await?;
    // A page of names can be short although more names match.
    while let Some(limit) = query.limit.and_then(|limit| limit.checked_sub(page.items.len())).filter(|left| *left > 0)
        && let Some(after) = page.next.take()
    {
        let query = ListQuery { after: Some(after), limit: Some(limit), ..query.clone() };
        let more: Page<Value> = client.call(request::List { list, query }).await?;
        page.items.extend(more.items);
        page.missing.extend(more.missing.into_iter().filter(|host| !page.missing.contains(host)).collect::<Vec<_>>());
        page.next = more.next;
    }
    if as_json {
        output::json(&page.items);
    } else {
        let suffix = if query == ListQuery::default() { "" } else { " match" };
        let is_used = |(_, field): &&(&str, &str)| page.items.iter().any(|item| !item[*field].is_null());
        let columns: Vec<_> = table.columns.iter().chain(THESPIAN_COLUMNS.iter().filter(is_used)).copied().collect();
        output::list(&page.items, &columns, &format!("{}{suffix}", table.empty));
    }
    if let Some(next) = page.next {
        output::note(format!("more may follow. Continue with --after {next:?}"));
    }
    // A host that is down has no running actors, but archived actors exist while their store is down.
    if list == ListKind::Names && !page.missing.is_empty() {
        return Err(CommandFailure::failed(
            "names: the archived actors are missing, because the state store did not respond",
        ));
    }
    output::missing_hosts(&page.missing);
    Ok(())
}

/// `odeon names`
pub(crate) async fn names(client: &AgentClient, query: Option<ListQuery>, as_json: bool) -> CommandOutcome {
    if let Some(query) = query {
        return show_page(client, &NAMES, ListKind::Names, query, as_json).await;
    }
    let names: Vec<NameRow> = client.call(request::Names).await?;
    if as_json {
        output::json(&names);
    } else {
        output::list(&names, NAMES.columns, NAMES.empty);
    }
    if names.iter().filter(|name| name.archived).count() >= ARCHIVED_LISTED_MAX {
        output::note(format!(
            "only the first {ARCHIVED_LISTED_MAX} archived actors are listed. Use --limit and --after to get the others"
        ));
    }
    Ok(())
}

/// `odeon actors`
pub(crate) async fn actors(client: &AgentClient, query: Option<ListQuery>, as_json: bool) -> CommandOutcome {
    show_page(client, &ACTORS, ListKind::Actors, query.unwrap_or_default(), as_json).await
}

/// `odeon troupes`
pub(crate) async fn troupes(client: &AgentClient, query: Option<ListQuery>, as_json: bool) -> CommandOutcome {
    match query {
        Some(query) => show_page(client, &TROUPES, ListKind::Troupes, query, as_json).await,
        None => show(client, request::Troupes, &TROUPES, as_json).await,
    }
}

/// `odeon types`
pub(crate) async fn types(client: &AgentClient, as_json: bool) -> CommandOutcome {
    show(client, request::Types, &TYPES, as_json).await
}

/// `odeon workers [stop|restart ID]`
pub(crate) async fn workers(client: &AgentClient, command: Option<WorkersCommand>, as_json: bool) -> CommandOutcome {
    let (done, line) = match command {
        None => return show(client, request::Workers, &WORKERS, as_json).await,
        Some(WorkersCommand::Stop { id, discard_unsaved }) => (
            client.call_json(request::StopWorker { id: id.clone(), discard_unsaved }).await?,
            format!("stopping worker {id}"),
        ),
        Some(WorkersCommand::Restart { id, discard_unsaved }) => (
            client.call_json(request::RestartWorker { id: id.clone(), discard_unsaved }).await?,
            format!("restarting worker {id}"),
        ),
    };
    print_done(&done, as_json, &line);
    Ok(())
}

/// `odeon links [close HOST]`
pub(crate) async fn links(client: &AgentClient, command: Option<LinksCommand>, as_json: bool) -> CommandOutcome {
    let Some(LinksCommand::Close { name }) = command else {
        return show(client, request::Links, &LINKS, as_json).await;
    };
    let done = client.call_json(request::CloseLink { host: name.clone() }).await?;
    print_done(&done, as_json, &format!("closed the data connection to {name}. Traffic continues on a new connection"));
    Ok(())
}

/// Prints the reply to an operator command as JSON if `as_json` is set, and `line` otherwise.
pub(crate) fn print_done(answer: &impl Serialize, as_json: bool, line: &str) {
    if as_json {
        output::json(answer);
    } else {
        output::line(line);
    }
}
