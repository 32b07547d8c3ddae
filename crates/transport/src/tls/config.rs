//! The three TLS configurations: for a listening agent, a dialing agent and a joining host.

use super::{Identity, PeerVerifier, TlsError, provider};
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::{
    client::{Resumption, danger::ServerCertVerifier},
    version::TLS13,
};
use std::sync::Arc;

/// Returns the configuration for incoming connections. It picks up the identity's rotated certificates automatically.
pub(crate) fn server(identity: &Arc<Identity>, protocols: &[&[u8]]) -> Result<QuicServerConfig, TlsError> {
    let failed = TlsError::failed("cannot configure TLS");
    let mut tls = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(|why| failed(&why))?
        .with_client_cert_verifier(PeerVerifier::for_incoming(identity.clone()))
        .with_cert_resolver(identity.clone());
    tls.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    tls.send_tls13_tickets = 0;
    tls.max_early_data_size = 0;
    QuicServerConfig::try_from(tls).map_err(|why| failed(&why))
}

/// Returns the configuration for one dial by an agent. Afterwards, the verifier can report which cluster or node replied.
pub(crate) fn client(
    identity: &Arc<Identity>,
    verifier: Arc<PeerVerifier>,
    protocol: &[u8],
) -> Result<QuicClientConfig, TlsError> {
    let failed = TlsError::failed("cannot configure TLS");
    let mut tls = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(|why| failed(&why))?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(identity.clone());
    tls.alpn_protocols = vec![protocol.to_vec()];
    tls.resumption = Resumption::disabled();
    QuicClientConfig::try_from(tls).map_err(|why| failed(&why))
}

/// Returns the configuration for one dial by a joining host, which has no certificate yet.
pub(crate) fn joiner(verifier: Arc<dyn ServerCertVerifier>, protocol: &[u8]) -> Result<QuicClientConfig, TlsError> {
    let failed = TlsError::failed("cannot configure TLS");
    let mut tls = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(|why| failed(&why))?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    tls.alpn_protocols = vec![protocol.to_vec()];
    tls.resumption = Resumption::disabled();
    QuicClientConfig::try_from(tls).map_err(|why| failed(&why))
}
