//! Writes and reads JSON objects that carry their own checksum in the member `$checksum`.
//!
//! The checksum covers the values and not the layout, so a file stays valid if a tool changes its line endings.

use crate::hash::fnv1a;
use serde::{
    Serialize,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Error, Value};

/// No field and no actor type has such a name.
const MEMBER: &str = "$checksum";

/// A value that was read.
#[derive(Debug)]
pub struct Checked<T> {
    /// The object without its checksum.
    pub value: T,
    /// Whether the object had a checksum.
    pub has_checksum: bool,
}

fn checksum(object: &mut Value) -> String {
    object.sort_all_objects();
    format!("{:016x}", fnv1a(&object.to_string()))
}

/// Serializes a struct together with its checksum.
///
/// # Errors
/// Fails if the value has no JSON form.
pub fn to_vec(value: &impl Serialize) -> Result<Vec<u8>, Error> {
    let mut object = serde_json::to_value(value)?;
    object[MEMBER] = checksum(&mut object).into();
    serde_json::to_vec_pretty(&object)
}

/// Parses an object, and verifies its checksum if it has one.
///
/// # Errors
/// Fails if the bytes are not the JSON form of `T`, or if the checksum is wrong.
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<Checked<T>, Error> {
    let mut object: Value = serde_json::from_slice(bytes)?;
    let stored = object.as_object_mut().and_then(|members| members.remove(MEMBER));
    if stored.as_ref().is_some_and(|stored| *stored != checksum(&mut object)) {
        return Err(Error::custom("its checksum does not match"));
    }
    Ok(Checked { value: serde_json::from_value(object)?, has_checksum: stored.is_some() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn no_flipped_bit_gives_another_value_with_a_checksum() {
        let value = json!({ "name": "h1", "boot": 17, "peers": [{ "voter": true }] });
        let bytes = to_vec(&value).unwrap();
        let with_other_line_endings = String::from_utf8_lossy(&bytes).replace('\n', "\r\n");
        assert_eq!(from_slice::<Value>(with_other_line_endings.as_bytes()).unwrap().value, value);
        for bit in 0..bytes.len() * 8 {
            let mut altered = bytes.clone();
            altered[bit / 8] ^= 1 << (bit % 8);
            if let Ok(read) = from_slice::<Value>(&altered) {
                assert!(read.value == value || !read.has_checksum, "bit {bit}: {read:?}");
            }
        }
    }
}
