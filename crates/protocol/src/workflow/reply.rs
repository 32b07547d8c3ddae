//! The stored form of idempotency keys.

use super::{StoredValue, UnixMillis};
use crate::limits::IDEMPOTENCY_KEPT;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The size of a stored reply without its key and its value, roughly.
const REPLY_BYTES: usize = 30;

/// The outcome of an ask with an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredReply {
    /// The key.
    pub key: Arc<str>,
    /// A hash of the message's type and body.
    pub message_hash: u64,
    /// When the message was handled.
    pub at: UnixMillis,
    /// The reply or the error. It is `None` while the reply is deferred.
    pub outcome: Option<Result<StoredValue, String>>,
}

impl StoredReply {
    /// Returns the reply, unless it is deferred or an error.
    #[must_use]
    pub fn value(&self) -> Option<&StoredValue> {
        self.outcome.as_ref()?.as_ref().ok()
    }

    /// Returns roughly its stored size.
    #[must_use]
    pub fn size(&self) -> usize {
        let size = |outcome: &Result<StoredValue, String>| {
            outcome.as_ref().map_or_else(String::len, |value| value.bytes.0.len())
        };
        REPLY_BYTES + self.key.len() + self.outcome.as_ref().map_or(0, size)
    }
}

/// What a record knows about its idempotency keys without reading their rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyTotals {
    /// The type's `keep_keys` in milliseconds, or 0 if it has the default.
    pub kept_millis: u64,
    /// The number of keys in the table. It includes those that have expired and are not removed yet.
    pub count: usize,
    /// None of those was used before this time.
    pub oldest: UnixMillis,
    /// For each schema of their replies, when it was last used.
    pub fingerprints: BTreeMap<u64, UnixMillis>,
}

impl KeyTotals {
    /// Returns for how long a key is kept.
    #[must_use]
    pub const fn kept(&self) -> Duration {
        if self.kept_millis == 0 { IDEMPOTENCY_KEPT } else { Duration::from_millis(self.kept_millis) }
    }
}
