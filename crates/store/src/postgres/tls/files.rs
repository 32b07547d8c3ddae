//! Reads certificates, private keys and revocation lists.

use super::error::{FileProblem, TlsSetupError};
use rustls::{
    crypto::CryptoProvider,
    pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};
use std::{fs, os::unix::fs::MetadataExt, path::Path};
use x509_parser::prelude::{FromDer, X509Certificate};

fn problem(parameter: &'static str, file: &Path, problem: impl Into<FileProblem>) -> TlsSetupError {
    TlsSetupError::File { parameter, file: file.to_owned(), problem: problem.into() }
}

/// Reads at least one PEM section of the type `T`.
fn sections<T: PemObject>(parameter: &'static str, file: &Path) -> Result<Vec<T>, TlsSetupError> {
    match T::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<T>, _>>) {
        Ok(found) if found.is_empty() => Err(problem(parameter, file, FileProblem::NoSection)),
        read => read.map_err(|error| problem(parameter, file, error)),
    }
}

pub(super) fn certificates(
    parameter: &'static str,
    file: &Path,
) -> Result<Vec<CertificateDer<'static>>, TlsSetupError> {
    sections(parameter, file)
}

/// Reads the lists in `sslcrl` if that file exists, and those that `openssl rehash` has linked in `sslcrldir`.
pub(super) fn revocations(
    file: Option<&Path>,
    directory: Option<&Path>,
) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsSetupError> {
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
        return Err(problem("sslcrldir", directory, FileProblem::NoLists));
    }
    Ok(lists)
}

/// Reads the client certificate and its key. rustls' own loader would refuse an X.509 version 1 certificate.
pub(super) fn identity(
    certificate: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsSetupError> {
    let chain = certificates("sslcert", certificate)?;
    let signer = private_key(key)
        .and_then(|der| provider.key_provider.load_private_key(der).map_err(FileProblem::Key))
        .map_err(|why| problem("sslkey", key, why))?;
    let own = chain.first().and_then(|der| X509Certificate::from_der(der).ok());
    let (_, own) = own.ok_or_else(|| problem("sslcert", certificate, FileProblem::BadCertificate))?;
    if signer.public_key().is_some_and(|public| public.as_ref() != own.public_key().raw) {
        return Err(problem("sslkey", key, FileProblem::OtherKey));
    }
    Ok(CertifiedKey::new(chain.clone(), signer))
}

fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, FileProblem> {
    let metadata = fs::metadata(file)?;
    let forbidden = if metadata.uid() == 0 { 0o037 } else { 0o077 };
    if metadata.mode() & forbidden != 0 {
        return Err(FileProblem::Exposed);
    }
    let bytes = fs::read(file)?;
    if String::from_utf8_lossy(&bytes).contains("ENCRYPTED") {
        return Err(FileProblem::Encrypted);
    }
    PrivateKeyDer::from_pem_slice(&bytes).or_else(|_| PrivateKeyDer::try_from(bytes)).map_err(|_| FileProblem::NoKey)
}
