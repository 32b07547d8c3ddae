//! `odeon state rows` and `odeon state check`, and the tables in exports and imports.

mod transfer;

pub(super) use transfer::{ImportedRow, LostRows, export_rows, import_rows};

use super::{doctor::convention::many, lists::print_done, state};
use crate::{
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon_node::table::{KeyRange, PageRequest, Pages, StoredTable, TableError, TableWalk, has_tables};
use odeon_protocol::{
    Reason,
    api::{StoredState, TableRow, request},
    control::{Refusal, encode},
    erase::boxed,
    state::{hex, unhex},
};
use serde::Serialize;
use serde_json::json;
use std::fmt::Display;

const REMEDY: &str = "Restore a backup. To continue without those rows, run `odeon state export --skip-lost-rows` and import the result with `--replace`";

/// Returns the pages of an actor: the latest ones, or those of a cut.
pub(super) fn pages_of(client: &AgentClient, name: &str, type_name: &str, cut: Option<u64>) -> Pages {
    let client = client.clone();
    let send = move |request: PageRequest| {
        let client = client.clone();
        let request = request::Pages { request: hex(&encode(&request)), cut };
        boxed(async move {
            let pages = client.call(request).await.map_err(|failure| Refusal::new(Reason::Failed, failure.text))?;
            Ok(pages.into_iter().map(|page| Some(unhex(&page?)?.into())).collect())
        })
    };
    Pages { owner: name.into(), type_name: type_name.into(), send: Box::new(send) }
}

pub(super) fn has_any(stored: &StoredState) -> bool {
    stored.state.as_deref().and_then(unhex).is_some_and(|state| has_tables(&state))
}

/// Reads an actor's tables, and its state with empty ones in their place. Returns `None` if it has no state.
pub(super) async fn read(pages: &Pages) -> Result<Option<(Vec<StoredTable>, Vec<u8>)>, CommandFailure> {
    let Some(state) = pages.state().await.map_err(CommandFailure::failed)? else { return Ok(None) };
    let unreadable = |why| CommandFailure::failed(format!("{}: one of its tables {why}", pages.owner));
    let tables = StoredTable::all(&state.0).map_err(unreadable)?;
    let emptied = tables.iter().fold(state.0.to_vec(), |state, table| table.replace_root(&state, &Default::default()));
    Ok(Some((tables, emptied)))
}

fn describe(pages: &Pages, table: &StoredTable, problem: impl Display) -> String {
    output::printable(&format!("{}, table `{}`: {problem}", pages.owner, table.current_name))
}

fn failure(pages: &Pages, table: &StoredTable, error: &TableError) -> CommandFailure {
    let text = describe(pages, table, error);
    CommandFailure::failed(if matches!(error, TableError::Damaged(_)) { format!("{text}. {REMEDY}") } else { text })
}

/// Runs `odeon state rows`.
pub(super) async fn print_rows(
    client: &AgentClient,
    target: &str,
    table: Option<&str>,
    after: Option<&str>,
    limit: usize,
    as_json: bool,
) -> CommandOutcome {
    let mut rows = Vec::new();
    let mut after = after.map(str::to_owned);
    loop {
        let name = target.to_owned();
        let table = table.map(str::to_owned);
        let page = client.call(request::Rows { name, table, after, limit: Some(limit - rows.len()) }).await?;
        rows.extend(page.items);
        after = page.next;
        if after.is_none() || rows.len() >= limit {
            break;
        }
    }
    let next = after.and(rows.last()).map(|row| &row.key);
    if as_json || rows.is_empty() {
        print_done(&json!({ "rows": rows, "next": next }), as_json, "no rows");
        return Ok(());
    }
    let cells = |row: &TableRow| Vec::from([&row.key, &row.value].map(|part| output::printable(&part.to_string())));
    output::table(&["KEY", "VALUE"], &Vec::from_iter(rows.iter().map(cells)));
    if next.is_some() {
        output::note("There are more rows. Pass the last key to --after to see them");
    }
    Ok(())
}

#[derive(Default, Serialize)]
struct Checked {
    tables: usize,
    /// The rows that can be read.
    rows: usize,
    /// The ranges of keys that cannot.
    lost: Vec<String>,
}

async fn walk_all(client: &AgentClient) -> Result<Checked, CommandFailure> {
    let mut owners = Vec::new();
    let mut checked = Checked::default();
    state::each(client, true, |stored| {
        owners.extend(has_any(&stored).then_some(stored.name));
        Ok(())
    })
    .await?;
    for owner in owners {
        let pages = pages_of(client, &owner, "", None);
        for table in read(&pages).await?.unwrap_or_default().0 {
            let walked = TableWalk::new(&pages, &table, KeyRange::default()).check().await;
            let (rows, lost) = walked.map_err(|error| failure(&pages, &table, &error))?;
            checked.tables += 1;
            checked.rows += rows;
            checked.lost.extend(lost.iter().map(|damage| describe(&pages, &table, damage)));
        }
    }
    Ok(checked)
}

/// Runs `odeon state check`.
pub(super) async fn check(client: &AgentClient, as_json: bool) -> CommandOutcome {
    let checked = walk_all(client).await?;
    let read = format!("read {} of {}", many(checked.rows, "row"), many(checked.tables, "table"));
    if checked.lost.is_empty() {
        print_done(&checked, as_json, &format!("{read}, and none is lost"));
        return Ok(());
    }
    print_done(&checked, as_json, &format!("{}\n{read}", checked.lost.join("\n")));
    Err(CommandFailure::failed(format!("some rows are lost. {REMEDY}")))
}

/// Does the same after another command, whose outcome it does not change.
pub(super) async fn warn_of_lost_rows(client: &AgentClient) {
    match walk_all(client).await {
        Ok(checked) if checked.lost.is_empty() => {}
        Ok(checked) => output::note(format!("warning: some rows are lost. {REMEDY}\n{}", checked.lost.join("\n"))),
        Err(failure) => {
            output::note(format!("warning: no tables were checked: {}. Run `odeon state check`", failure.text))
        }
    }
}
