//! Fast hashes for tables whose keys are chosen by an agent or its processes, such as serials, blocks, places, flows and correlation ids.
//!
//! Do not use them for untrusted keys. Their values may change with `rustc-hash`, so they must not be stored or sent.

use std::{
    fmt,
    hash::{BuildHasherDefault, Hasher},
};

pub use rustc_hash::FxHasher as FastHasher;

/// For `HashMap<K, V, FastHash>`.
pub type FastHash = BuildHasherDefault<FastHasher>;

/// For tables whose keys end in a counter, such as serials and correlation ids. Consecutive keys are used at about the same time, so this
/// hash puts them into adjacent buckets. A large table then has one cache miss for several keys instead of one for each.
pub type CountingHash = BuildHasherDefault<CountingHasher>;

/// How many consecutive keys are adjacent. It is less than a table probes at once, so that the table still finds free buckets beside them.
const NEIGHBOURS: u64 = 8;

/// See [`CountingHash`].
#[derive(Clone, Default)]
pub struct CountingHasher {
    before: FastHasher,
    last: u64,
}

impl fmt::Debug for CountingHasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CountingHasher").finish_non_exhaustive()
    }
}

impl Hasher for CountingHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.before.write(bytes);
    }

    #[inline]
    fn write_u64(&mut self, word: u64) {
        self.before.write_u64(std::mem::replace(&mut self.last, word));
    }

    #[inline]
    fn finish(&self) -> u64 {
        let mut together = self.before.clone();
        let within = self.last % NEIGHBOURS;
        together.write_u64(self.last / NEIGHBOURS);
        // The low bits select the bucket, and the high bits distinguish a key from its neighbours.
        (together.finish() / NEIGHBOURS * NEIGHBOURS + within) ^ within.rotate_right(NEIGHBOURS.ilog2())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::BTreeSet, hash::BuildHasher};

    #[test]
    fn consecutive_keys_are_adjacent_and_any_stride_spreads_over_a_table() {
        const BUCKETS: u64 = 1 << 12;
        let hash = |number: u64| CountingHash::default().hash_one(number);
        let first = 1 << 40;
        assert!((0..NEIGHBOURS).all(|step| hash(first + step) % BUCKETS == hash(first) % BUCKETS + step));
        assert_eq!(
            (0..NEIGHBOURS).map(|step| hash(first + step) >> 57).collect::<BTreeSet<_>>().len() as u64,
            NEIGHBOURS
        );
        for step in [1, 3, 8, 64, 4096, 1 << 20] {
            let groups: BTreeSet<_> = (0..BUCKETS).map(|number| hash(first + number * step) % BUCKETS / 16).collect();
            assert!(
                groups.len() as u64 > BUCKETS / 16 * 3 / 4,
                "{} groups are used with steps of {step}",
                groups.len()
            );
        }
    }
}
