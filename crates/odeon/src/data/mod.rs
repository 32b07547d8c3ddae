//! Values, their schemas and their serialized forms. Nothing here knows about running actors.
//!
//! | module | purpose |
//! |---|---|
//! | `schema` | the trait for types that can be sent and saved, and their fingerprints |
//! | `message` | the trait for message types |
//! | `key` | converts the key of a global name into an actor's arguments |
//! | `libraries` | schemas and keys for the types of other crates |
//! | `shape` | describes a schema, and reads the values that another build wrote |
//! | `wire` | serializes and deserializes values |
//! | `json` | the JSON form of values |
//! | `serde_check` | checks whether a type can be sent between processes |
//! | `value` | values whose type is known only at run time |
//! | `traceback` | carries the traceback of a failed handler |

pub(crate) mod json;
pub(crate) mod key;
#[cfg(any(feature = "chrono", feature = "jiff", feature = "time", feature = "uuid"))]
mod libraries;
pub(crate) mod message;
pub(crate) mod schema;
pub(crate) mod serde_check;
pub(crate) mod shape;
pub(crate) mod traceback;
pub(crate) mod value;
pub(crate) mod wire;
