//! `/openapi.json`: describes the HTTP interface and the messages of the deployed actor types, as OpenAPI 3.1.

mod parameters;

use super::{
    HttpError, HttpState,
    routes::{ASK, Access, IDEMPOTENCY_KEY, ROUTES, Success, TELL},
};
use axum::{Json, extract::State};
use odeon_protocol::{
    api::{MessageDetail, SCHEMAS, TypeDetail, request},
    limits::{NAME_BYTES_MAX, TYPE_NAME_BYTES_MAX},
};
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) async fn serve(State(shared): State<Arc<HttpState>>) -> Result<Json<Value>, HttpError> {
    Ok(Json(document(&shared.call(request::DescribeTypes { name: None }).await?)))
}

fn document(types: &[TypeDetail]) -> Value {
    let mut paths = json!({});
    for route in ROUTES.iter().filter(|route| route.documented_path() != "/openapi.json") {
        let path = route.documented_path();
        let mut fixed = operation(&path, route.parameters, route.success);
        fixed["summary"] = route.summary.into();
        fixed["tags"] = json!(["Odeon"]);
        match route.success {
            Success::Created => fixed["requestBody"] = json!({ "required": true, "content": content(creation()) }),
            Success::Asked | Success::Told => fixed["requestBody"] = json!({ "content": content(json!({})) }),
            _ => {}
        }
        if route.access == Access::Open {
            fixed["security"] = json!([]);
        }
        paths[&path][route.method] = fixed;
    }
    for detail in types {
        for message in detail.messages.iter().filter(|message| !message.internal) {
            add_message(&mut paths, detail, message);
        }
    }
    let mut schemas: Value = serde_json::from_str(SCHEMAS).expect("a test generates the file");
    schemas["Error"] = error();
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Odeon", "version": env!("CARGO_PKG_VERSION") },
        "security": [{}, { "token": [] }],
        "paths": paths,
        "components": { "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } }, "schemas": schemas },
    })
}

/// Adds the ask and the tell of one message to the actor `{type}/{key}`.
fn add_message(paths: &mut Value, TypeDetail { type_name, durable, .. }: &TypeDetail, message: &MessageDetail) {
    let ask = Vec::from_iter(ASK.iter().copied().filter(|name| *durable || *name != IDEMPOTENCY_KEY));
    let needs_body = message.schema["required"].get(0).is_some();
    for (verb, query, success) in [("ask", &ask[..], Success::Asked), ("tell", TELL, Success::Told)] {
        let path = format!("/v1/{verb}/{type_name}/{{key}}/{}", message.name);
        let mut post = operation(&path, query, success);
        post["operationId"] = format!("{verb}.{type_name}.{}", message.name).into();
        post["description"] = message.doc.clone().into();
        post["tags"] = json!([type_name]);
        post["requestBody"] = json!({ "required": needs_body, "content": content(message.schema.clone()) });
        post["requestBody"]["content"]["application/json"]["example"] = message.example.clone();
        // A reply without a schema may be a stream.
        if success == Success::Asked && message.reply != json!({}) {
            post["responses"]["200"]["content"] = content(message.reply.clone());
        }
        paths[&path]["post"] = post;
    }
}

fn operation(path: &str, query: &[&str], success: Success) -> Value {
    let mut responses = responses(success);
    responses["default"] = response("An error", named("Error"));
    json!({ "parameters": parameters::describe(path, query), "responses": responses })
}

fn responses(success: Success) -> Value {
    let list = |item| response("Success", json!({ "type": "array", "items": named(item) }));
    let header = |description| json!({ "description": description, "schema": { "type": "string" } });
    let accepted = json!({ "description": "The request was accepted" });
    match success {
        Success::One(name) => json!({ "200": response("Success", named(name)) }),
        Success::List(item) => json!({ "200": list(item) }),
        Success::Page(item) => {
            let mut page = list(item);
            page["headers"] = json!({
                "odeon-next": header("The percent-encoded value of `after` for the next page, if there may be one"),
                "odeon-missing-hosts": header("The hosts that did not respond in time, separated by commas"),
            });
            json!({ "200": page })
        }
        Success::Text(media_type) => json!({ "200": { "description": "Success", "content": { media_type: {} } } }),
        Success::Created => json!({ "201": response("The actor is running", named("CreatedActor")) }),
        Success::Accepted => json!({ "202": accepted }),
        Success::Asked => {
            let mut reply = response("The reply", json!({}));
            reply["content"]["text/event-stream"] = json!({});
            json!({ "200": reply })
        }
        Success::Told => {
            json!({ "200": response("With `settled`, the message was handled", json!({ "type": "object" })), "202": accepted })
        }
        Success::Readiness => json!({
            "200": response("The host is ready", named("Health")),
            "503": response("The host is not ready", json!({ "anyOf": [named("Health"), named("Error")] })),
        }),
    }
}

fn response(description: &str, schema: Value) -> Value {
    json!({ "description": description, "content": content(schema) })
}

fn content(schema: Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

fn named(schema: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{schema}") })
}

fn error() -> Value {
    let fields = json!({ "kind": { "type": "string" }, "message": { "type": "string" }, "may_have_run": { "type": "boolean" }, "class": { "type": "string" }, "data": {} });
    let error = json!({ "type": "object", "properties": fields, "required": ["kind", "message", "may_have_run"] });
    json!({ "type": "object", "properties": { "error": error }, "required": ["error"] })
}

fn creation() -> Value {
    let optional = ["string", "null"];
    let properties = json!({
        "type": { "type": "string", "minLength": 1, "maxLength": TYPE_NAME_BYTES_MAX, "description": "The actor type" },
        "args": { "description": "The arguments of its `start` hook" },
        "name": { "type": optional, "minLength": 1, "maxLength": NAME_BYTES_MAX, "description": "Its global name" },
        "requires": { "type": optional, "description": "A requirement that its host must meet" },
        "on": { "type": optional, "description": "The host to which it is pinned" },
        "wait": { "type": optional, "pattern": parameters::DURATION, "description": "How long to wait for a suitable host" },
    });
    json!({ "type": "object", "properties": properties, "required": ["type"], "additionalProperties": false })
}

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn every_schema_that_is_referred_to_exists() {
        let document = document(&[]);
        let text = document.to_string();
        let pointers = Vec::from_iter(text.split(r##""$ref":"#"##).skip(1).filter_map(|rest| rest.split('"').next()));
        assert!(pointers.len() > ROUTES.len());
        pointers.iter().for_each(|pointer| assert!(document.pointer(pointer).is_some(), "{pointer}"));
    }
}
