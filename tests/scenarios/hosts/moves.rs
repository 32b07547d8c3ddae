//! Tests that names move to other hosts with their states, on `drain`, on `move` and when an agent stops.

use crate::{
    boards::{self, Game, names_on, score, worker},
    harness::{Agent, Convention, Ran, executable, signal, terminate, wait_for},
};
use rustix::process::Signal;
use std::process::{Command, Stdio};

/// Restarts the voters one after the other with this version, under load.
fn roll(convention: &mut Convention, version: u8) {
    let games = ["probe.board", "probe.board.lazy"].map(|kind| Game::begin(convention, kind, 100, 1000));
    for index in 0..3 {
        let agent = &mut convention.agents[index];
        terminate(agent.pid());
        assert_eq!(agent.ends().code, 0);
        agent.again(&["--worker", &worker(version)]);
        agent.ready();
        games[0].await_progress(convention);
    }
    games.into_iter().for_each(|game| game.finish_without_loss(convention, &format!("to v{version}")));
}

#[test]
fn a_rolling_restart_changes_the_version_and_fails_no_request() {
    let mut convention = boards::start(&["--worker", &worker(1)]);
    roll(&mut convention, 2);
    assert_eq!(score(&convention.agents[0], "probe.board/kept", 7)["bonuses"], 7);
    roll(&mut convention, 1);
    assert_eq!(score(&convention.agents[0], "probe.board/kept", 7)["version"], 1);
    roll(&mut convention, 2);
    let standing = score(&convention.agents[0], "probe.board/kept", 0);
    assert!(
        standing["bonuses"] == 7 && standing["scores"] == 3,
        "the first version has kept the new field: {standing}"
    );
}

/// A worker with one actor closes its link right after that actor has stopped, while its agent still sends it messages.
#[test]
fn a_stopping_worker_returns_the_messages_that_are_in_transit() {
    let convention = boards::start(&["--worker", &worker(1)]);
    let game = Game::begin(&convention, "probe.board.plain", 1, 2000);
    // The workers take turns, because the backoff of one worker would grow with each exit.
    for agent in convention.agents[..3].iter().cycle().take(9) {
        wait_for("the move", || (agent.odeon(&["move", "probe.board.plain/0", &agent.name]).code == 0).then_some(()));
        game.await_progress(&convention);
        let pid = || agent.json(&["workers"])[0]["pid"].as_u64();
        let stopped = wait_for("its worker", pid);
        terminate(stopped);
        wait_for("its next worker", || pid().filter(|pid| *pid != stopped));
        game.await_progress(&convention);
    }
    // The board is not durable, because the agent would catch up during a final save. It therefore loses its scores.
    assert_eq!(game.finish(&convention, "stopped workers")["failed"], 0);
}

#[test]
fn drain_and_move_lose_nothing_under_load() {
    let convention = boards::start(&["--worker", &worker(1)]);
    let h1 = &convention.agents[0];
    let game = Game::begin(&convention, "probe.board.lazy", 60, 600);
    score(h1, "probe.board.plain/a", 0);
    for board in ["probe.board.plain/a", "probe.board.lazy/0"] {
        assert_eq!(h1.json(&["move", board, "h2"])["host"], "h2");
    }
    let plan = h1.json(&["drain", "h2", "--dry-run"]);
    assert!(plan["draining"] == false && plan["anew_names"] == serde_json::json!(["probe.board.plain/a"]), "{plan}");
    assert_eq!(h1.json(&["drain", "h2"])["moved"], plan["moving"]);
    wait_for("the drain to be seen", || {
        (names_on(h1, "h2") == 0 && h1.json(&["hosts"])[1]["state"] == "draining").then_some(())
    });
    for (target, host, code, text) in [
        ("probe.board.lazy/0", "h2", 6, "draining"),
        ("probe.board.lazy/0", "h4", 6, "no worker runs"),
        ("probe.board.lazy/0", "h9", 4, "there is no host h9"),
        ("nobody", "h1", 4, "no such global name"),
    ] {
        let ran = h1.odeon(&["move", target, host]);
        assert!(ran.code == code && ran.err.contains(text), "{ran:?}");
    }
    h1.json(&["undrain", "h2"]);
    wait_for("h2 to take names again", || (h1.odeon(&["move", "probe.board.lazy/0", "h2"]).code == 0).then_some(()));
    game.finish_without_loss(&convention, "drain");
}

#[test]
fn a_drain_stops_anonymous_actors_and_keeps_names_without_another_suitable_host() {
    let convention =
        Convention::one(&["--worker", executable("probe").to_str().expect("UTF-8"), "--capability", "here=true"]);
    let h1 = &convention.agents[0];
    h1.json(&["create", "probe.parent", "--name", "parent"]);
    h1.ask("parent", "Spawn", r#"{"n": 1, "type": "probe.echo", "requires": "here"}"#);
    let ran = h1.odeon(&["drain", "h1", "--timeout", "100ms"]);
    assert!(ran.code == 6 && ran.out.contains("parent cannot move"), "{ran:?}");
    let exits = h1.ask("parent", "Exits", "").to_string();
    assert!(exits.to_lowercase().contains("drained"), "{exits}");
}

#[test]
fn hosts_that_all_stop_at_once_keep_each_others_last_saves() {
    let args = ["--worker", &worker(1)];
    let mut convention = Convention::start(3, &args);
    let boards = || (0..9).map(|key| format!("probe.board.lazy/{key}"));
    boards().for_each(|board| drop(score(&convention.agents[0], &board, 0)));
    convention.agents.iter().for_each(|agent| terminate(agent.pid()));
    convention.agents.iter_mut().for_each(|agent| assert_eq!(agent.ends().code, 0));
    convention.agents.iter_mut().for_each(|agent| agent.again(&args));
    convention.agents.iter_mut().for_each(Agent::ready);
    boards().for_each(|board| assert_eq!(convention.agents[0].ask(&board, "Show", ""), 1, "{board}"));
}

#[test]
fn a_drain_continues_after_ctrl_c() {
    let convention =
        Convention::one(&["--worker", executable("probe").to_str().expect("UTF-8"), "--capability", "here=true"]);
    let h1 = &convention.agents[0];
    h1.json(&["create", "probe.parent", "--name", "parent"]);
    h1.ask("parent", "Spawn", r#"{"n": 1, "type": "probe.echo", "requires": "here"}"#);
    let mut command = Command::new(executable("odeon"));
    command.args(["drain", "h1", "--timeout", "1m"]).env("ODEON_AGENT", h1.data.join("agent.sock"));
    let drain = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("odeon starts");
    let is_draining = || h1.json(&["hosts"])[0]["state"] == "draining";
    wait_for("the drain to begin", || is_draining().then_some(()));
    signal(drain.id().into(), Signal::INT);
    let ran = Ran::new(drain.wait_with_output().expect("it exits"));
    assert!(ran.code == 130 && ran.err.contains("odeon undrain h1") && is_draining(), "{ran:?}");
}
