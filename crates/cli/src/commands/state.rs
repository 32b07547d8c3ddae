//! `odeon state list | show | export | import | forget | adopt`: what is kept of durable actors.

use crate::{
    args::StateCommand,
    client::AgentClient,
    commands::{lists::print_done, messages},
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon::client::{state_from_json, state_to_json};
use odeon_protocol::{
    operator::OperatorCommand,
    state::{hex, unhex},
};
use serde_json::{Value, json};
use std::{
    fs::File,
    io::{self, BufRead, BufReader, BufWriter, Write},
    path::Path,
    time::SystemTime,
};

/// Runs `odeon state …`.
pub(crate) async fn run(client: &AgentClient, command: StateCommand, as_json: bool) -> CommandOutcome {
    match command {
        StateCommand::List => list(client, as_json).await,
        StateCommand::Show { target } => {
            let shown = client.admin(OperatorCommand::ShowState { name: target.clone() }).await?;
            let (fields, _) = read(&target, &shown["state"])?;
            output::json(&fields);
            Ok(())
        }
        StateCommand::Export { file } => export(client, &file, as_json).await,
        StateCommand::Import { file } => import(client, &file, as_json).await,
        StateCommand::Adopt { .. } => {
            let done = client.admin(OperatorCommand::AdoptBuiltInStore).await?;
            print_done(&done, as_json, "states are kept on the voters' disks: run every agent without --state");
            Ok(())
        }
        StateCommand::Forget { target } => messages::stop(client, &target, true, as_json).await,
    }
}

/// Needs no agent: none starts with another convention's database.
pub(crate) async fn adopt_database(url: &str, as_json: bool) -> CommandOutcome {
    let url: odeon_node::PostgresUrl =
        url.parse().map_err(|why| CommandFailure::usage(format!("state adopt: {why}")))?;
    url.adopt().await.map_err(CommandFailure::failed)?;
    let text = format!("the next convention that uses {url} goes on with the states in it");
    print_done(&json!({ "adopted": url.to_string() }), as_json, &text);
    Ok(())
}

/// Calls for each state that is kept.
async fn each(
    client: &AgentClient,
    whole: bool,
    mut take: impl FnMut(&Value) -> Result<(), CommandFailure>,
) -> CommandOutcome {
    let mut after = None;
    loop {
        let page = client.admin(OperatorCommand::States { after, whole }).await?;
        page["states"].as_array().into_iter().flatten().try_for_each(&mut take)?;
        after = page["next"].as_str().map(str::to_owned);
        if after.is_none() {
            return Ok(());
        }
    }
}

async fn list(client: &AgentClient, as_json: bool) -> CommandOutcome {
    let mut states = Vec::new();
    each(client, false, |state| {
        states.push(state.clone());
        Ok(())
    })
    .await?;
    for state in &mut states {
        if let Some(fields) = state.as_object_mut() {
            fields.remove("state");
        }
    }
    if as_json {
        output::json(&states.into());
        return Ok(());
    }
    let now = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_secs());
    for state in &mut states {
        let age = now.saturating_sub(state["saved"].as_u64().unwrap_or(now));
        state["saved"] = format!("{} ago", output::span(age)).into();
    }
    let columns = [("NAME", "name"), ("TYPE", "type"), ("BYTES", "bytes"), ("SAVED", "saved")];
    output::list(&states.into(), &columns, "no states are kept");
    Ok(())
}

/// The fields of a state that an agent has sent, and their shapes.
fn read(name: &str, state: &Value) -> Result<(Value, Value), CommandFailure> {
    let bytes = state.as_str().and_then(unhex).unwrap_or_default();
    state_to_json(&bytes).map_err(|error| CommandFailure::failed(format!("{name}: {error}")))
}

fn wrong(file: &Path, why: impl std::fmt::Display) -> CommandFailure {
    CommandFailure::failed(format!("{}: {why}", file.display()))
}

async fn export(client: &AgentClient, file: &Path, as_json: bool) -> CommandOutcome {
    let is_output = file == Path::new("-");
    let out: Box<dyn Write> = match is_output {
        true => Box::new(io::stdout()),
        false => Box::new(File::create(file).map_err(|error| wrong(file, error))?),
    };
    let (mut out, mut count) = (BufWriter::new(out), 0);
    each(client, true, |state| {
        let (fields, shapes) = read(&output::cell(&state["name"]), &state["state"])?;
        let line = json!({ "name": state["name"], "type": state["type"], "fields": fields, "shapes": shapes });
        count += 1;
        writeln!(out, "{line}").map_err(|error| wrong(file, error))
    })
    .await?;
    out.flush().map_err(|error| wrong(file, error))?;
    if !is_output {
        print_done(
            &json!({ "states": count, "file": file }),
            as_json,
            &format!("{count} states in {}", file.display()),
        );
    }
    Ok(())
}

async fn import(client: &AgentClient, file: &Path, as_json: bool) -> CommandOutcome {
    let input: Box<dyn BufRead> = match file == Path::new("-") {
        true => Box::new(BufReader::new(io::stdin())),
        false => Box::new(BufReader::new(File::open(file).map_err(|error| wrong(file, error))?)),
    };
    let mut count = 0;
    for (number, line) in input.lines().enumerate() {
        let line = line.map_err(|error| wrong(file, error))?;
        let line = line.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            continue;
        }
        let at = |why: &dyn std::fmt::Display| wrong(file, format_args!("line {}: {why}", number + 1));
        let entry: Value = serde_json::from_str(line).map_err(|error| at(&error))?;
        let text =
            |key: &str| entry[key].as_str().map(str::to_owned).ok_or_else(|| at(&format_args!("it has no {key}")));
        let state = state_from_json(&entry["fields"], &entry["shapes"]).map_err(|error| at(&error))?;
        let request =
            OperatorCommand::ImportState { name: text("name")?, type_name: text("type")?, state: hex(&state) };
        client.admin(request).await.map_err(|failure| CommandFailure::new(failure.code, at(&failure.text).text))?;
        count += 1;
    }
    print_done(&json!({ "states": count }), as_json, &format!("{count} states imported"));
    Ok(())
}
