//! Measures the figures of `docs/benchmarks.md` on states and deployments. The only assertion is that all requests are
//! accounted for.

use crate::{
    boards::{self, Game, worker},
    deploying::{deploy, deployed, says},
    harness::{Agent, Convention, executable, status_of, wait_for},
};
use serde_json::{Value, json};
use std::{
    env,
    time::{Duration, Instant},
};

/// How long each row is measured.
const SPAN: Duration = Duration::from_secs(3);

fn memory(convention: &Convention, when: &str) {
    let mib = |pid, field| status_of(pid, field).unwrap_or(0) >> 10;
    for agent in &convention.agents[..3] {
        let workers: u64 = agent.children().into_iter().map(|pid| mib(pid, "VmRSS:")).sum();
        println!(
            "{when}: agent {} MiB (at most {}), workers {workers} MiB",
            mib(agent.pid(), "VmRSS:"),
            mib(agent.pid(), "VmHWM:")
        );
    }
}

/// Returns the median latency of the first ask to names with this prefix. It uses the command line, and subtracts the
/// time of a second ask.
fn first_ask(convention: &Convention, prefix: &str) -> Duration {
    let ask = |key: u32| {
        let began = Instant::now();
        boards::host(convention).ask(&format!("{prefix}{key}"), "Show", "");
        began.elapsed()
    };
    let mut times: Vec<_> = (0..21).map(|key| ask(key).saturating_sub(ask(key))).collect();
    times.sort_unstable();
    times[10]
}

/// Gives this number of boards a state of 1 KiB.
pub(crate) fn fill(convention: &Convention, prefix: &str, boards: u64) {
    let game = Game::of(convention, &json!({ "prefix": prefix, "boards": boards, "at_once": 500, "bytes": 1000 }));
    for part in (0..=boards).step_by(10_000) {
        wait_for("a score for each", || (game.ask(convention, "Progress", "{}").as_u64() >= Some(part)).then_some(()));
    }
    let played = game.ask(convention, "Finish", "{}");
    assert!(played["failed"] == 0 && played["lost"] == 0, "{played}");
}

/// If `ODEON_STATE` is set, this measures that database.
#[test]
#[ignore = "a measurement"]
fn asks_and_saves() {
    let convention = boards::start(&["--worker", &worker(1)]);
    for boards in [1, 100, 10_000] {
        for kind in ["probe.board.plain/", "probe.board.lazy/", "probe.board/"] {
            let game = Game::of(&convention, &json!({ "prefix": kind, "boards": boards, "at_once": 1, "bytes": 1000 }));
            std::thread::park_timeout(SPAN);
            game.finish_without_loss(&convention, &format!("{boards} of {kind}"));
        }
    }
    println!("a grant: {:?}", first_ask(&convention, "probe.board.plain/idle"));
    let game =
        Game::of(&convention, &json!({ "prefix": "probe.board/", "boards": 10_000, "at_once": 1000, "bytes": 1000 }));
    std::thread::park_timeout(SPAN * 2);
    println!("a grant among saves: {:?}", first_ask(&convention, "probe.board.plain/busy"));
    game.finish_without_loss(&convention, "saves");
}

/// Keeps 20,000 boards of 1 KiB running while sleepers are created and archived. `ODEON_ACTORS` lists the totals at which it measures.
#[test]
#[ignore = "a measurement"]
fn millions_of_actors_of_which_most_are_archived() {
    const STEP: u64 = 100_000;
    let sleepers = format!("{} sleepers", executable("probe").display());
    let args = ["--worker", &worker(1), "--worker", &sleepers];
    let mut convention = boards::start(&args);
    let ask_crowd = |convention: &Convention, message: &str, fields: Value| {
        let agent = &convention.agents[0];
        let fields = fields.to_string();
        let crowd = agent.json(&["create", "probe.sleeper.crowd"])["address"].as_str().expect("an address").to_owned();
        agent.odeon(&["ask", &crowd, message, &fields, "--timeout", "5m"]).json()
    };
    fill(&convention, "probe.board/", 20_000);
    let totals = env::var("ODEON_ACTORS").unwrap_or_else(|_| "300000,3000000".to_owned());
    let mut created = 0;
    for total in totals.split(',').map(|total| total.parse::<u64>().expect("a number")) {
        for from in (created..total).step_by(STEP as usize) {
            let rate = ask_crowd(&convention, "Populate", json!({ "from": from, "until": total.min(from + STEP) }));
            println!("created from {from}: {:.0} a second", rate.as_f64().unwrap_or_default());
        }
        created = total;
        memory(&convention, &format!("{total} actors"));
        println!("a random wake: {}", ask_crowd(&convention, "WakeRandom", json!({ "until": total, "count": 1000 })));
        convention.agents[..3].iter_mut().for_each(Agent::kill);
        let began = Instant::now();
        convention.agents[..3].iter_mut().for_each(|agent| agent.again(&args));
        convention.agents[..3].iter_mut().for_each(Agent::ready);
        assert_eq!(convention.agents[0].ask("probe.sleeper/7", "Peek", "")["count"], 1);
        println!("from the launch of all killed voters to the first reply: {:?}", began.elapsed());
        memory(&convention, "restarted");
    }
}

#[test]
#[ignore = "a measurement"]
fn new_names() {
    const NAMES: u64 = 100_000;
    let convention = Convention::start(3, &["--worker", &executable("probe").display().to_string()]);
    let agent = &convention.agents[0];
    let namer = agent.json(&["create", "probe.namer"])["address"].as_str().expect("an address").to_owned();
    let granted = agent
        .odeon(&["ask", &namer, "Name", &json!({ "from": 0, "until": NAMES }).to_string(), "--timeout", "5m"])
        .json();
    assert_eq!(granted["granted"], NAMES, "{granted}");
    println!("new names: {:.0} a second", NAMES as f64 / granted["seconds"].as_f64().expect("a number"));
}

#[test]
#[ignore = "a measurement"]
fn many_actors_get_a_new_version() {
    let convention = deployed();
    fill(&convention, "probe.board/", 100_000);
    let game = Game::of(
        &convention,
        &json!({ "prefix": "probe.board/", "boards": 100_000, "per_second": 500, "bytes": 1000 }),
    );
    memory(&convention, "before");
    let began = Instant::now();
    says(&deploy(&convention.agents[0], "-- board-v2"), true, "version 2 is running");
    println!("deployed in {:?}", began.elapsed());
    memory(&convention, "after");
    game.finish_without_loss(&convention, "meanwhile");
}
