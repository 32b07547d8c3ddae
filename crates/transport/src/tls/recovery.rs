//! Proofs of directory recoveries, and the recovery that an agent currently follows.
//!
//! A recovery stops every agent whose log predates it. The certificate authority therefore signs the recovery's number, and agents ignore
//! an unsigned number regardless of its sender.

use super::{Authority, Identity, TlsError};
use odeon_protocol::ConventionId;
use parking_lot::RwLock;
use std::sync::Arc;

/// The prefix of the signed bytes. No certificate starts with it, so the signature cannot be misused as a certificate's.
const SIGNED_PREFIX: &[u8] = b"odeon recovery";

/// A recovery of the name directory. The default value means that there has been none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Later recoveries have higher numbers, and 0 means none.
    pub number: u64,
    /// The authority's signature.
    pub proof: Vec<u8>,
}

impl Recovery {
    /// A value that no agent uses. A peer that greets with it is never admitted, but learns which recovery the other end uses.
    pub const ASKS: Self = Self { number: u64::MAX, proof: Vec::new() };

    /// Signs a recovery's number.
    ///
    /// # Errors
    /// Fails if the cryptographic operation fails.
    pub fn sign(number: u64, authority: &Authority) -> Result<Self, TlsError> {
        Ok(Self { number, proof: authority.sign(&signed_bytes(authority.convention(), number))? })
    }

    /// Returns whether an authority that the agent trusts has signed the recovery.
    #[must_use]
    pub fn is_proven(&self, to: &Identity) -> bool {
        let signed_bytes = signed_bytes(to.convention(), self.number);
        to.authorities().iter().any(|key| key.verify(&signed_bytes, &self.proof))
    }
}

fn signed_bytes(convention: ConventionId, number: u64) -> Vec<u8> {
    [SIGNED_PREFIX, &convention.0.to_be_bytes(), &number.to_be_bytes()].concat()
}

/// The recovery that an agent uses. Its number only increases. Clones share the same value.
#[derive(Clone, Debug, Default)]
pub struct GoesBy(Arc<RwLock<Recovery>>);

impl GoesBy {
    /// Starts with the given recovery.
    #[must_use]
    pub fn new(recovery: Recovery) -> Self {
        Self(Arc::new(RwLock::new(recovery)))
    }

    /// Returns the recovery's number, or 0 for none.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.0.read().number
    }

    /// Returns the recovery with its proof.
    #[must_use]
    pub fn get(&self) -> Recovery {
        self.0.read().clone()
    }

    /// Adopts `later` if its number is higher, and returns whether it was.
    pub fn rise(&self, later: Recovery) -> bool {
        let mut now = self.0.write();
        let rises = later.number > now.number;
        if rises {
            *now = later;
        }
        rises
    }
}

#[cfg(test)]
mod tests {
    use super::{super::NodeKey, *};
    use odeon_protocol::directory::Role;
    use std::time::SystemTime;

    #[test]
    fn only_the_clusters_authority_can_sign_a_recovery() {
        let now = SystemTime::now();
        let [own, other] = [7, 8].map(|convention| Authority::create(ConventionId(convention), now).unwrap());
        let impostor = Authority::create(ConventionId(7), now).unwrap();
        let key = NodeKey::create().unwrap();
        let leaf = own.issue(key.public(), Role::Voter, now).unwrap();
        let identity = Identity::new(key, leaf, vec![own.certificate().clone()]).unwrap();
        let recovery = Recovery::sign(5, &own).unwrap();
        assert!(recovery.is_proven(&identity));
        assert!(!Recovery { number: 6, ..recovery }.is_proven(&identity));
        assert!(!Recovery { number: 5, proof: Vec::new() }.is_proven(&identity));
        for authority in [other, impostor] {
            assert!(!Recovery::sign(5, &authority).unwrap().is_proven(&identity));
        }
    }

    #[test]
    fn recovery_number_only_increases() {
        let goes_by = GoesBy::default();
        let number = |number| Recovery { number, proof: Vec::new() };
        assert_eq!([5, 4, 5, 6].map(|next| goes_by.rise(number(next))), [true, false, false, true]);
        assert_eq!(goes_by.number(), 6);
    }
}
