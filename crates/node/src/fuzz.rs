//! Entry points through which `tests/fuzz` calls this crate's decoders. No input may make them panic. They are not part of the public API.

use crate::{config::WorkerCommand, http, recovery};
use odeon_convention::fuzz::{peer_message, seed_message};
use odeon_protocol::fuzz::Target;

/// Every decoder.
pub const TARGETS: &[Target] = &[
    ("backup", backup),
    ("peer_message", peer_message),
    ("seed_message", seed_message),
    ("http", http::fuzz),
    ("worker_command", worker_command),
];

/// Decodes the bytes both as a whole backup file and as the contents of one.
fn backup(bytes: &[u8]) {
    recovery::fuzz(bytes);
}

fn worker_command(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Ok(command) = WorkerCommand::parse(text) {
        let written = command.args.iter().map(String::len).sum::<usize>() + command.path.as_os_str().len();
        assert!(written <= text.len() && command.name().len() <= text.len());
    }
}
