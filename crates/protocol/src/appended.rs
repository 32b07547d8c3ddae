//! Lets a stored record gain fields. They are appended at the end of its outermost struct, where [`added`] gives them their defaults in a
//! record that was stored without them. A struct that is nested in a list or in another struct is never extended.

use crate::control::DecodeError;
use serde::{Deserialize, Deserializer};

/// Parses a record, and skips the bytes that follow it.
///
/// # Errors
/// Fails if the bytes are not a `T`.
pub fn decode_known<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, DecodeError> {
    postcard::from_bytes(body).map_err(|error| DecodeError { bytes: body.len(), why: error.to_string() })
}

/// Reads a field that was appended to a record. It has its default if the record ends before it.
///
/// Serialize such a field with `skip_serializing_if =` [`is_default`], so that it costs nothing until it is used.
///
/// # Errors
/// Never fails.
pub fn added<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(T::deserialize(deserializer).unwrap_or_default())
}

/// Returns whether an appended field may be omitted.
pub fn is_default<T: Default + PartialEq>(field: &T) -> bool {
    *field == T::default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::{decode, encode};
    use serde::Serialize;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Older {
        Said { name: String, number: u64 },
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Newer {
        Said {
            name: String,
            number: u64,
            #[serde(skip_serializing_if = "is_default", deserialize_with = "added")]
            more: String,
        },
    }

    fn newer(more: &str) -> Newer {
        Newer::Said { name: "n".into(), number: 300, more: more.into() }
    }

    #[test]
    fn a_record_is_readable_with_and_without_its_appended_field() {
        let older = Older::Said { name: "n".into(), number: 300 };
        assert_eq!(decode::<Newer>(&encode(&older)), Ok(newer("")));
        assert_eq!(decode_known(&encode(&newer("later"))), Ok(older));
        assert_eq!(decode::<Newer>(&encode(&newer("later"))), Ok(newer("later")));
    }

    #[test]
    fn an_unused_added_field_is_not_serialized() {
        assert_eq!(encode(&newer("")), encode(&Older::Said { name: "n".into(), number: 300 }));
        assert!(decode_known::<Older>(&[0, 1]).is_err(), "a truncated message is refused");
    }
}
