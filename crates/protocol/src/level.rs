//! Feature levels, which let agents of different builds run in one convention (cluster) while the protocol evolves.
//!
//! Each build has a level. It increases by one whenever something is added to the messages between agents or to the directory's log. Hosts
//! are upgraded one at a time, so agents of two levels communicate during an upgrade. `docs/protocol.md` describes how each kind of message
//! can be extended, and `odeon-cluster` implements the directory's rules for levels.
//!
//! - **FL-1.** New fields are appended at the end of the outermost record of a message ([`added`]), where an older agent skips them
//!   ([`decode_known`]). New variants are appended at the end of an enum. A record that is nested in a list or in another record is never
//!   extended.
//! - **FL-2.** A new variant is sent only to agents that understand it. A new log command is used once every host supports it. A new
//!   request is sent only to a host whose member record shows that it supports the request.

use crate::control::DecodeError;
use serde::{Deserialize, Deserializer, Serialize};

/// The level of the first build that had one. It is assumed for a peer that reports no level.
pub const FIRST_LEVEL: u16 = 1;

/// The level of this build. See [`Command::level`](crate::directory::Command::level).
///
/// The Cargo feature `next-level` raises it by one, for tests that run two levels side by side.
pub const FEATURE_LEVEL: u16 = LEVEL + if cfg!(feature = "next-level") { 1 } else { 0 };
const LEVEL: u16 = TABLES_LEVEL;
/// The level since which the directory records the hosts that store the states of durable actors.
pub const STATES_LEVEL: u16 = 2;
/// The level that added [`crate::replica`].
pub const REPLICAS_LEVEL: u16 = 3;
/// The level that added [`crate::rollout`].
pub const ROLLOUTS_LEVEL: u16 = 4;
/// The level that added deactivated and archived actors, and rebalancing.
pub const TIERS_LEVEL: u16 = 5;
/// The level that added requests over the data link between two agents.
pub const LINK_CALLS_LEVEL: u16 = 6;
/// The level that added [`ReplicaRequest::Differences`](crate::replica::ReplicaRequest::Differences).
pub const RANGE_DIGESTS_LEVEL: u16 = 7;

/// The level that added [`HostOrder::Query`](crate::peer::HostOrder::Query).
pub const QUERIES_LEVEL: u16 = 7;
/// The level that added [`ReplicaRequest::Due`](crate::replica::ReplicaRequest::Due).
pub const DUE_INDEX_LEVEL: u16 = 8;
/// The level that added topics, the member lists of troupes for programs, and remote clients.
pub const LIVE_LEVEL: u16 = 9;
/// The level since which agents store and run [bundles](crate::bundle).
pub const BUNDLES_LEVEL: u16 = 10;
/// The level since which voters confirm a leader without waiting for their disks, and hosts report their problems.
pub const PULSES_LEVEL: u16 = 11;
/// The level since which the state store may contain the pages of [tables](crate::table).
pub const TABLES_LEVEL: u16 = 12;

/// The `details` of a join request, which a host sends in addition to its name and address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinDetails {
    /// The feature level of its agent.
    pub level: u16,
}

impl JoinDetails {
    /// Serializes the details.
    #[must_use]
    pub fn write(&self) -> Vec<u8> {
        crate::control::encode(self)
    }

    /// Parses the details. A host that sends none has the first level.
    #[must_use]
    pub fn read(details: &[u8]) -> Self {
        decode_known(details).unwrap_or(Self { level: FIRST_LEVEL })
    }
}

/// Parses a message of an agent that may have a later level. Fields that it has appended are skipped.
///
/// # Errors
/// Fails if the bytes are not a `T`.
pub fn decode_known<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, DecodeError> {
    postcard::from_bytes(body).map_err(|error| DecodeError { bytes: body.len(), why: error.to_string() })
}

/// Reads a field that was appended to a message. An older agent does not send it, in which case it has its default.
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
    fn an_extended_message_is_readable_by_old_and_new_agents() {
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

    #[test]
    fn a_joiner_without_a_level_has_the_first_level() {
        assert_eq!(JoinDetails::read(&[]).level, FIRST_LEVEL);
        for level in [1, 2, u16::MAX] {
            assert_eq!(JoinDetails::read(&JoinDetails { level }.write()), JoinDetails { level });
        }
    }
}
