//! What the engine stores for one name.

use super::{EngineError, Outcome};
use odeon_cluster::states::{CopyRecord, SaveId, StateBytes, StateSave};
use odeon_protocol::workflow::{UnixMillis, due_of, is_placeholder};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Larger states are stored apart from their heads, so that listing and comparing the heads stays cheap. A placeholder is
/// always in its head, because a list has to recognize it.
const INLINE_BYTES_MAX: usize = 256;

/// Everything about a name except a large state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    /// Lower epochs are refused.
    pub(super) promised: u64,
    pub(super) id: SaveId,
    /// Seconds since 1970.
    pub(super) at: u64,
    pub(super) type_name: Arc<str>,
    pub(super) body: Body,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Body {
    /// There is only a promise.
    #[default]
    Unsaved,
    /// A tombstone.
    Deleted,
    Inline(StateBytes),
    Large {
        bytes: u64,
        checksum: u64,
    },
}

/// A change to one name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Entry {
    /// `None` if the name was purged.
    pub(super) head: Option<Head>,
    /// A large state. It is `None` if only the promise has changed.
    pub(super) large: Option<StateBytes>,
}

impl Entry {
    pub(super) fn of_save(save: &StateSave, type_name: Arc<str>, promised: u64) -> Self {
        let large =
            save.state.as_ref().filter(|state| state.0.len() > INLINE_BYTES_MAX && !is_placeholder(&state.0)).cloned();
        let body = match (&save.state, &large) {
            (None, _) => Body::Deleted,
            (Some(state), None) => Body::Inline(state.clone()),
            (_, Some(state)) => Body::Large { bytes: state.0.len() as u64, checksum: checksum(&save.name, &state.0) },
        };
        Self { head: Some(Head { promised, id: save.id, at: save.at, type_name, body }), large }
    }

    /// Returns the due time of the state that the entry stores. The outer `None` means that it leaves the state as it is.
    pub(super) fn due(&self) -> Option<Option<UnixMillis>> {
        match self.head.as_ref().map(|head| &head.body) {
            None | Some(Body::Unsaved | Body::Deleted) => Some(None),
            Some(Body::Inline(state)) => Some(due_of(&state.0)),
            Some(Body::Large { .. }) => self.large.as_ref().map(|state| due_of(&state.0)),
        }
    }

    /// Returns whether the entry can only free space.
    pub(super) fn is_deletion(&self) -> bool {
        self.head.as_ref().is_none_or(|head| head.body == Body::Deleted)
    }
}

impl Head {
    pub(super) const fn record(&self) -> CopyRecord {
        CopyRecord { promised: self.promised, saved: self.id }
    }

    /// Returns the size of the state, or `None` if there is none.
    pub(super) const fn bytes(&self) -> Option<u64> {
        match &self.body {
            Body::Unsaved | Body::Deleted => None,
            Body::Inline(state) => Some(state.0.len() as u64),
            Body::Large { bytes, .. } => Some(*bytes),
        }
    }

    pub(super) fn is_placeholder(&self) -> bool {
        matches!(&self.body, Body::Inline(state) if is_placeholder(&state.0))
    }

    pub(super) const fn is_large(&self) -> bool {
        matches!(self.body, Body::Large { .. })
    }

    /// Encodes the head with a checksum, by which it can be recognized in a damaged file.
    pub(super) fn encode(&self, name: &str) -> Outcome<Vec<u8>> {
        let mut bytes = postcard::to_stdvec(self)?;
        bytes.extend(checksum(name, &bytes).to_le_bytes());
        Ok(bytes)
    }

    /// Reads only the first two fields of an encoded head, and skips the checksum. Damage then looks like a difference between replicas.
    pub(super) fn decode_record(bytes: &[u8]) -> Outcome<CopyRecord> {
        let (promised, saved) = postcard::from_bytes(bytes)?;
        Ok(CopyRecord { promised, saved })
    }

    pub(super) fn decode(name: &str, bytes: &[u8]) -> Outcome<Self> {
        match bytes.split_last_chunk() {
            Some((head, sum)) if checksum(name, head).to_le_bytes() == *sum => Ok(postcard::from_bytes(head)?),
            _ => Err(EngineError::Damaged(format!("the record of {name:?} has a wrong checksum"))),
        }
    }
}

pub(super) fn checksum(name: &str, bytes: &[u8]) -> u64 {
    let hash = blake3::Hasher::new().update(name.as_bytes()).update(bytes).finalize();
    hash.as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes)
}
