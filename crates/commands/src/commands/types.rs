//! `odeon types TYPE`: shows the messages of an actor type, each with a command that sends it.

use crate::{client::AgentClient, failure::CommandOutcome, output};
use odeon_protocol::api::{MessageDetail, TypeDetail, request};
use serde_json::Value;

pub(crate) async fn describe(client: &AgentClient, name: String, as_json: bool) -> CommandOutcome {
    let found: Vec<TypeDetail> = client.call(request::DescribeTypes { name: Some(name) }).await?;
    for detail in found {
        if as_json {
            output::json(&detail);
        } else {
            lines(&detail).iter().for_each(|line| output::line(output::printable(line)));
        }
    }
    Ok(())
}

fn lines(detail: &TypeDetail) -> Vec<String> {
    let mut lines = vec![format!("{}{}", detail.type_name, if detail.durable { " (durable)" } else { "" })];
    lines.extend((!detail.requires.is_empty()).then(|| format!("  requires   {}", detail.requires)));
    lines.extend((detail.args["type"] != "null").then(|| format!("  arguments  {}", summary(&detail.args))));
    for message in &detail.messages {
        lines.extend([String::new(), message.name.clone()]);
        lines.extend(message.doc.lines().map(|line| format!("  {line}")));
        match message.schema["properties"].as_object() {
            Some(fields) => lines.extend(fields.iter().map(|(name, field)| field_line(&message.schema, name, field))),
            None => lines
                .extend((message.schema["type"] != "null").then(|| format!("  body     {}", summary(&message.schema)))),
        }
        lines.extend((message.reply["type"] != "null").then(|| format!("  reply    {}", summary(&message.reply))));
        lines.push(match message.internal {
            true => "  It is internal, so only Rust code can send it.".to_owned(),
            false => format!("  example  {}", command(detail, message)),
        });
    }
    lines
}

fn field_line(message: &Value, name: &str, field: &Value) -> String {
    let is_required = message["required"].as_array().is_some_and(|required| required.iter().any(|one| one == name));
    let doc = field["description"].as_str().map(|doc| format!(". {}", doc.replace('\n', " "))).unwrap_or_default();
    format!("  field    {name}: {}{}{doc}", summary(field), if is_required { "" } else { " (optional)" })
}

/// Returns a command that sends the example to the actor of this type with the key `1`, which suits string and integer keys.
fn command(detail: &TypeDetail, message: &MessageDetail) -> String {
    let short = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
    let is_unique = detail.messages.iter().filter(|other| short(&other.name) == short(&message.name)).count() == 1;
    let name = if is_unique { short(&message.name) } else { message.name.clone() };
    let body = if message.example.is_null() {
        String::new()
    } else {
        format!(" '{}'", message.example.to_string().replace('\'', r"'\''"))
    };
    format!("odeon ask {}/1 {name}{body}", detail.type_name)
}

/// Describes a JSON Schema in one line.
fn summary(schema: &Value) -> String {
    let join = |items: &Value, each: fn(&Value) -> String, between| {
        items.as_array().into_iter().flatten().map(each).collect::<Vec<_>>().join(between)
    };
    match (schema["type"].as_str(), schema["properties"].as_object()) {
        _ if schema["anyOf"].is_array() => join(&schema["anyOf"], summary, " or "),
        _ if schema["enum"].is_array() => join(&schema["enum"], Value::to_string, " or "),
        _ if schema["prefixItems"].is_array() => format!("[{}]", join(&schema["prefixItems"], summary, ", ")),
        (_, Some(fields)) => {
            format!(
                "{{{}}}",
                fields.iter().map(|(name, field)| format!("{name}: {}", summary(field))).collect::<Vec<_>>().join(", ")
            )
        }
        (Some("array"), _) => format!("[{}, …]", summary(&schema["items"])),
        (Some("object"), _) => format!("{{key: {}, …}}", summary(&schema["additionalProperties"])),
        (Some(kind), _) => schema["format"].as_str().unwrap_or(kind).to_owned(),
        (None, _) => "any JSON".to_owned(),
    }
}
