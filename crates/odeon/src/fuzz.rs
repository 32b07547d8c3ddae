//! Fuzz targets for this crate's decoders, which must not panic on any input. `tests/fuzz` calls them. They are not public API.

use crate::{Json, data::json};
use odeon_protocol::{
    control::{decode, encode},
    fuzz::Target,
};
use std::collections::BTreeMap;

/// The fuzz targets of this crate.
pub const TARGETS: &[Target] = &[("json", json)];

/// Decodes the input as external JSON and as the wire format, and checks that the values survive a round trip.
fn json(bytes: &[u8]) {
    let _ = (json::decode::<()>(bytes).is_ok(), json::decode::<BTreeMap<String, u64>>(bytes).is_ok());
    if let Ok(value) = json::decode::<Json>(bytes) {
        assert_eq!(decode::<Json>(&encode(&value)).as_ref(), Ok(&value), "the wire format must round-trip");
        assert_eq!(json::decode::<Json>(value.to_string().as_bytes()).ok(), Some(value), "JSON text must round-trip");
    }
    if let Ok(value) = decode::<Json>(bytes) {
        assert_eq!(decode::<Json>(&encode(&value)), Ok(value));
    }
}
