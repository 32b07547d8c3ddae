//! Reads certificates, private keys and revocation lists.

use rustls::{
    crypto::CryptoProvider,
    pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};
use std::{fmt::Display, fs, os::unix::fs::MetadataExt, path::Path};
use x509_parser::prelude::{FromDer, X509Certificate};

fn problem(parameter: &str, file: &Path, why: impl Display) -> String {
    format!("cannot use {parameter}={}: {why}", file.display())
}

/// Reads at least one PEM section of the type `T`.
fn sections<T: PemObject>(parameter: &str, file: &Path) -> Result<Vec<T>, String> {
    match T::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<T>, _>>) {
        Ok(found) if found.is_empty() => Err(problem(parameter, file, "the file has no PEM section of the right type")),
        read => read.map_err(|error| problem(parameter, file, error)),
    }
}

pub(super) fn certificates(parameter: &str, file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    sections(parameter, file)
}

/// Reads the lists in `sslcrl` if that file exists, and those that `openssl rehash` has linked in `sslcrldir`.
pub(super) fn revocations(
    file: Option<&Path>,
    directory: Option<&Path>,
) -> Result<Vec<CertificateRevocationListDer<'static>>, String> {
    let mut lists = file.filter(|file| file.exists()).map_or(Ok(Vec::new()), |file| sections("sslcrl", file))?;
    let Some(directory) = directory else { return Ok(lists) };
    for entry in fs::read_dir(directory).map_err(|error| problem("sslcrldir", directory, error))? {
        let file = entry.map_err(|error| problem("sslcrldir", directory, error))?.path();
        let suffix = file.extension().and_then(|extension| extension.to_str()?.strip_prefix('r'));
        if suffix.is_some_and(|number| number.parse::<u32>().is_ok()) {
            lists.extend(sections("sslcrldir", &file)?);
        }
    }
    if lists.is_empty() {
        return Err(problem("sslcrldir", directory, "it has no revocation lists from `openssl rehash`"));
    }
    Ok(lists)
}

/// Reads the client certificate and its key. rustls' own loader would refuse an X.509 version 1 certificate.
pub(super) fn identity(certificate: &Path, key: &Path, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
    let chain = certificates("sslcert", certificate)?;
    let signer = private_key(key)
        .and_then(|der| provider.key_provider.load_private_key(der).map_err(|error| error.to_string()))
        .map_err(|why| problem("sslkey", key, why))?;
    let own = chain.first().and_then(|der| X509Certificate::from_der(der).ok());
    let (_, own) = own.ok_or_else(|| problem("sslcert", certificate, "the certificate cannot be parsed"))?;
    if signer.public_key().is_some_and(|public| public.as_ref() != own.public_key().raw) {
        return Err(problem("sslkey", key, "the key does not match the client certificate"));
    }
    Ok(CertifiedKey::new(chain.clone(), signer))
}

fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let metadata = fs::metadata(file).map_err(|error| error.to_string())?;
    let forbidden = if metadata.uid() == 0 { 0o037 } else { 0o077 };
    if metadata.mode() & forbidden != 0 {
        return Err("other users can access the file. It needs mode 0600, or 0640 if root owns it".to_owned());
    }
    let bytes = fs::read(file).map_err(|error| error.to_string())?;
    if String::from_utf8_lossy(&bytes).contains("ENCRYPTED") {
        return Err("encrypted keys are not supported. Decrypt it with `openssl pkey`".to_owned());
    }
    PrivateKeyDer::from_pem_slice(&bytes)
        .or_else(|_| PrivateKeyDer::try_from(bytes))
        .map_err(|_| "the file has no private key in PEM or DER format".to_owned())
}
