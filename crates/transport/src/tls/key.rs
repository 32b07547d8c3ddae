//! A node's private key. It is generated once, is stored in the data directory, and never leaves the host.

use super::{TlsError, provider};
use odeon_protocol::NodeId;
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, DistinguishedName, KeyPair, PKCS_ED25519, PublicKeyData,
    SigningKey,
};
use rustls::pki_types::{CertificateSigningRequestDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::{fmt, sync::Arc};

/// The DER that precedes the 32 bytes of an Ed25519 private key (RFC 8410).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// A node's Ed25519 key pair. Cheap to clone.
#[derive(Clone)]
pub struct NodeKey {
    pair: Arc<KeyPair>,
    public: PublicKey,
}

impl NodeKey {
    /// Generates a key from the system's random number generator.
    ///
    /// # Errors
    /// Fails if the operating system provides no random numbers.
    pub fn create() -> Result<Self, TlsError> {
        let pair =
            KeyPair::generate_for(&PKCS_ED25519).map_err(|why| TlsError::failed("cannot generate a key")(&why))?;
        Self::of(pair)
    }

    /// Parses the output of [`Self::to_pem`].
    ///
    /// # Errors
    /// Fails if the text is not an Ed25519 key in PKCS #8 PEM.
    pub fn from_pem(pem: &str) -> Result<Self, TlsError> {
        let pair = KeyPair::from_pkcs8_pem_and_sign_algo(pem, &PKCS_ED25519)
            .map_err(|why| TlsError::malformed("node key")(&why))?;
        Self::of(pair)
    }

    /// Returns the key whose 32 private bytes are these.
    pub(crate) fn from_private_bytes(bytes: &[u8; 32]) -> Result<Self, TlsError> {
        let der = PrivatePkcs8KeyDer::from([PKCS8_PREFIX, bytes].concat());
        let pair = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519);
        Self::of(pair.map_err(|why| TlsError::malformed("private key")(&why))?)
    }

    fn of(pair: KeyPair) -> Result<Self, TlsError> {
        let public = PublicKey::from_spki(&pair.subject_public_key_info())?;
        Ok(Self { pair: Arc::new(pair), public })
    }

    /// Returns the private key as PEM. Store it in a file that only its owner can read.
    #[must_use]
    pub fn to_pem(&self) -> String {
        self.pair.serialize_pem()
    }

    /// Returns the node id that is derived from the key.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.public.node()
    }

    /// Returns the public key.
    #[must_use]
    pub fn public(&self) -> &PublicKey {
        &self.public
    }

    /// Creates a self-signed certificate request in DER, which contains only the public key.
    ///
    /// # Errors
    /// Fails if the cryptographic operation fails.
    pub fn request(&self) -> Result<Vec<u8>, TlsError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params
            .serialize_request(&*self.pair)
            .map_err(|why| TlsError::failed("cannot create a certificate request")(&why))?;
        Ok(request.der().to_vec())
    }

    /// Signs bytes, to be checked by [`PublicKey::verify`].
    ///
    /// # Errors
    /// Fails if the cryptographic operation fails.
    pub fn sign(&self, bytes: &[u8]) -> Result<Vec<u8>, TlsError> {
        self.pair.sign(bytes).map_err(|why| TlsError::failed("signing")(&why))
    }

    pub(super) fn private(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.pair.serialize_der()).into()
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeKey({})", self.node())
    }
}

/// A node's Ed25519 public key.
#[derive(Clone, PartialEq, Eq)]
pub struct PublicKey {
    /// SubjectPublicKeyInfo in DER.
    spki: Vec<u8>,
    /// The 32 bytes of the key itself.
    raw: Vec<u8>,
}

impl PublicKey {
    /// Reads a `SubjectPublicKeyInfo` in DER.
    ///
    /// # Errors
    /// Fails if the bytes cannot be parsed, or the key is not Ed25519.
    pub fn from_spki(spki: &[u8]) -> Result<Self, TlsError> {
        let malformed = TlsError::malformed("public key");
        let info = rcgen::SubjectPublicKeyInfo::from_der(spki).map_err(|why| malformed(&why))?;
        if info.algorithm() != &PKCS_ED25519 {
            return Err(malformed(&"not an Ed25519 key"));
        }
        Ok(Self { spki: spki.to_vec(), raw: info.der_bytes().to_vec() })
    }

    /// Verifies a certificate request's self-signature, and extracts only its public key.
    ///
    /// # Errors
    /// Fails if the request cannot be parsed, its signature is wrong, or its key is not Ed25519.
    pub fn from_request(request: &[u8]) -> Result<Self, TlsError> {
        let malformed = TlsError::malformed("certificate request");
        let parsed = CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(request))
            .map_err(|why| malformed(&why))?;
        Self::from_spki(&parsed.public_key.subject_public_key_info())
    }

    /// Returns the key as `SubjectPublicKeyInfo` in DER.
    #[must_use]
    pub fn spki(&self) -> &[u8] {
        &self.spki
    }

    /// Returns the node id, which is the first eight bytes of the key's hash.
    #[must_use]
    pub fn node(&self) -> NodeId {
        let hash = self.hash();
        let mut first = [0; 8];
        first.copy_from_slice(&hash[..8]);
        NodeId(u64::from_be_bytes(first))
    }

    /// Returns the whole hash, which identifies the key in the name directory.
    #[must_use]
    pub fn hash(&self) -> [u8; 32] {
        *blake3::hash(&self.spki).as_bytes()
    }

    /// Returns whether `signature` is this key's signature of `bytes`.
    #[must_use]
    pub fn verify(&self, bytes: &[u8], signature: &[u8]) -> bool {
        let ed25519 = rustls::pki_types::alg_id::ED25519;
        provider()
            .signature_verification_algorithms
            .all
            .iter()
            .find(|algorithm| algorithm.signature_alg_id() == ed25519)
            .is_some_and(|algorithm| algorithm.verify_signature(&self.raw, bytes, signature).is_ok())
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({})", self.node())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_keeps_its_node_id_through_pem() {
        let key = NodeKey::create().unwrap();
        let read = NodeKey::from_pem(&key.to_pem()).unwrap();
        assert_eq!(read.node(), key.node());
        assert_eq!(PublicKey::from_request(&read.request().unwrap()).unwrap(), *key.public());
        assert_ne!(NodeKey::create().unwrap().node(), key.node());
        assert!(!format!("{key:?}").contains("PRIVATE"));
    }

    #[test]
    fn signatures_are_checked() {
        let key = NodeKey::create().unwrap();
        let other = NodeKey::create().unwrap();
        let signature = key.sign(b"bytes").unwrap();
        assert!(key.public().verify(b"bytes", &signature));
        assert!(!key.public().verify(b"other", &signature));
        assert!(!other.public().verify(b"bytes", &signature));
        assert!(!key.public().verify(b"bytes", b"short"));
    }

    #[test]
    fn a_damaged_request_is_refused() {
        let request = NodeKey::create().unwrap().request().unwrap();
        for at in [0, request.len() / 2, request.len() - 1] {
            let mut damaged = request.clone();
            damaged[at] ^= 0x55;
            assert!(PublicKey::from_request(&damaged).is_err(), "byte {at}");
        }
        assert!(PublicKey::from_request(b"").is_err());
    }
}
