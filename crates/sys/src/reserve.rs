//! Keeps some space in the data directory, so that the agent can start on a full disk.
//!
//! A start has to write the identity record and to open the databases. It takes only half of the reserve, because the disk may be full
//! again at the next start, and a clean stop returns what it frees. The state store also borrows from it, because shrinking its file takes some space first.
//!
//! The name directory has a separate allowance, because an operator needs it to delete states.

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

const FILE: &str = "reserve";
const BYTES: u64 = 4 << 20;
/// A loan leaves this much, because it may never be returned.
const KEPT_BYTES: u64 = BYTES / 4;
const STEP_BYTES: u64 = 16 << 10;
const ALLOWANCE_FILE: &str = "reserve-directory";
const ALLOWANCE_BYTES: u64 = 2 << 20;

/// Returns whether a disk with this much free space counts as full.
pub const fn is_full(free_bytes: u64) -> bool {
    free_bytes < BYTES
}

/// Returns whether a write failed because the disk is full or a quota is used up.
pub fn lacks_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn free_bytes(data: &Path) -> io::Result<u64> {
    Ok(statvfs(data).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))?)
}

/// Gives half of the reserve to the file system if a start may lack space.
pub fn draw(data: &Path) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(data.join(FILE))?;
    let half = file.metadata()?.len() / 2;
    if free_bytes(data)? < half {
        tracing::warn!(data = %data.display(), "the disk is full, so the agent starts with reserved space. Free up space");
        file.set_len(half)?;
    }
    Ok(())
}

/// Creates or completes the reserve and the allowance if the disk has plenty of room for them.
pub fn replenish(data: &Path) -> io::Result<()> {
    for (name, bytes) in [(FILE, BYTES), (ALLOWANCE_FILE, ALLOWANCE_BYTES)] {
        let path = data.join(name);
        if !fs::metadata(&path).is_ok_and(|file| file.len() >= bytes) && free_bytes(data)? >= 4 * BYTES {
            let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
            fallocate(file, FallocateFlags::empty(), 0, bytes)?;
        }
    }
    Ok(())
}

/// Takes back the space that a stop has freed, because the next start needs it again.
pub fn reclaim(data: &Path) -> io::Result<()> {
    regrow(&OpenOptions::new().write(true).open(data.join(FILE))?, BYTES)
}

/// Grows a file to `bytes`, or as far as there is room.
fn regrow(file: &File, bytes: u64) -> io::Result<()> {
    let mut offsets = (file.metadata()?.len()..bytes).step_by(STEP_BYTES as usize);
    Ok(offsets.try_for_each(|offset| fallocate(file, FallocateFlags::empty(), offset, STEP_BYTES))?)
}

/// Space for the writes of one file. It is released one write at a time, because other writers take all space that stays free.
#[derive(Debug)]
pub(crate) struct Allowance(PathBuf);

impl Allowance {
    pub(crate) fn beside(file: &Path) -> Self {
        Self(file.with_file_name(ALLOWANCE_FILE))
    }

    /// Runs a write of `bytes` that can be repeated, and releases space for it if the disk is full.
    pub(crate) fn cover(&self, bytes: u64, mut write: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        loop {
            match write() {
                Err(error) if lacks_space(&error) && self.release(bytes).is_some() => {}
                outcome => return outcome,
            }
        }
    }

    fn release(&self, bytes: u64) -> Option<()> {
        let file = OpenOptions::new().write(true).open(&self.0).ok()?;
        file.set_len(file.metadata().ok()?.len().checked_sub(bytes.max(1).next_multiple_of(STEP_BYTES))?).ok()
    }

    /// Takes back the space that a shrinking file has freed.
    pub(crate) fn refill(&self) -> io::Result<()> {
        regrow(&OpenOptions::new().write(true).open(&self.0)?, ALLOWANCE_BYTES)
    }
}

/// A part of the reserve that the file system can use. Dropping it takes back as much as is free by then.
#[derive(Debug)]
pub struct Loan {
    file: File,
    original_bytes: u64,
}

impl Loan {
    /// Returns `None` unless the disk is full and the reserve has something to lend.
    #[must_use]
    pub fn take(data: &Path) -> Option<Self> {
        free_bytes(data).ok().filter(|free| is_full(*free))?;
        let file = OpenOptions::new().write(true).open(data.join(FILE)).ok()?;
        let original_bytes = Some(file.metadata().ok()?.len()).filter(|bytes| *bytes > KEPT_BYTES)?;
        file.set_len(KEPT_BYTES).ok()?;
        Some(Self { file, original_bytes })
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        // `replenish` adds the rest when there is room.
        drop(regrow(&self.file, self.original_bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowance_covers_writes_until_it_is_used_up() {
        let data = tempfile::tempdir().unwrap();
        replenish(data.path()).unwrap();
        let allowance = Allowance::beside(&data.path().join("file"));
        let released = || ALLOWANCE_BYTES - fs::metadata(&allowance.0).unwrap().len();
        let write = |needed| {
            allowance.cover(4096, || if released() < needed { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) })
        };
        assert!(allowance.cover(4096, || Err(io::ErrorKind::Other.into())).is_err());
        assert_eq!((write(0).is_ok(), released()), (true, 0));
        assert_eq!((write(4096).is_ok(), released()), (true, STEP_BYTES));
        assert_eq!(write(ALLOWANCE_BYTES + 1).unwrap_err().kind(), io::ErrorKind::StorageFull);
        allowance.refill().unwrap();
        assert_eq!(released(), 0);
        allowance.cover(1, || if released() == 0 { Err(io::ErrorKind::QuotaExceeded.into()) } else { Ok(()) }).unwrap();
    }
}
