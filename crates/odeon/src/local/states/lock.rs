//! Locks a state folder, and marks its format.
//!
//! The file `format` has the folder's format as a number, and is locked while a program uses the folder.
//!
//! Releases before 0.2.0 have no such file. They lock the file `.lock` instead, and refuse the folder if they cannot open that file for
//! writing. A marked folder therefore has a directory of that name.

use super::folder::sync_folder;
use odeon_transport::os::FileLock;
use std::{
    fs::{self, TryLockError},
    io::{self, Read},
    os::unix::fs::FileExt,
    path::Path,
};

pub(super) const FORMAT_FILE: &str = "format";
const FORMAT: u32 = 2;
const OLD_LOCK: &str = ".lock";
const EXPLANATION: &str =
    "This directory keeps releases of Odeon before 0.2.0 from opening the state folder, which they would misread.\n";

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
    /// An earlier release may have opened this file just before it was replaced.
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
        let old_lock = shut_out_earlier_releases(folder)?;
        if text.is_empty() {
            format.file().write_all_at(format!("{FORMAT}\n").as_bytes(), 0)?;
            format.file().sync_data()?;
        }
        Ok(Self { _format: format, _old_lock: old_lock })
    }
}

fn lock(path: &Path) -> Result<FileLock, LockError> {
    FileLock::acquire(path).map_err(|error| match error {
        TryLockError::WouldBlock => LockError::InUse,
        TryLockError::Error(error) => LockError::Io(error),
    })
}

/// Replaces the old lock file with a directory, unless that was done before. Returns the locked file.
fn shut_out_earlier_releases(folder: &Path) -> Result<Option<FileLock>, LockError> {
    let path = folder.join(OLD_LOCK);
    if path.is_dir() {
        return Ok(None);
    }
    let old_lock = lock(&path)?;
    fs::remove_file(&path)?;
    fs::create_dir(&path)?;
    // Some tools do not copy an empty directory.
    fs::write(path.join("README"), EXPLANATION)?;
    sync_folder(folder)?;
    Ok(Some(old_lock))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_release_keeps_the_folder_while_it_runs_and_cannot_open_it_afterwards() {
        let folder = tempfile::tempdir().unwrap();
        let open_as_earlier_release = || lock(&folder.path().join(".lock"));
        let earlier = open_as_earlier_release().unwrap();
        assert!(matches!(FolderLock::acquire(folder.path()), Err(LockError::InUse)));
        drop(earlier);
        for _ in 0..2 {
            let _held = FolderLock::acquire(folder.path()).unwrap();
            assert!(matches!(FolderLock::acquire(folder.path()), Err(LockError::InUse)));
        }
        assert!(matches!(open_as_earlier_release(), Err(LockError::Io(_))));
        assert_eq!(fs::read_to_string(folder.path().join("format")).unwrap(), "2\n");
    }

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
