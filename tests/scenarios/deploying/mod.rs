//! Tests `odeon deploy` and the related commands under load, with bad input, and while processes are killed.

mod bundles;
mod incidents;
mod scan;
mod schemas;
mod settings;
mod slow_work;
mod unsaved;
mod workers;

use crate::{
    boards::{self, Game, score},
    harness::{Agent, Convention, Ran, alive, executable, kill, wait_for},
};
use serde_json::{Value, json};
use std::fs;

const VOTER: [&str; 2] = ["--capability", "boards=true"];

fn probe() -> String {
    executable("probe").display().to_string()
}

/// Deploys the probe as `boards`. `words` holds the remaining arguments, separated by spaces.
pub(crate) fn deploy(agent: &Agent, words: &str) -> Ran {
    agent.odeon(&["deploy", "boards", &probe()].into_iter().chain(words.split(' ')).collect::<Vec<_>>())
}

/// Asserts that the command succeeded or failed as expected, and that it printed `text` on stdout or stderr.
#[track_caller]
pub(crate) fn says(ran: &Ran, succeeds: bool, text: &str) {
    println!("{}{}", ran.out, ran.err);
    assert!((ran.code == 0) == succeeds && (ran.out.contains(text) || ran.err.contains(text)), "{text}: {ran:?}");
}

/// Deploys a version of `probe.account` as `bank`. The flags precede the version's name.
fn deploy_account(agent: &Agent, words: &str) -> Ran {
    let (flags, version) = words.rsplit_once(' ').unwrap_or(("", words));
    let probe = probe();
    let words =
        ["deploy", "bank", &probe].into_iter().chain(flags.split_whitespace()).chain(["--", "account", version]);
    agent.odeon(&words.collect::<Vec<_>>())
}

/// One host that runs this version of `probe.account`. The account `ann` has 500 cents.
fn bank(version: &str, args: &[&str]) -> Convention {
    let convention = Convention::one(args);
    says(&deploy_account(&convention.agents[0], version), true, "version 1 is running");
    assert_eq!(pay(&convention.agents[0], "ann", 500), 500);
    convention
}

#[track_caller]
fn pay(agent: &Agent, owner: &str, cents: u64) -> Value {
    agent.ask(&format!("probe.account/{owner}"), "Pay", &json!({ "cents": cents }).to_string())
}

#[track_caller]
fn balance(agent: &Agent, owner: &str) -> Value {
    agent.ask(&format!("probe.account/{owner}"), "Balance", "")
}

/// Starts three voters that run the first version, and one host for the players.
pub(crate) fn deployed() -> Convention {
    let convention = boards::start(&VOTER);
    says(&deploy(&convention.agents[0], "--requires boards -- board-v1"), true, "version 1 is running");
    settled(&convention);
    convention
}

/// Waits until each voter runs only the current version.
fn settled(convention: &Convention) -> Value {
    wait_for("one version on all hosts", || {
        let now = boards::host(convention).json(&["deployments"])[0].take();
        let running = now["hosts"]
            .as_array()?
            .iter()
            .filter(|host| host["state"] == "running" && host["version"] == now["version"]);
        let is_alone = convention.agents[..3].iter().all(|agent| agent.children().len() == 1);
        (now["next"].is_null() && running.count() == 3 && is_alone).then_some(now)
    })
}

#[test]
fn a_new_version_and_a_rollback_fail_no_request_and_reach_hosts_that_come_later() {
    let mut convention = deployed();
    let h1 = &convention.agents[0];
    let games = ["probe.board", "probe.board.lazy"].map(|kind| Game::begin(&convention, kind, 100, 500));
    score(h1, "probe.board.plain/a", 0);
    says(
        &deploy(h1, "--dry-run -- board-v2"),
        true,
        "1 global name of probe.board.plain will restart with empty state",
    );
    assert_eq!(score(h1, "probe.board/kept", 7)["version"], 1);
    says(&deploy(h1, "-- board-v2"), true, "version 2 is running");
    assert_eq!(score(h1, "probe.board/kept", 7), json!({ "bonuses": 7, "scores": 2, "version": 2 }));
    says(&deploy(h1, "-- board-v2"), true, "nothing to deploy");
    says(&h1.odeon(&["deployments"]), true, "h3");
    says(&convention.agents[1].odeon(&["rollback", "boards"]), true, "version 3 is running");
    games.into_iter().for_each(|game| game.finish_without_loss(&convention, "deploy and rollback"));

    convention.agents[..3].iter_mut().for_each(Agent::kill);
    for build in fs::read_dir(convention.agents[1].data.join("builds")).unwrap() {
        // This simulates a corrupted disk.
        let path = build.unwrap().path();
        fs::remove_file(&path).and_then(|()| fs::write(path, "damaged")).unwrap();
    }
    convention.agents[..3].iter_mut().for_each(|agent| agent.again(&VOTER));
    convention.agents[..3].iter_mut().for_each(Agent::ready);
    assert_eq!(score(&convention.agents[0], "probe.board/kept", 0), json!({ "scores": 3, "version": 1 }));
    let token = convention.token("member");
    let late = convention.spawn(&token, &VOTER);
    late.ready();
    assert_eq!(late.children().len(), 1);
    says(&deploy(late, "-- board-v2"), false, "voter token");
    convention.agents[0].json(&["undeploy", "boards"]);
    wait_for("its workers to end", || {
        [0, 1, 2, 4].iter().all(|at| convention.agents[*at].children().is_empty()).then_some(())
    });
}

#[test]
fn a_flawed_version_is_refused_or_reverted() {
    let convention = deployed();
    let h1 = &convention.agents[0];
    let game = Game::begin(&convention, "probe.board", 30, 200);
    for (flaw, text) in [
        ("panics", "this version does not start"),
        ("unfit", "field `scores`"),
        ("lacks", "lacks the type probe.board"),
    ] {
        says(&deploy(h1, &format!("-- board-flawed {flaw}")), false, text);
    }
    says(&deploy(h1, "--memory 64KiB"), false, "version 1 is running");
    game.finish_without_loss(&convention, "refused");
    h1.json(&["move", "probe.board/0", "h2"]);
    let game = Game::begin(&convention, "probe.board", 30, 200);
    let untouched = h1.json(&["workers"])[0]["pid"].as_u64().unwrap();
    says(&deploy(h1, "--canary h2 -- board-flawed crashes"), false, "no points were expected");
    assert!(settled(&convention)["version"] == 1 && alive(untouched));
    assert_eq!(game.finish(&convention, "taken back")["lost"], 0);
}

#[test]
fn a_refused_deployment_changes_nothing() {
    let convention = Convention::one(&["--worker", &format!("{} updater", probe())]);
    let h1 = &convention.agents[0];
    let whole = fs::read("/bin/sh").unwrap();
    let code = json!({ "name": "boards", "path": probe(), "args": ["board-v1"] }).to_string();
    assert_eq!(h1.odeon(&["ask", "probe.updater/a", "NewCode", &code, "--timeout", "2m"]).json(), 1);
    score(h1, "probe.board/a", 0);
    h1.json(&["stop", "probe.board/a"]);
    let file = h1.data.join("file").display().to_string();
    let foreign = [&whole[..18], &[243, 0], &whole[20..]].concat();
    for (bytes, text) in [
        (&whole[..whole.len() / 2], "truncated"),
        (&foreign, "built for riscv64"),
        (b"#!/bin/sh\n", "a script"),
        (b"", "not a Linux executable"),
    ] {
        fs::write(&file, bytes).unwrap();
        says(&h1.odeon(&["deploy", "boards", &file]), false, text);
    }
    fs::File::create(&file).unwrap().set_len(2 << 30).unwrap();
    says(&h1.odeon(&["deploy", "boards", &file]), false, "but the limit is");
    says(&h1.odeon(&["deploy", "other", &probe(), "--", "board-v2"]), false, "belongs to the deployment boards");
    says(&h1.odeon(&["rollback", "boards"]), false, "no version to roll back to");
    for (words, text) in [
        ("-- board-flawed lacks", "probe.board/a"),
        ("--requires gpu", "no host"),
        ("--listen web=127.0.0.1:0", "no listener"),
    ] {
        says(&deploy(h1, words), false, text);
    }
    fs::write(&file, format!("[boards]\npath = {:?}\nargs = ['board-v2']\nmemory = '4GiB'\n", probe())).unwrap();
    says(&h1.odeon(&["apply", &file, "--dry-run"]), true, "memory 4096 MiB");
    assert_eq!(score(h1, "probe.board/a", 0), json!({ "scores": 2, "version": 1 }));
    let (_first, lines) = h1.follow(&["apply", &file, "--canary", "h1", "--trial", "5m"]);
    assert!(lines.iter().any(|line| line.contains("monitoring version 2")));
    says(&deploy(h1, "-- board-v1"), false, "is being deployed");
    assert_eq!(score(h1, "probe.board/a", 0)["version"], 2);
}

/// Each run covers every victim and every phase once. Four runs cover all combinations.
#[test]
fn any_process_can_be_killed_in_a_rollout_without_data_loss_or_mixed_versions() {
    const PHASES: [&str; 5] = ["starting", "checked", "moving", "trial", "running"];
    let mut convention = deployed();
    for cell in 0..4 * boards::runs(1).min(4) {
        let victim = ["old worker", "new worker", "agent", "leader"][cell % 4];
        let phase = (cell + cell / 4) % 4;
        // The load gives the host names to move.
        let game = Game::begin(&convention, "probe.board", 30, 200);
        (0..5).for_each(|key| drop(convention.agents[0].odeon(&["move", &format!("probe.board/{key}"), "h2"])));
        let old = [1, 2].map(|at| convention.agents[at].children()[0]);
        let leader = convention.agents[0].json(&["status"])["leader"].take();
        let slow = format!("PROBE_START_MS={}", 600 + cell);
        let version = format!("board-v{}", 2 - cell % 2);
        let (_command, lines) =
            convention.agents[2].follow(&["deploy", "boards", &probe(), "--env", &slow, "--", &version]);
        lines.recv().expect("the rollout begins");
        let (seen, new) = wait_for("the phase", || {
            let new = convention.agents[1].children().into_iter().find(|pid| *pid != old[0])?;
            let now = convention.agents[1].json(&["deployments"]);
            Some((PHASES[phase..].iter().find(|phase| now[0]["hosts"][1]["state"] == **phase)?, new))
        });
        match victim {
            // If the old worker has already exited on this host, the next host's is killed.
            "old worker" => old.into_iter().find(|pid| alive(*pid)).into_iter().for_each(kill),
            "new worker" => kill(new),
            _ => {
                let name = if victim == "leader" { leader.as_str().unwrap() } else { "h2" };
                let agent = convention.agents.iter_mut().find(|agent| agent.name == name).unwrap();
                agent.kill();
                agent.again(&VOTER);
                agent.ready();
            }
        }
        let outcome = settled(&convention)["error"].as_str().unwrap_or("deployed").to_owned();
        assert_eq!(game.finish(&convention, &format!("{victim}, {seen}: {outcome}"))["lost"], 0);
    }
}
