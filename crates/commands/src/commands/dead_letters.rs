//! `odeon dead-letters`: streams the dead letters of all hosts until Ctrl-C.

use crate::{
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output, signals,
};
use odeon::{Codec, DeadLetter, System};
use odeon_protocol::{Reason, state::hex};
use serde_json::{Value, json};
use std::pin::pin;

/// Runs `odeon dead-letters`. Prints one line per dead letter, as text or as a JSON document.
pub(crate) async fn run(system: System, as_json: bool) -> CommandOutcome {
    let mut letters = system.dead_letters().map_err(CommandFailure::failed)?;
    if !as_json {
        eprintln!("listening on {} for dead letters from all hosts. Press Ctrl-C to stop", system.host());
    }
    let mut stopped = pin!(signals::wait());
    let mut gone = pin!(output::reader_gone());
    loop {
        tokio::select! {
            stopped = &mut stopped => return stopped,
            () = &mut gone => return Ok(()),
            letter = letters.next() => match letter {
                Some(letter) if as_json => output::line(document(&letter).to_string()),
                Some(letter) => lines(&letter).iter().for_each(output::line),
                None => {
                    let text = "dead-letters: lost the connection to the agent. Restart the agent";
                    return Err(CommandFailure::new(ExitStatus::NoAgent, text));
                }
            },
        }
    }
}

/// Converts a dead letter to JSON. A complete JSON body is embedded as it is, and any other body is hex-encoded.
fn document(letter: &DeadLetter) -> Value {
    let mut document = json!({
        "host": letter.host,
        "from": letter.from.to_string(),
        "to": letter.to.to_string(),
        "message": letter.message,
        "reason": json_reason(letter.reason),
        "text": letter.text,
        "may_have_run": letter.may_have_run,
        "codec": codec(letter.codec),
        "body_bytes": letter.body_bytes,
        "cut": letter.is_cut(),
        "missed": letter.missed,
        "count": letter.count,
    });
    match as_json(letter) {
        Some(body) => document["body"] = body,
        None => document["body_hex"] = hex(&letter.body).into(),
    }
    document
}

/// Returns the value of the JSON field `reason`. Scripts compare these values, so they keep their original wording.
fn json_reason(reason: Reason) -> String {
    let original = match reason {
        Reason::WorkerLost => "its worker process ended",
        Reason::Deadline => "the time ran out",
        Reason::Unsupported => "the actor does not take this message",
        Reason::Decode => "the message does not decode",
        Reason::NoQuorum => "no majority of the voters is reached",
        Reason::StartFailed => "the actor's start failed",
        Reason::NoHost => "no host fits the requirements",
        Reason::Protocol => "the frame breaks the protocol",
        Reason::Cycle => "actors ask each other in a circle",
        Reason::NotFound => "there is nothing of that name",
        other => return other.to_string(),
    };
    original.to_owned()
}

/// Formats a dead letter as text. If earlier dead letters were dropped, a line with their number comes first.
fn lines(letter: &DeadLetter) -> Vec<String> {
    let mut lines = Vec::new();
    if letter.missed > 0 {
        lines.push(format!("… {} more not shown, because too many dead letters arrived at once", letter.missed));
    }
    let ran = if letter.may_have_run { " (it may have run)" } else { "" };
    let body = match as_json(letter) {
        Some(body) => body.to_string(),
        None => format!("{} bytes of {}", letter.body_bytes, codec(letter.codec)),
    };
    // Control characters are replaced so that each dead letter stays on one line.
    let text = letter.text.replace(char::is_control, " ");
    let message = match (&*letter.message, letter.count) {
        ("", 1) => "1 message".to_owned(),
        ("", count) => format!("{count} messages"),
        (name, _) => name.to_owned(),
    };
    let host = &letter.host;
    let from = &letter.from;
    let to = &letter.to;
    lines.push(format!("{host}  {message}  {from} → {to}  {}: {text}{ran}  {body}", letter.reason));
    lines
}

fn as_json(letter: &DeadLetter) -> Option<Value> {
    (letter.codec == Codec::Json && !letter.is_cut()).then(|| serde_json::from_slice(&letter.body).ok()).flatten()
}

const fn codec(codec: Codec) -> &'static str {
    match codec {
        Codec::Raw => "raw",
        Codec::Postcard => "postcard",
        Codec::Cbor => "cbor",
        Codec::Json => "json",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::frame::{Extension, Frame, Header, Kind};

    fn letter(codec: Codec, body: &[u8]) -> DeadLetter {
        let header = Header { codec, ..Header::new(Kind::Returned) };
        let reason = Extension::Reason { reason: odeon::Reason::NoSuchActor, text: "two\nlines" };
        let frame = Frame::new(header, &[reason, Extension::Message("Add"), Extension::To("c1")], body);
        DeadLetter { missed: 2, ..DeadLetter::of_frame(&frame, "h1") }
    }

    #[test]
    fn json_is_shown_and_other_bodies_are_bytes() {
        let shown = document(&letter(Codec::Json, br#"{"by":1}"#));
        assert_eq!((&shown["body"]["by"], &shown["host"], &shown["missed"]), (&json!(1), &json!("h1"), &json!(2)));
        let shown = document(&letter(Codec::Postcard, &[1, 0xab]));
        assert_eq!((&shown["body_hex"], &shown["body"], &shown["cut"]), (&json!("01ab"), &Value::Null, &json!(false)));
    }

    #[test]
    fn the_reason_in_json_keeps_its_original_wording() {
        let late = DeadLetter { reason: Reason::Deadline, ..letter(Codec::Json, b"{}") };
        assert_eq!(document(&late)["reason"], "the time ran out");
        assert!(lines(&late)[1].contains("timed out"));
    }

    #[test]
    fn a_dead_letter_is_one_line_after_the_count_of_missed_ones() {
        let lines = lines(&letter(Codec::Json, b"{}"));
        assert!(lines[0].contains("2 more") && lines.len() == 2, "{lines:?}");
        assert!(lines[1].starts_with("h1  Add  ") && lines[1].ends_with("no such actor: two lines  {}"), "{lines:?}");
        let lost = DeadLetter { message: String::new(), count: 12, ..letter(Codec::Raw, &[]) };
        assert!(super::lines(&lost)[1].starts_with("h1  12 messages  "));
    }
}
