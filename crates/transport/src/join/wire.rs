//! The messages of the join protocol, one in each direction, serialized with postcard.
//!
//! Golden vectors pin the encoding.

use odeon_protocol::{
    Boot, ConventionId, NodeId, PROTOCOL_VERSION,
    directory::{Denied, Role, TokenId},
};
use serde::{Deserialize, Serialize};

/// The request of a joining host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// [`PROTOCOL_VERSION`].
    pub protocol: u8,
    /// The Odeon version, for display only.
    pub version: String,
    /// A certificate request in DER. Only its public key is used.
    pub request: Vec<u8>,
    /// The host's name.
    pub name: String,
    /// The address that other agents should dial.
    pub address: String,
    /// The agent's incarnation.
    pub boot: Boot,
    /// The requested role.
    pub role: Role,
    /// Whether the host votes but runs no actors.
    pub witness: bool,
    /// The proof that the host may join.
    pub proof: Proof,
}

impl JoinRequest {
    /// Returns the bytes that the proof covers, which are the connection's binding and everything that is requested.
    pub(super) fn transcript(&self, binding: &[u8; 32]) -> Vec<u8> {
        let unproven =
            ((binding, self.protocol, &self.request, &self.name, &self.address), (self.boot, self.role, self.witness));
        // Serializing these types into memory cannot fail.
        postcard::to_stdvec(&unproven).unwrap_or_default()
    }
}

/// The proof that a host may join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Proof {
    /// The host has a token.
    Token {
        /// The token's public id.
        id: TokenId,
        /// The keyed hash of the request's transcript.
        tag: [u8; 32],
    },
    /// The host is already a member.
    Key {
        /// The node key's signature of the request's transcript.
        signature: Vec<u8>,
    },
}

/// The reply to a join request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum JoinAnswer {
    /// The host is admitted.
    Granted(JoinGrant),
    /// The host is refused.
    Refused(Refused),
}

/// The data that a new member receives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinGrant {
    /// The convention.
    pub convention: ConventionId,
    /// The member's certificate in DER.
    pub leaf: Vec<u8>,
    /// The trusted roots in DER, newest first.
    pub roots: Vec<Vec<u8>>,
    /// The hosts to contact.
    pub hosts: Vec<JoinHost>,
}

/// A host that a new member can contact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinHost {
    /// Its id.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// The address to dial.
    pub address: String,
}

/// Why a host may not join. Each message gives the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The name directory denied the request.
    #[error("{0}")]
    Denied(Denied),
    /// The tag or the signature does not match the request.
    #[error("authentication failed. Either the token's secret is wrong, or the request was modified in transit")]
    NotProven,
    /// The protocol versions differ.
    #[error(
        "the remote agent uses protocol version {wants}, but this one uses version {has}. Run the same Odeon version \
         on both sides"
    )]
    Protocol {
        /// The joiner's version.
        has: u8,
        /// The agent's version.
        wants: u8,
    },
    /// The request cannot be parsed, or contains an invalid value.
    #[error("the join request is malformed: {0}")]
    Malformed(String),
    /// No leader is reachable.
    #[error("no quorum: a majority of the voters cannot be reached. Try again when they are reachable")]
    NoQuorum,
    /// Any other reason.
    #[error("{0}")]
    Other(String),
}

impl Refused {
    /// Returns whether the same request may succeed later.
    #[must_use]
    pub const fn may_pass(&self) -> bool {
        matches!(self, Self::NoQuorum | Self::Other(_))
    }
}

impl From<Denied> for Refused {
    fn from(denied: Denied) -> Self {
        Self::Denied(denied)
    }
}

/// Decodes a request. It checks the protocol version first, because another version may have a different layout.
pub(super) fn read_request(bytes: &[u8]) -> Result<JoinRequest, Refused> {
    match bytes.first() {
        Some(&has) if has != PROTOCOL_VERSION => return Err(Refused::Protocol { has, wants: PROTOCOL_VERSION }),
        _ => {}
    }
    odeon_protocol::control::decode(bytes).map_err(|error| Refused::Malformed(error.why))
}

/// See [`crate::fuzz`].
#[cfg(feature = "simulation")]
pub(crate) fn fuzz_request(bytes: &[u8]) {
    let Ok(request) = read_request(bytes) else { return };
    odeon_protocol::fuzz::again::<JoinRequest>(bytes);
    let from = (std::net::Ipv4Addr::LOCALHOST, 1).into();
    let attempt = super::JoinAttempt { request, binding: [4; 32], from };
    let _ = (attempt.token(), attempt.joiner(), attempt.check_key());
    let stored = super::StoredSecret([7; 32]);
    assert!(attempt.check_token(&stored).is_err(), "a fuzzed request must not match the secret");
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::control::{decode, encode};

    fn request() -> JoinRequest {
        JoinRequest {
            protocol: PROTOCOL_VERSION,
            version: "0.1.0".into(),
            request: vec![1, 2, 3],
            name: "eu-1".into(),
            address: "10.0.0.1:7700".into(),
            boot: Boot(5),
            role: Role::Member,
            witness: false,
            proof: Proof::Token { id: TokenId(0xfeed), tag: [7; 32] },
        }
    }

    fn grant() -> JoinGrant {
        let host = JoinHost { node: NodeId(0xabcd), name: "eu-2".into(), address: "10.0.0.2:7700".into() };
        JoinGrant { convention: ConventionId(3), leaf: vec![1], roots: vec![vec![2]], hosts: vec![host] }
    }

    fn hex(bytes: &[u8]) -> String {
        data_encoding::HEXLOWER.encode(bytes)
    }

    #[test]
    fn golden_vectors() {
        let by_key = JoinRequest { proof: Proof::Key { signature: vec![8] }, ..request() };
        let lines = [
            hex(&encode(&request())),
            hex(&encode(&by_key)),
            hex(&encode(&JoinAnswer::Granted(grant()))),
            hex(&encode(&JoinAnswer::Refused(Refused::NotProven))),
            hex(&encode(&JoinAnswer::Refused(Refused::Protocol { has: 2, wants: 1 }))),
            hex(&request().transcript(&[4; 32])),
        ];
        assert_eq!(lines.join("\n"), include_str!("../../golden/join.hex").trim());
        assert_eq!(read_request(&encode(&by_key)).unwrap(), by_key);
        let answer = JoinAnswer::Granted(grant());
        assert_eq!(decode::<JoinAnswer>(&encode(&answer)).unwrap(), answer);
    }

    #[test]
    fn version_mismatch_is_reported_before_decoding() {
        assert_eq!(read_request(&[9, 255, 255]), Err(Refused::Protocol { has: 9, wants: PROTOCOL_VERSION }));
        assert!(matches!(read_request(&[PROTOCOL_VERSION, 255]), Err(Refused::Malformed(_))));
        assert!(matches!(read_request(&[]), Err(Refused::Malformed(_))));
    }

    #[test]
    fn proof_covers_every_requested_field() {
        let transcript = request().transcript(&[4; 32]);
        assert_ne!(transcript, request().transcript(&[5; 32]));
        let changed = [
            JoinRequest { request: vec![1, 2], ..request() },
            JoinRequest { name: "eu-2".into(), ..request() },
            JoinRequest { address: "10.0.0.9:7700".into(), ..request() },
            JoinRequest { boot: Boot(6), ..request() },
            JoinRequest { role: Role::Voter, ..request() },
            JoinRequest { witness: true, ..request() },
        ];
        for other in changed {
            assert_ne!(other.transcript(&[4; 32]), transcript, "{other:?}");
        }
    }
}
