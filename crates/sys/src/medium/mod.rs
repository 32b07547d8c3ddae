//! Abstracts over files on a real disk and files in a simulation's memory.

mod simulated;

pub use simulated::SimulatedDisk;

use crate::reserve::Allowance;
use redb::{BackendError, Builder, Database, DatabaseError, StorageBackend, backends::FileBackend};
use std::{
    fs::{self, File, OpenOptions},
    io,
    ops::Bound,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// A file on a real or a simulated disk.
#[derive(Clone, Debug)]
pub enum Medium {
    /// A file of this machine.
    File(PathBuf),
    /// A file in a simulation's memory.
    Simulated(SimulatedDisk),
}

impl Medium {
    /// Returns the path to show in error messages.
    pub fn path(&self) -> &Path {
        match self {
            Self::File(path) => path,
            Self::Simulated(_) => Path::new("a simulated disk"),
        }
    }

    /// Opens the database and checks all of it, even after a clean shutdown. Corruption on the disk would otherwise go unnoticed.
    pub fn open(&self, cache_bytes: usize) -> Result<Database, DatabaseError> {
        self.open_database(cache_bytes, None)
    }

    /// Opens the name directory's database like [`Self::open`]. On a full disk, it grows into reserved space.
    pub fn open_with_allowance(&self, cache_bytes: usize) -> Result<Database, DatabaseError> {
        self.open_database(cache_bytes, Some(Allowance::beside(self.path())))
    }

    fn open_database(&self, cache_bytes: usize, allowance: Option<Allowance>) -> Result<Database, DatabaseError> {
        let mut builder = Builder::new();
        builder.set_check_integrity_on_open(true).set_cache_size(cache_bytes);
        match self {
            Self::File(path) => {
                builder.create_with_backend(OnDisk { file: FileBackend::new(private(path)?)?, allowance })
            }
            Self::Simulated(disk) => builder.create_with_backend(disk.clone()),
        }
    }

    /// Opens or creates the file for reads and writes at any offset.
    pub fn open_raw(&self) -> io::Result<Box<dyn StorageBackend>> {
        match self {
            Self::File(path) => {
                let file = FileBackend::new(private(path)?).map_err(io::Error::other)?;
                sync_folder(path)?;
                Ok(Box::new(OnDisk { file, allowance: None }))
            }
            Self::Simulated(disk) => Ok(Box::new(disk.clone())),
        }
    }

    /// Returns another file in the same folder.
    pub fn sibling(&self, name: &str) -> Self {
        match self {
            Self::File(path) => Self::File(path.with_file_name(name)),
            Self::Simulated(disk) => Self::Simulated(disk.sibling(name)),
        }
    }

    /// Returns the names of the files in the same folder.
    pub fn siblings(&self) -> Vec<String> {
        match self {
            Self::File(path) => {
                let entries = fs::read_dir(folder_of(path)).into_iter().flatten().flatten();
                entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
            }
            Self::Simulated(disk) => disk.names(),
        }
    }

    /// Returns the length of the file, or `None` if it does not exist.
    pub fn size(&self) -> Option<u64> {
        match self {
            Self::File(path) => fs::metadata(path).ok().map(|file| file.len()),
            Self::Simulated(disk) => disk.size(),
        }
    }

    /// Returns the free space of the file system, if it is known.
    pub fn free_bytes(&self) -> Option<u64> {
        let Self::File(path) = self else { return None };
        rustix::fs::statvfs(folder_of(path)).ok().map(|system| system.f_bavail * system.f_frsize)
    }

    /// Gives the file another name in the same folder, durably.
    pub fn rename(&self, name: &str) -> io::Result<()> {
        match self {
            Self::File(path) => fs::rename(path, path.with_file_name(name)).and_then(|()| sync_folder(path)),
            Self::Simulated(disk) => disk.rename(Some(name)),
        }
    }

    /// Puts the file in the place of another one in the same folder, durably.
    pub fn replace(&self, other: &Self) -> io::Result<()> {
        match other {
            Self::File(path) => self.rename(&path.file_name().unwrap_or_default().to_string_lossy()),
            Self::Simulated(disk) => self.rename(disk.name()),
        }
    }

    /// Removes the file.
    pub fn remove(&self) -> io::Result<()> {
        match self {
            Self::File(path) => fs::remove_file(path),
            Self::Simulated(disk) => disk.rename(None),
        }
    }
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(folder_of(path))?.sync_all()
}

/// Opens a file, or creates it so that only its owner can read it. One such file contains the key of the certificate authority.
fn private(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(false).read(true).write(true).mode(0o600).open(path)
}

/// A file for which a failed sync is fatal, even if the error is only that the disk is full. The kernel may have discarded the unwritten
/// data, so a second sync could succeed without persisting it (<https://wiki.postgresql.org/wiki/Fsync_Errors>).
#[derive(Debug)]
struct OnDisk {
    file: FileBackend,
    allowance: Option<Allowance>,
}

impl StorageBackend for OnDisk {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)?;
        drop(self.allowance.as_ref().map(Allowance::refill));
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data().map_err(final_failure)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let write = || self.file.write(offset, data);
        self.allowance.as_ref().map_or_else(write, |allowance| allowance.cover(data.len() as u64, write))
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}

/// Converts the error to a kind that the writer does not retry.
fn final_failure(error: io::Error) -> io::Error {
    io::Error::other(format!("failed to sync the file: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_that_fails_on_a_full_disk_is_not_retried() {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        assert_eq!(final_failure(full()).kind(), io::ErrorKind::Other);
        assert!(final_failure(full()).to_string().contains("no storage space"));
    }
}
