//! Checks that a server's certificate leads to a trusted root and has not been revoked.
//!
//! webpki does this for ordinary certificates. It refuses server certificates of X.509 version 1 and those that are
//! marked as a CA, but the `openssl` commands in the PostgreSQL manual create exactly those. They are checked here.

use super::{
    error::ChainError,
    signature::{self, Algorithms},
};
use rustls::{
    RootCertStore,
    client::verify_server_cert_signed_by_trust_anchor,
    pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime},
    server::ParsedCertificate,
};
use x509_parser::prelude::{
    ASN1Time, CertificateRevocationList, FromDer, ParsedExtension, X509Certificate, X509Extension, X509Version,
};

/// The maximum number of intermediate certificates that a server may send.
pub(super) const INTERMEDIATES_MAX: usize = 10;

/// The certificates that a server has sent, and the roots that could have issued one of them.
pub(super) struct Chain<'a> {
    pub(super) server: X509Certificate<'a>,
    intermediates: Vec<X509Certificate<'a>>,
    roots: Vec<X509Certificate<'a>>,
    now: UnixTime,
}

pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, ChainError> {
    let parsed = X509Certificate::from_der(der).map(|(_, certificate)| certificate);
    parsed.map_err(ChainError::Unparsable)
}

impl<'a> Chain<'a> {
    pub(super) fn new(
        server: &'a CertificateDer<'_>,
        intermediates: &'a [CertificateDer<'_>],
        roots: &'a [CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Self, ChainError> {
        if intermediates.len() > INTERMEDIATES_MAX {
            return Err(ChainError::TooLong);
        }
        let intermediates = intermediates.iter().map(parse).collect::<Result<_, _>>()?;
        let mut chain = Self { server: parse(server)?, intermediates, roots: Vec::new(), now };
        let is_candidate = |root: &X509Certificate<'_>| {
            chain.is_current(root) && chain.sent().any(|sent| sent.issuer().as_raw() == root.subject().as_raw())
        };
        chain.roots = roots.iter().filter_map(|root| parse(root).ok()).filter(is_candidate).collect();
        Ok(chain)
    }

    fn sent(&self) -> impl Iterator<Item = &X509Certificate<'a>> {
        [&self.server].into_iter().chain(&self.intermediates)
    }

    fn is_past(&self, time: ASN1Time) -> bool {
        time.timestamp() < self.now.as_secs().cast_signed()
    }

    fn is_current(&self, certificate: &X509Certificate<'_>) -> bool {
        let validity = certificate.validity();
        validity.not_before.timestamp() <= self.now.as_secs().cast_signed() && !self.is_past(validity.not_after)
    }

    /// Returns whether a possible issuer restricts the names that it may certify.
    pub(super) fn is_constrained(&self) -> bool {
        self.intermediates.iter().chain(&self.roots).any(|issuer| !matches!(issuer.name_constraints(), Ok(None)))
    }

    pub(super) fn verify(&self, algorithms: Algorithms<'_>) -> Result<(), ChainError> {
        if !self.is_current(&self.server) {
            let validity = self.server.validity();
            let from = validity.not_before;
            let until = validity.not_after;
            return Err(ChainError::NotCurrent { from, until });
        }
        if self.roots.iter().any(|root| root.as_raw() == self.server.as_raw()) {
            Ok(())
        } else if self.server.version() == X509Version::V1 || self.server.is_ca() {
            self.leads_to_root(algorithms).then_some(()).ok_or(ChainError::Untrusted)
        } else {
            self.verify_with_webpki(algorithms).map_err(ChainError::Refused)
        }
    }

    fn verify_with_webpki(&self, algorithms: Algorithms<'_>) -> Result<(), rustls::Error> {
        let der = |certificate: &X509Certificate<'a>| CertificateDer::from(certificate.as_raw());
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.roots.iter().map(der));
        let server = der(&self.server);
        let intermediates = self.intermediates.iter().map(der).collect::<Vec<_>>();
        let server = ParsedCertificate::try_from(&server)?;
        verify_server_cert_signed_by_trust_anchor(&server, &roots, &intermediates, self.now, algorithms)
    }

    /// Follows the issuers from the server's certificate. It refuses any restriction that it cannot evaluate.
    fn leads_to_root(&self, algorithms: Algorithms<'_>) -> bool {
        let mut subject = &self.server;
        for depth in 0..=self.intermediates.len() {
            if !subject.extensions().iter().all(permits_servers) {
                return false;
            }
            let has_signed = |issuer: &&X509Certificate<'_>| {
                let message = subject.tbs_certificate.as_ref();
                let signed = &subject.signature_value.data;
                issuer.subject().as_raw() == subject.issuer().as_raw()
                    && may_issue(issuer, depth)
                    && signature::is_valid(issuer, message, signed, algorithms)
            };
            // A version 1 root cannot be marked as a CA. It is one because the user has listed it.
            let is_authority = |root: &&X509Certificate<'_>| root.is_ca() || root.version() == X509Version::V1;
            if self.roots.iter().filter(is_authority).any(|root| has_signed(&root)) {
                return true;
            }
            let mut issuers = self.intermediates.iter().filter(|issuer| issuer.is_ca() && self.is_current(issuer));
            let Some(issuer) = issuers.find(has_signed) else { return false };
            subject = issuer;
        }
        false
    }

    /// If there are any lists, the issuer of the server's certificate must have a current one.
    /// The lists are local files and as trusted as the roots, so their signatures are not checked.
    pub(super) fn check_revocation(&self, lists: &[CertificateRevocationListDer<'_>]) -> Result<(), ChainError> {
        let mut is_covered = lists.is_empty();
        for list in lists {
            let (_, list) = CertificateRevocationList::from_der(list).map_err(ChainError::UnparsableList)?;
            let applies_to =
                |certificate: &X509Certificate<'_>| certificate.issuer().as_raw() == list.issuer().as_raw();
            for certificate in self.sent().chain(&self.roots).filter(|certificate| applies_to(certificate)) {
                if list.iter_revoked_certificates().any(|revoked| *revoked.serial() == certificate.serial) {
                    return Err(ChainError::Revoked { subject: certificate.subject().to_string() });
                }
            }
            is_covered |= applies_to(&self.server) && !list.next_update().is_some_and(|time| self.is_past(time));
        }
        let issuer = self.server.issuer();
        is_covered.then_some(()).ok_or_else(|| ChainError::NoCurrentList { issuer: issuer.to_string() })
    }
}

/// Returns whether `issuer` may be above `depth` intermediate certificates.
fn may_issue(issuer: &X509Certificate<'_>, depth: usize) -> bool {
    issuer.extensions().iter().all(|extension| match extension.parsed_extension() {
        ParsedExtension::BasicConstraints(basic) => basic.path_len_constraint.is_none_or(|most| depth <= most as usize),
        ParsedExtension::KeyUsage(usage) => usage.key_cert_sign(),
        ParsedExtension::NameConstraints(_) => false,
        _ => permits_servers(extension),
    })
}

fn permits_servers(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        ParsedExtension::ExtendedKeyUsage(usage) => usage.server_auth,
        ParsedExtension::BasicConstraints(_)
        | ParsedExtension::KeyUsage(_)
        | ParsedExtension::SubjectAlternativeName(_) => true,
        ParsedExtension::ParseError { .. } => false,
        _ => !extension.critical,
    }
}
