//! Agent authentication: the certificate authority, node keys, certificates and verifiers.
//!
//! A convention (cluster) has one certificate authority, which is an Ed25519 root that its voters hold. A node has one permanent key, and
//! its id is the hash of that key. A leaf certificate binds the node to the convention and is valid for a day. It contains the DNS name
//! `<node>.node.<convention>.internal`, which rustls checks when dialing, and the URI `spiffe://odeon/<convention>/node/<node>`, which the
//! accepting side reads.
//!
//! - **T-1.** Only the public key is taken from a certificate request. The signer determines the names and permissions.
//! - **T-2.** Only TLS 1.3 is used. Resumption and early data are disabled, because a resumed session would outlive a rotated certificate.
//! - **T-3.** A peer's IP address is never used as its identity.

mod authority;
mod certificate;
mod config;
mod identity;
mod key;
mod recovery;
mod verify;

pub use authority::{Authority, CLOCK_TOLERANCE, LEAF_LIFE};
pub(crate) use certificate::dns_name;
pub use certificate::{PeerCertificate, Pin};
pub(crate) use config::{client, joiner, server};
pub use identity::Identity;
pub use key::{NodeKey, PublicKey};
pub use recovery::{GoesBy, Recovery};
pub(crate) use verify::{AnyCertificate, PeerVerifier, PinVerifier};

use rustls::crypto::CryptoProvider;
use std::sync::{Arc, LazyLock};

/// The cluster in the certificate of an agent that belongs to none yet. No real cluster has this id.
pub const NO_CONVENTION: odeon_protocol::ConventionId = odeon_protocol::ConventionId(0);

/// A certificate in DER form.
pub type Certificate = rustls::pki_types::CertificateDer<'static>;

/// Returns the cryptography provider. No other code chooses one.
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    // The provider is a stateless table of function pointers, so agents in one process cannot affect each other through it.
    #[expect(deprecated, reason = "see docs/decisions/0034-build-time.md")]
    static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));
    PROVIDER.clone()
}

/// Why keys or certificates are not usable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A key, certificate or request cannot be parsed, or its signature is wrong.
    #[error("the {what} is malformed: {why}")]
    Malformed {
        /// The kind of object.
        what: &'static str,
        /// The parser's error.
        why: String,
    },
    /// The leaf certificate belongs to another key.
    #[error("the certificate belongs to node {has}, but the key belongs to node {wants}")]
    OtherKey {
        /// The certificate's node.
        has: odeon_protocol::NodeId,
        /// The key's node.
        wants: odeon_protocol::NodeId,
    },
    /// The certificate belongs to another cluster.
    #[error("the certificate belongs to cluster {has}, but this agent belongs to cluster {wants}")]
    OtherConvention {
        /// The certificate's convention.
        has: odeon_protocol::ConventionId,
        /// The agent's convention.
        wants: odeon_protocol::ConventionId,
    },
    /// No certificate authority was given.
    #[error("no CA certificate was provided")]
    NoRoots,
    /// A cryptographic operation failed.
    #[error("{doing}: {why}")]
    Failed {
        /// The operation.
        doing: &'static str,
        /// The library's error.
        why: String,
    },
}

impl TlsError {
    fn malformed(what: &'static str) -> impl Fn(&dyn std::fmt::Display) -> Self {
        move |why| Self::Malformed { what, why: why.to_string() }
    }

    fn failed(doing: &'static str) -> impl Fn(&dyn std::fmt::Display) -> Self {
        move |why| Self::Failed { doing, why: why.to_string() }
    }
}
