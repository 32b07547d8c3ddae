//! Builds a TLS configuration from libpq's `ssl*` parameters.

mod chain;
mod error;
mod files;
mod names;
mod signature;
mod verifier;

use super::url::{Parameters, UrlError};
use error::TlsSetupError;
use rustls::{
    ClientConfig, SupportedProtocolVersion,
    crypto::ring,
    sign::SingleCertAndKey,
    version::{TLS12, TLS13},
};
use std::{net::IpAddr, ops::RangeInclusive, path::PathBuf, sync::Arc};
use verifier::{Trust, Verifier};

/// The values of `sslmode`, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

const MODES: [(&str, SslMode); 6] = [
    ("disable", SslMode::Disable),
    ("allow", SslMode::Allow),
    ("prefer", SslMode::Prefer),
    ("require", SslMode::Require),
    ("verify-ca", SslMode::VerifyCa),
    ("verify-full", SslMode::VerifyFull),
];

const MINOR_VERSIONS: [(&str, u8); 4] = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];

/// The meaning of `sslrootcert`.
#[derive(PartialEq, Eq)]
enum Roots {
    System,
    File(PathBuf),
    /// `~/.postgresql/root.crt`, if the user has a home directory.
    Default(Option<PathBuf>),
}

#[derive(PartialEq, Eq)]
pub(super) struct TlsSettings {
    /// `None` if the address decides.
    mode: Option<SslMode>,
    /// Whether the handshake starts without first asking the server if it supports TLS.
    pub(super) is_direct: bool,
    roots: Roots,
    revocation_file: Option<PathBuf>,
    revocation_directory: Option<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    sends_server_name: bool,
    minor_versions: RangeInclusive<u8>,
}

impl TlsSettings {
    pub(super) fn new(parameters: &Parameters) -> Result<Self, UrlError> {
        let roots = match parameters.get("sslrootcert") {
            Some("system") => Roots::System,
            Some(file) => Roots::File(file.into()),
            None => Roots::Default(parameters.path("sslrootcert", ".postgresql/root.crt")),
        };
        let mode = match (parameters.choice("sslmode", &MODES)?, &roots) {
            (Some(mode), Roots::System) if mode < SslMode::Require => {
                return Err(UrlError::SystemRootsUnverified);
            }
            (_, Roots::System) => Some(SslMode::VerifyFull),
            (mode, _) => mode,
        };
        let is_direct = parameters.choice("sslnegotiation", &[("postgres", false), ("direct", true)])? == Some(true);
        if is_direct && mode < Some(SslMode::Require) {
            return Err(UrlError::DirectWithoutTls);
        }
        let oldest = parameters.choice("ssl_min_protocol_version", &MINOR_VERSIONS)?.unwrap_or(2);
        let newest = parameters.choice("ssl_max_protocol_version", &MINOR_VERSIONS[2..])?.unwrap_or(3);
        if oldest > newest {
            return Err(UrlError::NoTlsVersion);
        }
        let sends_certificate = parameters.choice("sslcertmode", &[("disable", false), ("allow", true)])?;
        let revocation_directory = parameters.get("sslcrldir").map(PathBuf::from);
        let reads_revocation_file = revocation_directory.is_none() || parameters.get("sslcrl").is_some();
        Ok(Self {
            mode,
            is_direct,
            roots,
            revocation_file: parameters.path("sslcrl", ".postgresql/root.crl").filter(|_| reads_revocation_file),
            revocation_directory,
            certificate: parameters
                .path("sslcert", ".postgresql/postgresql.crt")
                .filter(|_| sends_certificate != Some(false)),
            key: parameters.path("sslkey", ".postgresql/postgresql.key"),
            sends_server_name: parameters.get("sslsni").is_none_or(|value| value.starts_with('1')),
            minor_versions: oldest..=newest,
        })
    }

    /// Returns the mode for a server at this address. By default, a password leaves the machine only over verified TLS.
    pub(super) fn mode(&self, address: IpAddr) -> SslMode {
        self.mode.unwrap_or(if address.to_canonical().is_loopback() { SslMode::Prefer } else { SslMode::VerifyFull })
    }

    /// Reads the certificate files, and returns the configuration for a connection to `host`.
    pub(super) fn client_config(&self, host: &str, mode: SslMode) -> Result<ClientConfig, TlsSetupError> {
        #[expect(deprecated, reason = "see docs/decisions/0034-build-time.md")]
        let provider = Arc::new(ring::default_provider());
        let verifier =
            Verifier { trust: self.trust(host, mode)?, algorithms: provider.signature_verification_algorithms };
        let versions: Vec<&'static SupportedProtocolVersion> = [(2, &TLS12), (3, &TLS13)]
            .into_iter()
            .filter_map(|(minor, version)| self.minor_versions.contains(&minor).then_some(version))
            .collect();
        let builder = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions);
        let builder = builder?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match self.certificate.as_deref().filter(|file| file.exists()) {
            Some(certificate) => {
                let key = self.key.as_deref().ok_or(TlsSetupError::NoKey)?;
                let identity = files::identity(certificate, key, &provider)?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
            None => builder.with_no_client_auth(),
        };
        config.enable_sni = self.sends_server_name;
        if self.is_direct {
            config.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        Ok(config)
    }

    /// Returns `None` if any certificate is accepted. Like libpq, every mode checks the chain if the root file exists.
    fn trust(&self, host: &str, mode: SslMode) -> Result<Option<Trust>, TlsSetupError> {
        let (roots, checks_name) = match &self.roots {
            Roots::File(file) | Roots::Default(Some(file)) if file.exists() => {
                (files::certificates("sslrootcert", file)?, mode == SslMode::VerifyFull)
            }
            // libpq would silently stop verifying in the weaker modes.
            Roots::File(file) => return Err(TlsSetupError::NoRoots(file.clone())),
            _ if mode < SslMode::VerifyCa => return Ok(None),
            // Anyone can get a certificate from a public authority, so the chain alone would prove nothing.
            Roots::System | Roots::Default(_) => (rustls_native_certs::load_native_certs().certs, true),
        };
        let revocations = files::revocations(self.revocation_file.as_deref(), self.revocation_directory.as_deref())?;
        Ok(Some(Trust { roots, revocations, host: checks_name.then(|| host.to_owned()) }))
    }
}
