//! Extracts the information from a certificate.

use super::{Certificate, PublicKey, TlsError};
use odeon_protocol::{ConventionId, NodeId, directory::Role};
use std::{
    fmt,
    str::FromStr,
    time::{Duration, SystemTime},
};
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

const URI_PREFIX: &str = "spiffe://odeon/";

/// The DNS name in a node's leaf certificate, which the connecting peer verifies.
pub(crate) fn dns_name(convention: ConventionId, node: NodeId) -> String {
    format!("{node}.node.{convention}.internal")
}

pub(super) fn node_uri(convention: ConventionId, node: NodeId) -> String {
    format!("{URI_PREFIX}{convention}/node/{node}")
}

pub(super) fn role_uri(convention: ConventionId, role: Role) -> String {
    role_prefix(convention) + role.word()
}

fn role_prefix(convention: ConventionId) -> String {
    format!("{URI_PREFIX}{convention}/role/")
}

pub(super) fn authority_uri(convention: ConventionId) -> String {
    format!("{URI_PREFIX}{convention}/authority")
}

/// The identity that a leaf certificate claims. Trust it only after the certificate has been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate {
    /// The node.
    pub node: NodeId,
    /// Its convention.
    pub convention: ConventionId,
    /// Its role in the cluster, or `None` if the certificate states no role.
    pub role: Option<Role>,
    /// The node's public key.
    pub key: PublicKey,
    /// The time at which the certificate becomes valid.
    pub not_before: SystemTime,
    /// The time at which the certificate expires. The owner of a connection must close it then.
    pub not_after: SystemTime,
}

impl PeerCertificate {
    /// Reads a leaf certificate.
    ///
    /// # Errors
    /// Fails if the certificate cannot be parsed, names no node, or names a node that does not match its key.
    pub fn read(certificate: &[u8]) -> Result<Self, TlsError> {
        let malformed = TlsError::malformed("certificate");
        let (_, parsed) = parse_x509_certificate(certificate).map_err(|why| malformed(&why))?;
        let uris = uris_of(&parsed);
        let uri = uris.first().ok_or_else(|| malformed(&"it does not identify a node"))?;
        let (convention, node) =
            parse_node(uri).ok_or_else(|| malformed(&format!("\"{uri}\" does not identify a node")))?;
        let key = PublicKey::from_spki(parsed.public_key().raw)?;
        if key.node() != node {
            return Err(TlsError::OtherKey { has: node, wants: key.node() });
        }
        let moment = |seconds: i64| SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        let validity = parsed.validity();
        Ok(Self {
            node,
            convention,
            role: uris.iter().find_map(|uri| uri.strip_prefix(&role_prefix(convention))?.parse().ok()),
            key,
            not_before: moment(validity.not_before.timestamp()),
            not_after: moment(validity.not_after.timestamp()),
        })
    }
}

/// Returns the key in an authority's certificate.
pub(super) fn authority_key(certificate: &[u8]) -> Result<PublicKey, TlsError> {
    let malformed = TlsError::malformed("CA certificate");
    let (_, parsed) = parse_x509_certificate(certificate).map_err(|why| malformed(&why))?;
    PublicKey::from_spki(parsed.public_key().raw)
}

/// Returns whether an authority has signed a leaf certificate.
pub(super) fn is_signed_by(leaf: &[u8], authority: &[u8]) -> bool {
    let (Ok((_, leaf)), Ok(key)) = (parse_x509_certificate(leaf), authority_key(authority)) else { return false };
    key.verify(leaf.tbs_certificate.as_ref(), &leaf.signature_value.data)
}

/// Returns the cluster that an authority's certificate names.
pub(super) fn authority_convention(certificate: &[u8]) -> Result<ConventionId, TlsError> {
    let malformed = TlsError::malformed("CA certificate");
    let (_, parsed) = parse_x509_certificate(certificate).map_err(|why| malformed(&why))?;
    let convention =
        uris_of(&parsed).first().and_then(|uri| uri.strip_prefix(URI_PREFIX)?.strip_suffix("/authority")?.parse().ok());
    convention.ok_or_else(|| malformed(&"it does not identify a cluster"))
}

fn uris_of<'a>(certificate: &'a x509_parser::certificate::X509Certificate<'a>) -> Vec<&'a str> {
    let names = certificate.subject_alternative_name().ok().flatten();
    let uri = |name: &GeneralName<'a>| if let GeneralName::URI(uri) = name { Some(*uri) } else { None };
    names.into_iter().flat_map(|names| names.value.general_names.iter().filter_map(uri)).collect()
}

fn parse_node(uri: &str) -> Option<(ConventionId, NodeId)> {
    let (convention, node) = uri.strip_prefix(URI_PREFIX)?.split_once("/node/")?;
    Some((convention.parse().ok()?, node.parse().ok()?))
}

/// The hash of an authority's certificate, which a token pins.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Pin([u8; 32]);

impl Pin {
    /// Returns the pin of an authority's certificate.
    #[must_use]
    pub fn of(authority: &Certificate) -> Self {
        Self(*blake3::hash(authority).as_bytes())
    }
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&crate::base32::encode(&self.0))
    }
}

impl fmt::Debug for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pin({self})")
    }
}

impl FromStr for Pin {
    type Err = crate::base32::Base32Error;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        crate::base32::decode::<32>(text).map(Self)
    }
}
