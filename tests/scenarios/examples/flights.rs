//! `flights` on three hosts, of which some are killed or cut off.

use crate::harness::{Agent, Convention, PATIENCE, executable, http, kill, wait_for, wait_within};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs::read_to_string,
    hash::{BuildHasher, RandomState},
    process::Command,
    thread::park_timeout,
    time::{Duration, Instant},
};

/// Returns the file of one day, unless `FLIGHTS_FILE` names another one.
pub(super) fn flights_file() -> String {
    let day = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/examples/flights/data/2013-01-01.csv");
    std::env::var("FLIGHTS_FILE").unwrap_or_else(|_| day.to_owned())
}

pub(super) fn get(agent: &Agent, path: &str) -> Value {
    let front = wait_for("a front", || Some(agent.json(&["workers"])[0]["listeners"]["flights"].as_str()?.to_owned()));
    serde_json::from_str(&http(&front, &format!("GET {path}"), "").1).expect("JSON")
}

/// Starts the workers once there are three voters. Returns the cluster, and the arguments for restarting an agent.
pub(super) fn start(source: &str) -> (Convention, [String; 2]) {
    let mut convention = Convention::start(3, &[]);
    wait_for("three voters", || (convention.agents[0].json(&["status"])["failover"] == true).then_some(()));
    let args = ["--worker", &format!("{} --http 127.0.0.1:0 {source}", executable("flights").display())];
    convention.agents.iter_mut().for_each(Agent::kill);
    convention.agents.iter_mut().for_each(|agent| agent.again(&args));
    convention.agents.iter_mut().for_each(Agent::ready);
    (convention, args.map(str::to_owned))
}

/// Cuts an agent off from the others for 13 s, and calls `meanwhile` at the start. Its workers still reach the broker.
pub(super) fn cut_off(agent: &Agent, meanwhile: impl FnOnce()) {
    assert!(
        std::env::var_os("ODEON_OWN_NETWORK").is_some(),
        "run this by .ci/long, which gives it a network namespace"
    );
    let nft = |commands: &str| assert!(Command::new("nft").arg(commands).status().expect("nft").success());
    let began = Instant::now();
    let port = agent.quic.rsplit(':').next().expect("a port");
    nft(&format!(
        "add table inet cut; add chain inet cut input {{ type filter hook input priority 0; }}; \
         add rule inet cut input udp dport {port} drop; add rule inet cut input udp sport {port} drop"
    ));
    meanwhile();
    park_timeout(Duration::from_secs(13).saturating_sub(began.elapsed()));
    nft("delete table inet cut");
}

/// Collates the file from a source. Each of the `kills` hits a host and the worker of another one. A partition may follow them.
pub(super) fn collate(source: &str, kills: usize, has_partition: bool) {
    let text = read_to_string(flights_file()).expect("the file");
    let rows: Vec<Vec<_>> = text.lines().skip(1).map(|row| row.split(',').collect()).collect();
    let tails: BTreeSet<_> = rows.iter().map(|row| row[10]).filter(|tail| !["", "NA"].contains(tail)).collect();
    let delayed = rows.iter().filter(|row| row[5].parse().is_ok_and(|minutes: i32| minutes >= 15)).count();
    let expected = json!({ "flights": rows.len(), "aircraft": tails.len(), "delayed": delayed });

    let (mut convention, args) = start(source);
    let agents = &mut convention.agents;
    let args = args.each_ref().map(String::as_str);
    let began = Instant::now();
    for round in 0..kills + usize::from(has_partition) {
        let counted = || {
            agents[0].odeon(&["ask", "flights.fleet/totals", "Totals"]).out.parse::<Value>().ok()?["flights"].as_u64()
        };
        let at = wait_within(PATIENCE * 4, "flights", || {
            counted().filter(|at| *at >= (rows.len() * round / (kills + 3) + (kills - 1)) as u64)
        });
        let victim = RandomState::new().hash_one(round) as usize % 3;
        if round == kills {
            cut_off(&agents[victim], || println!("at {at} flights h{} is cut off", victim + 1));
            break;
        }
        println!("at {at} flights h{} is killed, and the worker of the next", victim + 1);
        agents[(victim + 1) % 3].children().into_iter().for_each(kill);
        agents[victim].kill();
        agents[victim].again(&args);
        agents[victim].ready();
    }
    wait_within(PATIENCE * 4, "the file's totals", || (get(&agents[0], "/totals") == expected).then_some(()));
    println!("{expected} after {:.1?} and {kills} kills", began.elapsed());
    let flown = rows.iter().filter(|row| row[10] == "N730MQ").count();
    wait_within(PATIENCE * 4, "all flights of the busiest aircraft", || {
        (get(&agents[1], "/aircraft/n730mq")["flights"].as_array()?.len() == flown).then_some(())
    });
    let first_day = rows.iter().filter(|row| row[10] == "N730MQ" && row[2] == "1").count();
    assert_eq!(get(&agents[1], "/aircraft/n730mq?day=2013-01-01")["flights"].as_array().map(Vec::len), Some(first_day));
    assert!(get(&agents[1], "/aircraft/N0")["error"].is_string());
    assert!(
        get(&agents[2], "/delayed")[0]["minutes"].as_i64() >= rows.iter().filter_map(|row| row[5].parse().ok()).max()
    );
    assert_eq!(get(&agents[2], "/totals"), expected);
}

#[test]
fn flights_of_a_file_are_counted_once() {
    collate(&format!("--file {}", flights_file()), crate::boards::runs(1), false);
}

#[test]
#[ignore = "needs a network namespace: .ci/long examples"]
fn flights_of_a_file_are_counted_once_through_three_kills_and_a_partition() {
    collate(&format!("--file {}", flights_file()), 3, true);
}
