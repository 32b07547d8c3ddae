//! `odeon state list | show | rows | check | export | import | forget | adopt`: manages the persisted states of durable actors.

use super::{
    recovery::NOT_EXACTLY_ONCE,
    state_file::{self, ExportOptions, ImportOptions},
    tables,
};
use crate::{
    args::StateCommand,
    client::AgentClient,
    commands::{doctor::convention::many, lists::print_done, stop},
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon::client::state_to_json;
use odeon_protocol::{
    api::{AdoptReply, StoredState, StoredStates, request},
    shape::read_fields,
    state::unhex,
};
use serde_json::{Map, Value};
use std::time::SystemTime;

const IMPORT_FIRST: &str = "States are not copied from another store, so an actor that has no state in this one \
    starts empty.\n\
     To move states here, run `odeon state import --replace FILE` before you send messages.";

/// Runs `odeon state …`.
pub(crate) async fn run(client: &AgentClient, command: StateCommand, as_json: bool) -> CommandOutcome {
    match command {
        StateCommand::List => list(client, as_json).await,
        StateCommand::Show { target } => {
            let shown = client.call(request::ShowState { name: target.clone() }).await?;
            let fields = read_fields(&unhex(&shown.state).unwrap_or_default())
                .map_err(|error| CommandFailure::failed(format!("{target}: {error}")))?;
            output::json(&Map::from_iter(fields.iter().map(|field| (field.name.clone(), shown.hidden.show(field)))));
            Ok(())
        }
        StateCommand::Rows { target, table, after, limit } => {
            tables::print_rows(client, &target, table.as_deref(), after.as_deref(), limit as usize, as_json).await
        }
        StateCommand::Check => tables::check(client, as_json).await,
        StateCommand::Export { file, overwrite, no_count, skip_lost_rows, use_older_rows } => {
            let lost_rows = match (skip_lost_rows, use_older_rows) {
                (_, true) => tables::LostRows::UseOlder,
                (true, false) => tables::LostRows::Skip,
                (false, false) => tables::LostRows::Fail,
            };
            let options = ExportOptions { is_counted: !no_count, lost_rows };
            state_file::export(client, &file, overwrite, options, as_json).await
        }
        StateCommand::Import { file, replace, partial, allow_data_loss } => {
            state_file::import(client, &file, ImportOptions { replace, partial, allow_data_loss }, as_json).await
        }
        StateCommand::Adopt { store } if store == "built-in" => {
            let done = client.call_json(request::AdoptStore { host: None }).await?;
            print_done(
                &done,
                as_json,
                &format!("states are now stored on the voters' disks. Run every agent without --state\n{IMPORT_FIRST}"),
            );
            Ok(())
        }
        StateCommand::Adopt { store } => adopt_replica(client, &store, as_json).await,
        StateCommand::Forget { target } => stop::forget(client, &target, as_json).await,
    }
}

async fn adopt_replica(client: &AgentClient, host: &str, as_json: bool) -> CommandOutcome {
    let (adopted, done) = client.operation(request::AdoptStore { host: Some(host.to_owned()) }, "state adopt").await?;
    let text = match (adopted.changed == Some(true), adopted.states) {
        (false, _) => "nothing was changed, because the replicas that are up have every committed save".to_owned(),
        (true, None) => "durable actors can start again, with the states that are now in the store".to_owned(),
        (true, Some(states)) => format!(
            "the store now consists of the {} on {host}, with the newest saves of all replicas that are up. The other replicas \
             set their files aside and are refilled.\n\
             {NOT_EXACTLY_ONCE}",
            many(states as usize, "state")
        ),
    };
    print_done(&done, as_json, &text);
    if adopted.states.is_some() {
        tables::warn_of_lost_rows(client).await;
    }
    Ok(())
}

/// Adopts a database. This works without an agent, because an agent refuses to start with another cluster's database.
pub(crate) async fn adopt_database(url: &str, as_json: bool) -> CommandOutcome {
    let url: odeon_node::PostgresUrl =
        url.parse().map_err(|why| CommandFailure::usage(format!("state adopt: {why}")))?;
    url.adopt().await.map_err(CommandFailure::failed)?;
    let text = format!("the next cluster that uses {url} continues with the states in it\n{IMPORT_FIRST}");
    print_done(&AdoptReply { adopted: url.to_string(), ..AdoptReply::default() }, as_json, &text);
    Ok(())
}

/// Calls `take` for each stored state.
pub(super) async fn each(
    client: &AgentClient,
    whole: bool,
    mut take: impl FnMut(StoredState) -> Result<(), CommandFailure>,
) -> CommandOutcome {
    let mut after = None;
    loop {
        let page: StoredStates = client.call(request::States { after, whole }).await?;
        page.states.into_iter().try_for_each(&mut take)?;
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

async fn list(client: &AgentClient, as_json: bool) -> CommandOutcome {
    let mut states = Vec::new();
    each(client, false, |state| {
        states.push(StoredState { state: None, ..state });
        Ok(())
    })
    .await?;
    let now = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_secs());
    let row = |state: &StoredState| {
        let saved = format!("{} ago", output::span(now.saturating_sub(state.saved)));
        vec![state.name.clone(), state.type_name.clone(), state.bytes.to_string(), saved]
    };
    if as_json || states.is_empty() {
        print_done(&states, as_json, "no stored states");
    } else {
        output::table(&["NAME", "TYPE", "BYTES", "SAVED"], &states.iter().map(row).collect::<Vec<_>>());
    }
    Ok(())
}

/// Decodes a state that the agent sent into its fields and their schemas.
pub(super) fn read(name: &str, state: Option<&str>) -> Result<(Value, Value), CommandFailure> {
    let bytes = state.and_then(unhex).unwrap_or_default();
    state_to_json(&bytes).map_err(|error| CommandFailure::failed(format!("{name}: {error}")))
}
