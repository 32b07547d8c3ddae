//! Notices blocks of a database that change while it is open.
//!
//! redb verifies every page when it opens a file, and trusts the pages from then on. A damaged key would then read as "not found",
//! and the next commit would give the damaged page a valid checksum.

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};
use std::{io, ops::Bound};

/// The size of redb's smallest page.
const BLOCK_BYTES: usize = 4096;

/// A file that remembers the checksum of each block that it has read or written. That takes 2 MiB of memory for each GiB.
#[derive(Debug)]
pub(super) struct Verified {
    file: Box<dyn StorageBackend>,
    checksums: Mutex<Vec<Option<u32>>>,
}

/// Returns the number of each block that the bytes touch, and its checksum if they cover all of it.
fn blocks(offset: u64, bytes: &[u8]) -> impl Iterator<Item = (usize, Option<u32>)> {
    let start = offset as usize;
    (start / BLOCK_BYTES..(start + bytes.len()).div_ceil(BLOCK_BYTES)).map(move |number| {
        let block = (number * BLOCK_BYTES).checked_sub(start).and_then(|from| bytes.get(from..from + BLOCK_BYTES));
        (number, block.map(crc32fast::hash))
    })
}

impl Verified {
    pub(super) fn new(file: Box<dyn StorageBackend>) -> Self {
        Self { file, checksums: Mutex::default() }
    }

    fn with_checksum<T>(&self, number: usize, work: impl FnOnce(&mut Option<u32>) -> T) -> T {
        let mut checksums = self.checksums.lock();
        if checksums.len() <= number {
            checksums.resize(number + 1, None);
        }
        work(&mut checksums[number])
    }
}

impl StorageBackend for Verified {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)?;
        for (number, found) in blocks(offset, out) {
            // The first read of a page is part of redb's own check.
            if found.is_some_and(|found| self.with_checksum(number, |known| *known.get_or_insert(found)) != found) {
                let text = format!("block {number} has changed on the disk");
                return Err(io::Error::new(io::ErrorKind::InvalidData, text).into());
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.checksums.lock().truncate(len as usize / BLOCK_BYTES);
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let written = self.file.write(offset, data);
        for (number, checksum) in blocks(offset, data) {
            self.with_checksum(number, |known| *known = checksum.filter(|_| written.is_ok()));
        }
        written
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

#[cfg(test)]
mod tests {
    use crate::medium::{Medium, SimulatedDisk};
    use redb::{ReadableDatabase, ReadableTable, TableDefinition};

    #[test]
    fn a_key_that_is_damaged_in_an_open_database_is_an_error() {
        const TABLE: TableDefinition<'_, &str, u64> = TableDefinition::new("balances");
        let medium = Medium::Simulated(SimulatedDisk::default());
        let database = medium.open(0).unwrap();
        let transaction = database.begin_write().unwrap();
        transaction.open_table(TABLE).unwrap().insert("account/ann", 5).unwrap();
        transaction.commit().unwrap();

        let file = medium.open_raw().unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read(0, &mut bytes).unwrap();
        let offset = bytes.windows(11).position(|key| key == b"account/ann").unwrap();
        file.write(offset as u64, b"c").unwrap();
        let read = || -> Result<bool, redb::Error> {
            Ok(database.begin_read()?.open_table(TABLE)?.get("account/ann")?.is_some())
        };
        assert!(read().unwrap_err().to_string().contains("has changed on the disk"));
    }

    #[test]
    fn a_database_opens_whenever_its_creation_was_interrupted() {
        for (writes, is_lost) in (0..60).flat_map(|writes| [(writes, false), (writes, true)]) {
            let disk = SimulatedDisk::default();
            let medium = Medium::Simulated(disk.clone());
            disk.cut_power(writes);
            drop(medium.open(0));
            disk.restore_power(|| is_lost);
            medium.open(0).unwrap_or_else(|error| panic!("after {writes} writes: {error}"));
        }
    }
}
