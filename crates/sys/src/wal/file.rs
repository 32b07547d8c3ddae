//! One of the two files of a log: its space, its end marks and its place for a seal.

use super::frame::{self, BLOCK_BYTES, HEADER_BYTES};
use crate::medium::{Medium, UncachedFile};
use redb::StorageBackend;
use std::io;

/// There are two marks, so that damage to one is not taken for a cut.
const END_BYTES: u64 = 2 * BLOCK_BYTES;
/// The space after the frames, for a seal and the end marks.
const TAIL_BYTES: u64 = BLOCK_BYTES + END_BYTES;
/// A file grows by its own size, within these limits.
pub(super) const GROWTH_BYTES_MIN: u64 = 128 << 10;
const GROWTH_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug)]
pub(super) struct LogFile {
    pub(super) medium: Medium,
    file: Box<dyn StorageBackend>,
    uncached: Option<UncachedFile>,
    /// The length up to which the file has been written and synced.
    allocated: u64,
    id: u64,
}

impl LogFile {
    pub(super) fn create(medium: Medium, id: u64) -> io::Result<Self> {
        let file = medium.open_raw()?;
        let mut created = Self { file, uncached: medium.open_uncached(), medium, allocated: 0, id };
        created.grow(GROWTH_BYTES_MIN)?;
        Ok(created)
    }

    /// Makes room for frames up to this offset.
    pub(super) fn allocate(&mut self, frames_end: u64) -> io::Result<()> {
        let end = frames_end + TAIL_BYTES;
        if self.allocated >= end {
            return Ok(());
        }
        let needed = end.next_multiple_of(GROWTH_BYTES_MIN);
        let wanted = needed.max(self.allocated + self.allocated.clamp(GROWTH_BYTES_MIN, GROWTH_BYTES_MAX));
        // On a nearly full disk a smaller step may still fit.
        self.grow(wanted).or_else(|error| if needed < wanted { self.grow(needed) } else { Err(error) })
    }

    fn grow(&mut self, length: u64) -> io::Result<()> {
        self.file.set_len(length)?;
        let zeros = vec![0; (length - END_BYTES - self.allocated) as usize];
        if !self.write_uncached(self.allocated, &zeros)? {
            // Linux may cache a larger write as a single unit. Every later commit to that unit then takes time in proportion to its
            // size, and is counted as a write of all of it, also against a container's limits.
            for (offset, block) in
                (self.allocated..).step_by(BLOCK_BYTES as usize).zip(zeros.chunks(BLOCK_BYTES as usize))
            {
                self.file.write(offset, block)?;
            }
        }
        self.end_at(length)
    }

    fn end_at(&mut self, length: u64) -> io::Result<()> {
        let end_mark = frame::end_mark(self.id);
        for offset in (length - END_BYTES..length).step_by(end_mark.len()) {
            self.file.write(offset, &end_mark)?;
        }
        self.file.sync_data()?;
        self.allocated = length;
        Ok(())
    }

    /// Returns `false` if the file has no direct I/O.
    fn write_uncached(&mut self, offset: u64, blocks: &[u8]) -> io::Result<bool> {
        let Some(uncached) = &self.uncached else { return Ok(false) };
        match uncached.write(offset, blocks) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.uncached = None,
            written => written?,
        }
        Ok(self.uncached.is_some())
    }

    /// Writes and syncs a frame.
    pub(super) fn commit(&mut self, offset: u64, frame: &[u8]) -> io::Result<()> {
        if !self.write_uncached(offset, frame)? {
            self.file.write(offset, frame)?;
        }
        Ok(self.file.sync_data()?)
    }

    /// Records that the other file has the frame with this number. It waits for no disk.
    pub(super) fn seal(&self, sequence: u64) -> io::Result<()> {
        let seal = frame::encode(self.id, sequence + 1, &[]);
        Ok(self.file.write(self.allocated - TAIL_BYTES, &seal[..HEADER_BYTES])?)
    }

    /// Gives the file its initial size.
    pub(super) fn shrink(&mut self) -> io::Result<()> {
        self.end_at(GROWTH_BYTES_MIN)?;
        Ok(self.file.set_len(GROWTH_BYTES_MIN)?)
    }
}
