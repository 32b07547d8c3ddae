//! The blocks of actor serials that this process owns. They are checked for every incoming and outgoing message.

use parking_lot::RwLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of blocks that can be read without a lock. A process starts with two and gets one more per million actors created.
const FIRST: usize = 4;
const NONE: u64 = u64::MAX;

/// The set of serial blocks that this process owns.
pub(super) struct OwnBlocks {
    /// A copy of the first entries of `all`.
    first: [AtomicU64; FIRST],
    all: RwLock<Vec<u64>>,
}

impl OwnBlocks {
    pub(super) fn new(block: u64) -> Self {
        let blocks = Self { first: [const { AtomicU64::new(NONE) }; FIRST], all: RwLock::default() };
        blocks.add(block);
        blocks
    }

    pub(super) fn add(&self, block: u64) {
        self.change(|all| all.push(block));
    }

    /// Replaces all blocks.
    pub(super) fn replace(&self, blocks: &[u64]) {
        self.change(|all| *all = blocks.to_vec());
    }

    fn change(&self, change: impl FnOnce(&mut Vec<u64>)) {
        let mut all = self.all.write();
        change(&mut all);
        for (number, first) in self.first.iter().enumerate() {
            first.store(all.get(number).copied().unwrap_or(NONE), Ordering::Release);
        }
    }

    pub(super) fn first(&self) -> u64 {
        self.first[0].load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn contains(&self, block: u64) -> bool {
        for first in &self.first {
            match first.load(Ordering::Acquire) {
                NONE => return false,
                own if own == block => return true,
                _ => {}
            }
        }
        // Search backwards, because most live actors are in the newest blocks.
        self.all.read().iter().rev().any(|own| *own == block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_own_blocks_is_found_until_they_are_replaced() {
        let blocks = OwnBlocks::new(0);
        for last in 1..10 {
            blocks.add(2 * last);
            assert!((0..30).all(|block| blocks.contains(block) == (block % 2 == 0 && block <= 2 * last)), "{last}");
        }
        blocks.replace(&[7, 4]);
        assert!((0..30).all(|block| blocks.contains(block) == (block == 7 || block == 4)));
        assert_eq!(blocks.first(), 7);
    }
}
