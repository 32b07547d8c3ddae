//! The write-ahead log: two files, of which one takes frames while a checkpoint empties the other.
//!
//! ```text
//! frame = checksum (16 bytes) | sequence (8) | length (4) | payload | padding to a multiple of 512 bytes
//! ```
//!
//! The files are filled with zeros ahead of use and then reused, so that a commit needs no metadata update of the file system.
//!
//! Each frame is synced before the next one is written, so only the last one can be torn. After the sync, an empty frame with the next
//! sequence number follows as a seal. A missing frame is therefore damage, not a torn write, if any later frame or seal exists.

use super::{EngineError, Outcome};
use odeon_sys::medium::Medium;
use redb::StorageBackend;
use std::{collections::BTreeMap, io};

const SECTOR_BYTES: u64 = 512;
const HEADER_BYTES: usize = 16 + 8 + 4;
/// A file grows by its own size, within these limits.
const GROWTH_BYTES_MIN: u64 = 128 << 10;
const GROWTH_BYTES_MAX: u64 = 4 << 20;
/// The size of one write of zeros, which is one page. Linux may cache a larger write as a single unit. Every later commit to that unit then
/// takes time in proportion to its size, and is counted as a write of all of it, also against a container's limits.
const ZEROS_BYTES: usize = 4 << 10;
/// Kept free for deletions, so that an operator can make room on a full disk.
const RESERVE_BYTES: u64 = 64 << 10;

/// Which space a frame may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Space {
    Ordinary,
    Reserve,
}

/// See the module documentation.
pub(super) struct WriteAheadLog {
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

struct LogFile {
    medium: Medium,
    file: Box<dyn StorageBackend>,
    /// The length up to which the file has been written.
    allocated: u64,
}

fn names(id: u64) -> [String; 2] {
    ["a", "b"].map(|letter| format!("states-{id:016x}-{letter}.log"))
}

const fn padded(payload_bytes: usize) -> u64 {
    ((HEADER_BYTES + payload_bytes) as u64).next_multiple_of(SECTOR_BYTES)
}

/// The checksum includes the id, which users do not know, so that no state can contain a valid frame.
fn checksum(id: u64, rest: &[u8]) -> [u8; 16] {
    let hash = blake3::Hasher::new().update(&id.to_le_bytes()).update(rest).finalize();
    hash.as_bytes().first_chunk().copied().unwrap_or_default()
}

fn encode(id: u64, sequence: u64, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(HEADER_BYTES + payload.len());
    frame.extend([0; 16]);
    frame.extend(sequence.to_le_bytes());
    frame.extend((payload.len() as u32).to_le_bytes());
    frame.extend_from_slice(payload);
    let sum = checksum(id, &frame[16..]);
    frame[..16].copy_from_slice(&sum);
    frame
}

/// Returns the sequence number and the payload, if the bytes begin with a frame whose number is above `after`.
fn decode(id: u64, after: u64, bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (sum, rest) = bytes.split_first_chunk::<16>()?;
    let sequence = u64::from_le_bytes(*rest.first_chunk()?);
    let length = u32::from_le_bytes(*rest.get(8..)?.first_chunk()?) as usize;
    // Most sectors hold zeros or old payloads. This check spares hashing them.
    let covered = rest.get(..12 + length).filter(|_| sequence > after && sequence - after < 1 << 40)?;
    (checksum(id, covered) == *sum).then(|| (sequence, &covered[12..]))
}

impl LogFile {
    fn allocate(&mut self, end: u64) -> io::Result<()> {
        while self.allocated < end {
            let growth = self.allocated.clamp(GROWTH_BYTES_MIN, GROWTH_BYTES_MAX);
            // On a nearly full disk a smaller step may still fit.
            self.grow(growth).or_else(|_| self.grow(GROWTH_BYTES_MIN))?;
        }
        Ok(())
    }

    fn grow(&mut self, bytes: u64) -> io::Result<()> {
        self.file.set_len(self.allocated + bytes)?;
        let zeros = vec![0; ZEROS_BYTES];
        for offset in (self.allocated..self.allocated + bytes).step_by(ZEROS_BYTES) {
            self.file.write(offset, &zeros[..ZEROS_BYTES.min((self.allocated + bytes - offset) as usize)])?;
        }
        self.allocated += bytes;
        Ok(())
    }
}

impl WriteAheadLog {
    /// Creates empty files in place of those that a checkpoint has covered. Damaged ones are kept under another name.
    pub(super) fn create(beside: &Medium, id: u64, sequence: u64, is_damaged: bool) -> io::Result<Self> {
        let create = |name: &str| -> io::Result<LogFile> {
            let medium = beside.sibling(name);
            match medium.size() {
                Some(_) if is_damaged => medium.rename(&format!("damaged-{name}"))?,
                Some(_) => medium.remove()?,
                None => {}
            }
            let mut file = LogFile { file: medium.open_raw()?, medium, allocated: 0 };
            file.allocate(GROWTH_BYTES_MIN)?;
            file.file.sync_data()?;
            Ok(file)
        };
        let [first, second] = names(id);
        Ok(Self { files: [create(&first)?, create(&second)?], active: 0, offset: 0, sequence, id, failure: None })
    }

    /// Returns the bytes in the active file.
    pub(super) const fn len(&self) -> u64 {
        self.offset
    }

    pub(super) const fn sequence(&self) -> u64 {
        self.sequence
    }

    pub(super) const fn is_out_of_space(&self) -> bool {
        matches!(self.failure, Some(Failure::NoSpace(_)))
    }

    /// Writes and syncs a frame.
    pub(super) fn append(&mut self, payload: &[u8], space: Space) -> io::Result<()> {
        let (log, size) = (&mut self.files[self.active], padded(payload.len()));
        let end = self.offset + size;
        let reserve = if space == Space::Reserve { 0 } else { RESERVE_BYTES };
        if let Err(error) = log.allocate(end + SECTOR_BYTES + reserve) {
            self.failure = self.failure.filter(|old| matches!(old, Failure::Write(_))).or(Some(Failure::NoSpace(size)));
            return Err(error);
        }
        self.failure = Some(Failure::Write(size));
        log.file.write(self.offset, &encode(self.id, self.sequence + 1, payload))?;
        log.file.sync_data()?;
        (self.offset, self.sequence, self.failure) = (end, self.sequence + 1, None);
        // The frame is committed without its seal, which only helps to detect damage.
        drop(log.file.write(end, &encode(self.id, self.sequence + 1, &[])));
        Ok(())
    }

    /// Grows the active file so that the frame that failed last would fit.
    pub(super) fn allocate_for_retry(&mut self) -> io::Result<()> {
        let (Some(Failure::NoSpace(size)) | Some(Failure::Write(size))) = self.failure else { return Ok(()) };
        self.files[self.active].allocate(self.offset + size + SECTOR_BYTES + RESERVE_BYTES)
    }

    /// Switches to the other file, whose frames a checkpoint must have covered. Returns the last sequence number in the previous file.
    ///
    /// It refuses while a failed frame waits to be overwritten, because the log would then have two frames with one number.
    pub(super) fn rotate(&mut self) -> Option<u64> {
        if matches!(self.failure, Some(Failure::Write(_))) {
            return None;
        }
        (self.active, self.offset) = (1 - self.active, 0);
        Some(self.sequence)
    }

    /// Returns the space of both files to the file system. A checkpoint must have covered all frames.
    pub(super) fn shrink(&mut self) -> io::Result<()> {
        for log in &mut self.files {
            log.allocated = GROWTH_BYTES_MIN;
            log.file.set_len(GROWTH_BYTES_MIN)?;
        }
        Ok(())
    }

    pub(super) fn remove(self) -> io::Result<()> {
        self.files.iter().try_for_each(|log| log.medium.remove())
    }
}

/// What [`recover`] found.
pub(super) struct Recovered {
    /// The last sequence number that was used.
    pub(super) last: u64,
    /// Whether both files exist.
    pub(super) has_files: bool,
    pub(super) damage: Option<String>,
}

/// Calls `replay` with the payload of every intact frame after `after`, in order. Frames that follow a damaged one are included.
pub(super) fn recover(
    beside: &Medium,
    id: u64,
    after: u64,
    mut replay: impl FnMut(&[u8]) -> Outcome,
) -> Result<Recovered, EngineError> {
    let mut files = Vec::new();
    for medium in names(id).map(|name| beside.sibling(&name)) {
        if let Some(size) = medium.size() {
            let mut bytes = vec![0; size as usize];
            medium.open_raw()?.read(0, &mut bytes)?;
            files.push(bytes);
        }
    }
    let (mut frames, mut last) = (BTreeMap::new(), after);
    for mut rest in files.iter().map(Vec::as_slice) {
        while !rest.is_empty() {
            let frame = decode(id, after, rest);
            match frame {
                Some((sequence, [])) => last = last.max(sequence - 1),
                Some((sequence, payload)) => {
                    last = last.max(sequence);
                    frames.insert(sequence, payload);
                }
                None => {}
            }
            rest = rest.get(padded(frame.map_or(0, |(_, payload)| payload.len())) as usize..).unwrap_or_default();
        }
    }
    frames.values().try_for_each(|payload| replay(payload))?;
    let missing = last - after - frames.len() as u64;
    Ok(Recovered {
        last,
        has_files: files.iter().filter(|bytes| bytes.len() as u64 >= GROWTH_BYTES_MIN).count() == 2,
        damage: (missing > 0).then(|| format!("{missing} commits are damaged or missing in its write-ahead log")),
    })
}
