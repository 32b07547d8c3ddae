//! The wire format of streaming replies.
//!
//! The reply to a streaming message is the address of a *source*, an anonymous actor in the producer's process. The consumer asks the
//! source for one batch of items at a time, which gives backpressure, and kills it to cancel the stream.

use crate::{Address, hash::fnv1a};
use serde_json::value::RawValue;
use std::time::Duration;

/// The fingerprint of a reply that is a stream. Unlike a marker in the body, a user's data cannot imitate it.
pub const STREAM_FINGERPRINT: u64 = fnv1a("odeon stream");
/// Asks the source for the next batch. The reply is the items, and whether they are the last.
pub const NEXT_MESSAGE: &str = "odeon.StreamNext";
/// Tells the source that the consumer is still there.
pub const KEEP_ALIVE_MESSAGE: &str = "odeon.StreamKeepAlive";

/// A source replies with an empty batch if there is no item for this long.
pub const BATCH_WAIT: Duration = Duration::from_secs(5);
/// The timeout of the ask for a batch.
pub const BATCH_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a consumer sends [`KEEP_ALIVE_MESSAGE`].
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// A source checks this often whether it has heard from its consumer, and otherwise cancels the stream.
pub const ABANDON_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Parses the JSON of a streaming reply.
#[must_use]
pub fn source_of(json: &[u8]) -> Option<Address> {
    serde_json::from_slice::<String>(json).ok()?.parse().ok()
}

/// Splits the JSON of a batch into the JSON of its items, and returns whether they are the last.
#[must_use]
pub fn items_of(json: &[u8]) -> Option<(Vec<String>, bool)> {
    let (items, is_last) = serde_json::from_slice::<(Vec<&RawValue>, bool)>(json).ok()?;
    // Valid JSON has line breaks only as white space.
    Some((items.into_iter().map(|item| item.get().replace(['\n', '\r'], " ")).collect(), is_last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_keep_their_digits_and_fit_on_one_line() {
        let batch = format!("[[{},\"a\\nb\",{{\n}}],true]", u128::MAX);
        assert_eq!(
            items_of(batch.as_bytes()),
            Some((vec![u128::MAX.to_string(), r#""a\nb""#.into(), "{ }".into()], true))
        );
        assert_eq!(items_of(b"[1]"), None);
    }
}
