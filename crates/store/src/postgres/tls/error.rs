//! The errors of certificates and their files.

use super::chain::INTERMEDIATES_MAX;
use rustls::pki_types::pem;
use std::{io, path::PathBuf};
use x509_parser::{error::X509Error, nom, time::ASN1Time};

/// Why this host's settings do not allow a TLS connection.
#[derive(Debug, thiserror::Error)]
pub(in crate::postgres) enum TlsSetupError {
    #[error("cannot use {parameter}={}: {problem}", file.display())]
    File { parameter: &'static str, file: PathBuf, problem: FileProblem },
    #[error("sslcert is set without sslkey")]
    NoKey,
    #[error("the root certificate file {} does not exist", .0.display())]
    NoRoots(PathBuf),
    #[error(transparent)]
    Versions(#[from] rustls::Error),
}

/// What is wrong with a file of certificates, keys or revocation lists.
#[derive(Debug, thiserror::Error)]
pub(in crate::postgres) enum FileProblem {
    #[error("the file has no PEM section of the right type")]
    NoSection,
    #[error("it has no revocation lists from `openssl rehash`")]
    NoLists,
    #[error("the certificate cannot be parsed")]
    BadCertificate,
    #[error("the key does not match the client certificate")]
    OtherKey,
    #[error("other users can access the file. It needs mode 0600, or 0640 if root owns it")]
    Exposed,
    #[error("encrypted keys are not supported. Decrypt it with `openssl pkey`")]
    Encrypted,
    #[error("the file has no private key in PEM or DER format")]
    NoKey,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Pem(#[from] pem::Error),
    #[error(transparent)]
    Key(#[from] rustls::Error),
}

/// Why the server's certificate is refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChainError {
    #[error("the server's certificate cannot be parsed: {0}")]
    Unparsable(nom::Err<X509Error>),
    #[error("the server sent more than {INTERMEDIATES_MAX} intermediate certificates")]
    TooLong,
    #[error("the server's certificate is only valid from {from} until {until}")]
    NotCurrent { from: ASN1Time, until: ASN1Time },
    #[error("the server's certificate was not issued by a trusted root")]
    Untrusted,
    #[error("{} ({})", Self::Untrusted, .0)]
    Refused(rustls::Error),
    #[error("a certificate revocation list cannot be parsed: {0}")]
    UnparsableList(nom::Err<X509Error>),
    #[error("the certificate of {subject} has been revoked")]
    Revoked { subject: String },
    #[error("there is no current certificate revocation list of {issuer}")]
    NoCurrentList { issuer: String },
}

impl From<ChainError> for rustls::Error {
    fn from(error: ChainError) -> Self {
        Self::General(error.to_string())
    }
}
