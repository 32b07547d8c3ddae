//! The cluster's certificate authority, which the voters hold.

use super::{
    Certificate, Pin, PublicKey, TlsError,
    certificate::{authority_convention, authority_uri, dns_name, node_uri, role_uri},
};
use data_encoding::BASE64;
use odeon_protocol::{ConventionId, directory::Role};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ED25519, SanType, SigningKey,
};
use rustls::pki_types::pem::PemObject;
use std::{
    fmt,
    time::{Duration, SystemTime},
};
use time::OffsetDateTime;

/// With this Cargo feature, certificates expire within a minute, for tests.
const IS_BRIEF: bool = cfg!(feature = "brief-certificates");
const HOUR: Duration = Duration::from_secs(3600);
/// Hosts accept each other's certificates while their clocks differ by less than this. A certificate is backdated by this much, and is
/// valid for this long after its renewal was due.
pub const CLOCK_TOLERANCE: Duration = if IS_BRIEF { Duration::from_secs(20) } else { HOUR.saturating_mul(72) };
/// The age at which a leaf certificate is renewed.
const RENEW_AFTER: Duration = if IS_BRIEF { Duration::from_secs(40) } else { HOUR.saturating_mul(16) };
/// How long a leaf certificate is valid.
pub const LEAF_LIFE: Duration = RENEW_AFTER.saturating_add(CLOCK_TOLERANCE);
/// How long the authority is valid. A cluster that runs for longer must rotate its root.
const AUTHORITY_LIFE: Duration = Duration::from_secs(20 * 365 * 24 * 3600);

/// The key and certificate that sign a convention's nodes.
pub struct Authority {
    convention: ConventionId,
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
}

impl Authority {
    /// Creates the authority of a new cluster.
    ///
    /// # Errors
    /// Fails if the operating system provides no random numbers.
    pub fn create(convention: ConventionId, now: SystemTime) -> Result<Self, TlsError> {
        let failed = TlsError::failed("cannot create a certificate authority");
        let pair = KeyPair::generate_for(&PKCS_ED25519).map_err(|why| failed(&why))?;
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, format!("Odeon convention {convention}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.subject_alt_names = vec![uri(authority_uri(convention))?];
        params.not_before = offset(now - CLOCK_TOLERANCE);
        params.not_after = offset(now + AUTHORITY_LIFE);
        let certificate = params.self_signed(&pair).map_err(|why| failed(&why))?.der().clone();
        Ok(Self { convention, issuer: Issuer::new(params, pair), certificate })
    }

    /// Parses the output of [`Self::to_pem`].
    ///
    /// # Errors
    /// Fails if the key or the certificate is missing or malformed.
    pub fn from_pem(pem: &str) -> Result<Self, TlsError> {
        let malformed = TlsError::malformed("certificate authority");
        let pair = KeyPair::from_pem(pem).map_err(|why| malformed(&why))?;
        let certificate = Certificate::from_pem_slice(pem.as_bytes()).map_err(|why| malformed(&why))?;
        let convention = authority_convention(&certificate)?;
        let issuer = Issuer::from_ca_cert_der(&certificate, pair).map_err(|why| malformed(&why))?;
        Ok(Self { convention, issuer, certificate })
    }

    /// Returns the key and certificate as PEM. Keep it secret, because anyone who has it can issue member certificates.
    #[must_use]
    pub fn to_pem(&self) -> String {
        let certificate = pem("CERTIFICATE", &self.certificate);
        format!("{}{certificate}", self.issuer.key().serialize_pem())
    }

    /// Returns the cluster that the authority signs for.
    #[must_use]
    pub fn convention(&self) -> ConventionId {
        self.convention
    }

    /// Returns the authority's certificate, which is public.
    #[must_use]
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the hash that a token pins.
    #[must_use]
    pub fn pin(&self) -> Pin {
        Pin::of(&self.certificate)
    }

    /// Signs a leaf certificate for a node's key and its role, valid for [`LEAF_LIFE`] from `now`.
    ///
    /// # Errors
    /// Fails if the cryptographic operation fails.
    pub fn issue(&self, key: &PublicKey, role: Role, now: SystemTime) -> Result<Certificate, TlsError> {
        let failed = TlsError::failed("cannot sign a certificate");
        let node = key.node();
        let mut params = CertificateParams::new([dns_name(self.convention, node)]).map_err(|why| failed(&why))?;
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, format!("Odeon node {node}"));
        params.subject_alt_names.push(uri(node_uri(self.convention, node))?);
        // The role's URI follows the node's.
        params.subject_alt_names.push(uri(role_uri(self.convention, role))?);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = offset(now - CLOCK_TOLERANCE);
        params.not_after = offset(now + LEAF_LIFE);
        let info = rcgen::SubjectPublicKeyInfo::from_der(key.spki()).map_err(|why| failed(&why))?;
        let certificate = params.signed_by(&info, &self.issuer).map_err(|why| failed(&why))?;
        Ok(certificate.der().clone())
    }

    /// Signs bytes that are not a certificate.
    pub(super) fn sign(&self, bytes: &[u8]) -> Result<Vec<u8>, TlsError> {
        self.issuer.key().sign(bytes).map_err(|why| TlsError::failed("signing")(&why))
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority({})", self.convention)
    }
}

fn uri(text: String) -> Result<SanType, TlsError> {
    let text =
        text.try_into().map_err(|why: rcgen::Error| TlsError::failed("cannot encode a URI for a certificate")(&why))?;
    Ok(SanType::URI(text))
}

fn offset(moment: SystemTime) -> OffsetDateTime {
    moment.into()
}

/// Wraps DER in PEM, 64 characters a line.
fn pem(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| BASE64.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

#[cfg(test)]
mod tests {
    use super::{super::*, *};
    use odeon_protocol::NodeId;

    #[test]
    fn authority_round_trips_through_pem() {
        let now = SystemTime::now();
        let authority = Authority::create(ConventionId(0xc0de), now).unwrap();
        let read = Authority::from_pem(&authority.to_pem()).unwrap();
        assert_eq!((read.convention(), read.pin()), (ConventionId(0xc0de), authority.pin()));
        let key = NodeKey::create().unwrap();
        let leaf = read.issue(key.public(), Role::Member, now).unwrap();
        assert!(Identity::new(key, leaf, vec![authority.certificate().clone()]).is_ok());
        assert!(!format!("{authority:?}").contains("PRIVATE"));
        assert!(Authority::from_pem("nothing").is_err());
    }

    #[test]
    fn leaf_has_the_issued_identity_and_is_valid_for_a_day() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let authority = Authority::create(ConventionId(7), now).unwrap();
        let key = NodeKey::create().unwrap();
        let read = PeerCertificate::read(&authority.issue(key.public(), Role::Member, now).unwrap()).unwrap();
        assert_eq!((read.node, read.convention), (key.node(), ConventionId(7)));
        assert_eq!((&read.key, read.role), (key.public(), Some(Role::Member)));
        assert_eq!((read.not_before, read.not_after), (now - CLOCK_TOLERANCE, now + LEAF_LIFE));
    }

    #[test]
    fn only_the_key_of_a_request_is_signed() {
        let greedy_pair = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        let mut greedy = CertificateParams::new(["leader.node.7.internal".to_owned()]).unwrap();
        greedy.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        greedy.subject_alt_names.push(uri("spiffe://odeon/7/node/1".into()).unwrap());
        let request = greedy.serialize_request(&greedy_pair).unwrap();
        let key = PublicKey::from_request(request.der()).unwrap();
        let now = SystemTime::now();
        let leaf = Authority::create(ConventionId(7), now).unwrap().issue(&key, Role::Member, now).unwrap();
        let (_, parsed) = x509_parser::parse_x509_certificate(&leaf).unwrap();
        assert!(!parsed.is_ca());
        assert_ne!(PeerCertificate::read(&leaf).unwrap().node, NodeId(1));
        assert!(!format!("{:?}", parsed.subject_alternative_name().unwrap()).contains("leader"));
    }
}
