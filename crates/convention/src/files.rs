//! Reads the files in which operators keep tokens and secrets.

use odeon_transport::seed::ClusterSecret;
use std::{
    io,
    path::{Path, PathBuf},
};

/// Why a secret file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the secret file {}: {why}", file.display())]
pub struct SecretFileError {
    file: PathBuf,
    why: io::Error,
}

/// Reads the cluster's secret.
pub fn secret_in(file: &Path) -> Result<ClusterSecret, SecretFileError> {
    let secret = text_of(file).and_then(|text| text.parse().map_err(io::Error::other));
    secret.map_err(|why| SecretFileError { file: file.to_owned(), why })
}

/// Reads a file, without the byte order mark that some editors add.
pub fn text_of(file: &Path) -> io::Result<String> {
    std::fs::read_to_string(file).map(|text| text.trim_start_matches('\u{feff}').to_owned())
}

/// Reads a file. Returns an empty string if it does not exist or is not a regular file.
pub(crate) fn kept_in(file: &Path) -> io::Result<String> {
    match std::fs::metadata(file) {
        Ok(about) if about.is_file() => text_of(file),
        Ok(_) => Ok(String::new()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error),
    }
}
