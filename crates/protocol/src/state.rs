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

/// Bytes as hexadecimal text, for JSON.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut text = Vec::with_capacity(2 * bytes.len());
    for byte in bytes {
        text.push(DIGITS[usize::from(byte >> 4)]);
        text.push(DIGITS[usize::from(byte & 15)]);
    }
    String::from_utf8(text).unwrap_or_default()
}

/// The bytes of such a text; nothing if it is none.
#[must_use]
pub fn unhex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let mut bytes = Vec::with_capacity(pairs.len());
    for [high, low] in pairs {
        bytes.push(digit(*high)? << 4 | digit(*low)?);
    }
    Some(bytes)
}

/// Which save of a name it is. The larger one is the later one: epochs grow with each instance of the name, numbers within one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SaveId {
    /// The instance that saved.
    pub epoch: u64,
    /// Its save, from 1; 0 for one that was taken over from an earlier instance.
    pub number: u64,
}

/// A state to be kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateSave {
    /// The whole global name.
    pub name: Arc<str>,
    /// Which save of it.
    pub id: SaveId,
    /// The actor's type.
    pub type_name: Arc<str>,
    /// Seconds since 1970 at which it was written.
    pub at: u64,
    /// The state; nothing where it is to be forgotten.
    pub state: Option<StateBytes>,
}

impl StateSave {
    /// Returns the time of the state's next reminder, delivery or expiry.
    #[must_use]
    pub fn due(&self) -> Option<crate::workflow::UnixMillis> {
        crate::workflow::due_of(&self.state.as_ref()?.0)
    }

    /// Its bytes on the way and in memory, about.
    #[must_use]
    pub fn bytes(&self) -> usize {
        const OTHERS: usize = 64;
        OTHERS + self.name.len() + self.type_name.len() + self.state.as_ref().map_or(0, |state| state.0.len())
    }
}

/// Which hosts keep the states of durable actors, each a copy of all; part of the directory.
///
/// While copies move to other hosts, a majority of both the old and the new ones has to agree to everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateCopies {
    /// One higher at each change, and in each request to a copy; 0 while nobody has wanted a state to be kept.
    pub number: u64,
    /// The hosts of which a majority knows each state.
    pub now: Vec<NodeId>,
    /// Those that are to be that next; none while nothing moves.
    pub next: Vec<NodeId>,
    /// Those of `next` that have all that a majority of `now` has.
    pub filled: Vec<NodeId>,
}

/// What is asked of a copy about one name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StateRequest {
    /// The last state, for an instance that starts. Saves of earlier ones are refused from then on.
    Load {
        /// The whole global name.
        name: Arc<str>,
        /// The instance.
        epoch: u64,
    },
    /// Keep this one.
    Save(StateSave),
    /// Reads the latest state for inspection, without fencing any instance.
    Read {
        /// The whole global name.
        name: Arc<str>,
    },
}

impl StateRequest {
    /// The name that it is about.
    #[must_use]
    pub fn name(&self) -> &str {
        let (Self::Load { name, .. } | Self::Save(StateSave { name, .. }) | Self::Read { name }) = self;
        name
    }
}

/// What a copy answers to a [`StateRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StateReply {
    /// It is on disk, or a later one is.
    Saved,
    /// The last save, if there was one.
    Loaded(Option<StateSave>),
    /// A later instance has asked before.
    Fenced {
        /// Its epoch.
        by: u64,
    },
    /// The disk does not take it, and why.
    Failed(String),
}

/// What a copy answers to several requests at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StateAnswers {
    /// One for each request.
    Replies {
        /// Whether the copy has all that it should: else it does not count among those of [`StateCopies::now`].
        is_whole: bool,
        /// In the requests' order.
        replies: Vec<StateReply>,
    },
    /// The copy goes by another [`StateCopies::number`], and has done nothing.
    Elsewhere {
        /// Its own.
        number: u64,
    },
}

/// What a copy has of one name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateRecord {
    /// Saves of earlier instances are refused.
    pub promised: u64,
    /// The last save.
    pub save: Option<StateSave>,
    /// The state's size; a list leaves the state itself out.
    pub bytes: u64,
}

/// The database that keeps a convention's states in place of its hosts; part of the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDatabase {
    /// Chosen at random when the tables are created, and again when the database is adopted.
    pub id: u64,
    /// Raised in the database, then here, while states are saved: a database with a lower one was set back.
    pub mark: u64,
    /// For people: server and database, no password.
    pub label: String,
}

/// Durable actors of one type whose last save failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnsavedStates {
    /// Their type.
    pub type_name: String,
    /// How many.
    pub count: u64,
    /// The bytes of their states.
    pub bytes: u64,
    /// For how long the first of them has not been saved.
    pub seconds: u64,
    /// Why that one is not.
    pub why: String,
}

impl UnsavedStates {
    /// Adds up those of each type.
    pub fn by_type(all: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut sums = std::collections::BTreeMap::<String, Self>::new();
        for one in all {
            let Some(sum) = sums.get_mut(&one.type_name) else {
                sums.insert(one.type_name.clone(), one);
                continue;
            };
            (sum.count, sum.bytes) = (sum.count.saturating_add(one.count), sum.bytes.saturating_add(one.bytes));
            if one.seconds > sum.seconds {
                (sum.seconds, sum.why) = (one.seconds, one.why);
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
    fn a_state_travels_as_its_bytes() {
        let state = StateBytes::from(vec![7, 0, 255]);
        assert_eq!(encode(&state), [3, 7, 0, 255]);
        assert_eq!(decode::<StateBytes>(&[3, 7, 0, 255]), Ok(state));
        assert!(decode::<StateBytes>(&[4, 7, 0, 255]).is_err());
    }

    #[test]
    fn bytes_are_read_back_from_text() {
        assert_eq!((hex(&[0, 171]), unhex("00aB")), ("00ab".to_owned(), Some(vec![0, 171])));
        assert!(unhex("a").is_none() && unhex("zz").is_none());
    }

    #[test]
    fn a_later_instance_counts_more_than_a_later_save() {
        let id = |epoch, number| SaveId { epoch, number };
        assert!(id(1, 9) < id(2, 0) && id(2, 0) < id(2, 1));
    }
}
