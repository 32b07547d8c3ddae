//! Keeps some space in the data directory, so that the agent can start on a full disk.
//!
//! A start has to write the identity record and to open the databases. It takes only half of the reserve, because the disk may be full
//! again at the next start. The state store also borrows from it, because shrinking its file takes some space first.

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

const FILE: &str = "reserve";
const BYTES: u64 = 4 << 20;
/// A loan leaves this much, because it may never be returned.
const KEPT_BYTES: u64 = BYTES / 4;
const RETURN_STEP_BYTES: usize = 64 << 10;

/// Returns whether a disk with this much free space counts as full.
pub const fn is_full(free_bytes: u64) -> bool {
    free_bytes < BYTES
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

/// Creates or completes the reserve if the disk has plenty of room for it.
pub fn replenish(data: &Path) -> io::Result<()> {
    let path = data.join(FILE);
    if fs::metadata(&path).is_ok_and(|file| file.len() >= BYTES) || free_bytes(data)? < 4 * BYTES {
        return Ok(());
    }
    let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
    Ok(fallocate(file, FallocateFlags::empty(), 0, BYTES)?)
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
        let mut offsets = (KEPT_BYTES..self.original_bytes).step_by(RETURN_STEP_BYTES);
        // `replenish` adds the rest when there is room.
        _ = offsets
            .try_for_each(|offset| fallocate(&self.file, FallocateFlags::empty(), offset, RETURN_STEP_BYTES as u64));
    }
}
