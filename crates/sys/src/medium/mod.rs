//! Abstracts over files on a real disk and files in a simulation's memory.

mod on_disk;
mod simulated;
mod uncached;
mod verified;

pub use simulated::SimulatedDisk;
pub(crate) use uncached::UncachedFile;

use crate::reserve::Allowance;
use on_disk::OnDisk;
use redb::{Builder, Database, DatabaseError, StorageBackend, StorageError, backends::FileBackend};
use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
};
use verified::Verified;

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

    /// Opens or creates the database. All of it is checked now, even after a clean shutdown, and each page again whenever it is read.
    pub fn open(&self, cache_bytes: usize) -> Result<Database, DatabaseError> {
        self.open_database(cache_bytes, None)
    }

    /// Opens the name directory's database like [`Self::open`]. On a full disk, it grows into reserved space.
    pub fn open_with_allowance(&self, cache_bytes: usize) -> Result<Database, DatabaseError> {
        self.open_database(cache_bytes, Some(Allowance::beside(self.path())))
    }

    fn open_database(&self, cache_bytes: usize, allowance: Option<Allowance>) -> Result<Database, DatabaseError> {
        if self.size().is_none_or(|size| size == 0) {
            self.create_database()?;
        }
        // redb may panic on a damaged header or page.
        let panicked = |_| Err(StorageError::Corrupted("reading it panicked".to_owned()).into());
        catch_unwind(AssertUnwindSafe(|| self.open_in_place(cache_bytes, allowance))).unwrap_or_else(panicked)
    }

    /// A database gets its name only when it is complete, because redb refuses a file whose creation was interrupted.
    fn create_database(&self) -> Result<(), DatabaseError> {
        let draft = self.sibling(&format!("{}.empty", self.name()));
        if draft.size().is_some() {
            draft.remove()?;
        }
        draft.open_in_place(0, None)?.close()?;
        Ok(draft.replace(self)?)
    }

    fn open_in_place(&self, cache_bytes: usize, allowance: Option<Allowance>) -> Result<Database, DatabaseError> {
        let mut builder = Builder::new();
        builder.set_check_integrity_on_open(true).set_cache_size(cache_bytes);
        let file: Box<dyn StorageBackend> = match self {
            Self::File(path) => Box::new(OnDisk { file: FileBackend::new(private(path)?), allowance }),
            Self::Simulated(disk) => Box::new(disk.clone()),
        };
        builder.create_with_backend(Verified::new(file))
    }

    /// Returns the name of the file in its folder.
    pub fn name(&self) -> String {
        match self {
            Self::File(path) => path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            Self::Simulated(disk) => disk.name().to_owned(),
        }
    }

    /// Opens or creates the file for reads and writes at any offset.
    pub fn open_raw(&self) -> io::Result<Box<dyn StorageBackend>> {
        match self {
            Self::File(path) => {
                let file = FileBackend::new(private(path)?);
                sync_folder(path)?;
                Ok(Box::new(OnDisk { file, allowance: None }))
            }
            Self::Simulated(disk) => Ok(Box::new(disk.clone())),
        }
    }

    /// Opens an existing file for direct I/O, if it is on a disk that has it.
    pub(crate) fn open_uncached(&self) -> Option<UncachedFile> {
        let Self::File(path) = self else { return None };
        UncachedFile::open(path)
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
        self.rename(&other.name())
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
