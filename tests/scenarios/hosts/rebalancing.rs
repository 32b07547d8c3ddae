//! Actors spread onto a host that joins, and away from a host that is busy.

use crate::{
    boards::{self, Game, host, names_on},
    harness::{Convention, executable, signal, wait_for, wait_within},
};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::{
    thread::park_timeout,
    time::{Duration, Instant},
};

#[test]
fn an_operator_rebalances_hosts_that_do_not_do_it_by_themselves() {
    let worker = boards::worker(1);
    let args = ["--worker", &worker, "--rebalance", "off"];
    let mut convention = Convention::start(1, &args);
    let first = &convention.agents[0];
    (0..10).for_each(|key| drop(boards::score(first, &format!("probe.board/{key}"), 0)));
    (0..3).for_each(|key| drop(boards::score(first, &format!("probe.board.plain/{key}"), 0)));
    first.json(&["create", "probe.board", "--name", "pinned", "--on", &first.name]);
    let token = convention.token("member");
    convention.spawn(&token, &args).ready();

    let first = &convention.agents[0];
    let second = &convention.agents[1];
    let plan = wait_within(Duration::from_secs(10), "a plan", || {
        Some(second.json(&["rebalance", "--dry-run"])[0].take()).filter(|plan| plan["moves"][0]["count"] == 7)
    });
    assert!(plan["movable"] == 10 && plan["automatic"] == false && plan["moves"][0]["to"] == *second.name, "{plan}");
    assert_eq!(names_on(first, &second.name), 0);

    assert_eq!(second.json(&["rebalance"])[1]["names"], 7);
    let names = second.json(&["names"]);
    let mut moved = names.as_array().unwrap().iter().filter(|name| name["host"] == *second.name);
    assert!(moved.all(|name| name["name"].as_str().unwrap().starts_with("probe.board/")), "{names}");
    (0..10).for_each(|key| assert_eq!(first.ask(&format!("probe.board/{key}"), "Show", "{}"), 1));
    assert!(second.odeon(&["rebalance"]).out.contains("no moves are planned"));
}

#[test]
fn a_host_that_stalls_is_named_as_left_out_and_gets_its_share_afterwards() {
    let worker = boards::worker(1);
    let args = ["--worker", &worker, "--rebalance", "off"];
    let mut convention = Convention::start(1, &args);
    (0..20).for_each(|key| drop(boards::score(&convention.agents[0], &format!("probe.board/{key}"), 0)));
    let token = convention.token("member");
    convention.spawn(&token, &args).ready();
    let first = &convention.agents[0];
    let second = &convention.agents[1];
    let plan = || first.json(&["rebalance", "--dry-run"])[0].take();
    wait_for("a plan", || (plan()["moves"][0]["count"] == 10).then_some(()));

    let stalled = wait_for("an empty plan", || {
        signal(second.pid(), Signal::STOP);
        park_timeout(Duration::from_millis(1500));
        signal(second.pid(), Signal::CONT);
        Some(plan()).filter(|plan| plan["moves"][0].is_null())
    });
    let reason = format!("{} is left out for now, because it ", second.name);
    assert!(stalled["obstacles"][0].as_str().is_some_and(|line| line.starts_with(&reason)), "{stalled}");

    wait_for("the host to get its share", || (first.json(&["rebalance"])[1]["names"] == 10).then_some(()));
}

#[test]
fn deactivated_actors_move_as_planned_and_keep_counting_for_a_host() {
    let worker = format!("{} sleepers", executable("probe").display());
    let args = ["--worker", &worker, "--rebalance", "off"];
    let mut convention = Convention::start(1, &args);
    let ask = |convention: &Convention, key: u32, message| {
        convention.agents[0].ask(&format!("probe.sleeper/{key}"), message, "{}")["count"].take()
    };
    // The first grant can precede the worker's list of types that set `idle`, so this actor may not keep its name.
    ask(&convention, 99, "Bump");
    convention.agents[0].json(&["stop", "probe.sleeper/99"]);
    (0..20).for_each(|key| drop(ask(&convention, key, "Bump")));
    let token = convention.token("member");
    convention.spawn(&token, &args).ready();
    let first = &convention.agents[0];
    wait_for("all to be deactivated", || first.json(&["actors"]).as_array()?.is_empty().then_some(()));
    wait_for("a plan", || (first.json(&["rebalance", "--dry-run"])[0]["moves"][0]["count"] == 10).then_some(()));

    let hosts = first.json(&["rebalance"]);
    assert!(hosts[0]["names"] == 10 && hosts[1]["names"] == 10, "{hosts}");
    (0..20).for_each(|key| assert_eq!(ask(&convention, key, "Peek"), 1));
}

#[test]
#[ignore = "it loads both cores for half a minute; `.ci/long rebalancing` runs it"]
fn a_fourth_host_that_joins_under_load_gets_its_share() {
    const BOARDS: usize = 10_000;
    let worker = boards::worker(1);
    let args = ["--worker", worker.as_str()];
    let mut convention = boards::start(&args);
    let game = Game::begin(&convention, "probe.board", BOARDS as u64, 2000);
    let count = |convention: &Convention| host(convention).json(&["status"])["names"].as_u64();
    wait_within(Duration::from_secs(120), "all boards", || (count(&convention)? >= BOARDS as u64).then_some(()));

    let token = convention.token("member");
    let began = Instant::now();
    convention.spawn(&token, &args).ready();
    let share = wait_within(Duration::from_secs(60), "the moves to end", || {
        game.await_progress(&convention);
        let hosts = host(&convention).json(&["rebalance", "--dry-run"]);
        // A plan is also empty while the new host is left out, for example for 15 s after it has missed two probes.
        let is_even = |host: &Value| {
            let is_waiting =
                |line: &Value| line.as_str().is_some_and(|line| line.contains("left out") || line.contains("in time"));
            let is_held_up = host["obstacles"].as_array().is_some_and(|lines| lines.iter().any(is_waiting));
            host["moves"][0].is_null() && host["moving"] == 0 && host["error"].is_null() && !is_held_up
        };
        let is_done = hosts.as_array()?.iter().all(is_even);
        hosts[4]["names"].as_u64().filter(|names| is_done && *names > 0)
    });
    println!("the new host had {share} of {BOARDS} actors after {:?}", began.elapsed());
    assert!((2000..=3000).contains(&share), "{share}");
    game.finish_without_loss(&convention, "rebalancing");
}

/// Starts twenty boards on the first host, and sends them this many scores a second together.
fn begin_hot_game(convention: &Convention, type_name: &str, per_second: u64) -> Game {
    for key in 0..20 {
        let name = format!("{type_name}/hot{key}");
        boards::score(host(convention), &name, 0);
        host(convention).json(&["move", &name, &convention.agents[0].name]);
    }
    Game::of(convention, &json!({ "prefix": format!("{type_name}/hot"), "boards": 20, "per_second": per_second }))
}

/// Returns the number of hot boards on each of the three voters.
fn hot_boards(convention: &Convention) -> Vec<usize> {
    let names = host(convention).json(&["names", "--search", "/hot"]);
    let on = |host: &str| names.as_array().expect("a list").iter().filter(|name| name["host"] == host).count();
    convention.agents[..3].iter().map(|agent| on(&agent.name)).collect()
}

#[test]
fn an_operator_sees_why_hot_actors_would_move_and_moves_them() {
    let worker = boards::worker(1);
    let convention = boards::start(&["--worker", &worker, "--rebalance", "off"]);
    let game = begin_hot_game(&convention, "probe.board.lazy", 1500);
    let is_by_load = |moves: &Value| moves["actors"][0].is_string();
    let plan = wait_for("a plan by load", || {
        game.await_progress(&convention);
        let plan = host(&convention).json(&["rebalance", "--dry-run"])[0].take();
        Some(plan).filter(|plan| plan["moves"].as_array().is_some_and(|moves| moves.iter().any(is_by_load)))
    });
    assert!(plan["work"].as_f64() >= Some(0.05), "{plan}");
    let text = host(&convention).odeon(&["rebalance", "--dry-run"]).out;
    assert!(text.contains("times its share of the work: \"probe.board.lazy/hot"), "{text}");
    assert_eq!(hot_boards(&convention), [20, 0, 0]);

    host(&convention).json(&["rebalance"]);
    assert!(hot_boards(&convention).iter().all(|count| *count > 0), "{:?}", hot_boards(&convention));
    game.finish_without_loss(&convention, "rebalancing by load");
}

#[test]
#[ignore = "it takes two minutes; `.ci/long rebalancing` runs it"]
fn twenty_hot_actors_among_ten_thousand_spread_and_then_stay() {
    let worker = boards::worker(1);
    let convention = boards::start(&["--worker", &worker]);
    let quiet = Game::begin(&convention, "probe.board", 9980, 200);
    let hot = begin_hot_game(&convention, "probe.board", 2000);
    let began = Instant::now();
    let work = wait_within(Duration::from_secs(60), "no host to have half of the work", || {
        hot.await_progress(&convention);
        let hosts = host(&convention).json(&["rebalance", "--dry-run"]);
        let work: Vec<f64> = hosts.as_array()?[..3].iter().filter_map(|host| host["work"].as_f64()).collect();
        let is_even = work.iter().all(|own| *own < work.iter().sum::<f64>() / 2.0);
        (is_even && hot_boards(&convention).iter().all(|count| (1..10).contains(count))).then_some(work)
    });
    println!(
        "after {:?}, the hosts had {:?} hot actors and {work:?} cores of work",
        began.elapsed(),
        hot_boards(&convention)
    );

    let places = || {
        let names = host(&convention).json(&["names"]);
        Vec::from_iter(names.as_array().unwrap().iter().map(|name| json!([name["name"], name["host"], name["epoch"]])))
    };
    let before = places();
    let until = Instant::now() + Duration::from_secs(60);
    while Instant::now() < until {
        hot.await_progress(&convention);
    }
    assert!(before.len() == 10_000 && places() == before, "actors have moved again");
    hot.finish_without_loss(&convention, "hot actors");
    quiet.finish_without_loss(&convention, "quiet actors");
}
