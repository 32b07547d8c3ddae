//! The tokens and the certificate of the HTTP interface. Their files are read again when they change.

use crate::config::AgentConfig;
use odeon_convention::text_of;
use odeon_transport::tls::provider;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use std::{
    fs::OpenOptions,
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        self, ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    },
};
use tracing::{error, info};

/// Why the file of a token, a certificate or a key is unusable.
#[derive(Debug, thiserror::Error)]
#[error("{flag} {}: {why}", .file.display())]
pub struct CredentialError {
    flag: &'static str,
    file: PathBuf,
    why: io::Error,
}

/// A file, and the option that names it.
struct Source {
    flag: &'static str,
    file: PathBuf,
}

impl Source {
    fn error(&self, why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> CredentialError {
        CredentialError { flag: self.flag, file: self.file.clone(), why: io::Error::other(why) }
    }

    fn read(&self) -> Result<String, CredentialError> {
        text_of(&self.file).map_err(|why| match why.kind() {
            io::ErrorKind::InvalidData => self.error(
                "it is not UTF-8 text. Convert a DER file to PEM with `openssl x509 -inform der` or `openssl pkey -inform der`",
            ),
            _ => self.error(why),
        })
    }
}

/// The last valid value of `N` files.
pub(super) struct Reloaded<T, const N: usize> {
    sources: [Source; N],
    load: fn(&[Source; N]) -> Result<T, CredentialError>,
    /// The contents at the last check.
    seen: Mutex<[Option<String>; N]>,
    value: RwLock<T>,
}

impl<T, const N: usize> Reloaded<T, N> {
    fn open(
        sources: [Source; N],
        load: fn(&[Source; N]) -> Result<T, CredentialError>,
    ) -> Result<Self, CredentialError> {
        let seen = Mutex::new(sources.each_ref().map(|source| source.read().ok()));
        Ok(Self { value: RwLock::new(load(&sources)?), sources, load, seen })
    }

    pub(super) fn get(&self) -> RwLockReadGuard<'_, T> {
        self.value.read()
    }

    /// Returns whether a file has changed.
    fn reload(&self) -> bool {
        let contents = self.sources.each_ref().map(|source| source.read().ok());
        if std::mem::replace(&mut *self.seen.lock(), contents.clone()) == contents {
            return false;
        }
        match (self.load)(&self.sources) {
            Ok(value) => {
                *self.value.write() = value;
                info!("reloaded {}", self.sources[0].flag);
            }
            Err(why) => error!("{why}. The previous contents stay in use"),
        }
        true
    }
}

/// See the module documentation.
#[derive(Default)]
pub(super) struct Credentials {
    pub(super) token: Option<Reloaded<String, 1>>,
    pub(super) read_token: Option<Reloaded<String, 1>>,
    pub(super) tls: Option<Reloaded<TlsAcceptor, 2>>,
}

impl Credentials {
    pub(super) fn open(config: &AgentConfig) -> Result<Self, CredentialError> {
        let token = |flag, file: &Option<PathBuf>| file.as_deref().map(|file| open_token(flag, file)).transpose();
        let tls = config.http_cert.clone().zip(config.http_key.clone()).map(|(cert, key)| {
            Reloaded::open(
                [Source { flag: "--http-cert", file: cert }, Source { flag: "--http-key", file: key }],
                load_tls,
            )
        });
        let credentials = Self {
            token: token("--http-token-file", &config.http_token_file)?,
            read_token: token("--http-read-token-file", &config.http_read_token_file)?,
            tls: tls.transpose()?,
        };
        credentials.check_tokens_differ().map(|()| credentials)
    }

    fn check_tokens_differ(&self) -> Result<(), CredentialError> {
        match self.token.as_ref().zip(self.read_token.as_ref()) {
            Some((full, read)) if *full.get() == *read.get() => {
                Err(read.sources[0].error("it has the same token as --http-token-file. Replace one of them"))
            }
            _ => Ok(()),
        }
    }

    pub(super) const fn has_files(&self) -> bool {
        self.token.is_some() || self.read_token.is_some() || self.tls.is_some()
    }

    /// Applies the files that have changed. It blocks on the disk.
    pub(super) fn reload(&self) {
        let changed = self.token.iter().chain(&self.read_token).filter(|token| token.reload()).count();
        if changed > 0
            && let Err(why) = self.check_tokens_differ()
        {
            error!("{why}. Until then, it only reads");
        }
        self.tls.iter().for_each(|tls| _ = tls.reload());
    }
}

/// Reads a token. If the file does not exist, creates it with a random token.
pub(super) fn open_token(flag: &'static str, file: &Path) -> Result<Reloaded<String, 1>, CredentialError> {
    let source = Source { flag, file: file.to_owned() };
    if !file.exists() {
        let token: String = (0..4).map(|_| format!("{:016x}", rand::random::<u64>())).collect();
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(file);
        created.and_then(|mut file| writeln!(file, "{token}")).map_err(|why| source.error(why))?;
    }
    Reloaded::open([source], |[source]| match source.read()?.trim() {
        "" => Err(source.error("the file is empty. Remove it, or write a token to it")),
        token => Ok(token.to_owned()),
    })
}

fn load_tls([cert, key]: &[Source; 2]) -> Result<TlsAcceptor, CredentialError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(cert.read()?.as_bytes()).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty());
    let chain = chain.ok_or_else(|| cert.error("it has no complete certificate in PEM format"))?;
    let private = PrivateKeyDer::from_pem_slice(key.read()?.as_bytes());
    let private = private.map_err(|_| key.error("it has no unencrypted private key in PEM format"))?;
    if provider().key_provider.load_private_key(private.clone_key()).is_err() {
        return Err(
            key.error("its key has an unsupported type. Use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519")
        );
    }
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    match builder.and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, private)) {
        Ok(config) => Ok(Arc::new(config).into()),
        Err(rustls::Error::InconsistentKeys(_)) => {
            Err(key.error("it is not the key of the first certificate in --http-cert"))
        }
        Err(why) => Err(cert.error(why)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn the_two_tokens_must_differ() {
        let folder = tempfile::tempdir().unwrap();
        let mut config = AgentConfig::new("h1", folder.path());
        config.http_token_file = Some(folder.path().join("token"));
        config.http_read_token_file = config.http_token_file.clone();
        assert!(Credentials::open(&config).is_err_and(|error| error.to_string().contains("the same token")));
    }

    #[test]
    fn an_unusable_key_is_named_with_the_cause() {
        let folder = tempfile::tempdir().unwrap();
        let pem = |label: &str| format!("-----BEGIN {label}-----\nMAA=\n-----END {label}-----\n").into_bytes();
        let mut config = AgentConfig::new("h1", folder.path());
        let [cert, key] = ["cert", "key"].map(|name| folder.path().join(name));
        fs::write(&cert, pem("CERTIFICATE")).unwrap();
        config.http_cert = Some(cert);
        config.http_key = Some(key.clone());
        for (contents, cause) in [(pem("EC PRIVATE KEY"), "unsupported type"), (vec![0x30, 0x82, 0x04], "DER")] {
            fs::write(&key, contents).unwrap();
            let error = Credentials::open(&config).err().unwrap().to_string();
            assert!(error.starts_with("--http-key") && error.contains(cause), "{error}");
        }
    }

    #[test]
    fn a_token_is_created_once_and_replaced_only_by_a_valid_one() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("token");
        let [token, again] = [(); 2].map(|()| open_token("--token", &file).unwrap());
        assert!(token.get().len() == 64 && *token.get() == *again.get());
        for contents in [Some("\u{feff}new\r\n"), Some("\n"), None] {
            contents.map_or_else(|| fs::remove_file(&file), |text| fs::write(&file, text)).unwrap();
            token.reload();
            assert_eq!(*token.get(), "new");
        }
    }
}
