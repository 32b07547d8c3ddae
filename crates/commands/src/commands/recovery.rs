//! `odeon recover`: continue with one host after a majority of the voters is lost, or after the last host's files were damaged.

use crate::{
    args::RecoverArgs,
    commands::doctor::convention::many,
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output,
};
use odeon_node::recovery::{
    DamagedHost, RecoverError, Recovered, Remains, StoreAtRecovery, StoredReplica, SurvivingData, Survivor,
};
use serde_json::{Value, json};
use std::{
    io::{IsTerminal, Write, stderr, stdin},
    path::Path,
    time::{Duration, SystemTime},
};

const NO_REPLICA: &str = "this host has no replica";

/// Makes the voter that owns a data directory the only voter of a new Raft group.
pub(crate) async fn recover(RecoverArgs { data, name, yes, force }: RecoverArgs, as_json: bool) -> CommandOutcome {
    let none = || CommandFailure::usage("recover: HOME is not set. Specify the data directory with --data DIR");
    let data = data.or_else(odeon::client::state_directory).ok_or_else(none)?;
    let error = match Survivor::open(&data, force).await {
        Ok(survivor) => return recover_survivor(&data, survivor, yes, as_json).await,
        Err(error @ (RecoverError::Data(_) | RecoverError::Log(_) | RecoverError::NoVoter { .. })) => error,
        Err(error) => return Err(failed_recovery(&error)),
    };
    match DamagedHost::open(&data, name, force).await.map_err(|error| failed_recovery(&error))? {
        Some(damaged) => recover_damaged(&data, damaged, yes, as_json).await,
        None => Err(failed_recovery(&error)),
    }
}

async fn recover_damaged(data: &Path, damaged: DamagedHost, yes: bool, as_json: bool) -> CommandOutcome {
    let remains = damaged.remains.clone();
    if !as_json {
        explain_remains(data, &remains);
    }
    if !yes {
        confirm(as_json)?;
    }
    let done = damaged.recover().await.map_err(|error| failed_recovery(&error))?;
    match as_json {
        true => output::json(&json!({
            "host": remains.host,
            "convention": remains.convention.to_string(),
            "recovery": done.recovery,
            "epoch": done.epoch,
            "kept_names": remains.has_log,
            "states": remains.replica.map(|replica| json!({ "complete": replica.was_complete, "count": replica.states })),
        })),
        false => print_next_steps(data, &remains.host, &done),
    }
    Ok(())
}

fn explain_remains(data: &Path, Remains { host, convention, has_log, others, replica }: &Remains) {
    let mut rows = vec![
        ("host", format!("{host}, in cluster {convention}")),
        ("lost", if *has_log { "identity.json" } else { "directory.redb" }.to_owned()),
        ("states", replica.as_ref().map_or_else(|| NO_REPLICA.to_owned(), describe_replica)),
    ];
    rows.extend((!others.is_empty()).then(|| ("other hosts", others.join(", "))));
    print_rows(data, &rows);
    output::line(match has_log {
        true => "This host gets a new identity. The names, deployments and tokens are kept.",
        false => {
            "The names, deployments and tokens are lost, and the states are kept. Deploy your programs again. Actors with\n\
             a key then continue from their states, and the others do so when you create them under the same names."
        }
    });
    if !others.is_empty() {
        output::line(
            "If another host has intact files, recover that one instead. Otherwise all of them have to join again.",
        );
    }
    if replica.as_ref().is_some_and(|replica| !replica.was_complete) {
        output::line(format!("Durable actors will NOT start until you run `odeon state adopt {host}`."));
    }
}

async fn recover_survivor(data: &Path, survivor: Survivor, yes: bool, as_json: bool) -> CommandOutcome {
    let kept = survivor.kept();
    if !as_json {
        explain(data, &kept);
    }
    if !yes {
        confirm(as_json)?;
    }
    let done = survivor.recover().await.map_err(|error| failed_recovery(&error))?;
    if as_json {
        output::json(&json!({
            "host": kept.host,
            "convention": kept.convention,
            "recovery": done.recovery,
            "epoch": done.epoch,
            "names": kept.names,
            "members": kept.members,
            "tokens": kept.tokens,
            "term": kept.term,
            "last": kept.last,
            "committed": kept.committed,
            "evicted": kept.lost,
            "before": done.before,
            "states": states_json(&kept),
        }));
        return Ok(());
    }
    print_next_steps(data, &kept.host, &done);
    Ok(())
}

fn print_next_steps(data: &Path, host: &str, done: &Recovered) {
    output::line(format!("recovered: {host} is the only voter now, and epochs continue from {}", done.epoch));
    if done.before.exists() {
        output::line(format!("the previous log is in {}. Remove it when you no longer need it", done.before.display()));
    }
    output::line(format!(
        "now start the agent as before, with all its other flags: odeon agent --name {host} --data {}",
        data.display()
    ));
}

fn print_rows(data: &Path, rows: &[(&str, String)]) {
    output::line(format!("data directory {}", data.display()));
    rows.iter().for_each(|(what, text)| output::line(format!("  {what:<12}{text}")));
}

fn failed_recovery(error: &RecoverError) -> CommandFailure {
    let code = match error {
        RecoverError::NoVoter { .. }
        | RecoverError::Superseded(_)
        | RecoverError::Alive { .. }
        | RecoverError::OtherHostRuns(_)
        | RecoverError::Denied { .. } => ExitStatus::Refused,
        _ => ExitStatus::Failed,
    };
    CommandFailure::new(code, format!("recover: {error}"))
}

/// Prints the contents of the data directory, and the data that a recovery may lose.
fn explain(data: &Path, kept: &SurvivingData) {
    let term = kept.term;
    let last = kept.last;
    let committed = kept.committed;
    let contents = [many(kept.names, "global name"), many(kept.members, "member"), many(kept.tokens, "token")];
    let rows = [
        ("host", format!("{}, in cluster {}", kept.host, kept.convention)),
        ("contents", contents.join(", ")),
        ("last epoch", kept.epoch.to_string()),
        (
            "log",
            format!(
                "ends in term {term} at entry {last} (committed at least up to entry {committed}), written {}",
                ago(kept.written)
            ),
        ),
        ("states", stored_states(kept)),
        ("evicts", if kept.lost.is_empty() { "no hosts".to_owned() } else { kept.lost.join(", ") }),
    ];
    print_rows(data, &rows);
    output::line(
        "Any names, hosts and tokens that only the lost voters had logged will be lost.\n\
         This host's whole log is kept, including entries that no quorum may have had. Epochs jump ahead,\n\
         so no lost grant is repeated. The other voters and the standbys are evicted. Move their data directories aside,\n\
         and let them join again with a token or the secret.",
    );
    if let Some(consequence) = consequence_for_states(kept) {
        output::line(consequence);
    }
    if let Some(replica) = kept.replica.as_ref().filter(|replica| !replica.lost_rows.is_empty()) {
        output::line(
            "This replica lacks at least these rows. If you can, recover another host instead, or restore a backup.",
        );
        replica.lost_rows.iter().for_each(|range| output::line(output::printable(range)));
    }
}

fn stored_states(kept: &SurvivingData) -> String {
    match (&kept.store, &kept.replica) {
        (StoreAtRecovery::Unused, _) => "none, because no durable actor has run".to_owned(),
        (StoreAtRecovery::Database(database), _) => format!("in {database}, which is not touched"),
        (StoreAtRecovery::BuiltIn { .. }, None) => NO_REPLICA.to_owned(),
        (StoreAtRecovery::BuiltIn { .. }, Some(replica)) => describe_replica(replica),
    }
}

fn describe_replica(
    StoredReplica { was_complete, states, last_saved, problem, lost_rows, .. }: &StoredReplica,
) -> String {
    let saved = last_saved.map(|time| SystemTime::UNIX_EPOCH + Duration::from_secs(time));
    let saved = saved.map(|time| format!(", the newest saved {}", ago(Some(time)))).unwrap_or_default();
    let problem = problem.as_ref().map(|problem| format!(" ({problem})")).unwrap_or_default();
    let condition = match (was_complete, lost_rows.is_empty()) {
        (true, true) => "a complete",
        (true, false) => "a DAMAGED",
        (false, _) => "an INCOMPLETE",
    };
    format!("{condition} replica with {}{saved}{problem}", many(*states as usize, "state"))
}

fn consequence_for_states(kept: &SurvivingData) -> Option<String> {
    let StoreAtRecovery::BuiltIn { hosts, is_member } = &kept.store else { return None };
    let host = &kept.host;
    let replicas = hosts.join(", ");
    let loss = match hosts.len() {
        _ if !kept.replica.as_ref().is_some_and(|replica| replica.was_complete) => {
            return Some(format!(
                "Durable actors will NOT start until you run `odeon state import FILE` or `odeon state adopt {host}`.\n\
                 The replicas were on {replicas}. If you can, recover one of those hosts instead, or restore a backup."
            ));
        }
        _ if !is_member => {
            format!("It is not a current replica, so every later save is lost. The replicas were on {replicas}.")
        }
        1 => "It was the only replica, so no save is lost.".to_owned(),
        2 => "It acknowledged every save while it was connected. Saves after it lost contact are lost.".to_owned(),
        _ => format!("Saves that only the other replicas received are lost. The replicas were on {replicas}."),
    };
    Some(format!("Durable actors will continue from this host's replica. {loss}\n{NOT_EXACTLY_ONCE}"))
}

/// The warning for states that are not a consistent cut.
pub(super) const NOT_EXACTLY_ONCE: &str = "The states of different actors may be from different moments, so the \
    effect of a message may be missing or repeated.";

fn states_json(kept: &SurvivingData) -> Value {
    match &kept.store {
        StoreAtRecovery::Unused => Value::Null,
        StoreAtRecovery::Database(database) => json!({ "database": database }),
        StoreAtRecovery::BuiltIn { hosts, is_member } => {
            let StoredReplica { was_complete, states, last_saved, problem, lost_rows, .. } =
                kept.replica.clone().unwrap_or_default();
            json!({
                "hosts": hosts,
                "member": is_member,
                "complete": was_complete,
                "count": states,
                "last_saved": last_saved,
                "problem": problem,
                "lost_rows": lost_rows,
            })
        }
    }
}

pub(super) fn ago(written: Option<SystemTime>) -> String {
    match written.and_then(|written| written.elapsed().ok()) {
        None => "at an unknown time".to_owned(),
        Some(since) => format!("{} ago", output::span(since.as_secs())),
    }
}

fn confirm(as_json: bool) -> CommandOutcome {
    if as_json || !stdin().is_terminal() {
        return Err(CommandFailure::usage(
            "recover: cannot ask for confirmation without a terminal, or with --json. Add --yes if a majority of the \
             voters is permanently lost",
        ));
    }
    let asked = write!(
        stderr(),
        "Continue only if a majority of the voters is permanently lost. If you can restart them, do that instead.\n\
         Type yes to recover: "
    );
    let mut answer = String::new();
    let read = asked.and_then(|()| stdin().read_line(&mut answer));
    read.map_err(|error| CommandFailure::failed(format!("recover: {error}")))?;
    match answer.trim() {
        "yes" => Ok(()),
        _ => Err(CommandFailure::failed("recover: not confirmed, so nothing was changed")),
    }
}
