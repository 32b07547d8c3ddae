//! Reads a backup of format 1, which has only the name directory.
//!
//! ```text
//! "odeon-backup 1\n" | length (8 bytes, little endian) | BLAKE3 of the directory (32 bytes) | the directory in postcard
//! ```

use odeon_protocol::limits::BACKUP_BYTES_MAX;

pub(crate) const HEAD: &[u8; 15] = b"odeon-backup 1\n";
/// Reading this many bytes after the head is enough to find any damage.
pub(crate) const READ_BYTES_MAX: u64 = 8 + 32 + BACKUP_BYTES_MAX + 1;

/// What is wrong with a file, which the messages call "it".
#[derive(Debug, thiserror::Error)]
pub(crate) enum Damage {
    #[error("it is truncated after {0} bytes")]
    Truncated(usize),
    #[error("a section has an invalid length")]
    Length,
    #[error("its checksum does not match")]
    Checksum,
    #[error("it has extra bytes after the end of the backup")]
    ExtraBytes,
}

/// Returns the serialized directory, given the bytes that follow the head.
pub(crate) fn directory(bytes: &[u8]) -> Result<&[u8], Damage> {
    let truncated = || Damage::Truncated(HEAD.len() + bytes.len());
    let (length, rest) = bytes.split_first_chunk().ok_or_else(truncated)?;
    let length = u64::from_le_bytes(*length);
    if length > BACKUP_BYTES_MAX {
        return Err(Damage::Length);
    }
    let (checksum, rest) = rest.split_first_chunk::<32>().ok_or_else(truncated)?;
    let (directory, extra) = rest.split_at_checked(length as usize).ok_or_else(truncated)?;
    if checksum != blake3::hash(directory).as_bytes() {
        return Err(Damage::Checksum);
    }
    if extra.is_empty() { Ok(directory) } else { Err(Damage::ExtraBytes) }
}

/// Returns a whole file with this serialized directory.
#[cfg(any(test, feature = "simulation"))]
pub(crate) fn file_with(directory: &[u8]) -> Vec<u8> {
    let length = (directory.len() as u64).to_le_bytes();
    [&HEAD[..], &length, blake3::hash(directory).as_bytes(), directory].concat()
}
