//! Limits the nesting of JSON where serde_json's fixed limit of 127 levels does not suit.

use serde::{Deserialize, de::Error as _};
use serde_json::{Deserializer, Error, Value};

/// JSON has more levels of arrays and objects than this limit.
#[derive(Debug, thiserror::Error)]
#[error("JSON is nested more than {0} levels deep. Flatten it, or keep it in a string")]
pub struct TooDeep(pub usize);

/// Checks the nesting of JSON text without parsing it.
///
/// # Errors
/// Fails if the text has more than `limit` levels.
pub fn check(text: &str, limit: usize) -> Result<(), TooDeep> {
    let mut bytes = text.bytes();
    let mut depth = 0;
    let mut is_in_string = false;
    while let Some(byte) = bytes.next() {
        match (byte, is_in_string) {
            (b'"', _) => is_in_string = !is_in_string,
            (b'\\', true) => _ = bytes.next(),
            (b'[' | b'{', false) if depth == limit => return Err(TooDeep(limit)),
            (b'[' | b'{', false) => depth += 1,
            (b']' | b'}', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

/// Returns whether a value has at most `limit` levels.
#[must_use]
pub fn is_within(value: &Value, limit: usize) -> bool {
    match value {
        Value::Array(items) => limit > 0 && items.iter().all(|item| is_within(item, limit - 1)),
        Value::Object(fields) => limit > 0 && fields.values().all(|item| is_within(item, limit - 1)),
        _ => true,
    }
}

/// Parses JSON with a `limit` above that of serde_json. Ordinary text is read only once.
///
/// # Errors
/// Fails if the text is not JSON, or has more than `limit` levels.
pub fn parse(text: &str, limit: usize) -> Result<Value, Error> {
    serde_json::from_str(text).or_else(|_| {
        check(text, limit).map_err(Error::custom)?;
        let mut json = Deserializer::from_str(text);
        json.disable_recursion_limit();
        let value = Value::deserialize(&mut json)?;
        json.end().map(|()| value)
    })
}
