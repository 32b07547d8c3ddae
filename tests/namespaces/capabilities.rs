//! Measures how soon every host knows another host's capabilities.

use crate::{figures, full, harness::wait_for, world::World};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const CHANGES: u64 = 100;
/// The time limit from the command until the last host has notified a watcher.
const KNOWN_WITHIN: Duration = Duration::from_secs(1);

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_capability_is_known_on_all_hosts_within_a_second() {
    if !full() {
        return figures("how soon capabilities are known: in the full form only, which measures");
    }
    let world = World::start();
    let (host, others) = world.agents.split_first().expect("three agents");
    let watches: Vec<_> = others.iter().map(|other| other.follow(&["hosts", "--watch", "--json"])).collect();
    let mut took: Vec<Duration> = Vec::new();
    for number in 0..CHANGES {
        let began = Instant::now();
        host.json(&["capability", "set", &format!("number={number}")]);
        for (_, lines) in &watches {
            wait_for("the change to be told", || {
                let mut changes =
                    lines.try_iter().map(|line| serde_json::from_str(&line).expect("a JSON document a line"));
                changes.any(|change: Value| change["capabilities"]["number"] == json!(number)).then_some(())
            });
        }
        took.push(began.elapsed());
    }
    took.sort_unstable();
    let half = took[took.len() / 2];
    let worst = took[took.len() - 1];
    figures(&format!("{CHANGES} changes of capabilities: known everywhere after {half:.0?}, at worst {worst:.0?}"));
    assert!(worst <= KNOWN_WITHIN, "{took:?}");
}
