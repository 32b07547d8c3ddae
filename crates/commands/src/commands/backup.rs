//! `odeon backup FILE` and `odeon restore FILE`.

use super::{
    backup_pipes::{self, PIPE},
    recovery::{NOT_EXACTLY_ONCE, ago},
    settings::join_address,
};
use crate::{
    args::RestoreArgs,
    client::AgentClient,
    commands::doctor::convention::many,
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_node::recovery::{self, RestoreError, RestoreRequest, Restored, RestoredStates};
use odeon_protocol::api::{BackupReport, ProblemKind, request};
use serde_json::json;
use std::{
    path::Path,
    time::{Duration, Instant, SystemTime},
};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// How a backup is taken.
#[derive(Clone, Copy)]
pub(crate) struct BackupOptions {
    pub(crate) force: bool,
    pub(crate) without_states: bool,
    pub(crate) without_quorum: bool,
    /// Whether the agent is on another machine, so that this process has to write the file.
    pub(crate) is_remote: bool,
}

/// Takes a backup, and prints what it contains.
pub(crate) async fn backup(client: &AgentClient, file: &Path, options: BackupOptions, as_json: bool) -> CommandOutcome {
    let is_piped = file == PIPE;
    if !is_piped && file.is_dir() {
        let text = format!("backup: {} is a directory. Specify the path of a file", file.display());
        return Err(CommandFailure::failed(text));
    }
    if !is_piped && file.metadata().is_ok_and(|found| !found.is_file()) {
        let text = format!("backup: {0} is a pipe or a device. Use `odeon backup - >{0}`", file.display());
        return Err(CommandFailure::failed(text));
    }
    let done = match is_piped {
        true if as_json => {
            return Err(CommandFailure::usage("backup: --json cannot share standard output with the backup"));
        }
        true => backup_pipes::write(client, options).await?,
        false if options.is_remote => backup_pipes::download(client, file, options).await?,
        false => write_file(client, file, options).await?,
    };
    let [names, hosts, builds, bytes] =
        [(done.names, "global name"), (done.hosts, "host"), (done.builds, "build"), (done.bytes as usize, "byte")]
            .map(|(count, noun)| many(count, noun));
    let states = done.states.map_or_else(|| "no states".to_owned(), |states| many(states as usize, "state"));
    let text = format!(
        "{}: {names} and {hosts}, {states} and {builds} in {bytes}\n\
         The file contains the cluster's private key, so keep it secret.",
        if is_piped { Path::new("standard output") } else { file }.display()
    );
    let say = |text: &str| if is_piped { output::note(text) } else { output::line(text) };
    if as_json {
        output::json(&done)
    } else {
        say(&text)
    }
    if !done.fresh && !as_json {
        say("warning: no quorum of the voters is reachable, so the backup may lack recent names and hosts");
    }
    if done.consistent == Some(false) {
        output::note(format!(
            "warning: the backup was taken without a quorum of the replicas, so it may lack saves. {NOT_EXACTLY_ONCE}"
        ));
    }
    if done.states.is_some() {
        warn_of_unsaved(client, "backup").await;
    }
    if !done.missing_builds.is_empty() {
        let builds = done.missing_builds.join(", ");
        output::note(format!(
            "warning: no host that is up has the builds {builds}. After a restore, deploy them again"
        ));
    }
    Ok(())
}

async fn write_file(client: &AgentClient, file: &Path, options: BackupOptions) -> Result<BackupReport, CommandFailure> {
    let BackupOptions { force, without_states, without_quorum, .. } = options;
    let absolute = std::path::absolute(file).map_err(|error| {
        CommandFailure::usage(format!("backup: {}: {error}. Specify the path of a file", file.display()))
    })?;
    let name = format!("backup {}", absolute.display());
    let (done, _) =
        client.operation(request::Backup { file: absolute, force, without_states, without_quorum }, &name).await?;
    Ok(done)
}

/// Names the actors whose latest changes are not in a backup or an export.
pub(super) async fn warn_of_unsaved(client: &AgentClient, copy: &str) {
    // The file is complete, so a failure of this request does not fail the command.
    let Ok(status) = client.call(request::Status).await else { return };
    for problem in status.problems {
        let lacking = match problem.kind {
            ProblemKind::UnsavedStates => "recent changes",
            ProblemKind::LostRows => "some rows",
            _ => continue,
        };
        output::note(format!("warning: the {copy} lacks {lacking}, because {}", output::printable(&problem.cause)));
    }
}

/// Creates a data directory from a backup.
pub(crate) async fn restore(args: RestoreArgs, as_json: bool) -> CommandOutcome {
    let RestoreArgs { file, data, name, force, join, without_states, state } = args;
    let database = state
        .map(|url| url.parse())
        .transpose()
        .map_err(|why| CommandFailure::usage(format!("restore: --state: {why}")))?;
    let spooled = (file == *PIPE).then(|| backup_pipes::copy_standard_input(&data)).transpose()?;
    let file = spooled.as_ref().map_or(file, |spooled| spooled.to_path_buf());
    let size = file.metadata().map_or(0, |file| file.len());
    let mut reported = Instant::now();
    let mut progress = |step: &str, bytes: u64| {
        if reported.elapsed() >= PROGRESS_INTERVAL {
            output::note(format!("{step}: {} %", (bytes * 100).checked_div(size).unwrap_or(0).min(100)));
            reported = Instant::now();
        }
    };
    let join = join.iter().map(|text| join_address(text.trim())).collect();
    let request = RestoreRequest { file, data, name, force, join, without_states, database };
    let done = recovery::restore(&request, &mut progress).await.map_err(|error| {
        let refused = matches!(error, RestoreError::Denied(_) | RestoreError::Alive(_));
        CommandFailure::new(if refused { ExitStatus::Refused } else { ExitStatus::Failed }, error)
    })?;
    let are_restored = matches!(done.states, RestoredStates::BuiltIn | RestoredStates::Database(_));
    if are_restored && !done.contents.is_consistent {
        output::note(format!(
            "warning: the backup was taken without a quorum of the replicas. {NOT_EXACTLY_ONCE}\n\
             If your actors have tables, run `odeon state check` once the agent is ready."
        ));
    }
    if as_json {
        output::json(&json!({
            "convention": done.convention,
            "recovery": done.recovery,
            "epoch": done.epoch,
            "names": done.names,
            "taken": done.taken,
            "by": done.by,
            "states": done.contents.states.filter(|_| are_restored),
            "builds": done.contents.builds,
            "awaits_import": done.states == RestoredStates::Missing,
        }));
        return Ok(());
    }
    let taken = ago(Some(SystemTime::UNIX_EPOCH + Duration::from_secs(done.taken)));
    let Restored { convention, by, epoch, .. } = &done;
    let names = many(done.names, "global name");
    output::line(format!(
        "restored: cluster {convention} with {names}, from a backup that {by} took {taken}. Epochs continue from \
         {epoch}"
    ));
    output::line(states(&done, &request));
    output::line(
        "Everything that happened since then is lost. The voters of that time are evicted. Remove their data \
         directories,\n\
         and let them join again with a token or the secret. If one of them still runs and can be reached from here, it stops.\n\
         Repeat any `odeon token revoke` and `odeon evict` since the backup.",
    );
    let uses_database = matches!(done.states, RestoredStates::Database(_) | RestoredStates::DatabaseUntouched(_));
    let state = if uses_database { "ODEON_STATE=URL " } else { "" };
    output::line(format!(
        "now start the agent, adding its usual flags such as --worker and --secret-file: {state}odeon agent --name {} --data {}",
        request.name,
        request.data.display()
    ));
    Ok(())
}

fn states(done: &Restored, request: &RestoreRequest) -> String {
    let count = done.contents.states.unwrap_or(0);
    let states = many(count as usize, "state");
    let builds = many(done.contents.builds as usize, "build");
    match &done.states {
        RestoredStates::Unused => format!("Restored {builds}. The cluster had no durable actors."),
        RestoredStates::BuiltIn => format!("Restored {states} and {builds}."),
        RestoredStates::Database(database) => {
            format!("Wrote {states} to {database}, and restored {builds}. Start the agent with ODEON_STATE.")
        }
        RestoredStates::Missing => format!(
            "The states were NOT restored. Durable actors will not start until you run `odeon state import FILE`,\n\
             or accept that they are empty with `odeon state adopt {}`.",
            request.name
        ),
        RestoredStates::DatabaseUntouched(database)
            if request.database.is_some() || request.without_states || count == 0 =>
        {
            format!("The states stay as they are in {database}. Start the agent with ODEON_STATE.")
        }
        RestoredStates::DatabaseUntouched(database) => {
            format!(
                "The states stay as they are in {database}. Start the agent with ODEON_STATE. If that database is \
                 lost, restore again\n\
                 with an empty database in ODEON_STATE, or use the backup's {states} with `odeon state adopt built-in`."
            )
        }
    }
}
