//! Commands and agents are interrupted, frozen or started too early.

use crate::{
    harness::{Agent, Convention, free_address, http, wait_for},
    storage::{
        counter,
        load::{Load, runtime},
        text, worker,
    },
    tables,
};
use odeon::client::Admin;
use odeon_protocol::operator::OperatorCommand;
use std::time::Duration;

#[test]
fn snapshots_end_with_the_connections_of_their_exports() {
    let convention = tables::start(1, &[], 100);
    let agent = &convention.agents[0];
    runtime().block_on(async {
        let mut exports = Vec::new();
        for _ in 0..3 {
            let admin = Admin::connect(&agent.data.join("agent.sock")).await.expect("it connects");
            admin.admin(serde_json::json!(OperatorCommand::OpenCut).to_string()).await.expect("a snapshot");
            exports.push(admin);
        }
        assert!(agent.odeon(&["state", "export", "-"]).err.contains("3 exports are running"));
    });
    // Snapshots that are not read expire only after the patience of this test.
    wait_for("an export", || (agent.odeon(&["state", "export", "-"]).code == 0).then_some(()));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the freeze has to outlast the timeout of a save")]
fn a_frozen_agent_reports_no_loss_of_changes_that_were_never_acknowledged() {
    let mut convention = Convention::start(3, &worker());
    let [first, _, agent] = &mut convention.agents[..] else { unreachable!() };
    let load = Load::paced(first, Duration::ZERO);
    (0..8).for_each(|key| drop(first.json(&["move", &counter(format!("load{key}")), "h3"])));
    load.continues();
    agent.while_frozen(|| std::thread::sleep(Duration::from_secs(7)));
    wait_for("h3 to be back", || (first.json(&["status"])["failover"] == true).then_some(()));
    drop(load);
    // A worker reports its remaining losses when it stops.
    assert!(agent.stop());
    assert!(!agent.log().contains("lost the changes"), "{}", agent.log());
}

#[test]
fn a_host_without_a_quorum_is_unready_for_the_probe_that_asks_for_one() {
    let mut convention = Convention::start(3, &[]);
    let token = convention.token("member");
    let address = free_address("127.0.0.1");
    convention.spawn(&token, &["--http", &address]).ready();
    let status = |path: &str| http(&address, &format!("GET {path}"), "").0;
    wait_for("the lease", || (status("/readyz?quorum=true") == 200).then_some(()));
    convention.agents[..3].iter_mut().for_each(Agent::kill);
    wait_for("the probe to fail", || (status("/readyz?quorum=true") == 503).then_some(()));
    assert_eq!(status("/readyz"), 200);
}

/// `deploy/odeon.service` does not restart the agent after the exit codes 2 and 6.
#[test]
fn a_secret_that_is_late_and_a_name_that_does_not_resolve_yet_are_retried_by_systemd() {
    let data = tempfile::tempdir().expect("a directory");
    let secret = data.path().join("late");
    // No resolver is asked for a name with an empty label.
    let cases = [&["--expect", "1", "--secret-file", text(&secret)][..], &["--bootstrap", "--http", "not..yet"]];
    for args in cases {
        let ran = Agent::fails("h1", "127.0.0.1", data.path(), args);
        assert_eq!(ran.code, 1, "{ran:?}");
    }
}
