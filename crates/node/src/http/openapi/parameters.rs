//! The parameters in paths, queries and headers, with their constraints.

use crate::http::routes::IDEMPOTENCY_KEY;
use odeon_protocol::limits::IDEMPOTENCY_KEY_BYTES_MAX;
use serde_json::{Value, json};

pub(super) const DURATION: &str = r"^([0-9]{1,12}(\.[0-9]*)?|\.[0-9]+)(ms|s|m|h|d)$";

/// Describes the placeholders of a path and the other parameters of its route.
pub(super) fn describe(path: &str, others: &[&str]) -> Value {
    let placeholders = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let placeholders = placeholders.map(
        |name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string", "minLength": 1 } }),
    );
    let others = others.iter().map(|marked| {
        let name = marked.trim_end_matches('!');
        let place = if name == IDEMPOTENCY_KEY { "header" } else { "query" };
        let (schema, description) = meaning(name);
        let mut parameter = json!({ "name": name, "in": place, "required": name != *marked, "schema": schema, "description": description });
        // A form sends its empty fields too.
        if matches!(name, "after" | "level" | "limit" | "since" | "sort" | "stuck") {
            parameter["allowEmptyValue"] = true.into();
        }
        parameter
    });
    placeholders.chain(others).collect()
}

fn meaning(name: &str) -> (Value, &'static str) {
    let text = json!({ "type": "string" });
    let switch = json!({ "type": "boolean" });
    let pattern = |pattern| json!({ "type": "string", "pattern": pattern });
    let one_of = |words: &[&str]| json!({ "type": "string", "enum": words });
    match name {
        "actor" => (text, "The global name of an actor"),
        "after" => (text, "The decoded header `odeon-next` of the previous page"),
        "all" => (switch, "Include all hosts instead of only this one"),
        "create" => (switch, "With `false`, fail if the actor does not exist"),
        "delete" => (switch, "Delete the actor with its state. It cannot be combined with `kill`"),
        "force" => (switch, "Return the delivery even if its receiver may have handled it"),
        "host" => (text, "Only the entries of this host"),
        "id" => (pattern("^[0-9]{1,19}-[0-9]{1,19}$"), "The id of the delivery"),
        "key" => (text, "The key of the reminder"),
        "kill" => (switch, "Interrupt the running handler"),
        "level" => (one_of(&["error", "warn", "info", "debug", "trace"]), "The lowest level to include"),
        "limit" => (json!({ "type": "integer", "minimum": 1, "maximum": usize::MAX }), "The maximum number of entries"),
        "search" => (text, "Only the entries whose name contains this string"),
        "settled" => (switch, "Wait until the message was handled"),
        "since" => (pattern(DURATION), "The maximum age, such as `10m`"),
        "sort" => (one_of(&["name", "mailbox", "handled"]), "The order. Only `name` can be combined with `after`"),
        "strict" => (
            switch,
            "With `true`, refuse every unknown field. With `false`, ignore it even if another field is omitted",
        ),
        "quorum" => (switch, "Also require that the host is in contact with a quorum of the voters"),
        "stuck" => (switch, "Only the deliveries that are stuck"),
        "table" => (text, "The field that holds the table, if the actor has several"),
        "timeout" => (pattern(DURATION), "How long to wait, such as `5s`. A tell needs `settled` for this"),
        "type" => (text, "Only the entries of this actor type"),
        IDEMPOTENCY_KEY => (
            json!({ "type": "string", "minLength": 1, "maxLength": IDEMPOTENCY_KEY_BYTES_MAX, "pattern": "^[!-~]([ -~]*[!-~])?$" }),
            "Makes an ask to a durable actor safe to repeat",
        ),
        _ => unreachable!("a test describes every route, and {name} is missing here"),
    }
}
