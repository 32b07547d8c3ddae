//! Bad versions, and failures that are not a version's fault.

use super::{balance, bank, deploy, deploy_account, deployed, probe, says, settled};
use crate::{
    boards::{self, Game, score},
    harness::{free_address, http, kill, wait_for},
};
use serde_json::json;
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Instant,
};

#[test]
fn a_canary_with_wrong_answers_is_aborted_under_load() {
    let convention = deployed();
    let h1 = &convention.agents[0];
    let game = Game::begin(&convention, "probe.board", 30, 500);
    score(h1, "probe.board/watched", 0);
    h1.json(&["move", "probe.board/watched", "h2"]);
    let (_command, lines) =
        h1.follow(&["deploy", "boards", &probe(), "--canary", "h2", "--trial", "5m", "--", "board-flawed", "wrong"]);
    assert!(lines.iter().any(|line| line.contains("monitoring version 2")));
    assert_eq!(score(h1, "probe.board/watched", 0)["scores"], 0);
    let began = Instant::now();
    says(&convention.agents[2].odeon(&["rollback", "boards"]), true, "the rollout of version 2 is aborted");
    assert_eq!(score(h1, "probe.board/watched", 0)["scores"], 3);
    println!("the answers are right again {:?} after the command", began.elapsed());
    assert_eq!(settled(&convention)["version"], 1);
    game.finish_without_loss(&convention, "aborted");
}

#[test]
fn actors_that_fail_to_start_in_a_reverted_version_run_again_without_a_message() {
    let convention = deployed();
    let h1 = &convention.agents[0];
    for key in 0..12 {
        score(h1, &format!("probe.board/{key}"), 0);
    }
    h1.json(&["move", "probe.board/0", "h1"]);
    says(&deploy(h1, "--canary h1 -- board-flawed fails"), false, "this board does not start");
    assert_eq!(settled(&convention)["version"], 1);
    wait_for("all boards to run", || {
        let names = h1.json(&["names"]);
        (names.as_array()?.iter().filter(|name| name["state"] == "live").count() == 12).then_some(())
    });
}

#[test]
fn a_deployed_type_without_a_running_worker_is_unavailable_rather_than_unknown() {
    let convention = deployed();
    for voter in &convention.agents[..3] {
        voter.json(&["capability", "set", "boards=false"]);
        wait_for("its worker to end", || voter.children().is_empty().then_some(()));
    }
    let ask = |name| boards::host(&convention).odeon(&["ask", name, "Show"]);
    wait_for("the deployment to be named", || {
        let ran = ask("probe.board/a");
        assert_eq!(ran.code, 6, "{ran:?}");
        ran.err.contains("belongs to the deployment boards").then_some(())
    });
    says(&ask("probe.unknown/a"), false, "no worker on any host runs the type");
}

fn is_rolled_back_under_load(flaw: &str) {
    let convention = deployed();
    let h1 = &convention.agents[0];
    let game = Game::begin(&convention, "probe.board", 30, 500);
    h1.json(&["move", "probe.board/0", "h1"]);
    let began = Instant::now();
    says(&deploy(h1, &format!("--canary h1 --trial 2s -- board-flawed {flaw}")), false, "version 1 is running");
    println!("the rollout has ended after {:?}", began.elapsed());
    assert!(settled(&convention)["error"].to_string().contains("has not started after 2 s"));
    assert_eq!(game.finish(&convention, flaw)["lost"], 0);
}

#[test]
#[ignore = "it runs four hosts under load: .ci/long deployments"]
fn a_version_that_waits_for_ever_in_started_is_rolled_back_under_load() {
    is_rolled_back_under_load("hangs");
}

#[test]
#[ignore = "it runs four hosts under load: .ci/long deployments"]
fn a_version_that_blocks_its_thread_in_started_is_rolled_back_under_load() {
    is_rolled_back_under_load("blocks");
}

#[test]
fn a_poisoned_actor_and_rejected_keys_block_neither_a_deploy_nor_a_rollback() {
    let address = free_address("127.0.0.1");
    let convention = bank("first", &["--http", &address]);
    let h1 = &convention.agents[0];
    let is_done = AtomicBool::new(false);
    let status =
        |owner: &str| http(&address, &format!("POST /v1/ask/probe.account%2F{owner}/Pay"), r#"{"cents": 1}"#).0;
    assert_eq!([status("bad"), status("poison")], [422, 500]);
    let outcomes = std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..100_000)
                .take_while(|_| !is_done.load(Ordering::Relaxed))
                .for_each(|at| _ = (status(&format!("bad{at}")), status("poison")))
        });
        let outcomes = [deploy_account(h1, "--trial 1s wide"), h1.odeon(&["rollback", "bank", "--trial", "1s"])];
        is_done.store(true, Ordering::Relaxed);
        outcomes
    });
    says(&outcomes[0], true, "version 2 is running");
    says(&outcomes[1], true, "version 3 is running");
}

#[test]
fn a_second_rollback_does_not_return_to_the_bad_version() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    says(&deploy_account(h1, "wide"), true, "version 2 is running");
    says(&h1.odeon(&["rollback", "bank"]), true, "version 3 is running");
    says(&h1.odeon(&["rollback", "bank"]), false, "The others were rolled back");
    says(&h1.odeon(&["rollback", "bank", "--to", "2"]), true, "version 4 is running");
    let history = h1.json(&["deployments", "bank", "--history"]);
    let rows = history
        .as_array()
        .unwrap()
        .iter()
        .map(|row| json!([row["version"], row["settings"]["args"][1], row["outcome"]]));
    let expected =
        [(1, "first", "deployed"), (2, "wide", "rolled back"), (3, "first", "rolled back"), (4, "wide", "deployed")];
    assert_eq!(json!(rows.collect::<Vec<_>>()), json!(expected));
    assert!(history[3]["who"].as_str().unwrap().ends_with("h1") && history[3]["time"].is_u64(), "{history}");
    says(&h1.odeon(&["deployments", "bank", "--history"]), true, "rolled back");
    says(&deploy_account(h1, "--force renamed"), true, "version 5 is running");
}

#[test]
fn a_host_is_not_ready_while_its_worker_keeps_crashing() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    let mut killed = 0;
    for _ in 0..3 {
        killed =
            wait_for("the worker to run", || h1.json(&["workers"])[0]["pid"].as_u64().filter(|pid| *pid != killed));
        kill(killed);
    }
    wait_for("the worker to run", || h1.json(&["workers"])[0]["pid"].as_u64().filter(|pid| *pid != killed));
    assert_eq!(balance(h1, "ann"), 500);
    says(&h1.odeon(&["health"]), false, "keeps crashing");
}

#[test]
#[ignore = "it runs four hosts under load: .ci/long deployments"]
fn a_deployment_takes_over_from_configured_workers_without_a_failed_request() {
    let convention = boards::start(&["--capability", "boards=true", "--worker", &boards::worker(1)]);
    let h1 = &convention.agents[0];
    let game = Game::begin(&convention, "probe.board", 30, 200);
    says(&deploy(h1, "--requires boards -- board-flawed crashes"), false, "Deploy a build with all of them");
    says(&deploy(h1, "--requires boards -- board-v2"), true, "Remove that setting afterwards");
    settled(&convention);
    game.finish_without_loss(&convention, "taken over");
    assert_eq!(score(h1, "probe.board/0", 0)["version"], 2);
}
