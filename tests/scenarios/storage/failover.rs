//! Tests that the states of actors outlive their hosts, with real processes that are killed while they count.

use crate::{
    boards,
    harness::{Agent, Convention, executable, free_address, http, wait_for},
};
use serde_json::Value;

/// A counter that is saved before each reply.
const CAREFUL: &str = "probe.careful/a";

fn three() -> Convention {
    Convention::start(3, &["--worker", executable("probe").to_str().expect("UTF-8")])
}

fn worker() -> [String; 2] {
    ["--worker".to_owned(), executable("probe").to_str().expect("UTF-8").to_owned()]
}

/// Waits until a counter replies, and returns its state.
#[track_caller]
fn look(convention: &Convention, at: usize, counter: &str) -> Value {
    wait_for("the counter to answer", || {
        let ran = convention.agents[at].odeon(&["ask", counter, "Look", "--timeout", "1s"]);
        (ran.code == 0).then(|| ran.json())
    })
}

fn value(kept: &Value) -> i64 {
    kept["value"].as_i64().expect("a number")
}

#[test]
fn states_outlive_their_hosts() {
    let args = ["--worker", &boards::worker(1)];
    let mut convention = boards::start(&args);
    for run in 1..=boards::runs(1) {
        boards::survive(&mut convention, &format!("kill {run}"), |convention| boards::kill_fullest(convention, &args));
    }
    for (what, wiped) in [("all killed at once", 0), ("all killed, one disk wiped", 1)] {
        boards::survive(&mut convention, what, |convention| {
            let voters = &mut convention.agents[..3];
            voters.iter_mut().for_each(Agent::kill);
            voters[..wiped]
                .iter()
                .for_each(|agent| std::fs::remove_file(agent.data.join("states.redb")).expect("it is there"));
            voters.iter_mut().for_each(|agent| agent.again(&args));
            voters.iter_mut().for_each(Agent::ready);
        });
    }
}

#[test]
fn a_lost_disk_is_refilled_from_the_other_replicas() {
    let mut convention = three();
    let worker = worker();
    let worker = worker.each_ref().map(String::as_str);
    assert_eq!(convention.agents[0].ask(CAREFUL, "Raise", r#"{"by": 7}"#), 7);
    for index in 0..3 {
        // Each host in turn loses its replica.
        assert!(convention.agents[index].stop());
        std::fs::remove_file(convention.agents[index].data.join("states.redb")).expect("it is there");
        convention.restart(index, &worker);
        wait_for("the states to be read", || {
            convention.agents[index].log().contains("states were read from another host").then_some(())
        });
    }
    assert_eq!(value(&look(&convention, 1, CAREFUL)), 7);
}

/// Returns the names of the stored states.
fn kept(convention: &Convention) -> Vec<String> {
    let states = convention.agents[0].odeon(&["state", "list", "--json"]).json();
    states.as_array().expect("a list").iter().map(|state| state["name"].as_str().expect("a name").to_owned()).collect()
}

#[test]
fn states_are_exported_and_imported() {
    export_and_import(&three());
}

#[test]
fn an_oversized_state_is_reported_until_it_shrinks() {
    let worker = worker();
    let address = free_address("127.0.0.1");
    let convention = Convention::one(&[&worker[0], &worker[1], "--http", &address]);
    let agent = &convention.agents[0];
    let is_counted = || http(&address, "GET /metrics", "").1.contains(r#"odeon_states_unsaved{type="probe.saved"} 1"#);
    agent.ask("probe.saved/a", "Fill", r#"{"bytes": 2000000}"#);
    wait_for("it to be counted", || is_counted().then_some(()));
    let said = agent.odeon(&["doctor"]).out;
    assert!(said.contains("1 actor of type probe.saved not saved") && said.contains("Store less in it"), "{said}");
    agent.ask("probe.saved/a", "Fill", r#"{"bytes": 0}"#);
    wait_for("it to be saved", || (!is_counted()).then_some(()));
}

/// Tests an export and an import on three hosts with the probe, for any store.
pub(crate) fn export_and_import(convention: &Convention) {
    let agent = &convention.agents[0];
    let counters = ["probe.careful/a", "probe.careful/b"];
    for (counter, by) in counters.iter().zip([3, 4]) {
        assert_eq!(agent.ask(counter, "Raise", &format!(r#"{{"by": {by}}}"#)), by);
    }
    assert_eq!(kept(convention), counters);
    assert_eq!(agent.odeon(&["state", "show", counters[1], "--json"]).json()["value"], 4);

    let file = agent.data.join("states.jsonl");
    let file = file.to_str().expect("UTF-8");
    assert_eq!(agent.odeon(&["state", "export", file, "--json"]).json()["states"], 2);
    // Edits to the file take effect, and an editor's byte order mark and line endings are accepted.
    let text = std::fs::read_to_string(file).expect("it is there").replace(r#""value":4"#, r#""value":40"#);
    std::fs::write(file, format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"))).expect("it is written");
    let refused = agent.odeon(&["state", "import", file]);
    assert!(refused.code != 0 && refused.err.contains("line 1"), "its actor runs: {}", refused.err);

    for counter in counters {
        assert_eq!(agent.odeon(&["stop", counter]).code, 0);
        wait_for("the state to be forgotten", || (agent.odeon(&["state", "forget", counter]).code == 0).then_some(()));
        assert_eq!(agent.odeon(&["state", "forget", counter]).code, 4, "nothing is left to forget");
    }
    assert!(kept(convention).is_empty());
    assert_eq!(agent.odeon(&["state", "import", file, "--json"]).json()["states"], 2);
    assert_eq!(value(&look(convention, 1, counters[0])), 3);
    assert_eq!(value(&look(convention, 2, counters[1])), 40);
}
