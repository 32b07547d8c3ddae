//! Decides whether an ask with an idempotency key is new, and how long its reply is kept.

use super::{StoredReply, StoredValue, UnixMillis, WorkflowRecord, after};
use odeon_protocol::limits::{
    IDEMPOTENCY_BYTES_MAX, IDEMPOTENCY_KEPT, IDEMPOTENCY_KEPT_MIN, IDEMPOTENCY_KEYS_KEPT, STORED_REPLY_BYTES_MAX,
};
use std::sync::Arc;

/// The size of a stored reply without its key and its value, roughly.
const REPLY_BYTES: usize = 30;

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
pub fn hash_of_repeat(record: &WorkflowRecord, key: &str, of_bytes: u64) -> Option<MessageHash> {
    let stored = record.replies.iter().rev().find(|reply| *reply.key == *key)?;
    Some(MessageHash(stored.message_hash)).filter(|stored| stored.has_same_bytes(of_bytes))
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
    /// There is no room, because too many keys were used within [`IDEMPOTENCY_KEPT_MIN`].
    Full,
}

/// Drops the keys that need not be kept any longer, and decides about an ask.
pub fn admit(record: &mut WorkflowRecord, key: &str, message: MessageHash, now: UnixMillis) -> KeyAdmission {
    let replies = &mut record.replies;
    match replies.iter().rev().find(|reply| *reply.key == *key && now < after(reply.at, IDEMPOTENCY_KEPT)) {
        Some(reply) if message.matches(reply.message_hash) => return KeyAdmission::Repeat(reply.outcome.clone()),
        Some(_) => return KeyAdmission::Conflict,
        None => {}
    }
    let mut bytes: usize = replies.iter().map(size_of_reply).sum();
    while let Some(oldest) = replies.front() {
        let has_room = replies.len() < IDEMPOTENCY_KEYS_KEPT && bytes < IDEMPOTENCY_BYTES_MAX / 2;
        if now < after(oldest.at, if has_room { IDEMPOTENCY_KEPT } else { IDEMPOTENCY_KEPT_MIN }) {
            break;
        }
        bytes -= size_of_reply(oldest);
        replies.pop_front();
    }
    if bytes < IDEMPOTENCY_BYTES_MAX { KeyAdmission::New } else { KeyAdmission::Full }
}

/// Returns the spelling under which a key from HTTP is stored. The header's standard form is `"abc"`, but many clients send `abc`.
///
/// The agent does not remove the quotes, because stored keys may have them, and a repeat must match such a key.
#[must_use]
pub fn stored_spelling(record: &WorkflowRecord, key: Arc<str>) -> Arc<str> {
    let quote = |plain: &str| format!("\"{}\"", plain.replace('\\', r"\\").replace('"', r#"\""#));
    let inner = key.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let plain = inner.map(|inner| inner.replace(r#"\""#, "\"").replace(r"\\", r"\"));
    let other = plain.filter(|plain| quote(plain) == *key).unwrap_or_else(|| quote(&key));
    let find = |key: &str| record.replies.iter().find(|reply| *reply.key == *key);
    find(&other).filter(|_| find(&key).is_none()).map_or(key, |reply| reply.key.clone())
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

fn size_of_reply(reply: &StoredReply) -> usize {
    let outcome =
        reply.outcome.as_ref().map(|outcome| outcome.as_ref().map_or_else(String::len, |value| value.bytes.0.len()));
    REPLY_BYTES + reply.key.len() + outcome.unwrap_or(0)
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
        let admission = admit(record, &key, MessageHash(7), now);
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
        assert_eq!(admit(&mut record, "1", MessageHash::new(8 << 32, 8), 0), KeyAdmission::Conflict);
        assert_eq!((ask(&mut record, 1, 4, 24 * HOUR), record.replies.len()), (KeyAdmission::New, 1));
    }

    #[test]
    fn a_message_is_the_same_if_its_bytes_or_its_value_are() {
        let bytes = 0x1111_1111_2222_2222;
        let other_bytes = 0x3333_3333_2222_2222;
        let mut record = WorkflowRecord::default();
        begin(&mut record, "new".into(), MessageHash::new(bytes, 5).0, 0);
        begin(&mut record, "only of bytes".into(), bytes, 0);
        let mut is_repeat =
            |key, bytes, value| admit(&mut record, key, MessageHash::new(bytes, value), 0) != KeyAdmission::Conflict;
        assert!(is_repeat("new", bytes, 6) && is_repeat("new", other_bytes, 5) && !is_repeat("new", other_bytes, 6));
        assert!(is_repeat("only of bytes", bytes, 5) && !is_repeat("only of bytes", other_bytes, 6));
        assert_eq!(hash_of_repeat(&record, "new", bytes), Some(MessageHash::new(bytes, 5)));
        assert_eq!(hash_of_repeat(&record, "new", other_bytes), None);
    }

    #[test]
    fn a_busy_actor_refuses_new_keys_instead_of_forgetting_recent_ones() {
        let mut record = WorkflowRecord::default();
        let refused = (0..).find(|key| ask(&mut record, *key, 8, 0) == KeyAdmission::Full).unwrap();
        assert!((5000..10_000).contains(&refused), "{refused}");
        assert!(matches!(ask(&mut record, 0, 8, 59_999), KeyAdmission::Repeat(_)));
        assert_eq!(ask(&mut record, refused, 8, 60_000), KeyAdmission::New);
        assert_eq!(record.replies.len(), IDEMPOTENCY_KEYS_KEPT);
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
            for stored in spellings {
                let mut record = WorkflowRecord::default();
                begin(&mut record, stored.into(), 7, 0);
                assert!(spellings.iter().all(|key| *stored_spelling(&record, (*key).into()) == *stored), "{stored}");
                assert_eq!(&*stored_spelling(&record, "other".into()), "other");
            }
        }
    }
}
