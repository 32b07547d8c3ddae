//! What operators see and do, and how bad input is reported.

use super::*;
use crate::{
    harness::{free_address, http, http_with},
    storage::backups::restore,
};

const TRANSFER: &str = r#"{"to": "probe.payer/b", "amount": 5}"#;

#[track_caller]
fn until_totals(agent: &Agent, key: &str, field: &str, expected: i64) {
    wait_for(field, || (read(agent, &format!("probe.payer/{key}"), "Totals")[field] == expected).then_some(()));
}

#[test]
fn keys_and_deletion_work_from_the_command_line_and_over_http() {
    let address = free_address("127.0.0.1");
    let convention = start(1, &["--http", &address]);
    let agent = &convention.agents[0];
    let keyed = |fields| agent.odeon(&["ask", "probe.payer/a", "Transfer", fields, "--idempotency-key", "k"]);
    assert_eq!([keyed(TRANSFER).code, keyed(TRANSFER).code], [0, 0]);
    let other = keyed(r#"{"to": "probe.payer/b", "amount": 6}"#);
    assert!(other.code != 0 && other.err.contains("already used"), "{other:?}");
    for key in ["k", "\"k\"", "\"k2\"", "k2", "k2"] {
        let header = format!("Idempotency-Key: {key}\r\n");
        assert_eq!(http_with(&address, "POST /v1/ask/probe.payer/a/Transfer", &header, TRANSFER).0, 200);
    }
    until_totals(agent, "b", "received", 2);
    assert_eq!(read(agent, "probe.payer/a", "Totals")["sent"], 2);
    assert_eq!(agent.json(&["inspect", "probe.payer/a"])["workflow"]["idempotency_keys"], 2);

    assert_eq!(agent.odeon(&["ask", "probe.payer/c", "Totals", "--existing"]).code, 4);
    assert_eq!(agent.odeon(&["tell", "probe.payer/c", "Totals", "--existing", "--settled"]).code, 4);
    assert_eq!(http(&address, "POST /v1/ask/probe.payer/c/Totals?create=false", "").0, 404);
    assert_eq!([(); 2].map(|()| agent.odeon(&["delete", "probe.payer/a"]).code), [0, 4]);
    assert_eq!([(); 2].map(|()| http(&address, "DELETE /v1/actors/probe.payer/b?delete=true", "").0), [202, 404]);
    assert_eq!((agent.json(&["names"]), agent.json(&["state", "list"])), (json!([]), json!([])));

    ["a", "b", "c"].into_iter().for_each(|key| set_alarm(agent, key, unix_millis() + 3_600_000));
    assert!(http(&address, "GET /v1/reminders", "").1.contains("probe.alarm/c"));
    assert_eq!(agent.json(&["delete", "--type", "probe.alarm", "--yes"])["deleted"], 3);
    assert_eq!(agent.json(&["reminders"]), json!([]));
}

#[test]
fn a_reminder_that_always_panics_is_retried_and_shown() {
    let convention = start(1, &[]);
    let agent = &convention.agents[0];
    agent.ask("probe.alarm/a", "SetAlarm", r#"{"at": 0, "panics": true}"#);
    wait_for("a second failure", || (agent.json(&["reminders"])[0]["failures"].as_u64() >= Some(2)).then_some(()));
    for command in [&["reminders"][..], &["inspect", "probe.alarm/a"]] {
        let shown = agent.odeon(command).out;
        assert!(shown.contains("this alarm always panics"), "{shown}");
    }
    assert_eq!(read(agent, "probe.alarm/a", "Rings")["rings"], 0);
}

#[test]
fn a_delivery_waits_for_a_missing_type_and_is_returned_if_its_message_has_changed() {
    let convention = start(1, &[]);
    let agent = &convention.agents[0];
    agent.ask("probe.payer/a", "Transfer", r#"{"to": "probe.payee/b", "amount": 5}"#);
    wait_for("the stuck delivery to be shown", || {
        agent.json(&["inspect", "probe.payer/a"])["workflow"]["deliveries"][0]["error"].as_str().map(drop)
    });
    deploy(agent, "payees", "changed");
    until_totals(agent, "a", "returned", 1);
    assert_eq!(read(agent, "probe.payer/a", "Totals")["balance"], 0);
}

#[test]
fn reminders_and_keys_survive_a_deployment_an_export_and_a_restore() {
    let mut convention = start(1, &[]);
    let agent = &convention.agents[0];
    let backup = agent.data.with_extension("backup");
    let export = agent.data.with_extension("jsonl");
    let keyed = ["ask", "probe.payer/a", "Transfer", TRANSFER, "--idempotency-key", "k"];
    agent.json(&keyed);
    set_alarm(agent, "later", unix_millis() + 3_600_000);
    deploy(agent, "flows", "v2");
    let before = agent.json(&["reminders"]);
    agent.json(&["state", "export", text(&export)]);
    agent.json(&["delete", "probe.alarm/later"]);
    agent.json(&["state", "import", text(&export), "--replace"]);
    assert_eq!(agent.json(&["reminders"]), before);
    agent.json(&["delete", "probe.alarm/later"]);
    set_alarm(agent, "a", unix_millis() + 3000);
    agent.json(&["backup", text(&backup)]);

    restore(&mut convention, &backup, &[], &[]);
    let agent = &convention.agents[1];
    deploy(agent, "flows", "v2");
    until_no_reminder_is_left(agent);
    assert_eq!(read(agent, "probe.alarm/a", "Rings")["rings"], 1);
    agent.json(&keyed);
    until_totals(agent, "b", "received", 1);
    assert_eq!(read(agent, "probe.payer/a", "Totals")["sent"], 1);
}

#[test]
fn an_actor_that_waits_for_a_stuck_delivery_refuses_messages_until_it_is_deleted_by_force() {
    let convention = start(1, &[]);
    let agent = &convention.agents[0];
    agent.ask("probe.payer/a", "Transfer", r#"{"to": "probe.payee/b", "amount": 5}"#);
    let waited = agent.odeon(&["delete", "probe.payer/a"]);
    assert!(waited.code != 0 && waited.err.contains("--force"), "{waited:?}");
    for command in [&["ask"][..], &["tell", "--settled"], &["tell", "--settled"]] {
        let refused = agent.odeon(&[command, &["probe.payer/a", "Transfer", TRANSFER]].concat());
        assert!(refused.code != 0 && refused.err.contains("is being deleted"), "{refused:?}");
    }
    wait_for("the sender's warning", || {
        agent.odeon(&["logs", "--actor", "probe.payer/a"]).out.contains("keeps failing").then_some(())
    });
    assert_eq!([(); 2].map(|()| agent.odeon(&["delete", "probe.payer/a", "--force"]).code), [0, 4]);
    assert_eq!((agent.json(&["names"]), agent.json(&["state", "list"])), (json!([]), json!([])));
}
