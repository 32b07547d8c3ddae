//! Verifies a signature with the key of a certificate of any X.509 version.

use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_parser::{
    asn1_rs::Any,
    prelude::{FromDer, X509Certificate},
};

pub(super) type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

/// Returns whether `signer` signed `message` with one of the algorithms that are meant for its type of key.
pub(super) fn is_valid(
    signer: &X509Certificate<'_>,
    message: &[u8],
    signature: &[u8],
    algorithms: Algorithms<'_>,
) -> bool {
    let key = signer.public_key();
    // SubjectPublicKeyInfo is a sequence that starts with the type of the key.
    let Ok((_, key_type)) = Any::from_der(key.raw).and_then(|(_, info)| Any::from_der(info.data)) else { return false };
    algorithms
        .iter()
        .filter(|algorithm| algorithm.public_key_alg_id().as_ref() == key_type.data)
        .any(|algorithm| algorithm.verify_signature(&key.subject_public_key.data, message, signature).is_ok())
}
