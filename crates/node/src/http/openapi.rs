//! `/openapi.json`: describes the HTTP interface and the messages of the deployed actor types, as OpenAPI 3.1.

use super::{HttpError, HttpState};
use axum::{Json, extract::State};
use odeon_protocol::{
    api::{MessageDetail, TypeDetail},
    operator::OperatorCommand,
};
use serde_json::{Map, Value, json};
use std::sync::Arc;

const PAGING: &[&str] = &["type", "search", "sort", "limit", "after"];
const ASK: &[&str] = &["timeout", "strict", "create", IDEMPOTENCY_KEY];
const TELL: &[&str] = &["settled", "timeout", "strict", "create"];
/// The only parameter that is a header.
const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
const PAGING_ALL: &[&str] = &["type", "search", "limit", "after", "all"];

/// The method, the path, the status, the JSON type of the response, the query parameters and the summary of each fixed route.
type Route = (&'static str, &'static str, &'static str, &'static str, &'static [&'static str], &'static str);

const ROUTES: &[Route] = &[
    ("post", "/v1/actors", "201", "object", &[], "Create an actor"),
    ("get", "/v1/actors", "200", "array", PAGING, "List the running actors"),
    ("get", "/v1/actors/{target}", "200", "object", &[], "Inspect an actor"),
    ("delete", "/v1/actors/{target}", "202", "", &["kill", "delete"], "Stop, kill or delete an actor"),
    ("post", "/v1/ask/{target}/{message}", "200", "any", ASK, "Ask any actor"),
    ("post", "/v1/tell/{target}/{message}", "202", "", TELL, "Tell any actor"),
    ("get", "/v1/topics/{topic}", "200", "", &[], "Receive the messages of a topic as server-sent events"),
    ("get", "/v1/status", "200", "object", &[], "Summarize the cluster"),
    ("get", "/v1/hosts", "200", "array", &["search", "limit", "after"], "List the hosts"),
    ("get", "/v1/names", "200", "array", &["type", "search", "limit", "after"], "List the global names"),
    ("get", "/v1/troupes", "200", "array", PAGING_ALL, "List the troupes"),
    ("get", "/v1/workers", "200", "array", &[], "List this host's workers"),
    ("get", "/v1/types", "200", "array", PAGING_ALL, "List the actor types"),
    ("get", "/v1/types/{name}", "200", "object", &[], "Describe an actor type"),
    ("get", "/v1/reminders", "200", "array", &["type", "after"], "List the reminders"),
    ("post", "/v1/reminders/retry", "200", "object", &["actor", "key"], "Run an overdue reminder now"),
    ("post", "/v1/reminders/cancel", "200", "object", &["actor", "key"], "Cancel a reminder"),
    ("get", "/v1/deliveries", "200", "array", &["stuck", "after"], "List the unfinished deliveries"),
    ("post", "/v1/deliveries/retry", "200", "object", &["actor", "id"], "Attempt a delivery now"),
    ("post", "/v1/deliveries/return", "200", "object", &["actor", "id", "force"], "Return a delivery to its sender"),
    ("get", "/v1/stats", "200", "object", &[], "Show rates, errors and latencies"),
    ("get", "/v1/logs", "200", "array", &["since", "host", "actor", "level", "limit"], "List recent log lines"),
    ("get", "/v1/events", "200", "array", &["since", "host", "actor", "limit"], "List recent events"),
    ("get", "/v1/dead-letters", "200", "array", &[], "List recent dead letters"),
    ("get", "/v1/deployments", "200", "array", &[], "List the deployments"),
    ("get", "/v1/deployments/{name}/history", "200", "array", &[], "List the rollouts of a deployment"),
    ("get", "/metrics", "200", "", &[], "Export metrics for Prometheus"),
    ("get", "/healthz", "200", "", &[], "Check that the agent is alive"),
    ("get", "/readyz", "200", "object", &[], "Check that the host is ready"),
];

pub(super) async fn serve(State(shared): State<Arc<HttpState>>) -> Result<Json<Value>, HttpError> {
    Ok(Json(document(&shared.get::<Vec<TypeDetail>>(OperatorCommand::DescribeTypes { name: None }).await?)))
}

fn document(types: &[TypeDetail]) -> Value {
    let mut paths = Value::Object(Map::new());
    for &(method, path, status, kind, query, summary) in ROUTES {
        let schema = match kind {
            "" => None,
            "any" => Some(json!({})),
            "array" => Some(json!({ "type": "array", "items": { "type": "object" } })),
            kind => Some(json!({ "type": kind })),
        };
        let mut fixed = operation(path, query, (status, schema));
        (fixed["summary"], fixed["tags"]) = (summary.into(), json!(["Odeon"]));
        if method == "post" {
            fixed["requestBody"] =
                json!({ "content": content(if path == "/v1/actors" { creation() } else { json!({}) }) });
        }
        paths[path][method] = fixed;
    }
    for detail in types {
        for message in detail.messages.iter().filter(|message| !message.internal) {
            add_message(&mut paths, &detail.type_name, message);
        }
    }
    let error =
        json!({ "kind": { "type": "string" }, "message": { "type": "string" }, "may_have_run": { "type": "boolean" } });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Odeon", "version": env!("CARGO_PKG_VERSION") },
        "security": [{}, { "token": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "schemas": { "Error": { "type": "object", "properties": { "error": { "type": "object", "properties": error } } } },
        },
    })
}

/// Adds the ask and the tell of one message to the actor `{type}/{key}`.
fn add_message(paths: &mut Value, type_name: &str, message: &MessageDetail) {
    for (verb, query, response) in [("ask", ASK, ("200", Some(message.reply.clone()))), ("tell", TELL, ("202", None))] {
        let path = format!("/v1/{verb}/{type_name}/{{key}}/{}", message.name);
        let mut post = operation(&path, query, response);
        post["operationId"] = format!("{verb}.{type_name}.{}", message.name).into();
        (post["description"], post["tags"]) = (message.doc.clone().into(), json!([type_name]));
        post["requestBody"] = json!({ "content": content(message.schema.clone()) });
        post["requestBody"]["content"]["application/json"]["example"] = message.example.clone();
        paths[&path]["post"] = post;
    }
}

fn operation(path: &str, query: &[&str], (status, schema): (&str, Option<Value>)) -> Value {
    let in_path = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path =
        in_path.map(|name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }));
    let in_query = query.iter().map(|name| {
        let kind = match *name {
            "limit" => "integer",
            "all" | "create" | "delete" | "kill" | "settled" | "strict" => "boolean",
            _ => "string",
        };
        let place = if *name == IDEMPOTENCY_KEY { "header" } else { "query" };
        json!({ "name": name, "in": place, "schema": { "type": kind } })
    });
    let mut success = json!({ "description": "Success" });
    if let Some(schema) = schema {
        success["content"] = content(schema);
    }
    let failure =
        json!({ "description": "An error", "content": content(json!({ "$ref": "#/components/schemas/Error" })) });
    json!({ "parameters": in_path.chain(in_query).collect::<Value>(), "responses": { status: success, "default": failure } })
}

fn content(schema: Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

fn creation() -> Value {
    let text = json!({ "type": "string" });
    let properties = json!({ "type": text, "args": {}, "name": text, "requires": text, "on": text, "wait": text });
    json!({ "type": "object", "properties": properties, "required": ["type"], "additionalProperties": false })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_route_is_described() {
        let routes = include_str!("mod.rs").split(".route(").skip(1).filter_map(|rest| rest.split('"').nth(1));
        let routes = routes.map(|path| path.replace("{*path}", "{target}/{message}").replace('*', ""));
        let described = ROUTES.iter().map(|route| route.1).chain(["/openapi.json"]).map(str::to_owned);
        assert_eq!(routes.collect::<BTreeSet<_>>(), described.collect());
    }

    #[test]
    fn internal_messages_are_left_out() {
        let messages = [("shop.Add", false), ("shop.Tick", true)].map(|(name, internal)| MessageDetail {
            name: name.into(),
            internal,
            ..MessageDetail::default()
        });
        let cart = TypeDetail { type_name: "shop.cart".into(), messages: messages.into(), ..TypeDetail::default() };
        let document = document(&[cart]);
        assert_eq!(document["paths"]["/v1/ask/shop.cart/{key}/shop.Add"]["post"]["parameters"][0]["name"], "key");
        assert!(!document.to_string().contains("Tick"));
    }
}
