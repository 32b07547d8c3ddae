//! An agent that is killed after any of its file operations starts again, and leaves no actor with an outdated state.

use crate::{
    harness::{Agent, Convention, copy_of_data, executable, free_address, odeon_with_library},
    storage::{counter, format_4, raise, text, until_replicated, value, worker},
};
use std::{fs, path::Path};

/// No start has this many file operations.
const OPERATIONS_MAX: usize = 2000;

/// Runs `trial` with a program that dies after 1, 2, … operations, until the trial returns that the agent has survived.
fn for_each_kill(mut trial: impl FnMut(&Path) -> bool) {
    let folder = tempfile::tempdir().expect("a directory");
    let count = folder.path().join("count");
    let program = odeon_with_library(
        "scenarios/recovery/damage/kill_after.c",
        &format!("KILL_AFTER={}", count.display()),
        folder.path(),
    );
    let has_survived = |operations: &usize| {
        fs::write(&count, operations.to_string()).expect("it is written");
        trial(&program)
    };
    let operations = (1..OPERATIONS_MAX).find(has_survived).expect("some start finishes");
    assert!(operations > 20, "only {operations} operations were counted");
}

/// Starts an agent that may be killed, and then starts it again with the same arguments. Returns whether it has survived.
fn start_twice(program: &Path, name: &str, data: &Path, args: &[&str]) -> bool {
    let mut agent = Agent::spawn_of(program, name, &free_address("127.0.0.1"), data, args);
    let has_survived = agent.answers_or_ends("health");
    agent.kill();
    agent.again_as(&executable("odeon"), args);
    agent.ready();
    has_survived
}

#[test]
#[ignore = "needs a C compiler: .ci/long damage"]
fn during_a_first_start() {
    for_each_kill(|program| {
        let data = tempfile::tempdir().expect("a directory");
        start_twice(program, "h1", data.path(), &["--bootstrap"])
    });
}

#[test]
#[ignore = "needs a C compiler: .ci/long damage"]
fn during_a_join() {
    for_each_kill(|program| {
        let convention = Convention::one(&[]);
        let token = convention.token("voter");
        let (name, _, data) = convention.next_place();
        start_twice(program, &name, &data, &["--join", &convention.agents[0].quic, "--token", &token])
    });
}

#[test]
#[ignore = "needs a C compiler: .ci/long damage"]
fn during_a_migration() {
    for_each_kill(|program| {
        let copy = copy_of_data("4");
        let data = copy.path().join("h1");
        let mut killed = Agent::spawn_of(program, "h1", &free_address("127.0.0.1"), &data, &[]);
        let has_survived = killed.answers_or_ends("health");
        killed.kill();
        let agent = format_4::start(&data, &[]);
        assert_eq!(value(&agent, "keyed"), 8);
        assert_eq!(agent.json(&["state", "check"])["rows"], 700);
        has_survived
    });
}

#[test]
#[ignore = "needs a C compiler: .ci/long damage"]
fn during_an_import_that_replaces_an_actor_on_another_host() {
    let is_complete = |operations: &usize| {
        let folder = tempfile::tempdir().expect("a directory");
        let count = folder.path().join("count");
        let export = folder.path().join("export");
        let variable = format!("KILL_AFTER={}", count.display());
        let mut convention = Convention::start(3, &worker());
        let [importer, holder, _] = &mut convention.agents[..] else { unreachable!() };
        raise(holder, "a", 100);
        assert!(importer.stop());
        importer.again_as(
            &odeon_with_library("scenarios/recovery/damage/kill_after.c", &variable, folder.path()),
            &worker(),
        );
        importer.ready();
        until_replicated(holder, 3);
        holder.json(&["state", "export", text(&export)]);
        holder.json(&["move", &counter("a"), "h2"]);
        raise(holder, "a", 5);

        fs::write(&count, operations.to_string()).expect("it is written");
        let is_complete = importer.odeon(&["state", "import", text(&export), "--replace"]).code == 0;
        importer.kill();
        let served = value(holder, "a");
        assert_eq!(holder.json(&["state", "show", &counter("a")])["value"], served, "after {operations} operations");
        assert!(served == 100 || served == 105 && !is_complete, "{served} after {operations} operations");
        is_complete
    };
    let operations = (1..OPERATIONS_MAX).find(is_complete).expect("some import finishes");
    assert!(operations > 2, "only {operations} operations were counted");
}
