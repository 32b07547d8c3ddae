//! Seeded damage to the contents of a file, for the tests of everything that Odeon stores.

use crate::hash::fnv1a;

const BLOCK_BYTES: usize = 4096;

/// What a disk or a careless operator does to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// One bit of the byte at this offset changes.
    FlippedBit(usize, u8),
    /// The block that begins at this offset becomes zeros.
    ZeroedBlock(usize),
    /// Only this many bytes remain.
    Cut(usize),
    /// The file is gone.
    Removal,
}

/// Returns a number below `count` that depends only on the seed and the purpose.
#[must_use]
pub fn pick(seed: u64, purpose: &str, count: usize) -> usize {
    (fnv1a(&format!("{seed} {purpose} {seed}.")) >> 24) as usize % count.max(1)
}

impl Damage {
    /// Chooses damage to a used block of the file, because most blocks of a database or a log hold only zeros.
    #[must_use]
    pub fn choose(seed: u64, bytes: &[u8]) -> Self {
        let is_used = |(_, block): &(usize, &[u8])| **block != [0; BLOCK_BYTES][..block.len()];
        let used: Vec<_> = bytes.chunks(BLOCK_BYTES).enumerate().filter(is_used).collect();
        let Some((number, block)) = used.get(pick(seed, "block", used.len())) else { return Self::Removal };
        let start = number * BLOCK_BYTES;
        let offset = start + pick(seed, "byte", block.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1);
        match pick(seed, "kind", 8) {
            0..3 => Self::FlippedBit(offset, pick(seed, "bit", 8) as u8),
            3..5 => Self::ZeroedBlock(start),
            5 => Self::Cut(start),
            6 => Self::Cut(offset),
            _ => Self::Removal,
        }
    }

    /// Returns what is left of the contents, or `None` if the file is removed.
    #[must_use]
    pub fn apply(self, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
        match self {
            Self::FlippedBit(offset, bit) => bytes[offset] ^= 1 << bit,
            Self::ZeroedBlock(start) => bytes.iter_mut().skip(start).take(BLOCK_BYTES).for_each(|byte| *byte = 0),
            Self::Cut(length) => bytes.truncate(length),
            Self::Removal => return None,
        }
        Some(bytes)
    }
}
