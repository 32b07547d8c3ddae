//! Where Postgres is, and a connection to it.

use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{self, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
};
use std::{fmt, str::FromStr, sync::Arc, time::Duration};
use tokio_postgres::{
    Config,
    config::{Host, SslMode, TargetSessionAttrs},
};
use tokio_postgres_rustls::MakeRustlsConnect;

/// For each of the servers to take a connection.
const CONNECT: Duration = Duration::from_secs(1);

/// `postgres://user:password@host:port,other/database?sslmode=verify-full`, as libpq reads it. Shown without user and password.
#[derive(Clone, PartialEq, Eq)]
pub struct PostgresUrl {
    pub(super) config: Box<Config>,
    /// The server's certificate is checked: against this file, or `system`.
    roots: Option<String>,
}

impl FromStr for PostgresUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if !text.starts_with("postgres://") && !text.starts_with("postgresql://") {
            return Err("expected postgres://USER:PASSWORD@HOST/DATABASE".to_owned());
        }
        let (address, query) = text.split_once('?').unwrap_or((text, ""));
        let (mut roots, mut others) = (None, Vec::new());
        for pair in query.split('&') {
            match pair.split_once('=') {
                Some(("sslrootcert", file)) => roots = Some(file.to_owned()),
                Some(("sslmode", "verify-ca" | "verify-full")) => _ = roots.get_or_insert_with(|| "system".to_owned()),
                _ => others.push(pair),
            }
        }
        let mut config: Config =
            format!("{address}?{}", others.join("&")).parse().map_err(|error| super::fault::words(&error))?;
        if config.get_hosts().is_empty() {
            return Err("it names no host: expected postgres://USER:PASSWORD@HOST/DATABASE".to_owned());
        }
        if let (None, Ok(password)) = (config.get_password(), std::env::var("PGPASSWORD")) {
            config.password(password);
        }
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT);
        }
        if roots.is_some() {
            config.ssl_mode(SslMode::Require);
        }
        config.application_name("odeon").target_session_attrs(TargetSessionAttrs::ReadWrite);
        Ok(Self { config: config.into(), roots })
    }
}

impl fmt::Display for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.config.get_hosts().first() {
            Some(Host::Tcp(host)) => write!(f, "postgres://{host}")?,
            Some(Host::Unix(folder)) => write!(f, "postgres://{}", folder.display())?,
            None => {}
        }
        let database = self.config.get_dbname().or(self.config.get_user()).unwrap_or_default();
        write!(f, ":{}/{database}", self.config.get_ports().first().unwrap_or(&5432))
    }
}

impl fmt::Debug for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PostgresUrl {
    pub(super) fn tls(&self) -> Result<MakeRustlsConnect, String> {
        let provider = Arc::new(crypto::ring::default_provider());
        let any = Arc::new(AnyCertificate(provider.signature_verification_algorithms));
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.map_err(|error| error.to_string())?;
        let config = match self.roots.as_deref() {
            None => config.dangerous().with_custom_certificate_verifier(any),
            Some(file) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(match file {
                    "system" => rustls_native_certs::load_native_certs().certs,
                    file => CertificateDer::pem_file_iter(file)
                        .and_then(Iterator::collect)
                        .map_err(|error| format!("sslrootcert={file}: {error}"))?,
                });
                config.with_root_certificates(roots)
            }
        };
        Ok(MakeRustlsConnect::new(config.with_no_client_auth()))
    }
}

/// `sslmode=prefer` and `require` encrypt, and ask nobody who the server is.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

type SignatureCheck = Result<HandshakeSignatureValid, rustls::Error>;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        text: &[u8],
        by: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureCheck {
        crypto::verify_tls12_signature(text, by, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        text: &[u8],
        by: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureCheck {
        crypto::verify_tls13_signature(text, by, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_read_as_libpq_does_and_shown_without_its_password() {
        let url: PostgresUrl = " postgresql://ann:s%40cret@one:6543,two/states?sslmode=verify-full\n".parse().unwrap();
        assert_eq!(format!("{url:?}"), "postgres://one:6543/states");
        assert_eq!((url.config.get_password(), url.config.get_hosts().len()), (Some(&b"s@cret"[..]), 2));
        assert_eq!((url.roots.as_deref(), url.config.get_ssl_mode()), (Some("system"), SslMode::Require));
        for wrong in ["mysql://db", "postgres://", "postgres://db:port/x", "postgres://db?sslmode=maybe"] {
            assert!(wrong.parse::<PostgresUrl>().is_err(), "{wrong}");
        }
    }
}
