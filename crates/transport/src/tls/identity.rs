//! An agent's key, current certificate and trusted roots. The certificate and the roots can change while the agent runs.

use super::{
    Certificate, NodeKey, PeerCertificate, PublicKey, TlsError,
    certificate::{authority_convention, authority_key, is_signed_by},
    provider,
};
use arc_swap::ArcSwap;
use odeon_protocol::{ConventionId, NodeId, directory::Role};
use rustls::{
    RootCertStore,
    client::{ResolvesClientCert, WebPkiServerVerifier},
    server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::CertifiedKey,
};
use std::{sync::Arc, time::SystemTime};

/// The agent's TLS identity. It is shared by its endpoint and by the task that renews its certificate.
#[derive(Debug)]
pub struct Identity {
    key: NodeKey,
    convention: ConventionId,
    current: ArcSwap<CurrentIdentity>,
}

/// The parts of an identity that a rotation replaces atomically.
#[derive(Debug)]
pub(super) struct CurrentIdentity {
    pub(super) certified: Arc<CertifiedKey>,
    pub(super) leaf: PeerCertificate,
    pub(super) roots: Vec<Certificate>,
    pub(super) server_verifier: Arc<WebPkiServerVerifier>,
    pub(super) client_verifier: Arc<dyn ClientCertVerifier>,
}

impl Identity {
    /// Creates an identity from a node's key, its leaf certificate and the cluster's roots, newest first.
    ///
    /// # Errors
    /// Fails if the leaf belongs to another key, or a certificate is malformed.
    pub fn new(key: NodeKey, leaf: Certificate, roots: Vec<Certificate>) -> Result<Arc<Self>, TlsError> {
        let current = CurrentIdentity::new(&key, leaf, roots)?;
        Ok(Arc::new(Self { key, convention: current.leaf.convention, current: ArcSwap::from_pointee(current) }))
    }

    /// Replaces the leaf and the trusted roots. New connections use them, and existing connections stay open.
    ///
    /// # Errors
    /// Fails if the leaf belongs to another key or cluster, or a certificate is malformed.
    pub fn rotate(&self, leaf: Certificate, roots: Vec<Certificate>) -> Result<(), TlsError> {
        let current = CurrentIdentity::new(&self.key, leaf, roots)?;
        if current.leaf.convention != self.convention {
            return Err(TlsError::OtherConvention { has: current.leaf.convention, wants: self.convention });
        }
        self.current.store(Arc::new(current));
        Ok(())
    }

    /// Returns the node id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.key.node()
    }

    /// Returns the cluster id.
    #[must_use]
    pub fn convention(&self) -> ConventionId {
        self.convention
    }

    /// Returns the node's key.
    #[must_use]
    pub fn key(&self) -> &NodeKey {
        &self.key
    }

    /// Returns the current certificate.
    #[must_use]
    pub fn certificate(&self) -> Certificate {
        self.current.load().certified.cert[0].clone()
    }

    /// Returns the currently trusted roots.
    #[must_use]
    pub fn roots(&self) -> Vec<Certificate> {
        self.current.load().roots.clone()
    }

    /// Returns the keys of the currently trusted roots.
    pub(super) fn authorities(&self) -> Vec<PublicKey> {
        self.current.load().roots.iter().filter_map(|root| authority_key(root).ok()).collect()
    }

    /// Returns the role in this node's certificate, or `None` if the certificate states no role.
    #[must_use]
    pub fn role(&self) -> Option<Role> {
        self.current.load().leaf.role
    }

    /// Returns when the certificate expires.
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.current.load().leaf.not_after
    }

    /// Returns when the certificate was issued, by the clock of its issuer.
    #[must_use]
    pub fn issued_at(&self) -> SystemTime {
        self.not_after() - super::LEAF_LIFE
    }

    /// Returns when the certificate is due for renewal.
    #[must_use]
    pub fn renew_at(&self) -> SystemTime {
        self.not_after() - super::CLOCK_TOLERANCE
    }

    pub(super) fn current(&self) -> Arc<CurrentIdentity> {
        self.current.load_full()
    }
}

impl CurrentIdentity {
    fn new(key: &NodeKey, leaf: Certificate, roots: Vec<Certificate>) -> Result<Self, TlsError> {
        let claims = PeerCertificate::read(&leaf)?;
        if claims.node != key.node() {
            return Err(TlsError::OtherKey { has: claims.node, wants: key.node() });
        }
        let newest = roots.first().ok_or(TlsError::NoRoots)?.clone();
        for root in &roots {
            let convention = authority_convention(root)?;
            if convention != claims.convention {
                return Err(TlsError::OtherConvention { has: convention, wants: claims.convention });
            }
        }
        if !roots.iter().any(|root| is_signed_by(&leaf, root)) {
            return Err(TlsError::malformed("certificate")(&"no trusted authority has signed it"));
        }
        let store = Arc::new(store(&roots)?);
        let failed = TlsError::failed("cannot configure TLS");
        let certified =
            CertifiedKey::from_der(vec![leaf, newest], key.private(), &provider()).map_err(|why| failed(&why))?;
        let server_verifier = WebPkiServerVerifier::builder_with_provider(store.clone(), provider()).build();
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(store, provider()).allow_unauthenticated().build();
        Ok(Self {
            certified: Arc::new(certified),
            leaf: claims,
            roots,
            server_verifier: server_verifier.map_err(|why| failed(&why))?,
            client_verifier: client_verifier.map_err(|why| failed(&why))?,
        })
    }
}

pub(super) fn store(roots: &[Certificate]) -> Result<RootCertStore, TlsError> {
    let mut store = RootCertStore::empty();
    for root in roots {
        store.add(root.clone()).map_err(|why| TlsError::malformed("CA certificate")(&why))?;
    }
    Ok(store)
}

impl ResolvesServerCert for Identity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current.load().certified.clone())
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[rustls::SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current.load().certified.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Authority, *};
    use std::time::Duration;

    #[test]
    fn a_foreign_leaf_is_refused() {
        let now = SystemTime::now();
        let authority = Authority::create(ConventionId(1), now).unwrap();
        let other = Authority::create(ConventionId(2), now).unwrap();
        let key = NodeKey::create().unwrap();
        let stranger = NodeKey::create().unwrap();
        let roots = vec![authority.certificate().clone()];
        let theirs = authority.issue(stranger.public(), Role::Voter, now).unwrap();
        let error = Identity::new(key.clone(), theirs, roots.clone()).unwrap_err();
        assert_eq!(error, TlsError::OtherKey { has: stranger.node(), wants: key.node() });
        let identity =
            Identity::new(key.clone(), authority.issue(key.public(), Role::Voter, now).unwrap(), roots).unwrap();
        let elsewhere = other.issue(key.public(), Role::Voter, now).unwrap();
        let error = identity.rotate(elsewhere, vec![other.certificate().clone()]).unwrap_err();
        assert_eq!(error, TlsError::OtherConvention { has: ConventionId(2), wants: ConventionId(1) });
    }

    #[test]
    fn renewal_is_due_at_two_thirds() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let authority = Authority::create(ConventionId(1), now).unwrap();
        let key = NodeKey::create().unwrap();
        let leaf = authority.issue(key.public(), Role::Voter, now).unwrap();
        let identity = Identity::new(key, leaf, vec![authority.certificate().clone()]).unwrap();
        assert!(identity.renew_at() > now + Duration::from_secs(15 * 3600));
        assert!(identity.renew_at() < identity.not_after() - Duration::from_secs(7 * 3600));
    }

    #[test]
    fn a_leaf_that_no_root_has_signed_is_refused() {
        let now = SystemTime::now();
        let [own, impostor] = [1, 1].map(|convention| Authority::create(ConventionId(convention), now).unwrap());
        let key = NodeKey::create().unwrap();
        let roots = vec![own.certificate().clone()];
        let identity =
            Identity::new(key.clone(), own.issue(key.public(), Role::Voter, now).unwrap(), roots.clone()).unwrap();
        let error = identity.rotate(impostor.issue(key.public(), Role::Voter, now).unwrap(), roots).unwrap_err();
        assert!(error.to_string().contains("no trusted authority"), "{error}");
    }
}
