//! Takes over the states of a standalone program.

use super::{export::write_stopped_folder, wrong};
use crate::{
    client::AgentClient,
    commands::tables::LostRows,
    failure::{CommandFailure, CommandOutcome, ExitStatus},
};
use odeon::client::{StoppedFolder, StoredActor};
use odeon_node::identity;
use odeon_protocol::{
    api::{TypeRow, request},
    workflow::UnixMillis,
};
use std::{
    cmp::Reverse,
    fs::File,
    path::Path,
    time::{Duration, SystemTime},
};

/// Work that is due within this time may begin during the import.
const IMPORT_TIME: Duration = Duration::from_secs(60);

/// Refuses to make a standalone program's folder the data directory of a new agent, whose actors would start without their states.
pub(crate) fn check_data_directory(data: &Path) -> CommandOutcome {
    let Some(folder) = StoppedFolder::find(data) else { return Ok(()) };
    let found = format!("{} has the states of a standalone program, which an agent does not read", folder.display());
    let import = format!("odeon state import {}", folder.display());
    if identity::host_of(data).is_some() {
        tracing::warn!("{found}. To replace the cluster's states of the same names with them, run `{import}`");
        return Ok(());
    }
    let remedy = format!(
        "Start the agent with another --data directory, and run `{import}` before you start the program as a worker"
    );
    Err(CommandFailure::new(ExitStatus::Refused, format!("agent: {found}. {remedy}")))
}

/// Writes a temporary export of a folder. Returns it with the folder, whose lock keeps the program from making further changes.
pub(super) async fn export_of(
    client: &AgentClient,
    path: &Path,
    allow_data_loss: bool,
) -> Result<(File, StoppedFolder), CommandFailure> {
    let found = StoppedFolder::find(path).ok_or_else(|| {
        wrong(
            path,
            "this folder has no states of a standalone program. Give the folder that the program logs at its start",
        )
    })?;
    let mut folder = StoppedFolder::open(&found)
        .map_err(|error| CommandFailure::failed(format!("nothing was imported: {}", error.text())))?;
    // An actor with due work starts as soon as it is imported, and may send messages to the others.
    folder.actors.sort_by_key(|actor| Reverse(actor.due.unwrap_or(UnixMillis::MAX)));
    check_no_early_start(client, path, &folder.actors).await?;
    let mut file =
        tempfile::tempfile().map_err(|error| wrong(path, format_args!("cannot create a temporary file: {error}")))?;
    let lost_rows = if allow_data_loss { LostRows::Skip } else { LostRows::FailImport };
    write_stopped_folder(path, &folder.actors, lost_rows, &mut file).await?;
    Ok((file, folder))
}

/// Refuses if an actor could start before the last one is imported, because a receiver of its messages might lack its state.
async fn check_no_early_start(client: &AgentClient, path: &Path, actors: &[StoredActor]) -> CommandOutcome {
    let end = (SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default() + IMPORT_TIME).as_millis();
    let running: Vec<TypeRow> = client.call(request::Types).await?;
    let would_start = |actor: &&StoredActor| {
        actor.due.is_some_and(|due| u128::from(due) <= end)
            && running.iter().any(|row| *row.type_name == *actor.pages.type_name)
    };
    let Some(early) = actors.iter().rev().skip(1).find(would_start) else { return Ok(()) };
    let why = format!(
        "{} has due reminders, deliveries or tasks, so it would run before the other actors have their states. Nothing \
         was imported. Stop the workers of {}, import the folder, and start them again",
        early.pages.owner, early.pages.type_name
    );
    Err(wrong(path, why))
}
