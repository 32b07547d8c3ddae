//! Locks a state folder, and marks its format.
//!
//! The file `format` has the folder's format as a number, and is locked while a program uses the folder.

use super::migrate;
use odeon_transport::os::FileLock;
use std::{
    fs::TryLockError,
    io::{self, Read},
    os::unix::fs::FileExt,
    path::Path,
};

pub(super) const FORMAT_FILE: &str = "format";
const FORMAT: u32 = 2;

/// Why a folder cannot be locked.
#[derive(Debug, thiserror::Error)]
pub(super) enum LockError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(
        "the folder is in use by another program. Stop that program, or give each program its own folder, for example \
         with ODEON_DATA"
    )]
    InUse,
    #[error("the folder has format {0}, but this program reads format {FORMAT}. Use a newer release of Odeon")]
    LaterFormat(u32),
    #[error(
        "the file `{FORMAT_FILE}` is damaged. Remove only the file `{FORMAT_FILE}` and keep all others, unless a newer release of Odeon has used the folder"
    )]
    Damaged,
}

/// Keeps other programs out of a folder until it is dropped.
pub(super) struct FolderLock {
    _format: FileLock,
    /// See [`migrate::replace_lock_file`].
    _old_lock: Option<FileLock>,
}

impl FolderLock {
    pub(super) fn acquire(folder: &Path) -> Result<Self, LockError> {
        let format = lock(&folder.join(FORMAT_FILE))?;
        let mut text = Vec::new();
        format.file().read_to_end(&mut text)?;
        match String::from_utf8_lossy(&text).trim().parse() {
            Ok(later) if later > FORMAT => return Err(LockError::LaterFormat(later)),
            Err(_) if !text.is_empty() => return Err(LockError::Damaged),
            _ => {}
        }
        let old_lock = migrate::replace_lock_file(folder)?;
        if text.is_empty() {
            format.file().write_all_at(format!("{FORMAT}\n").as_bytes(), 0)?;
            format.file().sync_data()?;
        }
        Ok(Self { _format: format, _old_lock: old_lock })
    }
}

pub(super) fn lock(path: &Path) -> Result<FileLock, LockError> {
    FileLock::acquire(path).map_err(|error| match error {
        TryLockError::WouldBlock => LockError::InUse,
        TryLockError::Error(error) => LockError::Io(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_later_or_unreadable_format_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("format"), "3\n").unwrap();
        assert!(matches!(FolderLock::acquire(folder.path()), Err(LockError::LaterFormat(3))));
        fs::write(folder.path().join("format"), "?").unwrap();
        assert!(matches!(FolderLock::acquire(folder.path()), Err(LockError::Damaged)));
        assert!(!folder.path().join(".lock").exists());
        fs::remove_file(folder.path().join("format")).unwrap();
        FolderLock::acquire(folder.path()).unwrap();
    }
}
