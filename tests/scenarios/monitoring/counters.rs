//! The message counters of all processes in a cluster add up, even after one process was killed.

use crate::harness::{Agent, Convention, alive, executable, kill, wait_for};
use odeon_protocol::{
    Counts, Reason,
    balance::{Balance, CountedProcess, Life, balance},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The number of messages that each relay sends.
const COUNT: u64 = 2000;

/// The maximum number of polls of the counters. Each poll runs six commands.
const POLLS_MAX: u32 = 200;

/// The last reported counters of each worker, by host and process id.
type Reported = BTreeMap<(String, u64), Counts>;

fn three() -> Convention {
    Convention::start(3, &["--worker", executable("probe").to_str().expect("UTF-8")])
}

fn create(host: &Agent, type_name: &str, on: &str) -> String {
    let made = host.json(&["create", type_name, "--on", on]);
    made["address"].as_str().expect("an address").to_owned()
}

/// Makes a relay on one host send to a sequence on another, and returns the relay's report.
fn relay(host: &Agent, relay: &str, sequence: &str, count: u64) -> Value {
    host.ask(relay, "Send", &json!({ "to": sequence, "count": count, "bytes": 10 }).to_string())
}

fn counts_of(messages: &Value) -> Counts {
    let number = |name: &str| messages[name].as_u64().unwrap_or_else(|| panic!("{name} in {messages}"));
    let returned = messages["returned"].as_object().expect("by reason").iter();
    let reason = |word: &String| Reason::from_word(word).expect("a reason");
    Counts {
        accepted: number("accepted"),
        settled: number("settled"),
        returned: returned.map(|(word, count)| (reason(word), count.as_u64().expect("a number"))).collect(),
        unsettled: number("unsettled"),
        outstanding: number("outstanding"),
        doubtful: number("doubtful"),
        beside: number("beside"),
        taken: number("taken"),
        handled: number("handled"),
        given_back: number("given_back"),
        waiting: number("waiting"),
    }
}

/// Returns the last reported counters of the workers on all hosts.
fn reported(convention: &Convention) -> Reported {
    let mut reported = Reported::new();
    for host in &convention.agents {
        for worker in host.json(&["workers"]).as_array().expect("a list") {
            if let (Some(pid), false) = (worker["pid"].as_u64(), worker["messages"].is_null()) {
                reported.insert((host.name.clone(), pid), counts_of(&worker["messages"]));
            }
        }
    }
    reported
}

fn client_messages(convention: &Convention) -> u64 {
    let of = |host: &Agent| host.json(&["status"])["messages"]["agent"]["client_messages"].as_u64().expect("a number");
    convention.agents.iter().map(of).sum()
}

/// Returns the balance of the workers on all hosts, once `done` confirms that they have reported everything.
fn quiescent_balance(convention: &Convention, ended: &[CountedProcess], done: impl Fn(&Balance) -> bool) -> Balance {
    let mut last = None;
    // Processes report about once a second. Keep the last result, so that a failure shows which counts were missing.
    for _ in 0..POLLS_MAX {
        let lives = reported(convention).into_iter().map(|((host, pid), counts)| CountedProcess {
            name: format!("worker of {host}, pid {pid}"),
            life: Life::Running,
            counts,
        });
        let all: Vec<_> = lives.chain(ended.iter().cloned()).collect();
        match balance(&all, client_messages(convention)) {
            Ok(found) if done(&found) => return found,
            other => last = Some(other),
        }
    }
    panic!("the messages do not add up: {last:#?}")
}

#[test]
fn the_messages_of_three_hosts_add_up() {
    let convention = three();
    let [one, two, three] = &convention.agents[..] else { panic!("three agents") };
    let sequence = create(one, "probe.sequence", "h2");
    let relays = [(one, "h1"), (three, "h3")].map(|(host, on)| (host, create(host, "probe.relay", on)));
    for (host, address) in &relays {
        let sent = relay(host, address, &sequence, COUNT);
        assert_eq!((&sent["accepted"], &sent["returned"]), (&json!(COUNT), &json!(0)), "{sent}");
    }
    // Messages to a stopped actor are returned.
    assert_eq!(two.odeon(&["stop", &sequence]).code, 0);
    wait_for("the sequence to be gone", || (two.odeon(&["ask", &sequence, "Gaps"]).code == 4).then_some(()));
    let sent = relay(one, &relays[0].1, &sequence, 50);
    assert_eq!((&sent["accepted"], &sent["returned"]), (&json!(50), &json!(50)), "{sent}");
    // Each relay sent one ask after its tells. The last ask found no receiver.
    let accepted = 2 * (COUNT + 1) + 51;
    let found = quiescent_balance(&convention, &[], |found| found.sum.accepted == accepted);
    assert_eq!(
        (found.sum.handled, found.sum.all_returned(), found.sum.unsettled),
        (2 * (COUNT + 1), 51, 0),
        "{found:?}"
    );
    assert_eq!(found.sum.returned, [(Reason::NoSuchActor, 51)]);
}

#[test]
fn the_messages_of_surviving_workers_add_up_after_a_kill() {
    let convention = three();
    let one = &convention.agents[0];
    let sequence = create(one, "probe.sequence", "h2");
    let relay_one = create(one, "probe.relay", "h1");
    assert_eq!(relay(one, &relay_one, &sequence, COUNT)["accepted"], json!(COUNT));
    let before = quiescent_balance(&convention, &[], |found| found.sum.accepted == COUNT + 1);
    assert_eq!(before.sum.handled, COUNT + 1);
    let victim = reported(&convention).into_iter().find(|((host, _), _)| host == "h2").expect("a worker of h2");
    let ((host, pid), counts) = victim;
    kill(pid);
    wait_for("the worker to die", || (!alive(pid)).then_some(()));
    let sent = relay(one, &relay_one, &sequence, 100);
    let lost = sent["unsettled"].as_u64().expect("a number");
    let back = sent["returned"].as_u64().expect("a number");
    assert_eq!((&sent["accepted"], lost + back), (&json!(100), 100), "{sent}");
    let name = format!("worker of {host}, pid {pid}");
    let ended = [CountedProcess { name: name.clone(), life: Life::Silent, counts }];
    let found = quiescent_balance(&convention, &ended, |found| found.sum.accepted >= COUNT + 101);
    assert_eq!(found.silent, [name], "who can no longer say is named");
    let ends = found.sum.all_returned() + found.sum.unsettled;
    assert!(ends >= 100 && found.sum.settled + ends == found.sum.accepted, "{found:?}");
    let totals = wait_for("the agent to count it among the ended", || {
        let totals = convention.agents[1].json(&["status"])["messages"]["ended"].take();
        (totals["last"][0]["pid"] == json!(pid)).then_some(totals)
    });
    assert_eq!(totals["handled"], json!(COUNT + 1), "{totals}");
}
