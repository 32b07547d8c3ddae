//! Finds the handler for a message that HTTP or the command line has sent by name.

use super::{HandlerEntry, cell};
use crate::error::Error;
use odeon_protocol::{Reason, control::MessageInfo};

/// Finds the handler, unless its message is internal.
pub(crate) fn find_external(head: &cell::Head, name: &str) -> Result<&'static HandlerEntry, Error> {
    find_by_name(head, name).and_then(refuse_internal)
}

fn refuse_internal(entry: &HandlerEntry) -> Result<&HandlerEntry, Error> {
    if !entry.is_internal {
        return Ok(entry);
    }
    let text = format!("{} is internal, so it cannot be sent over HTTP or from the command line", entry.tell.name);
    Err(Error::new(Reason::Unsupported, text))
}

/// Finds the handler for a message name, which may omit the crate prefix.
#[inline(never)]
fn find_by_name(head: &cell::Head, name: &str) -> Result<&'static HandlerEntry, Error> {
    let messages = head.kind.info().messages;
    let short = |whole: &str| whole.rsplit('.').next().is_some_and(|short| short == name);
    let mut fitting: Vec<_> = messages.iter().filter(|message| message.name == name).collect();
    if fitting.is_empty() {
        fitting = messages.iter().filter(|message| short(&message.name)).collect();
    }
    let was_named = |entry: &&HandlerEntry| entry.former_names.iter().any(|former| *former == name || short(former));
    if let Some(entry) = head.kind.handlers().find(was_named).filter(|_| fitting.is_empty()) {
        return Ok(entry);
    }
    let names = |messages: &mut dyn Iterator<Item = &MessageInfo>| {
        messages.map(|message| message.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let text = match &fitting[..] {
        [only] => match head.kind.find(only.type_id) {
            Some(entry) => return Ok(entry),
            None => format!("{} has no handler for {name}", head.label()),
        },
        [] => format!("{} has no handler for {name}. It handles {}", head.label(), names(&mut messages.iter())),
        several => {
            format!("{name} is ambiguous for {}. Use one of {}", head.label(), names(&mut several.iter().copied()))
        }
    };
    Err(Error::new(Reason::Unsupported, text))
}
