//! Runs the command that the troubleshooting page gives for each question, and checks that its output has the answer.

use super::{Office, column, worker};
use crate::harness::{Ran, wait_for, wait_within};
use serde_json::json;
use std::time::Duration;

const PAGE: &str = include_str!("../../../docs/monitoring.md");
const AN_HOUR: &str = r#"{"millis": 3600000}"#;

impl Office {
    /// Runs the page's command for a question, with `subject` in place of `NAME` or `TYPE`.
    #[track_caller]
    fn answer(&self, question: &str, subject: &str) -> Ran {
        let row =
            PAGE.lines().find(|line| line.starts_with(&format!("| {question} |"))).expect("the page has the question");
        let command = row.split('`').nth(1).and_then(|command| command.strip_prefix("odeon ")).expect("a command");
        let words: Vec<_> =
            command.split(' ').map(|word| if matches!(word, "NAME" | "TYPE") { subject } else { word }).collect();
        self.h1().odeon(&words)
    }

    /// Repeats the command until its output contains all these texts, and returns the output.
    #[track_caller]
    fn until_answer(&self, question: &str, subject: &str, texts: &[&str]) -> String {
        let mut last = String::new();
        let has_all = || {
            let out = self.answer(question, subject).out;
            if std::mem::replace(&mut last, out.clone()) != out {
                eprintln!("{question}\n{out}");
            }
            texts.iter().all(|text| out.contains(text)).then_some(out)
        };
        wait_within(Duration::from_secs(60), &format!("{texts:?}"), has_all)
    }
}

#[test]
fn a_stuck_actor_is_found_explained_and_killed() {
    let office = Office::start(3, &[]);
    let h1 = office.h1();
    [("front", "h2"), ("back", "h3"), ("noisy", "h1"), ("hard", "h1")]
        .into_iter()
        .for_each(|(key, host)| office.seat(key, host));
    h1.ask("probe.desk/front", "Note", r#"{"noteText": "saved"}"#);
    h1.json(&["tell", "probe.desk/front", "Delegate", r#"{"to": "back", "millis": 3600000}"#]);
    h1.json(&["tell", "probe.desk/hard", "Block", AN_HOUR]);
    h1.ask("probe.desk/noisy", "Spam", r#"{"to": "front", "count": 30}"#);

    let awaits = "awaits probe.Nap to probe.desk/back";
    let facts = ["h2, worker w", "probe.Delegate has been running", awaits, "last: \"saved\"", "probe.Tidy in "];
    office.until_answer("Why does this actor not answer?", "probe.desk/front", &facts);
    (0..2).for_each(|_| drop(h1.json(&["tell", "probe.desk/front", "Refuse"])));
    let senders = ["30 of probe.Note from probe.desk/noisy", "2 of probe.Refuse from HTTP, the command line"];
    office.until_answer("Who fills this mailbox?", "probe.desk/front", &senders);
    assert_eq!(column(&h1.json(&["actors", "--sort", "mailbox", "--limit", "1"]), "name"), ["probe.desk/front"]);

    wait_for("three stuck handlers", || (h1.json(&["top"])["stuck"].as_array()?.len() == 3).then_some(()));
    let doctor = h1.odeon(&["doctor"]);
    assert!(doctor.code == 1 && doctor.out.contains("probe.desk/front on h2 is stuck"), "{doctor:?}");
    office.until_answer("What did this actor log?", "probe.desk/front", &["a handler has not finished", awaits]);
    assert_eq!(column(&h1.json(&["events", "--actor", "probe.desk/back"]), "kind"), ["handler_stuck"]);
    let stop = h1.odeon(&["stop", "probe.desk/back"]);
    assert!(
        stop.code == 5 && stop.err.contains("probe.Nap has been running") && stop.err.contains("--kill"),
        "{stop:?}"
    );

    let workers = column(&h1.json(&["events"]), "kind").into_iter().filter(|kind| *kind == "worker_started").count();
    assert_eq!((workers, office.answer("How do I end just this one?", "probe.desk/front").code), (3, 0));
    let notes = || h1.odeon(&["ask", "probe.desk/front", "Note", r#"{"noteText": "again"}"#]);
    assert!(wait_for("the next instance", || notes().out.trim().parse::<u64>().ok()) >= 2, "the saved state is kept");
    assert!(!column(&h1.json(&["events"]), "kind").contains(&"worker_exited"), "no worker was restarted");

    let kill = office.answer("How do I end just this one?", "probe.desk/hard");
    assert!(
        kill.code == 5 && kill.err.contains("occupies its thread") && kill.err.contains("odeon workers restart"),
        "{kill:?}"
    );
    assert_eq!(office.answer("How do I end just this one?", "probe.desk/nobody").code, 4);
}

#[test]
fn the_hot_actor_its_log_and_its_messages_are_shown() {
    let office = Office::start(2, &[]);
    let h1 = office.h1();
    [("hot", "h2"), ("noisy", "h1")].into_iter().for_each(|(key, host)| office.seat(key, host));
    let (_following, lines) = h1.follow(&["logs", "-f", "--actor", "probe.desk/noisy"]);
    h1.ask("probe.desk/noisy", "Note", r#"{"noteText": "first \u001b[2J"}"#);
    let next_line = || lines.recv_timeout(Duration::from_secs(30)).expect("another line");
    assert!(next_line().contains("noted first"));
    h1.ask("probe.desk/noisy", "Note", r#"{"noteText": "second"}"#);
    assert!(next_line().contains("noted second"), "a line is printed once");
    let log = office.until_answer("What did this actor log?", "probe.desk/noisy", &["noted first", "noted second"]);
    assert!(!log.contains('\u{1b}') && log.lines().count() == 2, "{log}");

    h1.ask("probe.desk/noisy", "Spam", r#"{"to": "hot", "count": 500}"#);
    assert_eq!(h1.odeon(&["ask", "probe.desk/hot", "Refuse"]).code, 1);
    let top = office.until_answer("Which actor is hot?", "", &["probe.desk/hot ", "the desk is closed"]);
    let busiest = top.lines().skip_while(|line| !line.starts_with("BUSIEST")).nth(1);
    assert!(busiest.is_some_and(|line| line.starts_with("probe.desk/hot ")), "{top}");
    let row =
        |message: &str| h1.json(&["top"])["handlers"].as_array()?.iter().find(|row| row["message"] == message).cloned();
    wait_for("the exact count", || {
        row("probe.Note").filter(|row| row["total"] == 502 && row["queue_ms"]["p50"].is_f64())
    });
    assert_eq!(row("probe.Refuse").map(|row| row["errors"].clone()), Some(json!(1)));
    office.until_answer(
        "Why does this actor not answer?",
        "probe.desk/hot",
        &["probe.Refuse failed: the desk is closed"],
    );

    let facts = ["Records a note, and logs it.", "noteText: string. The text of the note.", "It is internal"];
    let described = office.until_answer("What can I send to it?", "probe.desk", &facts);
    let examples: Vec<_> = described.lines().filter_map(|line| line.strip_prefix("  example  odeon ")).collect();
    assert_eq!(examples.len(), 6, "{described}");
    for example in examples.into_iter().filter(|example| !example.contains("Refuse")) {
        let ran = h1.odeon(&example.splitn(4, ' ').map(|word| word.trim_matches('\'')).collect::<Vec<_>>());
        assert_eq!(ran.code, 0, "{example}: {ran:?}");
    }
}

#[test]
fn changes_survive_a_restart_and_a_dead_host_is_named() {
    let mut office = Office::start(3, &[]);
    office.seat("far", "h3");
    office.h1().ask("probe.desk/far", "Note", r#"{"noteText": "kept"}"#);
    office.until_answer("Is my data safe right now?", "", &["failover    yes"]);
    office.convention.agents[1].json(&["capability", "set", "zone=eu"]);
    office.convention.agents[2].kill();
    office.until_answer("Is my data safe right now?", "", &["failover    no", "replica     h3"]);
    office.until_answer("What changed an hour ago?", "", &["h3: stopped responding"]);
    for command in ["top", "actors", "logs", "events"] {
        let ran = office.h1().odeon(&[command]);
        assert!(ran.code == 0 && ran.err.contains("h3 did not respond"), "{command}: {ran:?}");
    }
    assert_eq!(office.h1().json(&["hosts"])[2]["actors"], 0);
    assert_eq!(office.h1().json(&["inspect", "probe.desk/far"])["state"]["last"], "kept");

    office.convention.agents[1].kill();
    office.convention.restart(1, &["--worker", &worker()]);
    let events = office.until_answer("What changed an hour ago?", "", &["h2: capability set zone=eu (by "]);
    assert_eq!(events.matches("h3: stopped responding").count(), 1, "both hosts saw one change: {events}");
    assert_eq!(events.matches("h2: started with Odeon").count(), 2, "{events}");
    let of_h2 = office.h1().json(&["events", "--host", "h2"]);
    assert!(column(&of_h2, "host").iter().all(|host| *host == "h2") && of_h2[0].is_object(), "{of_h2}");
    assert_eq!(office.h1().odeon(&["logs", "--host", "h9"]).code, 4);
}
