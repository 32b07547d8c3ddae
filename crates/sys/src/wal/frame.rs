//! The names of the log's files, and the encoding of their parts.
//!
//! ```text
//! frame = checksum (16 bytes) | sequence (8) | length (4) | payload | zeros up to the end of a block
//! ```

use super::LogName;

pub(super) const BLOCK_BYTES: u64 = 4096;
const CHECKSUM_BYTES: usize = 16;
pub(super) const HEADER_BYTES: usize = CHECKSUM_BYTES + 8 + 4;

/// How the frames of a file are arranged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Blocks,
    /// Formats 3 and 4 began a frame at any sector, and had no end marks. Such files are only read.
    Sectors,
}

impl Layout {
    pub(super) const ALL: [Self; 2] = [Self::Blocks, Self::Sectors];

    pub(super) fn names(self, LogName { prefix, id }: LogName) -> [String; 2] {
        let extension = match self {
            Self::Blocks => "wal",
            Self::Sectors => "log",
        };
        ["a", "b"].map(|letter| format!("{prefix}-{id:016x}-{letter}.{extension}"))
    }

    /// Returns the space of a frame.
    pub(super) const fn padded(self, payload_bytes: usize) -> u64 {
        let unit = match self {
            Self::Blocks => BLOCK_BYTES,
            Self::Sectors => 512,
        };
        ((HEADER_BYTES + payload_bytes) as u64).next_multiple_of(unit)
    }
}

/// Returns the id in the name of a log's file.
pub(super) fn id_in(name: &str, prefix: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_prefix(prefix)?.strip_prefix('-')?.split_once('-')?.0, 16).ok()
}

/// The checksum includes the id, which users do not know, so that no state can contain a valid frame.
fn checksum(id: u64, rest: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let hash = blake3::Hasher::new().update(&id.to_le_bytes()).update(rest).finalize();
    hash.as_bytes().first_chunk().copied().unwrap_or_default()
}

pub(super) fn encode(id: u64, sequence: u64, payload: &[u8]) -> Vec<u8> {
    let size = Layout::Blocks.padded(payload.len()) as usize;
    let mut frame = Vec::with_capacity(size);
    frame.extend([0; CHECKSUM_BYTES]);
    frame.extend(sequence.to_le_bytes());
    frame.extend((payload.len() as u32).to_le_bytes());
    frame.extend_from_slice(payload);
    let sum = checksum(id, &frame[CHECKSUM_BYTES..]);
    frame[..CHECKSUM_BYTES].copy_from_slice(&sum);
    frame.resize(size, 0);
    frame
}

/// Returns an empty frame with a number that no commit has.
pub(super) fn end_mark(id: u64) -> Vec<u8> {
    encode(id, 0, &[])
}

/// What the first bytes of a frame claim.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) sequence: u64,
    pub(super) payload_bytes: usize,
}

impl Header {
    pub(super) fn of(bytes: &[u8]) -> Option<Self> {
        let (sequence, rest) = bytes.get(CHECKSUM_BYTES..)?.split_first_chunk()?;
        let payload_bytes = u32::from_le_bytes(*rest.first_chunk()?) as usize;
        Some(Self { sequence: u64::from_le_bytes(*sequence), payload_bytes })
    }
}

/// Returns whether a frame without its padding has the right checksum.
pub(super) fn is_intact(id: u64, frame: &[u8]) -> bool {
    frame.split_first_chunk().is_some_and(|(sum, rest)| checksum(id, rest) == *sum)
}
