//! Lets glibc reuse the buffers of large values.
//!
//! It returns free memory to the kernel above a threshold, so each copy of each large message would otherwise cause page faults. That
//! threshold is twice the largest block that the process has freed, as `mallopt(3)` explains. Unlike a call of `mallopt`, freeing a
//! block respects the user's settings. The block is never touched, so it takes no memory.

use std::{
    hint::black_box,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// An ask and its reply have up to twice this many copies in one process.
const COPIES: usize = 6;
const BLOCK_BYTES_MIN: usize = 512 << 10;
/// glibc ignores blocks of more than 32 MiB.
const BLOCK_BYTES_MAX: usize = 31 << 20;

/// Records that this process sends or receives values of this size.
#[inline]
pub(super) fn expect(value_bytes: usize) {
    static FREED: AtomicUsize = AtomicUsize::new(BLOCK_BYTES_MIN);
    let block = value_bytes.saturating_mul(COPIES).min(BLOCK_BYTES_MAX);
    if block > FREED.load(Relaxed) {
        FREED.store(block, Relaxed);
        // The program also works without it, for example under a memory limit.
        let mut unused = Vec::<u8>::new();
        drop(unused.try_reserve_exact(block));
        drop(black_box(unused));
    }
}
