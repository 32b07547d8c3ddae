//! Opens the state folders of releases before 0.2.0.

use super::{
    folder::sync_folder,
    lock::{LockError, lock},
};
use odeon_transport::os::FileLock;
use std::{fs, path::Path};

const LOCK_FILE: &str = ".lock";
const EXPLANATION: &str =
    "This directory keeps releases of Odeon before 0.2.0 from opening the state folder, which they would misread.\n";

/// Returns the fields of a state file in format 1, which has another magic and no checksum.
pub(super) fn fields_of_format_1(file: &[u8]) -> Option<&[u8]> {
    file.strip_prefix(b"odeon state 1\n")
}

/// Replaces the file `.lock` with a directory, unless that was done before.
///
/// Those releases lock this file, and refuse the folder if they cannot open it for writing. The caller keeps the returned lock, because one
/// of them may have opened the file just before it was replaced.
pub(super) fn replace_lock_file(folder: &Path) -> Result<Option<FileLock>, LockError> {
    let path = folder.join(LOCK_FILE);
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
    use super::{super::lock::FolderLock, *};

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
}
