//! A set of a flow's sequence numbers. The numbers are close together, because the flow's window limits their range.

use crate::limits::FLOW_WINDOW;
use std::mem;

const _: () =
    assert!(FLOW_WINDOW < Ring::BITS, "a ring needs a bit for each sequence number in a window, and one for a barrier");

/// The size of a ring until it grows. Most flows have only a few messages in flight, and there may be a million flows.
const NARROW_WORDS: usize = 4;
const WIDE_WORDS: usize = (Ring::BITS / 64) as usize;

/// A set of numbers that are within [`Ring::BITS`] of each other.
///
/// It initially has room for a range of 256 numbers, and [`Ring::make_room`] grows it when necessary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ring(Words);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Words {
    Narrow([u64; NARROW_WORDS]),
    Wide(Box<Wide>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Wide {
    words: [u64; WIDE_WORDS],
    count: u32,
}

impl Default for Ring {
    fn default() -> Self {
        Self(Words::Narrow([0; NARROW_WORDS]))
    }
}

impl Ring {
    /// The widest range of numbers that a ring can hold.
    pub const BITS: u32 = 4096;
    /// The range before a ring grows, and in builds that support only one window size.
    pub const NARROW_BITS: u32 = 64 * NARROW_WORDS as u32;

    /// Returns the current range. Two numbers that are this far apart share a bit.
    #[must_use]
    #[inline]
    pub const fn bits(&self) -> u32 {
        match &self.0 {
            Words::Narrow(_) => Self::NARROW_BITS,
            Words::Wide(_) => Self::BITS,
        }
    }

    #[inline]
    const fn words(&self) -> &[u64] {
        match &self.0 {
            Words::Narrow(words) => words,
            Words::Wide(wide) => &wide.words,
        }
    }

    #[inline]
    const fn at(number: u32, bits: u32) -> (usize, u64) {
        let bit = number % bits;
        ((bit / 64) as usize, 1 << (bit % 64))
    }

    /// Returns whether the ring contains the number, or one that differs by a multiple of [`Ring::bits`].
    #[must_use]
    #[inline]
    pub const fn has(&self, number: u32) -> bool {
        let (word, bit) = Self::at(number, self.bits());
        self.words()[word] & bit != 0
    }

    /// Inserts a number, which must be within [`Ring::bits`] of the others. See [`Ring::make_room`].
    #[inline]
    pub fn set(&mut self, number: u32) {
        let (word, bit) = Self::at(number, self.bits());
        match &mut self.0 {
            Words::Narrow(words) => words[word] |= bit,
            Words::Wide(wide) => {
                wide.count += u32::from(wide.words[word] & bit == 0);
                wide.words[word] |= bit;
            }
        }
    }

    /// Removes a number.
    #[inline]
    pub fn clear(&mut self, number: u32) {
        let (word, bit) = Self::at(number, self.bits());
        match &mut self.0 {
            Words::Narrow(words) => words[word] &= !bit,
            Words::Wide(wide) => {
                wide.count -= u32::from(wide.words[word] & bit != 0);
                wide.words[word] &= !bit;
            }
        }
    }

    /// Returns whether the ring is empty.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        match &self.0 {
            Words::Narrow(words) => *words == [0; NARROW_WORDS],
            Words::Wide(wide) => wide.count == 0,
        }
    }

    /// Returns how many numbers the ring contains.
    #[must_use]
    #[inline]
    pub const fn count(&self) -> u32 {
        match &self.0 {
            Words::Narrow([a, b, c, d]) => a.count_ones() + b.count_ones() + c.count_ones() + d.count_ones(),
            Words::Wide(wide) => wide.count,
        }
    }

    /// Grows if `number` might be too far from a number in the ring. `latest` is the newest number that the ring may contain.
    #[inline]
    pub fn make_room(&mut self, latest: u32, number: u32) {
        if matches!(self.0, Words::Wide(_)) {
            return;
        }
        let ahead = number.wrapping_sub(latest);
        let is_far = if ahead < u32::MAX / 2 {
            // A bit that a newer number needs can only be set by a number that is a whole range behind it.
            (1..=ahead.min(Self::NARROW_BITS)).any(|step| self.has(latest.wrapping_add(step)))
        } else {
            latest.wrapping_sub(number) >= Self::NARROW_BITS
        };
        if is_far {
            self.widen(latest);
        }
    }

    /// Grows if numbers may be `span` apart. `latest` is the newest number that the ring may contain.
    #[inline]
    pub fn make_room_for(&mut self, span: u32, latest: u32) {
        if span > Self::NARROW_BITS && matches!(self.0, Words::Narrow(_)) {
            self.widen(latest);
        }
    }

    #[cold]
    fn widen(&mut self, latest: u32) {
        let narrow = mem::replace(self, Self(Words::Wide(Box::new(Wide { words: [0; WIDE_WORDS], count: 0 }))));
        for number in (0..Self::NARROW_BITS).map(|back| latest.wrapping_sub(back)).filter(|number| narrow.has(*number))
        {
            self.set(number);
        }
    }

    /// Returns the numbers as pairs of a start and a count, oldest first. `latest` is the newest number that the ring may contain.
    #[must_use]
    pub fn ranges(&self, latest: u32) -> Vec<(u32, u32)> {
        let mut ranges: Vec<(u32, u32)> = Vec::with_capacity(1);
        if self.is_empty() {
            return ranges;
        }
        let bits = self.bits();
        let mut offset = 0;
        let oldest = latest.wrapping_sub(bits - 1);
        while offset < bits {
            let number = oldest.wrapping_add(offset);
            let whole = number.is_multiple_of(64) && offset + 64 <= bits;
            let count = match self.words()[Self::at(number, bits).0] {
                0 if whole => 0,
                u64::MAX if whole => 64,
                _ => u32::from(self.has(number)),
            };
            match ranges.last_mut() {
                _ if count == 0 => {}
                Some((first, so_far)) if first.wrapping_add(*so_far) == number => *so_far += count,
                _ => ranges.push((number, count)),
            }
            offset += if whole && (count == 64 || self.words()[Self::at(number, bits).0] == 0) { 64 } else { 1 };
        }
        ranges
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn numbers_are_listed_as_ranges_across_the_wraparound() {
        let mut ring = Ring::default();
        for number in [u32::MAX - 1, u32::MAX, 0, 2] {
            ring.set(number);
        }
        ring.set(7);
        ring.clear(7);
        assert_eq!(ring.ranges(9), [(u32::MAX - 1, 3), (2, 1)]);
        assert_eq!((ring.count(), ring.has(2), ring.has(3)), (4, true, false));
        assert!(Ring::default().ranges(9).is_empty());
    }

    #[test]
    fn a_ring_that_grows_keeps_its_numbers() {
        // Beside a plain set: a window of 4,000 numbers that moves over the end of the numbers, some of them settled late.
        let mut ring = Ring::default();
        let mut set = BTreeSet::new();
        let mut latest = 0;
        for step in 0..20_000_u32 {
            let number = step.wrapping_sub(10_000);
            ring.make_room(latest, number);
            ring.set(number);
            (latest, _) = (number, set.insert(step));
            let oldest = if step % 5_000 < 300 { step } else { step.saturating_sub(FLOW_WINDOW) };
            for ended in set.iter().copied().take_while(|other| *other < oldest).collect::<Vec<_>>() {
                ring.clear(ended.wrapping_sub(10_000));
                set.remove(&ended);
            }
            assert_eq!(ring.count() as usize, set.len());
            if step % 97 == 0 {
                let told: Vec<u32> = ring
                    .ranges(latest)
                    .iter()
                    .flat_map(|(first, count)| {
                        (0..*count).map(move |offset| first.wrapping_add(offset).wrapping_add(10_000))
                    })
                    .collect();
                assert!(told.iter().eq(set.iter()), "step {step}");
            }
        }
        assert_eq!(ring.bits(), Ring::BITS);
    }

    #[test]
    fn a_narrow_ring_does_not_allocate() {
        let mut ring = Ring::default();
        for number in 0..10_000 {
            ring.make_room(number, number + 1);
            ring.set(number + 1);
            ring.clear(number.saturating_sub(200));
        }
        assert_eq!(ring.bits(), Ring::NARROW_BITS);
    }
}
