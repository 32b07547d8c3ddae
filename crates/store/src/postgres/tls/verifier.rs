//! Decides during the TLS handshake whether to accept the server.

use super::{
    chain::{self, Chain},
    names, signature,
};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{self, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime},
};

/// The requirements for the server's certificate.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) roots: Vec<CertificateDer<'static>>,
    pub(super) revocations: Vec<CertificateRevocationListDer<'static>>,
    /// The host that the certificate must name, if the name is checked.
    pub(super) host: Option<String>,
}

#[derive(Debug)]
pub(super) struct Verifier {
    /// `None` accepts any certificate. The server must still prove that it has the certificate's key.
    pub(super) trust: Option<Trust>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trust) = &self.trust {
            let chain = Chain::new(server, intermediates, &trust.roots, now)?;
            chain.verify(self.algorithms.all)?;
            chain.check_revocation(&trust.revocations)?;
            if let Some(host) = &trust.host
                && !names::matches(&chain.server, host, chain.is_constrained())
            {
                return Err(Error::General(format!("the server's certificate is not valid for the host {host}")));
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let signer = chain::parse(signer)?;
        let scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        match scheme
            .is_some_and(|(_, algorithms)| signature::is_valid(&signer, message, signed.signature(), algorithms))
        {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let signer = chain::parse(signer)?;
        crypto::verify_tls13_signature_with_raw_key(message, &signer.public_key().raw.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
