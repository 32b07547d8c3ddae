//! Authenticates a request and its reply. `session` is the TLS exporter value, so neither is valid on another connection.

use super::{ClusterSecret, SeedError};
use odeon_protocol::{
    control::{decode, encode},
    directory::Role,
};
use serde::{Deserialize, Serialize};

/// A seed's reply. Variants may only be appended.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Reply {
    Signed { body: Vec<u8>, signature: Vec<u8> },
    NoSecret,
    NotProven,
}

/// Puts the proof in front of a request's body.
pub(super) fn prove(secret: &ClusterSecret, session: &[u8; 32], body: &[u8]) -> Vec<u8> {
    [secret.tag(&[session, body].concat()).as_bytes(), body].concat()
}

/// Returns the role that a request has proved, and its body.
pub(super) fn check<'a>(secret: &ClusterSecret, session: &[u8; 32], request: &'a [u8]) -> Option<(Role, &'a [u8])> {
    let (tag, body) = request.split_first_chunk::<32>()?;
    // Hashes of blake3 are compared in constant time.
    let is_proven = |secret: &&ClusterSecret| secret.tag(&[session, body].concat()) == *tag;
    [secret, &secret.for_members()].into_iter().find(is_proven).map(|secret| (secret.role(), body))
}

pub(super) fn sign(secret: &ClusterSecret, session: &[u8; 32], body: Vec<u8>) -> Vec<u8> {
    let signature = secret.signer().and_then(|signer| signer.sign(&[session, &body[..]].concat()).ok());
    encode(&signature.map_or(Reply::NoSecret, |signature| Reply::Signed { body, signature }))
}

/// Returns the body of a reply that a seed has signed.
pub(super) fn verify(secret: &ClusterSecret, session: &[u8; 32], reply: &[u8]) -> Result<Vec<u8>, SeedError> {
    match decode(reply) {
        Ok(Reply::Signed { body, signature }) if secret.seeds.verify(&[session, &body[..]].concat(), &signature) => {
            Ok(body)
        }
        Ok(Reply::Signed { .. } | Reply::NotProven) => Err(SeedError::OtherSecret),
        Ok(Reply::NoSecret) => Err(SeedError::NoSecret),
        Err(_) => Err(SeedError::OtherVersion),
    }
}

/// See [`crate::fuzz`].
#[cfg(feature = "simulation")]
pub(crate) fn fuzz(bytes: &[u8]) {
    odeon_protocol::fuzz::again::<Reply>(bytes);
    if let Ok(secret) = String::from_utf8_lossy(bytes).parse() {
        assert!(check(&secret, &[0; 32], bytes).is_none());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: &[u8; 32] = &[1; 32];

    #[test]
    fn a_request_proves_its_own_role_in_its_own_session() {
        let [voter, stranger] = [(); 2].map(|()| ClusterSecret::create().unwrap());
        let role = |request: &[u8]| check(&voter, SESSION, request).map(|(role, _)| role);
        assert_eq!(role(&prove(&voter, SESSION, b"x")), Some(Role::Voter));
        assert_eq!(role(&prove(&voter.for_members(), SESSION, b"x")), Some(Role::Member));
        let altered = [prove(&voter, SESSION, b"x"), b"y".to_vec()].concat();
        for wrong in [prove(&stranger, SESSION, b"x"), prove(&voter, &[2; 32], b"x"), altered, Vec::new()] {
            assert_eq!(role(&wrong), None);
        }
    }

    #[test]
    fn a_member_verifies_a_seed_but_cannot_pose_as_one() {
        let [voter, stranger] = [(); 2].map(|()| ClusterSecret::create().unwrap());
        let member: ClusterSecret = voter.for_members().to_string().parse().unwrap();
        let verified = |signer, session| verify(&member, SESSION, &sign(signer, session, vec![7]));
        assert_eq!(verified(&voter, SESSION), Ok(vec![7]));
        assert_eq!(verified(&member, SESSION), Err(SeedError::NoSecret));
        assert_eq!(verified(&stranger, SESSION), Err(SeedError::OtherSecret));
        assert_eq!(verified(&voter, &[2; 32]), Err(SeedError::OtherSecret));
    }
}
