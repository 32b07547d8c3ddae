//! Golden JSON of requests and replies. Scripts depend on it.

use super::*;
use crate::operator::{ImportedState, OperatorCommand};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Checks that the reply to `request` parses `golden`, and serializes to exactly the same fields.
#[track_caller]
fn reply_to<R: Request>(_request: R, golden: &str) -> R::Reply {
    let reply = parse(golden);
    assert_eq!(json!(reply), parse::<Value>(golden));
    reply
}

#[track_caller]
fn parse<T: DeserializeOwned>(json: &str) -> T {
    serde_json::from_str(json).unwrap()
}

fn text() -> String {
    "x".to_owned()
}

#[test]
fn requests_serialize_as_their_commands() {
    let json = |command: OperatorCommand| serde_json::to_string(&command).unwrap();
    assert_eq!(json(request::Tokens.into_command()), r#"{"command":"token list"}"#);
    assert_eq!(
        json(request::Keys { type_name: text(), after: None }.into_command()),
        r#"{"command":"keys","type":"x","after":null}"#
    );
    assert_eq!(
        json(request::Stop { target: text(), discard_unsaved: true }.into_command()),
        r#"{"command":"stop","target":"x","discard_unsaved":true}"#
    );
    assert_eq!(json(request::Forget { target: text() }.into_command()), r#"{"command":"forget","target":"x"}"#);
}

#[test]
fn forgetting_changes_nothing_if_the_name_is_held_or_unknown() {
    for (golden, changed) in [
        (r#"{"free":true}"#, true),
        (r#"{"free":true,"unknown":false}"#, true),
        (r#"{"free":true,"unknown":true}"#, false),
        (r#"{"free":false}"#, false),
    ] {
        assert_eq!(reply_to(request::Forget { target: text() }, golden).changed(), changed, "{golden}");
    }
}

#[test]
fn replies_about_actors_and_workers_match_the_golden_json() {
    assert!(reply_to(request::Delete { name: text(), force: false }, r#"{"deleted":true}"#).deleted);
    assert!(!reply_to(request::Delete { name: text(), force: false }, r#"{"deleted":false}"#).deleted);
    let intervention = crate::workflow::Intervention::RetryReminder("key".into());
    reply_to(request::Intervene { name: text(), intervention }, r#"{"done":true}"#);
    reply_to(request::Kill { target: text() }, r#"{"stopping":"odeon:name/c1"}"#);
    reply_to(request::StoredName { name: text() }, r#""shop.cart/ann""#);
    reply_to(request::StoredName { name: text() }, "null");
    reply_to(request::Run { path: "w".into(), args: Vec::new() }, r#"{"id":"w1","path":"/bin/w"}"#);
    reply_to(request::StopWorker { id: text(), discard_unsaved: false }, r#"{"id":"w1"}"#);
    let created = CreatedActor { address: "odeon:1.2.3".into(), name: None, host: "h1".into(), created: true };
    assert_eq!(json!(created), parse::<Value>(r#"{"address":"odeon:1.2.3","created":true,"host":"h1","name":null}"#));
}

#[test]
fn replies_about_hosts_match_the_golden_json() {
    reply_to(request::CloseLink { host: text() }, r#"{"closed":"h2"}"#);
    reply_to(request::RevokeToken { id: text() }, r#"{"revoked":"000000000000feed"}"#);
    reply_to(request::LogLevel { level: None }, r#"{"level":"debug"}"#);
    reply_to(request::LogLevel { level: None }, r#"{"level":null}"#);
    reply_to(request::Progress, r#"{"evict h2":"moving the replica"}"#);
    reply_to(
        request::Capabilities,
        r#"[{"from":"set","key":"gpu","value":2},{"from":"configured","key":"zone","value":"eu-1"}]"#,
    );
    reply_to(
        request::Evict { host: text(), force: false, discard_unsaved: false },
        r#"{"evicted":"h2","pinned":{"count":2,"first":["a"]}}"#,
    );
    reply_to(
        request::Leave { force: false, discard_unsaved: false },
        r#"{"left":"h1","pinned":{"count":0,"first":[]}}"#,
    );
}

#[test]
fn replies_about_deployments_match_the_golden_json() {
    reply_to(request::Undeploy { name: text(), discard_unsaved: false }, r#"{"removed":"shop"}"#);
    reply_to(
        request::Deploy(Box::default()),
        r#"{"aborted":false,"anew":{"shop.cart":2},"attempt":null,"build":"0a1b","changes":["a new build"],
            "hosts":["h1","h2"],"name":"shop","plan":["a warning"],"version":3}"#,
    );
}

#[test]
fn replies_about_states_match_the_golden_json() {
    reply_to(request::ShowState { name: text() }, r#"{"state":"01ab","hidden":[]}"#);
    reply_to(request::EndImport, r#"{"was_waiting":true}"#);
    for golden in [r#"{"imported":"c","named":true}"#, r#"{"imported":"c","named":false}"#] {
        let state = ImportedState {
            name: text(),
            type_name: text(),
            state: text(),
            declaration: None,
            replace: false,
            allow_data_loss: false,
            epoch: None,
        };
        reply_to(request::ImportState(state), golden);
    }
    for golden in [
        r#"{"adopted":"built-in"}"#,
        r#"{"adopted":"h1","changed":false}"#,
        r#"{"adopted":"h1","changed":true,"states":5}"#,
    ] {
        reply_to(request::AdoptStore { host: None }, golden);
    }
}

#[test]
fn missing_and_unknown_fields_are_accepted() {
    assert_eq!(parse::<EvictReply>(r#"{"evicted":"h2"}"#).pinned, PinnedNames::default());
    assert_eq!(parse::<LeaveReply>(r#"{"left":"h1"}"#).pinned, PinnedNames::default());
    assert!(parse::<DeleteReply>(r#"{"deleted":true,"added_later":[1]}"#).deleted);
}

#[test]
fn the_running_version_is_read_from_the_detail_of_a_host() {
    for (detail, version) in [
        ("running version 3", Some(3)),
        ("running version 12 (actors moved: 4, downtime: p50 2 ms, p99 9 ms)", Some(12)),
        ("running version 3, stopping the other version", Some(3)),
        ("monitoring version 3", None),
    ] {
        assert_eq!(DeploymentHost::running_version(detail), version, "{detail}");
    }
}
