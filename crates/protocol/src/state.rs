//! The persisted states of named actors.
//!
//! The state store treats a state as opaque bytes. Only the actor's type interprets them.

use crate::id::NodeId;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Visitor};
use std::{fmt, sync::Arc};

/// A state's bytes, written and read in one piece.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StateBytes(pub Bytes);

impl fmt::Debug for StateBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl From<Vec<u8>> for StateBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl Serialize for StateBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for StateBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Whole;
        impl Visitor<'_> for Whole {
            type Value = StateBytes;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<StateBytes, E> {
                Ok(StateBytes(Bytes::copy_from_slice(bytes)))
            }
        }
        deserializer.deserialize_bytes(Whole)
    }
}

/// Reads a text with one allocation. serde's own code for `Arc<str>` makes two.
fn shared_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    struct Shared;
    impl Visitor<'_> for Shared {
        type Value = Arc<str>;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }
        fn visit_str<E>(self, text: &str) -> Result<Arc<str>, E> {
            Ok(text.into())
        }
    }
    deserializer.deserialize_str(Shared)
}

/// Bytes as hexadecimal text, for JSON.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

/// Parses hexadecimal text. Returns `None` if it is malformed.
#[must_use]
pub fn unhex(text: &str) -> Option<Vec<u8>> {
    data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()
}

/// Identifies a save of a name. A larger id is later: the epoch increases with each instance, and the number with each of its saves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SaveId {
    /// The epoch of the instance that saved.
    pub epoch: u64,
    /// The number of the save, from 1. It is 0 for a state that was taken over from an earlier instance.
    pub number: u64,
}

/// A state to persist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateSave {
    /// The whole global name.
    #[serde(deserialize_with = "shared_text")]
    pub name: Arc<str>,
    /// The id of this save.
    pub id: SaveId,
    /// The actor's type.
    #[serde(deserialize_with = "shared_text")]
    pub type_name: Arc<str>,
    /// Seconds since 1970 at which it was written.
    pub at: u64,
    /// The state, or `None` to delete it.
    pub state: Option<StateBytes>,
}

impl StateSave {
    /// Returns the time of the state's next reminder, delivery or expiry.
    #[must_use]
    pub fn due(&self) -> Option<crate::workflow::UnixMillis> {
        crate::workflow::due_of(&self.state.as_ref()?.0)
    }

    /// Returns whether it has the state of an actor, unlike a tombstone or a placeholder.
    #[must_use]
    pub fn has_actor(&self) -> bool {
        self.state.as_ref().is_some_and(|state| !crate::workflow::is_placeholder(&state.0))
    }

    /// Returns its approximate size on the wire and in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        const OTHERS: usize = 64;
        OTHERS + self.name.len() + self.type_name.len() + self.state.as_ref().map_or(0, |state| state.0.len())
    }
}

/// The hosts that store the states of durable actors, as recorded in the directory. Each has a replica of all states.
///
/// While replicas move to other hosts, every operation needs a majority of both the old and the new set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateCopies {
    /// Increases with each change, and is part of each request to a replica. It is 0 until the first state is stored.
    pub number: u64,
    /// The current replica set. A majority of it has each state.
    pub now: Vec<NodeId>,
    /// The next replica set. It is empty unless replicas are moving.
    pub next: Vec<NodeId>,
    /// The hosts of `next` that have every state that a majority of `now` has.
    pub filled: Vec<NodeId>,
}

/// A request to a replica about one name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StateRequest {
    /// Reads the latest state for an instance that starts. Saves of earlier instances are refused from then on.
    Load {
        /// The whole global name.
        name: Arc<str>,
        /// The epoch of the instance.
        epoch: u64,
    },
    /// Persists a state.
    Save(StateSave),
    /// Reads the latest state for inspection, without fencing any instance.
    Read {
        /// The whole global name.
        name: Arc<str>,
    },
}

impl StateRequest {
    /// Returns the name that the request is about.
    #[must_use]
    pub fn name(&self) -> &str {
        let (Self::Load { name, .. } | Self::Save(StateSave { name, .. }) | Self::Read { name }) = self;
        name
    }
}

/// A replica's reply to a [`StateRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StateReply {
    /// This save or a later one is on disk.
    Saved,
    /// The last save, if there was one.
    Loaded(Option<StateSave>),
    /// A later instance has already made a request.
    Fenced {
        /// Its epoch.
        by: u64,
    },
    /// The disk has failed with this error.
    Failed(String),
}

/// A replica's reply to a batch of requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StateAnswers {
    /// One for each request.
    Replies {
        /// Whether the replica is complete. Otherwise it does not count toward a majority of [`StateCopies::now`].
        is_whole: bool,
        /// In the requests' order.
        replies: Vec<StateReply>,
    },
    /// The replica uses another [`StateCopies::number`], and has ignored the requests.
    Elsewhere {
        /// The replica's number.
        number: u64,
    },
}

/// A replica's record of one name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateRecord {
    /// Saves with a lower epoch are refused.
    pub promised: u64,
    /// The last save.
    pub save: Option<StateSave>,
    /// The state's size; a list leaves the state itself out.
    pub bytes: u64,
    /// Whether the state is a [placeholder](crate::workflow::is_placeholder).
    pub is_placeholder: bool,
}

/// The database that stores a cluster's states instead of its hosts, as recorded in the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDatabase {
    /// Chosen at random when the tables are created, and again when the database is adopted.
    pub id: u64,
    /// Raised first in the database and then here, while states are saved. A database with a lower mark was restored to an older point.
    pub mark: u64,
    /// The server and the database, without the password, for display.
    pub label: String,
}

/// Durable actors of one type whose last save failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnsavedStates {
    /// Their type.
    pub type_name: String,
    /// Their number.
    pub count: u64,
    /// The bytes of their states.
    pub bytes: u64,
    /// For how long the first of them has been unsaved.
    pub seconds: u64,
    /// Why its save has failed.
    pub why: String,
}

impl UnsavedStates {
    /// Merges the entries of each type.
    pub fn by_type(all: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut sums = std::collections::BTreeMap::<String, Self>::new();
        for one in all {
            let Some(sum) = sums.get_mut(&one.type_name) else {
                sums.insert(one.type_name.clone(), one);
                continue;
            };
            sum.count = sum.count.saturating_add(one.count);
            sum.bytes = sum.bytes.saturating_add(one.bytes);
            if one.seconds > sum.seconds {
                sum.seconds = one.seconds;
                sum.why = one.why;
            }
        }
        sums.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::{decode, encode};

    #[test]
    fn a_state_is_serialized_as_its_bytes() {
        let state = StateBytes::from(vec![7, 0, 255]);
        assert_eq!(encode(&state), [3, 7, 0, 255]);
        assert_eq!(decode::<StateBytes>(&[3, 7, 0, 255]), Ok(state));
        assert!(decode::<StateBytes>(&[4, 7, 0, 255]).is_err());
    }

    #[test]
    fn bytes_round_trip_through_hex() {
        assert_eq!((hex(&[0, 171]), unhex("00aB")), ("00ab".to_owned(), Some(vec![0, 171])));
        assert!(unhex("a").is_none() && unhex("zz").is_none());
    }

    #[test]
    fn save_ids_are_ordered_by_epoch_first() {
        let id = |epoch, number| SaveId { epoch, number };
        assert!(id(1, 9) < id(2, 0) && id(2, 0) < id(2, 1));
    }
}
