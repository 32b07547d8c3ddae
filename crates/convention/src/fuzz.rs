//! The entry point through which `tests/fuzz` calls this crate's decoders. No input may make them panic.

use crate::wire::{ConventionReply, FollowStep, Request};
use odeon_protocol::fuzz::again;

/// Decodes a message between agents. The first byte selects one of the three message types.
pub fn peer_message(bytes: &[u8]) {
    let Some((which, body)) = bytes.split_first() else { return };
    match which % 3 {
        0 => again::<Request>(body),
        1 => again::<ConventionReply>(body),
        _ => again::<FollowStep>(body),
    }
}

/// Decodes a request to a seed, and a seed's reply.
pub fn seed_message(bytes: &[u8]) {
    again::<crate::seeds::SeedRequest>(bytes);
    again::<crate::seeds::SeedReply>(bytes);
}
