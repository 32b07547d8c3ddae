//! Planned stops while an actor has acknowledged changes that cannot be saved.

use super::{probe, says};
use crate::harness::{Agent, Convention, Ran, wait_for};
use serde_json::Value;

const ACTOR: &str = "probe.saved/large";

/// Runs a command. `deploy` stands for deploying the probe as `app`.
fn run(agent: &Agent, command: &str) -> Ran {
    let probe = probe();
    let mut words = command.split(' ').collect::<Vec<_>>();
    if words[0] == "deploy" {
        words.splice(1..1, ["app", &probe]);
    }
    agent.odeon(&words)
}

fn deployed(hosts: u8) -> Convention {
    let convention = Convention::start(hosts, &[]);
    says(&run(&convention.agents[0], "deploy"), true, "is running");
    convention
}

/// Puts the actor on this host, and adds 500 that it cannot save. It does not wait for the save to fail.
fn overfill(agent: &Agent) {
    assert_eq!(value(agent), 0);
    agent.json(&["move", ACTOR, &agent.name]);
    assert_eq!(agent.ask(ACTOR, "Fill", r#"{"bytes": 1100000, "by": 500}"#), 500);
}

fn value(agent: &Agent) -> Value {
    agent.ask(ACTOR, "Look", "")["value"].take()
}

fn restart_command(agent: &Agent) -> String {
    format!("workers restart {}", agent.json(&["workers"])[0]["id"].as_str().expect("an id"))
}

#[track_caller]
fn assert_refused(ran: &Ran) {
    assert!(ran.code == 6 && ran.err.contains(ACTOR) && ran.err.contains("--discard-unsaved"), "{ran:?}");
}

fn losses(agent: &Agent) -> usize {
    agent.log().lines().filter(|line| line.contains("lost the changes") && line.contains(ACTOR)).count()
}

#[test]
fn every_planned_stop_refuses_and_names_the_actor_until_it_can_be_saved() {
    let convention = deployed(2);
    let [h1, h2] = &convention.agents[..] else { unreachable!() };
    says(&run(h1, "deploy --env V=2"), true, "version 2 is running");
    overfill(h2);
    for command in [&*restart_command(h2), "leave"] {
        assert_refused(&run(h2, command));
    }
    let moves = format!("move {ACTOR} h1");
    let stops = format!("stop {ACTOR}");
    for command in
        ["deploy --env V=3 --allow-data-loss", "rollback app", "undeploy app", "drain h2", "evict h2", &moves, &stops]
    {
        assert_refused(&run(h1, command));
    }
    let address = h1.json(&["actors"])[0]["place"].take();
    assert_refused(&h1.odeon(&["stop", address.as_str().expect("a direct address")]));
    says(&run(h1, "deploy --env V=3 --dry-run --discard-unsaved"), true, ACTOR);
    says(&run(h1, "doctor"), false, ACTOR);
    for copy in [format!("backup {}", h1.data.with_extension("backup").display()), "state export -".to_owned()] {
        let ran = run(h1, &copy);
        assert!(ran.code == 0 && ran.err.contains("lacks recent changes") && ran.err.contains(ACTOR), "{ran:?}");
    }
    // Another actor of the same type is not affected.
    h1.ask("probe.saved/small", "Look", "");
    for host in ["h2", "h1"] {
        h1.json(&["move", "probe.saved/small", host]);
    }
    h1.ask(ACTOR, "Fill", r#"{"bytes": 0}"#);
    says(&run(h1, "deploy --env V=3"), true, "version 3 is running");
    assert_eq!((value(h1), losses(h2)), (500.into(), 0));
}

#[test]
fn a_stop_that_discards_changes_finishes_and_reports_the_loss() {
    let convention = deployed(2);
    let h2 = &convention.agents[1];
    let restarts = restart_command(h2);
    let moves = format!("move {ACTOR} h1");
    let stops = format!("stop {ACTOR}");
    let commands = [&restarts, &moves, &stops, "deploy --env V=2", "rollback app", "drain h2", "undeploy app"];
    for (earlier, command) in commands.into_iter().enumerate() {
        h2.json(&["undrain", "h2"]);
        wait_for("the worker", || (h2.json(&["workers"])[0]["state"] == "running").then_some(()));
        overfill(h2);
        says(&run(h2, &format!("{command} --discard-unsaved")), true, "");
        wait_for(command, || (losses(h2) == earlier + 1).then_some(()));
    }
    wait_for("the worker to stop", || h2.children().is_empty().then_some(()));
    says(&run(h2, "events"), true, "lost the changes");
}

#[test]
fn a_rollout_waits_for_an_actor_that_becomes_unsavable_after_the_check() {
    let convention = deployed(2);
    let [h1, h2] = &convention.agents[..] else { unreachable!() };
    let (_command, lines) = h1.follow(&["deploy", "app", &probe(), "--env", "V=2", "--canary", "h1", "--trial", "8s"]);
    assert!(lines.iter().any(|line| line.contains("monitoring version 2")));
    overfill(h2);
    assert_refused(&run(h1, "deploy --env V=2"));
    wait_for("advice that is safe after a rollback too", || {
        run(h1, "deployments").out.contains("odeon stop NAME").then_some(())
    });
    assert_eq!(h1.ask(ACTOR, "Fill", r#"{"bytes": 0}"#), 500);
    wait_for("the rollout to finish", || (h1.json(&["deployments"])[0]["version"] == 2).then_some(()));
    assert_eq!((value(h1), losses(h2)), (500.into(), 0));
}

#[test]
fn an_abort_and_the_stop_of_an_agent_proceed_and_report_the_loss() {
    let mut convention = deployed(1);
    let h1 = &mut convention.agents[0];
    overfill(h1);
    assert!(h1.stop());
    h1.again(&[]);
    h1.ready();
    says(&run(h1, "events"), true, ACTOR);
    says(&run(h1, "--json events"), true, "changes_lost");
    says(&run(h1, "--json status"), true, "changes_lost");
    says(&run(h1, "doctor"), false, ACTOR);
    let (_command, lines) = h1.follow(&["deploy", "app", &probe(), "--env", "V=2", "--trial", "5m"]);
    assert!(lines.iter().any(|line| line.contains("monitoring version 2")));
    overfill(h1);
    says(&run(h1, "rollback app"), true, ACTOR);
    wait_for("the second loss", || (losses(h1) == 2).then_some(()));
}

#[test]
fn a_first_deploy_checks_the_worker_that_it_replaces() {
    let convention = Convention::one(&["--worker", &probe()]);
    let h1 = &convention.agents[0];
    overfill(h1);
    assert_refused(&run(h1, &restart_command(h1).replace("restart", "stop")));
    says(&run(h1, "deploy"), false, ACTOR);
    assert_eq!(value(h1), 500);
    says(&run(h1, "deploy --discard-unsaved"), true, "version 1 is running");
}

#[test]
fn a_change_that_comes_after_the_check_and_cannot_be_saved_is_not_acknowledged() {
    let convention = deployed(1);
    let h1 = &convention.agents[0];
    for command in [&format!("stop {ACTOR}"), &restart_command(h1), "undeploy app"] {
        let before = h1.ask(ACTOR, "Raise", r#"{"by": 1}"#);
        let (stopped, asked) = std::thread::scope(|scope| {
            let asked = scope.spawn(|| h1.odeon(&["ask", ACTOR, "Overfill", "--timeout", "30s"]));
            wait_for("the handler", || {
                (h1.json(&["inspect", ACTOR])["running"].is_object() || asked.is_finished()).then_some(())
            });
            (run(h1, command), asked.join().expect("the ask has ended"))
        });
        if stopped.code != 0 {
            // On a slow machine, the handler finishes before the check.
            assert_refused(&stopped);
            h1.ask(ACTOR, "Fill", r#"{"bytes": 0}"#);
            continue;
        }
        says(&asked, false, ACTOR);
        assert_eq!(h1.json(&["state", "show", ACTOR])["value"], before, "{command}");
    }
}

#[test]
fn the_loss_of_an_eviction_is_recorded_on_a_host_that_remains() {
    let convention = deployed(2);
    let [h1, h2] = &convention.agents[..] else { unreachable!() };
    overfill(h2);
    says(&run(h1, "evict h2 --discard-unsaved"), true, "");
    says(&run(h1, "events"), true, "the eviction has lost changes");
}

#[test]
fn a_slow_handler_does_not_hide_earlier_changes_from_the_check() {
    let convention = Convention::one(&["--worker", &probe()]);
    let h1 = &convention.agents[0];
    let restart = restart_command(&convention.agents[0]);
    for message in ["Overfill", "Stall"] {
        let before = h1.ask(ACTOR, "Raise", r#"{"by": 1}"#);
        wait_for("the save", || {
            Some(run(h1, &format!("state show {ACTOR}")))
                .filter(|shown| shown.code == 0 && shown.json()["value"] == before)
        });
        h1.ask(ACTOR, "Fill", r#"{"bytes": 1100000}"#);
        std::thread::scope(|scope| {
            let asked = scope.spawn(|| h1.odeon(&["ask", ACTOR, message]));
            wait_for("the handler", || {
                (h1.json(&["inspect", ACTOR])["running"].is_object() || asked.is_finished()).then_some(())
            });
            assert_refused(&run(h1, &restart));
        });
        h1.ask(ACTOR, "Fill", r#"{"bytes": 0}"#);
    }
}

#[test]
fn the_loss_of_an_agent_that_stays_down_is_a_problem_on_the_other_hosts() {
    let mut convention = deployed(3);
    overfill(&convention.agents[2]);
    assert!(convention.agents[2].stop());
    let status = run(&convention.agents[1], "status");
    assert!(status.out.contains("stopped on h3 and lost the changes") && status.out.contains(ACTOR), "{status:?}");
}
