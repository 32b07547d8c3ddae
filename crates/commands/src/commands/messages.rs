//! `odeon create | ask | tell`. Input and output are JSON, which is decoded by the worker that knows the type.

use crate::{
    args::{AskArgs, CreateArgs, TellArgs},
    client::{AgentClient, INTERRUPTED, address},
    failure::{Cause, CommandFailure, CommandOutcome},
    output, signals,
};
use odeon::client::JsonAnswer;
use odeon_protocol::{api::request, limits::ASK_WAIT};
use odeon_transport::json_client::JsonStream;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

/// `odeon create TYPE [ARGS-JSON]`
pub(crate) async fn create(client: &AgentClient, args: CreateArgs, as_json: bool) -> CommandOutcome {
    let fields = args.args.as_deref().map(|text| parse("create", text)).transpose()?;
    let made = client.create(&args, fields).await?;
    if !made.created && args.args.is_some() {
        output::note("The name already has an actor, which keeps its own arguments");
    }
    if as_json {
        output::json(&made);
    } else {
        output::line(made.address);
    }
    Ok(())
}

/// `odeon ask TARGET MESSAGE [JSON]`
pub(crate) async fn ask(client: &AgentClient, args: AskArgs) -> CommandOutcome {
    let fields = args.fields.as_deref().map(|text| parse("ask", text)).transpose()?;
    let target = address(&args.target)?;
    let json = fields.as_deref().unwrap_or("null");
    let target = if args.existing { target.existing() } else { target };
    let reply = client.ask_with_key(&target, args.idempotency_key.as_deref(), &args.message, json, args.timeout).await;
    let explain = |failure| if fields.is_none() { explain_missing_fields(failure, &args.message) } else { failure };
    match reply.map_err(explain)? {
        JsonAnswer::Value(json) => output::line(json),
        JsonAnswer::Stream(items) => print_items(client, items).await?,
    }
    Ok(())
}

/// Prints one line for each item, until the stream ends or the user interrupts it.
async fn print_items(client: &AgentClient, mut items: JsonStream) -> CommandOutcome {
    let print = async move {
        while let Some(item) = items.next().await {
            output::line(item.map_err(|failure| CommandFailure::reason(failure.reason, failure.text))?);
        }
        Ok(())
    };
    let is_interrupted = tokio::select! {
        printed = print => return printed,
        () = output::reader_gone() => false,
        Ok(()) = signals::wait() => true,
    };
    // The response shows that the agent has read the cancellation, which was sent before the request.
    drop(timeout(Duration::from_secs(1), client.call_json(request::Progress)).await);
    if is_interrupted {
        std::process::exit(INTERRUPTED);
    }
    Ok(())
}

/// Replaces serde's error about the `null` that is sent if the command line has no fields.
fn explain_missing_fields(failure: CommandFailure, message: &str) -> CommandFailure {
    if failure.cause != Some(Cause::NullBody) {
        return failure;
    }
    let text = format!("{message} has fields. Give them as JSON after the message's name, as in '{{\"field\": 1}}'");
    CommandFailure::new(failure.code, text)
}

/// `odeon tell TARGET MESSAGE [JSON]`
pub(crate) async fn tell(client: &AgentClient, args: TellArgs, as_json: bool) -> CommandOutcome {
    let target = address(&args.target).map(|target| if args.existing { target.existing() } else { target })?;
    let fields = args.fields.as_deref().map(|text| parse("tell", text)).transpose()?;
    let until_settled = args.settled.then(|| args.timeout.unwrap_or(ASK_WAIT));
    let settled = client.tell(&target, &args.message, fields.as_deref().unwrap_or("null"), until_settled).await?;
    if as_json {
        output::json(&json!({ "accepted": true, "settled": settled }));
    }
    Ok(())
}

/// Reads JSON from the argument, from a file (`@FILE`) or from standard input (`-`). A bare word becomes a JSON string.
///
/// The JSON is validated but returned verbatim, because its numbers may be too large for [`Value`].
fn parse(command: &str, text: &str) -> Result<String, CommandFailure> {
    let read = match text.strip_prefix('@') {
        Some(file) => std::fs::read_to_string(file).map_err(|error| format!("{file}: {error}")),
        None if text == "-" => std::io::read_to_string(std::io::stdin()).map_err(|error| error.to_string()),
        None => Ok(text.to_owned()),
    };
    let read = read.map_err(|why| CommandFailure::usage(format!("{command}: {why}")))?;
    let json = read.trim_start_matches('\u{feff}');
    serde_json::from_str(json).map(|IgnoredAny| json.trim().to_owned()).or_else(|error| {
        let is_word = json.chars().all(|character| character.is_alphanumeric() || "-_./: ".contains(character));
        if is_word && json == text && !text.trim().is_empty() {
            return Ok(Value::from(text).to_string());
        }
        Err(CommandFailure::usage(format!(
            "{command}: {text:?} is not valid JSON: {error}. Quote it for the shell, for example '{{\"by\": 1}}'"
        )))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_come_from_the_argument_or_from_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("body.json");
        std::fs::write(&file, "\u{feff}{\"by\": 1}\r\n").unwrap();
        let cases = [
            (r#"{"by": 1}"#.to_owned(), json!({ "by": 1 })),
            (format!("@{}", file.display()), json!({ "by": 1 })),
            ("m10".to_owned(), json!("m10")),
            ("10".to_owned(), json!(10)),
            ("eu-1/Köln".to_owned(), json!("eu-1/Köln")),
        ];
        for (text, expected) in cases {
            let read: Value = serde_json::from_str(&parse("ask", &text).unwrap()).unwrap();
            assert_eq!(read, expected, "{text}");
        }
        let largest = u128::MAX.to_string();
        assert_eq!(parse("ask", &largest).unwrap(), largest, "no digit is lost");
        for wrong in ["{by: 1}", "{\"by\": 1", "", "[1,", "@/does/not/exist"] {
            assert_eq!(parse("ask", wrong).unwrap_err().code, crate::failure::ExitStatus::Usage, "{wrong:?}");
        }
    }
}
