//! The parameters of the HTTP routes.

use super::{Office, column};
use crate::harness::{http, http_with, wait_for};

#[test]
fn pages_list_every_match_once() {
    let office = Office::start(2, &[]);
    let keys = ["a", "b c", "b/d", "bé", "c&d", "e"];
    keys.into_iter().zip(["h1", "h2"].into_iter().cycle()).for_each(|(key, host)| office.seat(key, host));
    for list in ["names", "actors"] {
        let mut names = Vec::new();
        let mut after = Some(String::new());
        while let Some(last) = after {
            let (_, head, body) =
                http_with(&office.address, &format!("GET /v1/{list}?limit=2&type=probe.desk&after={last}"), "", "");
            names.extend(column(&serde_json::from_str(&body).expect("a list"), "name").into_iter().map(str::to_owned));
            after = head.lines().find_map(|line| line.strip_prefix("odeon-next: ")).map(str::to_owned);
        }
        assert_eq!(names, keys.map(|key| format!("probe.desk/{key}")), "{list}");
        assert_eq!(column(&office.get(&format!("/v1/{list}?search=/b")), "name").len(), 3, "{list}");
        assert_eq!(column(&office.get(&format!("/v1/{list}?type=other&limit=5")), "name").len(), 0, "{list}");
        assert_eq!(
            column(&office.h1().json(&[list, "--limit", "4", "--after", "probe.desk/bé"]), "name").len(),
            2,
            "{list}"
        );
    }
    for wrong in [
        "names?limit=0",
        "names?limit=x",
        "names?sort=mailbox",
        "actors?sort=size",
        "logs?since=soon",
        "logs?level=loud",
    ] {
        let (status, body) = http(&office.address, &format!("GET /v1/{wrong}"), "");
        assert!(status == 400 && !body.contains("percent-encoded"), "{wrong}: {status} {body}");
    }
}

#[test]
fn a_misspelled_field_and_an_internal_message_are_noticed() {
    let office = Office::start(1, &[]);
    let post = |path: &str, body: &str| http(&office.address, &format!("POST /v1/{path}"), body);
    let misspelled = r#"{"noteText": "x", "urgncy": "high"}"#;
    assert_eq!(office.get("/v1/dead-letters"), serde_json::json!([]));
    for verb in ["ask", "tell"] {
        let (status, body) = post(&format!("{verb}/probe.desk/a/b/Note?strict=true"), misspelled);
        assert!(status == 422 && body.contains("unknown field `urgncy`"), "{status} {body}");
        let (status, body) = post(&format!("{verb}/probe.desk/a/b/Tidy"), "");
        assert!(status == 422 && body.contains("is internal"), "{status} {body}");
    }
    let (status, body) = post("ask/probe.desk/a/b/Note", misspelled);
    assert!(status == 422 && body.contains("`urgncy` is unknown and `urgency` is omitted"), "{status} {body}");
    assert_eq!(post("ask/probe.desk/a/b/Note?strict=false", misspelled), (200, "1".to_owned()));
    assert_eq!(
        post("ask/probe.desk%2Fa%2Fb/Note?strict=true", r#"{"noteText": "x", "urgency": "high"}"#),
        (200, "2".to_owned())
    );
    let with_extra = r#"{"noteText": "x", "urgency": "high", "colour": "red"}"#;
    assert_eq!(post("ask/probe.desk/a/b/Note", with_extra), (200, "3".to_owned()));
    wait_for("the warning", || office.get("/v1/logs?level=warn").to_string().contains("colour").then_some(()));
    wait_for("the dead letter", || office.get("/v1/dead-letters").to_string().contains("is internal").then_some(()));
    assert!(office.h1().odeon(&["ask", "probe.desk/a/b", "Tidy"]).err.contains("is internal"));

    assert_eq!(office.get("/v1/actors/probe.desk/a/b")["state"]["notes"], 3);
    assert_eq!(post("tell/probe.desk/a/b/Nap", r#"{"millis": 3600000}"#).0, 202);
    assert_eq!(http(&office.address, "DELETE /v1/actors/probe.desk/a/b?kill=true", "").0, 202);
    wait_for("the end", || (office.get("/v1/actors/probe.desk/a/b")["status"] == "dormant").then_some(()));
    assert_eq!(column(&office.get("/v1/events?actor=probe.desk/a/b"), "by"), ["an HTTP client of h1 at 127.0.0.1"]);
    for missing in ["actors/nobody", "actors/odeon:1.2.3", "types/nothing", "deployments/nothing/history"] {
        assert_eq!(http(&office.address, &format!("GET /v1/{missing}"), "").0, 404, "{missing}");
    }
}
