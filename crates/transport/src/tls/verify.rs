//! Certificate verifiers. They check the convention before they call rustls's verifiers, so that a rejection can report which convention
//! the certificate belongs to.

use super::{
    Certificate, Identity, NO_CONVENTION, PeerCertificate, Pin, TlsError, certificate::authority_convention,
    identity::store, provider,
};
use odeon_protocol::NodeId;
use parking_lot::Mutex;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    client::{WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor},
    crypto::verify_tls13_signature,
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use std::sync::Arc;
use time::OffsetDateTime;

/// The error for an agent whose certificate has [`NO_CONVENTION`]. It must not be mistaken for a member of another cluster.
const NOT_JOINED: &str = "it has not joined a cluster yet";

/// The methods that check a handshake's signature. They are the same in every verifier.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(tls13_required())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, cert, dss, &provider().signature_verification_algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            provider().signature_verification_algorithms.supported_schemes()
        }
    };
}

/// Verifies peers against an agent's identity, on either side of a handshake.
///
/// On the server side it accepts a peer without a certificate, because the join protocol needs that. The endpoint closes such a connection
/// if it uses a protocol for members.
#[derive(Debug)]
pub(crate) struct PeerVerifier {
    identity: Arc<Identity>,
    /// The node that is being dialled, or `None` for incoming connections.
    wants: Option<NodeId>,
    /// The error, if the dial reached the wrong cluster or node.
    other: Mutex<Option<TlsError>>,
}

impl PeerVerifier {
    /// Creates the verifier for all incoming connections.
    pub(crate) fn for_incoming(identity: Arc<Identity>) -> Arc<Self> {
        Arc::new(Self { identity, wants: None, other: Mutex::new(None) })
    }

    /// Creates the verifier for one dial of `node`.
    pub(crate) fn for_dial(identity: Arc<Identity>, node: NodeId) -> Arc<Self> {
        Arc::new(Self { identity, wants: Some(node), other: Mutex::new(None) })
    }

    /// Takes the error if the handshake failed because it reached the wrong cluster or node.
    pub(crate) fn found(&self) -> Option<TlsError> {
        self.other.lock().take()
    }

    /// Checks the cluster and the node before the chain, because that gives a more useful error than "unknown issuer". The error's text is
    /// sent to the peer as the close reason.
    fn expected(&self, end_entity: &CertificateDer<'_>) -> Result<(), Error> {
        let convention = self.identity.convention();
        let Ok(peer) = PeerCertificate::read(end_entity) else { return Err(CertificateError::BadEncoding.into()) };
        let error = match self.wants {
            _ if peer.convention == NO_CONVENTION => return Err(Error::General(NOT_JOINED.to_owned())),
            _ if peer.convention != convention => TlsError::OtherConvention { has: peer.convention, wants: convention },
            Some(node) if node != peer.node => TlsError::OtherKey { has: peer.node, wants: node },
            _ => return Ok(()),
        };
        let text = error.to_string();
        if self.wants.is_some() {
            *self.other.lock() = Some(error);
        }
        Err(Error::General(text))
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.expected(end_entity)?;
        let verifier: Arc<WebPkiServerVerifier> = self.identity.current().server_verifier.clone();
        // A root signs each leaf directly. The rest of the chain is only for joining hosts.
        verifier.verify_server_cert(end_entity, &[], server_name, ocsp_response, now).map_err(explain_validity)
    }

    verify_signatures!();
}

impl ClientCertVerifier for PeerVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.expected(end_entity)?;
        let verifier = self.identity.current().client_verifier.clone();
        verifier.verify_client_cert(end_entity, &[], now).map_err(explain_validity)
    }

    verify_signatures!();
}

/// Verifies the agent that a joining host dials. Its root must be pinned, and must have signed its leaf.
#[derive(Debug)]
pub(crate) struct PinVerifier {
    pins: Vec<Pin>,
    found: Mutex<FoundCertificate>,
}

#[derive(Debug, Default)]
struct FoundCertificate {
    wrong: Option<Pin>,
    root: Option<Certificate>,
}

impl PinVerifier {
    pub(crate) fn new(pins: Vec<Pin>) -> Arc<Self> {
        Arc::new(Self { pins, found: Mutex::default() })
    }

    /// Returns the pin of the agent's root, if the handshake failed because that root is not pinned.
    pub(crate) fn wrong(&self) -> Option<Pin> {
        self.found.lock().wrong
    }

    /// Returns the pinned root, once the agent's leaf has been verified against it.
    pub(crate) fn root(&self) -> Option<Certificate> {
        self.found.lock().root.clone()
    }
}

impl ServerCertVerifier for PinVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let root = intermediates.last().ok_or(CertificateError::UnknownIssuer)?.clone().into_owned();
        if authority_convention(&root) == Ok(NO_CONVENTION) {
            return Err(Error::General(NOT_JOINED.to_owned()));
        }
        let pin = Pin::of(&root);
        if !self.pins.contains(&pin) {
            self.found.lock().wrong = Some(pin);
            return Err(CertificateError::UnknownIssuer.into());
        }
        let bad = |_| Error::from(CertificateError::BadEncoding);
        let roots = store(std::slice::from_ref(&root)).map_err(bad)?;
        let leaf = ParsedCertificate::try_from(end_entity)?;
        let algorithms = provider().signature_verification_algorithms;
        verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &[], now, algorithms.all).map_err(explain_validity)?;
        let convention = authority_convention(&root).map_err(bad)?;
        if PeerCertificate::read(end_entity).map_err(bad)?.convention != convention {
            return Err(CertificateError::NotValidForName.into());
        }
        self.found.lock().root = Some(root);
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

/// Accepts any certificate whose key the peer has. It is only for [`crate::seed`], which authenticates the session afterwards.
#[derive(Debug)]
pub(crate) struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

/// Adds both times to an error about a certificate's validity period, because a clock may be wrong. The text is shown on both hosts.
fn explain_validity(error: Error) -> Error {
    let (bound, limit, now, or) = match error {
        Error::InvalidCertificate(CertificateError::NotValidYetContext { time, not_before }) => {
            ("is not valid before", not_before, time, "")
        }
        Error::InvalidCertificate(CertificateError::ExpiredContext { time, not_after }) => {
            ("expired at", not_after, time, ", or the certificate was not renewed")
        }
        other => return other,
    };
    let limit = moment(limit);
    let now = moment(now);
    Error::General(format!(
        "the certificate {bound} {limit}, and the verifying host's clock shows {now}. The clock of one of the two \
         hosts is wrong{or}. Synchronize both clocks with NTP"
    ))
}

fn moment(at: UnixTime) -> String {
    let at = i64::try_from(at.as_secs()).ok().and_then(|secs| OffsetDateTime::from_unix_timestamp(secs).ok());
    at.map_or_else(
        || "after the year 9999".into(),
        |at| format!("{} {:02}:{:02}:{:02} UTC", at.date(), at.hour(), at.minute(), at.second()),
    )
}

fn tls13_required() -> Error {
    Error::PeerIncompatible(rustls::PeerIncompatible::Tls13RequiredForQuic)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn validity_errors_show_both_times() {
        let at = |secs| UnixTime::since_unix_epoch(Duration::from_secs(secs));
        let early = CertificateError::NotValidYetContext { time: at(1_795_603_606), not_before: at(1_795_862_494) };
        let late = CertificateError::ExpiredContext { time: at(1_796_122_018), not_after: at(1_795_949_194) };
        let early = explain_validity(early.into()).to_string();
        let late = explain_validity(late.into()).to_string();
        assert!(
            early.contains(
                "not valid before 2026-11-28 10:41:34 UTC, and the verifying host's clock shows 2026-11-25 10:46:46 UTC"
            ),
            "{early}"
        );
        assert!(late.contains("expired at 2026-11-29 10:46:34 UTC") && late.contains("not renewed"), "{late}");
        let other = Error::from(CertificateError::UnknownIssuer);
        assert_eq!(explain_validity(other.clone()), other);
        assert_eq!(moment(at(u64::MAX)), "after the year 9999");
    }
}
