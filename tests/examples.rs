//! `flights` and `crawl` on three hosts, of which some are killed.
#![expect(clippy::print_stdout, reason = "the figures are what a long run is for")]

#[path = "../crates/examples/crawl/tests/server/mod.rs"]
mod server;

use crate::harness::{Agent, Convention, PATIENCE, executable, http, kill, wait_for, wait_within};
use serde_json::{Value, json};
use server::TestSite;
use std::{
    collections::BTreeSet,
    fs::read_to_string,
    hash::{BuildHasher, RandomState},
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// A day's, unless `FLIGHTS_FILE` names another.
fn flights_file() -> String {
    let day = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/examples/flights/data/2013-01-01.csv");
    std::env::var("FLIGHTS_FILE").unwrap_or_else(|_| day.to_owned())
}

fn get(agent: &Agent, path: &str) -> Value {
    let front = wait_for("a front", || Some(agent.json(&["workers"])[0]["listeners"]["flights"].as_str()?.to_owned()));
    serde_json::from_str(&http(&front, &format!("GET {path}"), "").1).expect("JSON")
}

/// Collates the file from that source. So often a host and another one's worker are killed.
fn collate(source: &str, kills: usize) {
    let text = read_to_string(flights_file()).expect("the file");
    let rows: Vec<Vec<_>> = text.lines().skip(1).map(|row| row.split(',').collect()).collect();
    let tails: BTreeSet<_> = rows.iter().map(|row| row[10]).filter(|tail| !["", "NA"].contains(tail)).collect();
    let delayed = rows.iter().filter(|row| row[5].parse().is_ok_and(|minutes: i32| minutes >= 15)).count();
    let expected = json!({ "flights": rows.len(), "aircraft": tails.len(), "delayed": delayed });

    let mut convention = Convention::start(3, &[]);
    wait_for("three voters", || (convention.agents[0].json(&["status"])["failover"] == true).then_some(()));
    let args = ["--worker", &format!("{} --http 127.0.0.1:0 {source}", executable("flights").display())];
    let agents = &mut convention.agents;
    agents.iter_mut().for_each(Agent::kill);
    agents.iter_mut().for_each(|agent| agent.again(&args));
    agents.iter_mut().for_each(Agent::ready);
    let began = Instant::now();
    for round in 0..kills {
        let counted =
            || agents[0].odeon(&["ask", "flights.fleet/all", "Totals"]).out.parse::<Value>().ok()?["flights"].as_u64();
        let at = wait_within(PATIENCE * 4, "flights", || {
            counted().filter(|at| *at >= (rows.len() * round / (kills + 1) + (kills - 1)) as u64)
        });
        let victim = RandomState::new().hash_one(round) as usize % 3;
        println!("at {at} flights h{} is killed, and the worker of the next", victim + 1);
        agents[(victim + 1) % 3].children().into_iter().for_each(kill);
        agents[victim].kill();
        agents[victim].again(&args);
        agents[victim].ready();
    }
    wait_within(PATIENCE * 4, "the file's totals", || (get(&agents[0], "/totals") == expected).then_some(()));
    println!("{expected} after {:.1?} and {kills} kills", began.elapsed());
    let flown = wait_for("an aircraft", || {
        get(&agents[1], "/aircraft/n730mq?day=2013-01-01")["flights"].as_array().map(Vec::len)
    });
    assert_eq!(flown, rows.iter().filter(|row| row[10] == "N730MQ" && row[2] == "1").count());
    assert!(get(&agents[1], "/aircraft/N0")["error"].is_string());
    assert!(
        get(&agents[2], "/delayed")[0]["minutes"].as_i64() >= rows.iter().filter_map(|row| row[5].parse().ok()).max()
    );
    assert_eq!(get(&agents[2], "/totals"), expected);
}

#[test]
fn flights_of_a_file_are_counted_once() {
    collate(&format!("--file {}", flights_file()), crate::boards::runs(1));
}

#[test]
#[ignore = "needs `--features flights/kafka`"]
fn flights_of_a_topic_are_counted_once() {
    let flights = || Command::new(executable("flights"));
    let mut broker = flights().arg("mock-broker").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let address = BufReader::new(broker.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    assert!(flights().args(["replay", &flights_file(), "--brokers", &address]).status().unwrap().success());
    collate(&format!("--brokers {address}"), crate::boards::runs(1));
    broker.wait().unwrap();
}

/// The host that is killed is the site's.
fn crawl(pages: usize, slow: Duration, kills: bool) {
    let (site, out) = (TestSite::tree(pages, slow), tempfile::tempdir().expect("a folder"));
    let worker = format!("{} {}/0 --out {}", executable("crawl").display(), site.url, out.path().display());
    let (began, mut convention) =
        (Instant::now(), Convention::start(3, &["--worker", &worker, "--capability", "archive=true"]));
    if kills {
        wait_for("three voters", || (convention.agents[0].json(&["status"])["failover"] == true).then_some(()));
        wait_for("half of the pages", || (site.requests().len() > pages / 2).then_some(()));
        let names = convention.agents[0].json(&["names"]);
        let holder = &names
            .as_array()
            .expect("a list")
            .iter()
            .find(|name| name["type"] == "crawl.site")
            .expect("the site")["host"];
        convention.agents.iter_mut().filter(|agent| *holder == agent.name).for_each(Agent::kill);
    }
    let rows = wait_within(PATIENCE * 3, "pages.csv", || read_to_string(out.path().join("pages.csv")).ok());
    let again = site.requests().values().sum::<usize>() - pages - 1;
    println!("{pages} pages in {:.1?}; a host was killed: {kills}; fetched again: {again}", began.elapsed());
    assert!(
        rows.lines().count() == pages + 1 && (0..pages).all(|page| rows.contains(&format!("/{page},200,"))),
        "{rows}"
    );
    assert!(again <= if kills { 2 * 64 } else { 0 });
}

#[test]
fn a_crawl_outlives_the_host_of_its_site() {
    crawl(400, Duration::from_millis(300), true);
}

#[test]
#[ignore = "a measurement"]
fn half_an_hour_of_pages() {
    [false, true].into_iter().for_each(|kills| crawl(960, Duration::from_millis(1875), kills));
}
