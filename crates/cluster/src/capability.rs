//! Capabilities: named properties of a host, such as `gpu = 2`, `zone = "eu-1"` or `archive = true`.

pub use odeon_protocol::control::Value;

use odeon_protocol::{
    capability::micros,
    limits::{CAPABILITIES_MAX, CAPABILITY_KEY_BYTES_MAX, CAPABILITY_VALUE_BYTES_MAX},
};
use std::collections::BTreeMap;

/// A host's capabilities.
pub type Map = BTreeMap<String, Value>;

/// Why a capability is invalid, or a map is too large.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CapabilityError {
    /// The key is invalid.
    #[error(
        "{0:?} is not a valid capability key. Use letters, digits, `_`, `.` and `-`, and start with a letter, \
         for example zone=eu-1"
    )]
    Key(String),
    /// The key is reserved by the requirement language.
    #[error("{0:?} cannot be a capability key, because it is a reserved word in requirements")]
    Reserved(String),
    /// The value would be read as a string, which is probably not intended.
    #[error(
        "{key}={value} would be read as a string. Write a number like 2.5, a boolean like true, \
         or a string in quotes: {key}='\"{value}\"'"
    )]
    Mistyped {
        /// The key.
        key: String,
        /// Its value.
        value: String,
    },
    /// Key or value is too long.
    #[error("the capability {key:?} is too long. The limit is 64 bytes for the key and 256 for the value")]
    TooLong {
        /// The key.
        key: String,
    },
    /// There are too many capabilities.
    #[error("a host can have at most {CAPABILITIES_MAX} capabilities, but this one would have {0}")]
    TooMany(usize),
}

/// Parses `K=V`. A bare `K` means `K=true`.
///
/// # Errors
/// Fails if the key is invalid, the value looks mistyped, or either is too long.
pub fn parse(text: &str) -> Result<(String, Value), CapabilityError> {
    let (key, value) = text.split_once('=').unwrap_or((text, "true"));
    if is_mistyped(value.trim()) {
        return Err(CapabilityError::Mistyped { key: key.trim().to_owned(), value: value.trim().to_owned() });
    }
    let key = key.trim();
    let Ok(value) = value.trim().parse();
    check(key, &value)?;
    Ok((key.to_owned(), value))
}

/// Returns whether a value would be read as a string but was probably meant as a number or a boolean.
fn is_mistyped(value: &str) -> bool {
    let is_word = ["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word) && value != *word);
    let digits = value.trim_start_matches(['+', '-']);
    // A value with more dots is a version number.
    let is_number = digits.contains(|character: char| character.is_ascii_digit())
        && digits.chars().all(|character| character.is_ascii_digit() || ",.".contains(character))
        && digits.matches(['.', ',']).count() <= 1;
    is_word || value.starts_with('=') || is_number && micros(value).is_none()
}

/// Collects capabilities into a map. Later ones override earlier ones.
///
/// # Errors
/// Fails if a capability is invalid, or if there are too many.
pub fn collect(pairs: impl IntoIterator<Item = (String, Value)>) -> Result<Map, CapabilityError> {
    let mut map = Map::new();
    for (key, value) in pairs {
        check(&key, &value)?;
        map.insert(key, value);
    }
    if map.len() > CAPABILITIES_MAX {
        return Err(CapabilityError::TooMany(map.len()));
    }
    Ok(map)
}

fn check(key: &str, value: &Value) -> Result<(), CapabilityError> {
    let long_value = matches!(value, Value::Text(text) if text.len() > CAPABILITY_VALUE_BYTES_MAX);
    if key.len() > CAPABILITY_KEY_BYTES_MAX || long_value {
        return Err(CapabilityError::TooLong { key: key.chars().take(80).collect() });
    }
    if ["true", "false", "in"].contains(&key) {
        return Err(CapabilityError::Reserved(key.to_owned()));
    }
    let mut chars = key.chars();
    if !chars.next().is_some_and(begins_key) || !chars.all(continues_key) {
        return Err(CapabilityError::Key(key.to_owned()));
    }
    Ok(())
}

pub(crate) fn begins_key(c: char) -> bool {
    c.is_ascii_alphabetic() || c == '_'
}

pub(crate) fn continues_key(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_are_parsed() {
        assert_eq!(parse("gpu=2"), Ok(("gpu".to_owned(), Value::Micros(2_000_000))));
        assert_eq!(parse("zone = eu-1"), Ok(("zone".to_owned(), Value::Text("eu-1".to_owned()))));
        assert_eq!(parse("archive"), Ok(("archive".to_owned(), Value::Bool(true))));
        assert_eq!(parse("flags=a=b"), Ok(("flags".to_owned(), Value::Text("a=b".to_owned()))));
    }

    #[test]
    fn invalid_capabilities_are_refused() {
        for text in ["", "=1", "1gpu=1", "a b=1", "ä=1"] {
            assert!(matches!(parse(text), Err(CapabilityError::Key(_))), "{text}");
        }
        assert!(matches!(parse("in=1"), Err(CapabilityError::Reserved(_))));
        assert!(matches!(parse(&format!("{}=1", "k".repeat(65))), Err(CapabilityError::TooLong { .. })));
        assert!(matches!(parse(&format!("k={}", "v".repeat(257))), Err(CapabilityError::TooLong { .. })));
        let many = (0..=CAPABILITIES_MAX).map(|n| (format!("k{n}"), Value::Bool(true)));
        assert_eq!(collect(many), Err(CapabilityError::TooMany(CAPABILITIES_MAX + 1)));
    }

    #[test]
    fn mistyped_numbers_are_refused() {
        for text in ["mem=2,5", "mem=.5", "mem=5.", "mem=+2", "gpu=True", "gpu==2", "mem=1234567890123456"] {
            assert!(matches!(parse(text), Err(CapabilityError::Mistyped { .. })), "{text}");
        }
        for text in ["cuda=12.1.3", "zone=eu-1", "mem=\"2,5\"", "mem=-2.5", "ip=10.0.0.1", "size=2GB", "note=a,b"] {
            assert!(parse(text).is_ok(), "{text}");
        }
    }

    #[test]
    fn the_last_value_of_a_key_wins() {
        let map = collect([("a".to_owned(), Value::Bool(true)), ("a".to_owned(), Value::Bool(false))]);
        assert_eq!(map.unwrap()["a"], Value::Bool(false));
    }
}
