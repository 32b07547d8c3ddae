//! A write-ahead log: two files, of which one takes frames while a checkpoint empties the other.
//!
//! ```text
//! file = frame | frame | … | unused blocks | seal | end mark | end mark
//! ```
//!
//! Each part takes whole blocks, so no write touches a block with a committed frame. The files are filled with zeros ahead of use and then
//! reused, so that a commit needs no metadata update of the file system. Frames bypass the page cache where that is possible.
//!
//! Each frame is synced before the next one is written, so only the last one can be torn. After the sync, an empty frame with the next
//! sequence number is written as a seal. A missing frame is therefore damage, not a torn write, if any later frame or seal exists. The
//! seal goes into the other file, so that the next sync does not have to write it.
//!
//! The end marks are synced before any frame uses the space in front of them, so a file without one was cut.

mod file;
mod frame;
mod stored;
#[cfg(test)]
mod tests;

pub use stored::{LogLoss, StoredLog};

use crate::medium::Medium;
use file::LogFile;
use frame::Layout;
use std::{collections::BTreeSet, io};

/// Kept free for deletions, so that an operator can make room on a full disk.
const RESERVE_BYTES: u64 = 256 << 10;

/// Which space a frame may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// It has to leave the reserve free.
    Ordinary,
    /// It may use all space.
    Reserve,
}

/// Identifies a log among the files of its folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogName {
    /// What the names of its files begin with.
    pub prefix: &'static str,
    /// A number that users cannot guess.
    pub id: u64,
}

impl LogName {
    /// Returns the names of all logs in the folder that have this prefix.
    #[must_use]
    pub fn all(beside: &Medium, prefix: &'static str) -> Vec<Self> {
        let ids = BTreeSet::from_iter(beside.siblings().iter().filter_map(|name| frame::id_in(name, prefix)));
        ids.into_iter().map(|id| Self { prefix, id }).collect()
    }

    /// Removes the files that exist.
    pub fn discard(self, beside: &Medium) {
        let files = Layout::Blocks.names(self).map(|name| beside.sibling(&name));
        files.iter().filter(|file| file.size().is_some()).for_each(|file| _ = file.remove());
    }
}

/// See the module documentation.
#[derive(Debug)]
pub struct WriteAheadLog {
    files: [LogFile; 2],
    active: usize,
    /// Where the next frame goes in the active file.
    offset: u64,
    /// The sequence number of the last frame.
    sequence: u64,
    id: u64,
    failure: Option<Failure>,
}

/// Why the last ordinary frame was not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    /// The file could not grow by a frame of this size.
    NoSpace(u64),
    /// A frame of this size may be in the file, and has to be overwritten.
    Write(u64),
}

impl WriteAheadLog {
    /// Creates empty files. Earlier ones must have been removed.
    pub fn create(beside: &Medium, name: LogName, sequence: u64) -> io::Result<Self> {
        let id = name.id;
        let create = |name: &str| LogFile::create(beside.sibling(name), id);
        let [first, second] = Layout::Blocks.names(name);
        Ok(Self { files: [create(&first)?, create(&second)?], active: 0, offset: 0, sequence, id, failure: None })
    }

    /// Returns the bytes in the active file.
    #[must_use]
    pub const fn active_bytes(&self) -> u64 {
        self.offset
    }

    /// Returns the number of the last frame.
    #[must_use]
    pub const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns whether the last frame has failed because the file could not grow.
    #[must_use]
    pub const fn is_out_of_space(&self) -> bool {
        matches!(self.failure, Some(Failure::NoSpace(_)))
    }

    /// Writes and syncs a frame.
    pub fn append(&mut self, payload: &[u8], space: Space) -> io::Result<()> {
        let log = &mut self.files[self.active];
        let encoded = frame::encode(self.id, self.sequence + 1, payload);
        let size = encoded.len() as u64;
        let end = self.offset + size;
        let reserve = if space == Space::Reserve { 0 } else { RESERVE_BYTES };
        if let Err(error) = log.allocate(end + reserve) {
            self.failure = self.failure.filter(|old| matches!(old, Failure::Write(_))).or(Some(Failure::NoSpace(size)));
            return Err(error);
        }
        self.failure = Some(Failure::Write(size));
        log.commit(self.offset, &encoded)?;
        self.offset = end;
        self.sequence += 1;
        self.failure = None;
        // The frame is committed without its seal, which only helps to detect damage.
        drop(self.files[1 - self.active].seal(self.sequence));
        Ok(())
    }

    /// Grows the active file so that the frame that failed last would fit.
    pub fn allocate_for_retry(&mut self) -> io::Result<()> {
        let (Some(Failure::NoSpace(size)) | Some(Failure::Write(size))) = self.failure else { return Ok(()) };
        self.files[self.active].allocate(self.offset + size + RESERVE_BYTES)
    }

    /// Switches to the other file, whose frames a checkpoint must have covered. Returns the last sequence number in the previous file.
    ///
    /// It refuses while a failed frame waits to be overwritten, because the log would then have two frames with one number.
    pub fn rotate(&mut self) -> Option<u64> {
        if matches!(self.failure, Some(Failure::Write(_))) {
            return None;
        }
        self.active = 1 - self.active;
        self.offset = 0;
        Some(self.sequence)
    }

    /// Returns the space of both files to the file system. A checkpoint must have covered all frames.
    pub fn shrink(&mut self) -> io::Result<()> {
        self.files.iter_mut().try_for_each(LogFile::shrink)
    }

    /// Returns whether a file was removed from outside.
    #[must_use]
    pub fn lacks_a_file(&self) -> bool {
        self.files.iter().any(|log| log.medium.size().is_none())
    }

    /// Removes the files that still exist.
    pub fn discard(&self) {
        self.files.iter().for_each(|log| _ = log.medium.remove());
    }

    /// Removes the files. A checkpoint must have covered all frames.
    pub fn remove(self) -> io::Result<()> {
        self.files.iter().try_for_each(|log| log.medium.remove())
    }
}
