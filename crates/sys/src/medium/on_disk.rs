//! A file of this machine, as redb and the write-ahead log use it.

use crate::reserve::Allowance;
use redb::{BackendError, StorageBackend, backends::FileBackend};
use std::{io, ops::Bound};

/// A file for which a failed sync is fatal, even if the error is only that the disk is full. The kernel may have discarded the unwritten
/// data, so a second sync could succeed without persisting it (<https://wiki.postgresql.org/wiki/Fsync_Errors>).
#[derive(Debug)]
pub(super) struct OnDisk {
    pub(super) file: FileBackend,
    pub(super) allowance: Option<Allowance>,
}

impl StorageBackend for OnDisk {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len)?;
        drop(self.allowance.as_ref().map(Allowance::refill));
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data().map_err(|error| final_failure(error.into()))
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let Some(allowance) = &self.allowance else { return self.file.write(offset, data) };
        Ok(allowance.cover(data.len() as u64, || Ok(self.file.write(offset, data)?))?)
    }

    fn close(&self) -> Result<(), BackendError> {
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
pub(super) fn final_failure(error: io::Error) -> BackendError {
    io::Error::other(format!("failed to sync the file: {error}")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_that_fails_on_a_full_disk_is_not_retried() {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        assert_eq!(io::Error::from(final_failure(full())).kind(), io::ErrorKind::Other);
        assert!(final_failure(full()).to_string().contains("no storage space"));
    }
}
