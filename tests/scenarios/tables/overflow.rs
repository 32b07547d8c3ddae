//! Outboxes that overflow into a table.

use super::*;
use crate::workflows::read;
use serde_json::{Value, json};
use std::{fs, time::Instant};

pub(crate) const SURVEY: &str = "probe.survey/a";

pub(crate) fn deploy(agent: &Agent, version: &str) -> Ran {
    agent.odeon(&["deploy", "survey", text(&executable("probe")), "--", "survey", version])
}

pub(crate) fn begin(agent: &Agent, questions: u64, respondents: u64, bytes: u64) {
    agent.ask(
        SURVEY,
        "Begin",
        &json!({ "questions": questions, "respondents": respondents, "bytes": bytes }).to_string(),
    );
}

#[track_caller]
fn until_answers(agent: &Agent, count: u64) {
    let mut seen = 0;
    while seen < count {
        seen = wait_for(&format!("more than {seen} answers"), || {
            read(agent, SURVEY, "Results")["answers"].as_u64().filter(|now| *now >= count.min(seen + 500))
        });
    }
}

#[track_caller]
pub(crate) fn assert_exact(agent: &Agent, questions: u64) {
    until_answers(agent, questions);
    wait_for("the outboxes to be empty", || (agent.json(&["deliveries"]) == json!([])).then_some(()));
    let results = read(agent, SURVEY, "Results");
    assert_eq!(["answers", "sum", "wrong"].map(|field| &results[field]), [questions, (0..questions).sum(), 0]);
}

/// Checks that a waiting backlog is counted, reviewed, exported and imported.
pub(crate) fn backlog_survives_an_export(agent_args: &[&str]) {
    let convention = Convention::start(1, agent_args);
    let agent = &convention.agents[0];
    let file = convention.agents[0].data.join("states.jsonl");
    says(&deploy(agent, "alone"), true, "is running");
    begin(agent, 2000, 4, 1000);
    assert_eq!(agent.json(&["inspect", SURVEY])["workflow"]["delivery_count"], 2001);
    wait_for("the list to account for all", || {
        let listed = agent.odeon(&["--json", "deliveries"]);
        let rows: Vec<Value> = serde_json::from_str(&listed.out).expect("JSON");
        listed.err.contains(&format!("not showing {} more", 2001 - rows.len())).then_some(())
    });
    // Only the last delivery has this message.
    says(&deploy(agent, "renamed"), false, "the message probe.Thanks");
    agent.json(&["state", "export", text(&file)]);
    agent.json(&["delete", SURVEY, "--force"]);
    let without_workflow = |line: &str| {
        let mut line: Value = serde_json::from_str(line).expect("JSON");
        line.get_mut("shapes").and_then(|shapes| shapes.as_object_mut()?.remove("#workflow"));
        line.to_string() + "\n"
    };
    let edited = file.with_extension("edited");
    let exported = fs::read_to_string(&file).expect("the export");
    fs::write(&edited, String::from_iter(exported.lines().map(without_workflow))).expect("a file");
    agent.json(&["state", "import", text(&edited)]);
    assert_eq!(agent.json(&["state", "check"])["tables"], 0);
    agent.json(&["state", "import", "--replace", text(&file)]);
    says(&agent.odeon(&["state", "forget", SURVEY]), false, "has unfinished deliveries");
    assert_eq!(agent.json(&["state", "check"])["tables"], 1);
    says(&deploy(agent, "whole"), true, "is running");
    assert_exact(agent, 2000);
    // The receipts of the last answers are rows too, until their senders have released them.
    wait_for("the table to be dropped", || (agent.json(&["state", "check"])["tables"] == 0).then_some(()));
}

#[test]
fn a_backlog_is_counted_reviewed_exported_and_imported() {
    backlog_survives_an_export(&[]);
}

#[test]
fn large_deliveries_arrive_while_their_sender_saves_a_large_state() {
    let convention = Convention::one(&[]);
    let agent = &convention.agents[0];
    says(&deploy(agent, "whole"), true, "is running");
    let workers = agent.children();
    begin(agent, 20, 20, 500_000);
    assert_exact(agent, 20);
    assert!(agent.children().iter().all(|worker| workers.contains(worker)), "the worker has restarted");
}

#[test]
#[ignore = "takes minutes: .ci/long tables"]
fn a_hundred_thousand_receivers_all_answer_through_restarts() {
    const COUNT: u64 = 100_000;
    let mut convention = Convention::start(3, &[]);
    says(&deploy(&convention.agents[0], "whole"), true, "is running");
    let began = Instant::now();
    begin(&convention.agents[0], COUNT, COUNT, 100);
    println!("the deliveries were committed after {:.2?}", began.elapsed());
    // The first round kills the sender's worker, and the second one its host.
    for round in 1..=2 {
        until_answers(&convention.agents[0], COUNT * round / 3);
        let sender = convention.agents[0].json(&["inspect", SURVEY]);
        println!("{round} of 3 parts were answered after {:.1?}", began.elapsed());
        assert!(sender["workflow"]["delivery_count"].as_u64() > Some(COUNT / 10), "{sender}");
        let index = (0..3).find(|index| sender["host"] == format!("h{}", index + 1)).unwrap();
        crash(&mut convention.agents[index], round as usize, &[]);
    }
    assert_exact(&convention.agents[0], COUNT);
    println!("all were answered after {:.1?}", began.elapsed());
}
