//! Backups, exports and imports of states.

use super::*;
use crate::harness::{Ran, free_address, http};
use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf, process::Command};

/// Kills every host, restores a backup on a new one, and starts that. Returns the output of `odeon restore`.
#[track_caller]
pub(crate) fn restore(convention: &mut Convention, backup: &Path, flags: &[&str], agent_args: &[&str]) -> String {
    convention.agents.iter_mut().for_each(Agent::kill);
    let (name, ip, data) = convention.next_place();
    // The old hosts are known to be dead, so the restore need not wait for them to answer.
    let restored =
        odeon(&[&["restore", text(backup), "--data", text(&data), "--name", &name, "--force"], flags].concat());
    assert_eq!(restored.code, 0, "{restored:?}");
    let mut agent = Agent::spawn_at(&name, &free_address(&ip), &data, agent_args);
    agent.ready();
    convention.agents.push(agent);
    restored.out
}

fn beside(agent: &Agent, extension: &str) -> PathBuf {
    agent.data.with_extension(extension)
}

#[test]
fn a_backup_without_a_quorum_needs_a_flag_and_restores_the_states() {
    let mut convention = three_with_a_counter();
    let backup = beside(&convention.agents[0], "backup");
    convention.agents[1..].iter_mut().for_each(Agent::kill);
    for target in [text(&backup), "-"] {
        let refused = convention.agents[0].odeon(&["backup", target]);
        assert!(refused.code != 0 && refused.err.contains("--without-quorum") && !backup.exists(), "{refused:?}");
    }
    let taken = convention.agents[0].odeon(&["backup", text(&backup), "--without-quorum"]);
    assert_eq!(taken.code, 0, "{taken:?}");
    restore(&mut convention, &backup, &[], &worker());
    assert_eq!(value(&convention.agents[3], "a"), 100);
    assert!(taken.err.contains("without a quorum"), "{taken:?}");
}

#[test]
fn after_a_restore_without_states_actors_wait_for_the_import() {
    let mut convention = Convention::one(&worker());
    let first = &convention.agents[0];
    let backup = beside(first, "backup");
    let export = beside(first, "jsonl");
    raise(first, "a", 100);
    first.json(&["backup", text(&backup), "--without-states"]);
    raise(first, "later", 5);
    first.json(&["state", "export", text(&export)]);

    assert!(restore(&mut convention, &backup, &[], &worker()).contains("NOT restored"));
    let restored = &convention.agents[1];
    let refused = restored.odeon(&["ask", &counter("a"), "Look"]);
    assert!(refused.code != 0 && refused.err.contains("odeon state import"), "{refused:?}");
    assert!(restored.odeon(&["backup", "-"]).err.contains("--without-states"));
    assert!(restored.odeon(&["doctor"]).out.contains("restored without its states"));
    assert_eq!(restored.json(&["state", "import", text(&export)])["states"], 2);
    assert!(restored.json(&["names"]).to_string().contains(&counter("later")), "an imported state gets its name");
    assert_eq!([value(restored, "a"), value(restored, "later")], [100, 5]);

    restore(&mut convention, &backup, &[], &worker());
    assert_eq!(convention.agents[2].json(&["state", "adopt", "h3"])["changed"], true);
    assert_eq!(value(&convention.agents[2], "a"), 0);
}

#[test]
fn a_replica_beside_a_restored_directory_is_used() {
    let mut convention = Convention::one(&worker());
    let backup = beside(&convention.agents[0], "backup");
    raise(&convention.agents[0], "a", 100);
    convention.agents[0].json(&["backup", text(&backup)]);
    raise(&convention.agents[0], "a", 1);
    assert!(convention.agents[0].stop());
    let data = convention.next_place().2;
    fs::create_dir(&data).expect("a folder");
    fs::copy(convention.agents[0].data.join("states.redb"), data.join("states.redb")).expect("it is there");
    let refused = odeon(&["restore", text(&backup), "--data", text(&data), "--name", "h2", "--force"]);
    assert!(refused.code == 1 && refused.err.contains("already contains states.redb"), "{refused:?}");
    restore(&mut convention, &backup, &["--without-states"], &worker());
    assert_eq!(value(&convention.agents[1], "a"), 101);
}

#[test]
fn a_failed_export_keeps_the_previous_one_and_a_cut_export_is_not_imported() {
    let mut convention = three_with_a_counter();
    let export = beside(&convention.agents[0], "jsonl");
    let cut = beside(&convention.agents[0], "cut");
    raise(&convention.agents[0], "b", 1);
    convention.agents[0].json(&["state", "export", text(&export)]);
    let previous = fs::read_to_string(&export).expect("it is there");
    convention.agents[0].json(&["backup", text(&cut)]);
    assert!(convention.agents[0].odeon(&["state", "export", text(&cut)]).err.contains("it is a backup"));
    convention.agents[1..].iter_mut().for_each(Agent::kill);
    let agent = &convention.agents[0];
    assert_eq!(agent.odeon(&["state", "export", "--overwrite", text(&export)]).code, 6);
    assert_eq!(fs::read_to_string(&export).expect("it is there"), previous);
    assert_eq!(fs::metadata(&export).expect("it is there").permissions().mode() & 0o777, 0o600);
    for lines in 0..=2 {
        fs::write(&cut, previous.split_inclusive('\n').take(lines).collect::<String>()).expect("it is written");
        let refused = agent.odeon(&["state", "import", text(&cut), "--replace"]);
        assert!(refused.code == 1 && refused.err.contains("Nothing was imported"), "{lines} lines: {refused:?}");
    }
}

#[test]
fn an_import_replaces_the_states_of_running_actors() {
    let convention = three_with_a_counter();
    let agent = &convention.agents[0];
    let export = beside(&convention.agents[0], "jsonl");
    agent.json(&["state", "export", text(&export)]);
    for _ in 0..2 {
        assert_eq!(raise(agent, "a", 5), 105);
        assert_eq!(agent.json(&["state", "import", text(&export), "--replace"])["states"], 1);
    }
}

/// The replaced instance releases its name before or after the import has saved. In the first case, its record has the older epoch.
#[test]
fn a_state_that_replaced_a_running_actor_can_be_deleted() {
    let convention = three_with_a_counter();
    let agent = &convention.agents[0];
    let export = beside(&convention.agents[0], "jsonl");
    agent.json(&["state", "export", text(&export)]);
    for round in 0..20 {
        agent.json(&["state", "import", text(&export), "--replace"]);
        let deletion: &[&str] = if round % 2 == 0 { &["state", "forget"] } else { &["delete"] };
        agent.json(&[deletion, &[&counter("a")]].concat());
        assert_eq!(value(agent, "a"), 0);
    }
}

#[test]
fn a_standbys_backup_goes_through_pipes_and_a_truncated_one_leaves_nothing() {
    let mut convention = Convention::start(2, &worker());
    let standby = &convention.agents[1];
    raise(standby, "a", 100);
    // This state spans several parts of the stream.
    standby.json(&["run", worker()[1], "--", "pressure"]);
    standby.ask("probe.saver/large", "Pad", r#"{"bytes": 700000}"#);
    let mut command = Command::new(executable("odeon"));
    command.args(["backup", "-"]).env("ODEON_AGENT", standby.data.join("agent.sock"));
    let backup = wait_for("the standby's log", || command.output().ok().filter(|ran| ran.status.success())).stdout;
    let file = beside(standby, "backup");
    let (name, ip, data) = convention.next_place();
    convention.agents.iter_mut().for_each(Agent::kill);
    let restore_from = |bytes: &[u8]| {
        fs::write(&file, bytes).expect("it can be written");
        let mut command = Command::new(executable("odeon"));
        command.args(["restore", "-", "--force", "--name", &name, "--data", text(&data)]);
        Ran::new(command.stdin(fs::File::open(&file).expect("it exists")).output().expect("odeon starts"))
    };
    assert!(restore_from(&backup[..backup.len() - 1]).err.contains("truncated"));
    assert_eq!(files_in(&data), [data.join("lock")]);
    assert!(restore_from(&backup).out.contains("Restored 2 states"));
    let restored = Agent::spawn_at(&name, &free_address(&ip), &data, &worker());
    assert_eq!(value(&restored, "a"), 100);
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten().map(|file| file.path()));
    files.retain(|file| file.extension().is_none_or(|extension| extension != "new"));
    files.sort();
    files
}

#[test]
fn scheduled_backups_are_rotated_pause_without_a_quorum_and_restore() {
    let folder = tempfile::tempdir().expect("a folder");
    let address = free_address("127.0.0.1");
    let schedule = |every| {
        let args =
            ["--backup-every", every, "--backup-to", text(folder.path()), "--backup-keep", "2", "--http", &address];
        [&args[..], &worker()].concat()
    };
    let mut convention = three_with_a_counter();
    convention.agents[0].stop();
    convention.restart(0, &schedule("1s"));
    let first = wait_for("a backup", || files_in(folder.path()).pop());
    wait_for("the rotation", || (!first.exists()).then_some(()));
    convention.agents[1..].iter_mut().for_each(Agent::kill);
    let has_failed = || convention.agents[0].json(&["status"])["problems"].to_string().contains("backup_failed");
    wait_for("the problem", || has_failed().then_some(()));
    let kept = files_in(folder.path());
    assert_eq!(kept.len(), 2, "{kept:?}");

    // A restarted agent finds the age in its files.
    convention.agents[0].kill();
    convention.agents[0].again(&schedule("1h"));
    wait_for("the port", || std::net::TcpStream::connect(&address).ok());
    wait_for("the age", || http(&address, "GET /metrics", "").1.contains("\nodeon_backup_age_seconds ").then_some(()));
    restore(&mut convention, &kept[1], &[], &worker());
    assert_eq!(value(&convention.agents[3], "a"), 100);
}

#[test]
fn a_remote_backup_needs_its_own_token_and_restores() {
    let mut convention = Convention::one(&worker());
    let folder = tempfile::tempdir().expect("a folder");
    let first = &convention.agents[0];
    let file = folder.path().join("backup");
    raise(first, "a", 100);
    let remote = |role, command: &[&str]| {
        odeon(&[&["--remote", &first.quic, "--token", &convention.token(role)], command].concat())
    };
    for role in ["client", "admin"] {
        let refused = remote(role, &["backup", text(&file)]);
        assert!(refused.code == 6 && refused.err.contains("--role backup"), "{refused:?}");
    }
    assert_eq!(fs::read_dir(&folder).expect("it exists").count(), 0);
    assert_eq!(remote("backup", &["token", "create"]).code, 6);
    assert_eq!(remote("backup", &["--json", "backup", text(&file)]).json()["states"], 1);
    assert!(remote("backup", &["backup", text(&file)]).err.contains("already exists"));
    assert_eq!(fs::metadata(&file).expect("it exists").permissions().mode() & 0o777, 0o600);
    assert!(first.odeon(&["token", "list"]).out.contains("backup"));
    let pipe = folder.path().join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).expect("it can be created");
    assert!(remote("backup", &["backup", text(&pipe), "--force"]).err.contains("is a pipe"));
    restore(&mut convention, &file, &[], &worker());
    assert_eq!(value(&convention.agents[1], "a"), 100);
}
