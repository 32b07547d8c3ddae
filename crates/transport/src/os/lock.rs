//! Keeps other programs out of a folder with a locked file.

use std::{
    fs::{File, OpenOptions, TryLockError},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

/// An exclusive lock on a file. Dropping it releases the lock.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Locks the file, and creates it if it is missing.
    ///
    /// # Errors
    ///
    /// Returns `WouldBlock` if the file is locked already.
    pub fn acquire(path: &Path) -> Result<Self, TryLockError> {
        let opened = OpenOptions::new().create(true).truncate(false).read(true).write(true).mode(0o600).open(path);
        let file = opened.map_err(TryLockError::Error)?;
        file.try_lock()?;
        Ok(Self(file))
    }

    /// Returns the locked file.
    pub const fn file(&self) -> &File {
        &self.0
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing is not enough, because a forked process shares the lock until it executes a program or exits.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forked_copy_of_the_file_does_not_keep_the_lock() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("lock");
        let lock = FileLock::acquire(&path).unwrap();
        let _inherited = lock.file().try_clone().unwrap();
        assert!(matches!(FileLock::acquire(&path), Err(TryLockError::WouldBlock)));
        drop(lock);
        FileLock::acquire(&path).unwrap();
    }
}
