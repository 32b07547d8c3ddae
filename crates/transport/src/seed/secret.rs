//! The cluster's secret, and the member's secret that is derived from it.
//!
//! ```text
//! odeon1-secret-voter-<32 random bytes><checksum>
//! odeon1-secret-member-<the key of a member's proofs><the seeds' public key><checksum>
//! ```

use crate::{
    base32,
    join::{CHECK_CHARACTERS, checksum},
    tls::{NodeKey, PublicKey},
};
use odeon_protocol::directory::Role;
use rand::{TryRng as _, rngs::SysRng};
use std::{fmt, str::FromStr};

const PREFIX: &str = "odeon1-secret-";
const KEY_BYTES: usize = 32;
/// The size of an Ed25519 `SubjectPublicKeyInfo`.
const PUBLIC_KEY_BYTES: usize = 44;

/// Admits hosts to a cluster, and lets them verify its seeds. [`fmt::Display`] writes it, and [`fmt::Debug`] hides it.
#[derive(Clone)]
pub struct ClusterSecret {
    /// The random bytes, and the key that signs a seed's replies. A member's secret has neither.
    voter: Option<([u8; KEY_BYTES], NodeKey)>,
    member_key: [u8; KEY_BYTES],
    pub(super) seeds: PublicKey,
}

/// Why there is no secret. No message contains a part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// The prefix is missing.
    #[error("it does not begin with \"{PREFIX}\". Create a secret with `odeon secret new`")]
    Prefix,
    /// The checksum or the length is wrong.
    #[error("the secret is incomplete or damaged. Copy it again")]
    Damaged,
    /// No random numbers were available.
    #[error("cannot get random numbers from the operating system")]
    NoRandomness,
}

impl ClusterSecret {
    /// Generates a voter's secret.
    ///
    /// # Errors
    /// Fails if the operating system provides no random numbers.
    pub fn create() -> Result<Self, SecretError> {
        let mut bytes = [0; KEY_BYTES];
        SysRng.try_fill_bytes(&mut bytes).ok().and_then(|()| Self::of_voter(bytes)).ok_or(SecretError::NoRandomness)
    }

    fn of_voter(bytes: [u8; KEY_BYTES]) -> Option<Self> {
        let signer = NodeKey::from_private_bytes(&blake3::derive_key("odeon seed signature v1", &bytes)).ok()?;
        let member_key = blake3::derive_key("odeon seed member v1", &bytes);
        Some(Self { seeds: signer.public().clone(), voter: Some((bytes, signer)), member_key })
    }

    fn of_member(bytes: [u8; KEY_BYTES + PUBLIC_KEY_BYTES]) -> Option<Self> {
        let (member_key, seeds) = bytes.split_first_chunk()?;
        Some(Self { voter: None, member_key: *member_key, seeds: PublicKey::from_spki(seeds).ok()? })
    }

    /// Returns the secret with which a host can only become a member.
    #[must_use]
    pub fn for_members(&self) -> Self {
        Self { voter: None, ..self.clone() }
    }

    /// Returns the role of the hosts that join with it.
    #[must_use]
    pub const fn role(&self) -> Role {
        if self.voter.is_some() { Role::Voter } else { Role::Member }
    }

    pub(super) fn signer(&self) -> Option<&NodeKey> {
        self.voter.as_ref().map(|(_, signer)| signer)
    }

    /// Returns the keyed hash which proves that a holder of this secret has sent `transcript`.
    pub(super) fn tag(&self, transcript: &[u8]) -> blake3::Hash {
        let voter_key = self.voter.as_ref().map(|(bytes, _)| blake3::derive_key("odeon seed voter v1", bytes));
        blake3::keyed_hash(&voter_key.unwrap_or(self.member_key), transcript)
    }
}

impl fmt::Display for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = match &self.voter {
            Some((bytes, _)) => bytes.to_vec(),
            None => [&self.member_key, self.seeds.spki()].concat(),
        };
        let text = format!("{PREFIX}{}-{}", self.role(), base32::encode(&bytes));
        write!(f, "{text}{}", checksum(&text))
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterSecret({})", self.role())
    }
}

impl FromStr for ClusterSecret {
    type Err = SecretError;

    fn from_str(text: &str) -> Result<Self, SecretError> {
        let text = text.trim();
        let rest = text.strip_prefix(PREFIX).ok_or(SecretError::Prefix)?;
        let parsed = match rest.get(..rest.len().saturating_sub(CHECK_CHARACTERS)).and_then(|rest| rest.split_once('-'))
        {
            Some(("voter", bytes)) => base32::decode(bytes).ok().and_then(Self::of_voter),
            Some(("member", bytes)) => base32::decode(bytes).ok().and_then(Self::of_member),
            _ => None,
        };
        parsed.filter(|secret| secret.to_string() == text).ok_or(SecretError::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTER: &str = include_str!("../../golden/secret-voter.txt");
    const MEMBER: &str = include_str!("../../golden/secret-member.txt");

    #[test]
    fn a_stored_secret_keeps_deriving_the_same_members_secret() {
        assert_eq!(VOTER.parse::<ClusterSecret>().unwrap().for_members().to_string(), MEMBER.trim());
    }

    #[test]
    fn every_truncation_and_changed_character_is_detected() {
        for text in [VOTER.trim(), MEMBER.trim()] {
            assert_eq!(format!(" {text}\r\n").parse::<ClusterSecret>().unwrap().to_string(), text);
            for at in 0..text.len() {
                let before = &text[..at];
                let after = &text[at + 1..];
                for wrong in [before.to_owned(), format!("{before}a{after}"), format!("{before}ß{after}")] {
                    assert!(wrong == text || wrong.parse::<ClusterSecret>().is_err(), "{wrong}");
                }
            }
        }
    }
}
