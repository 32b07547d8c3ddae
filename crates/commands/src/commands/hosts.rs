//! `odeon hosts --watch`: lists the current hosts, and then prints each host that joins, changes, becomes unreachable or leaves, until
//! Ctrl-C.

use crate::{
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output, signals,
};
use odeon::{Capability, Host, HostChange, System};
use odeon_protocol::Boot;
use serde_json::{Value, json};
use std::pin::pin;

/// Prints one line per change, as text or as a JSON document.
pub(crate) async fn watch(system: System, as_json: bool) -> CommandOutcome {
    let mut hosts = system.hosts().map_err(CommandFailure::failed)?;
    let mut stopped = pin!(signals::wait());
    let mut gone = pin!(output::reader_gone());
    loop {
        tokio::select! {
            stopped = &mut stopped => return stopped,
            () = &mut gone => return Ok(()),
            change = hosts.next() => match change {
                Some(change) if as_json => output::line(document(&change).to_string()),
                Some(change) => output::line(line(&change)),
                None => {
                    let text = "hosts: lost the connection to the agent. Restart the agent";
                    return Err(CommandFailure::new(ExitStatus::NoAgent, text));
                }
            },
        }
    }
}

fn document(change: &HostChange) -> Value {
    let Some((word, host)) = read(change) else { return json!({ "change": "unknown" }) };
    let capabilities = host.capabilities.iter().map(|(key, value)| (key.clone(), value_of(value)));
    json!({
        "change": word,
        "name": host.name,
        "boot": Boot(host.boot).to_string(),
        "suspect": host.suspect,
        "draining": host.draining,
        "capabilities": capabilities.collect::<serde_json::Map<_, _>>(),
    })
}

fn line(change: &HostChange) -> String {
    let Some((word, host)) = read(change) else { return String::new() };
    let states = [(host.suspect, "suspect"), (host.draining, "draining")];
    let states = states.into_iter().filter(|(is, _)| *is).map(|(_, word)| word.to_owned());
    let capabilities = host.capabilities.iter().map(|(key, value)| format!("{key}={value}"));
    let words = [word.to_owned(), host.name.clone()].into_iter().chain(states).chain(capabilities);
    words.collect::<Vec<_>>().join("  ")
}

fn read(change: &HostChange) -> Option<(&'static str, &Host)> {
    match change {
        HostChange::Here(host) => Some(("here", host)),
        HostChange::Unreachable(host) => Some(("unreachable", host)),
        HostChange::Gone(host) => Some(("gone", host)),
        _ => None,
    }
}

fn value_of(capability: &Capability) -> Value {
    if let Some(value) = capability.as_bool() {
        return json!(value);
    }
    match (capability.as_number(), capability.as_text()) {
        (Some(number), _) if number.fract() == 0.0 => json!(number as i64),
        (Some(number), _) => json!(number),
        (None, text) => json!(text),
    }
}
