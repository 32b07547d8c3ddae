//! Decides whether an ask with an idempotency key is new, and how long its reply is kept (WF-15).

use super::{StoredReply, StoredValue, UnixMillis, WorkflowRecord, after, millis};
use odeon_protocol::limits::{
    IDEMPOTENCY_KEPT_MIN, IDEMPOTENCY_KEYS_MAX, RECORD_KEYS_BYTES_MAX, STORED_REPLY_BYTES_MAX,
};
use std::{sync::Arc, time::Duration};

/// Identifies a message by two hashes of 32 bits each. Two messages are the same if either hash is equal.
///
/// - The upper half is that of the bytes. It matches an exact repeat even if a deployment has changed how those bytes are read, or if
///   reading them fills in a random default. A stored hash may also consist of all 64 bits of this hash.
/// - The lower half is that of the value. It matches an equal message with other bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageHash(pub u64);

impl MessageHash {
    const VALUE_BITS: u64 = u32::MAX as u64;

    /// Combines the hashes of a message's bytes and of its value.
    #[must_use]
    pub const fn new(of_bytes: u64, of_value: u64) -> Self {
        Self(of_bytes & !Self::VALUE_BITS | (of_value ^ (of_value >> 32)) & Self::VALUE_BITS)
    }

    const fn has_same_bytes(self, other: u64) -> bool {
        (self.0 ^ other) & !Self::VALUE_BITS == 0
    }

    const fn matches(self, other: u64) -> bool {
        self.has_same_bytes(other) || (self.0 ^ other) & Self::VALUE_BITS == 0
    }
}

/// Returns the stored hash of a key if its message had these bytes, so that an exact repeat need not be deserialized.
#[must_use]
pub fn hash_of_repeat(earlier: &StoredReply, of_bytes: u64) -> Option<MessageHash> {
    Some(MessageHash(earlier.message_hash)).filter(|stored| stored.has_same_bytes(of_bytes))
}

/// Applies the `keep_keys` of the running build. It also holds for the keys that are already stored.
pub fn apply_retention(record: &mut WorkflowRecord, kept: Option<Duration>) {
    record.keys.kept_millis = kept.map_or(0, |kept| millis(kept.max(IDEMPOTENCY_KEPT_MIN)));
}

/// Returns whether a key that was used at this time is still kept.
#[must_use]
pub fn is_live(record: &WorkflowRecord, used_at: UnixMillis, now: UnixMillis) -> bool {
    now < after(used_at, record.keys.kept())
}

/// Drops the keys in the record that have expired. One whose reply is still deferred stays.
pub fn expire(record: &mut WorkflowRecord, now: UnixMillis) {
    let kept = record.keys.kept();
    record.replies.retain(|reply| reply.outcome.is_none() || now < after(reply.at, kept));
}

/// Gives this error to the keys whose deferred replies an earlier instance has not sent.
pub fn fail_deferred(record: &mut WorkflowRecord, error: impl Fn() -> String) {
    record.replies.iter_mut().for_each(|reply| _ = reply.outcome.get_or_insert_with(|| Err(error())));
}

/// Returns the other spelling of a key from HTTP. The header's standard form is `"abc"`, but many clients send `abc`.
///
/// The agent does not remove the quotes, because stored keys may have them, and a repeat must match such a key.
#[must_use]
pub fn other_spelling(key: &str) -> Arc<str> {
    let quote = |plain: &str| format!("\"{}\"", plain.replace('\\', r"\\").replace('"', r#"\""#));
    let inner = key.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let plain = inner.map(|inner| inner.replace(r#"\""#, "\"").replace(r"\\", r"\"));
    plain.filter(|plain| quote(plain) == *key).unwrap_or_else(|| quote(key)).into()
}

/// Finds a key in the record.
#[must_use]
pub fn find<'a>(record: &'a WorkflowRecord, key: &str) -> Option<&'a StoredReply> {
    record.replies.iter().rev().find(|reply| *reply.key == *key)
}

/// The decision about a keyed ask.
#[derive(Debug, PartialEq, Eq)]
pub enum KeyAdmission {
    /// The handler has to run.
    New,
    /// The message has been handled. The outcome is `None` if its reply was deferred and has not come.
    Repeat(Option<Result<StoredValue, String>>),
    /// The key was used for another message.
    Conflict,
    /// The actor has [`IDEMPOTENCY_KEYS_MAX`] keys.
    TooMany,
    /// The record is full of keys that cannot move to the table.
    RecordFull,
}

/// Decides about an ask. `earlier` is the earlier use of its key, if that is still kept.
#[must_use]
pub fn admit(record: &WorkflowRecord, earlier: Option<&StoredReply>, message: MessageHash) -> KeyAdmission {
    match earlier {
        Some(reply) if message.matches(reply.message_hash) => KeyAdmission::Repeat(reply.outcome.clone()),
        Some(_) => KeyAdmission::Conflict,
        None if record.key_count() >= IDEMPOTENCY_KEYS_MAX => KeyAdmission::TooMany,
        None if record.replies.iter().map(StoredReply::size).sum::<usize>() >= RECORD_KEYS_BYTES_MAX => {
            KeyAdmission::RecordFull
        }
        None => KeyAdmission::New,
    }
}

/// Records that the handler of a keyed ask begins.
pub fn begin(record: &mut WorkflowRecord, key: Arc<str>, message_hash: u64, now: UnixMillis) {
    record.replies.push_back(StoredReply { key, message_hash, at: now, outcome: None });
}

/// Forgets the keyed ask that has begun last.
pub fn withdraw(record: &mut WorkflowRecord) {
    record.replies.pop_back();
}

/// Stores the outcome of a keyed ask.
pub fn finish(record: &mut WorkflowRecord, key: &str, outcome: &Result<StoredValue, String>) {
    let Some(reply) = record.replies.iter_mut().rev().find(|reply| *reply.key == *key) else { return };
    reply.outcome = Some(match outcome {
        Ok(value) if value.bytes.0.len() <= STORED_REPLY_BYTES_MAX => Ok(value.clone()),
        Ok(_) => Err(format!(
            "the message was handled, but its reply was not stored because it exceeds {STORED_REPLY_BYTES_MAX} bytes"
        )),
        Err(error) => Err(WorkflowRecord::shorten(error)),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn value(bytes: usize) -> StoredValue {
        StoredValue { fingerprint: 1, bytes: vec![0; bytes].into() }
    }

    fn ask(record: &mut WorkflowRecord, key: u64, reply_bytes: usize, now: UnixMillis) -> KeyAdmission {
        let key = key.to_string();
        expire(record, now);
        let admission = admit(record, find(record, &key), MessageHash(7));
        if admission == KeyAdmission::New {
            begin(record, key.as_str().into(), 7, now);
            finish(record, &key, &Ok(value(reply_bytes)));
        }
        admission
    }

    #[test]
    fn a_repeat_gets_the_stored_reply_for_a_day_and_another_message_is_refused() {
        let mut record = WorkflowRecord::default();
        ask(&mut record, 1, 3, 0);
        assert_eq!(ask(&mut record, 1, 4, 23 * HOUR), KeyAdmission::Repeat(Some(Ok(value(3)))));
        assert_eq!(admit(&record, find(&record, "1"), MessageHash::new(8 << 32, 8)), KeyAdmission::Conflict);
        assert_eq!((ask(&mut record, 1, 4, 24 * HOUR), record.replies.len()), (KeyAdmission::New, 1));
    }

    #[test]
    fn a_message_is_the_same_if_its_bytes_or_its_value_are() {
        let bytes = 0x1111_1111_2222_2222;
        let other_bytes = 0x3333_3333_2222_2222;
        let mut record = WorkflowRecord::default();
        begin(&mut record, "new".into(), MessageHash::new(bytes, 5).0, 0);
        begin(&mut record, "only of bytes".into(), bytes, 0);
        let is_repeat = |key, bytes, value| {
            admit(&record, find(&record, key), MessageHash::new(bytes, value)) != KeyAdmission::Conflict
        };
        assert!(is_repeat("new", bytes, 6) && is_repeat("new", other_bytes, 5) && !is_repeat("new", other_bytes, 6));
        assert!(is_repeat("only of bytes", bytes, 5) && !is_repeat("only of bytes", other_bytes, 6));
        assert_eq!(hash_of_repeat(&record.replies[0], bytes), Some(MessageHash::new(bytes, 5)));
        assert_eq!(hash_of_repeat(&record.replies[0], other_bytes), None);
    }

    #[test]
    fn a_full_actor_refuses_new_keys_and_forgets_none() {
        let mut record = WorkflowRecord::default();
        let refused = (0..).find(|key| ask(&mut record, *key, 1000, 0) == KeyAdmission::RecordFull).unwrap();
        assert!(matches!(ask(&mut record, 0, 8, 23 * HOUR), KeyAdmission::Repeat(_)));
        assert_eq!(ask(&mut record, refused, 8, 24 * HOUR), KeyAdmission::New);
        record.keys.count = IDEMPOTENCY_KEYS_MAX - 1;
        assert_eq!(ask(&mut record, 0, 8, 24 * HOUR), KeyAdmission::TooMany);
        assert!(matches!(ask(&mut record, refused, 8, 24 * HOUR), KeyAdmission::Repeat(_)));
    }

    #[test]
    fn a_type_can_keep_its_keys_for_any_time_from_a_minute_on() {
        for (seconds, kept) in [(0, 60_000), (7 * 86_400, 7 * 24 * HOUR)] {
            let mut record = WorkflowRecord::default();
            apply_retention(&mut record, Some(Duration::from_secs(seconds)));
            assert!(is_live(&record, 0, kept - 1) && !is_live(&record, 0, kept));
        }
    }

    #[test]
    fn a_reply_that_is_too_large_is_remembered_as_an_error() {
        let mut record = WorkflowRecord::default();
        ask(&mut record, 1, STORED_REPLY_BYTES_MAX + 1, 0);
        assert!(matches!(ask(&mut record, 1, 0, 0), KeyAdmission::Repeat(Some(Err(_)))));
    }

    #[test]
    fn a_quoted_key_and_a_plain_one_find_each_other() {
        for spellings in [["a", r#""a""#], [r#"a\"b"#, r#""a\\\"b""#], [r#"""#, r#""\"""#]] {
            assert_eq!(spellings.map(other_spelling), [spellings[1].into(), spellings[0].into()]);
        }
    }
}
