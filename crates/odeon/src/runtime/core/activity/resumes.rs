//! Chooses which resumptions of a sampled handler are timed. Timing all of them would slow down a loop of asks.

use std::num::NonZeroU8;

/// A handler's first resumptions are all timed.
const ALWAYS_TIMED: u8 = 8;
/// After those, one in this many is timed. It is a prime, so that it does not always meet the same await of a loop.
const STRIDE: u8 = 61;

/// The number of a handler's next resumption. It wraps around after each stride.
#[derive(Clone, Copy)]
pub(crate) struct Resumes(NonZeroU8);

impl Resumes {
    pub(crate) const FIRST: Self = Self(NonZeroU8::MIN);

    /// Counts a resumption. If it has to be timed, returns how many it stands for.
    #[inline]
    pub(crate) fn count(&mut self) -> Option<u64> {
        let number = self.0.get();
        if number == ALWAYS_TIMED + STRIDE {
            self.0 = NonZeroU8::MIN.saturating_add(ALWAYS_TIMED);
            return Some(STRIDE.into());
        }
        self.0 = self.0.saturating_add(1);
        (number <= ALWAYS_TIMED).then_some(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_resumptions_are_timed_and_they_stand_for_all() {
        let mut resumes = Resumes::FIRST;
        let count = u64::from(ALWAYS_TIMED) + 10 * u64::from(STRIDE);
        let weights = Vec::from_iter((0..count).filter_map(|_| resumes.count()));
        assert_eq!(weights.len(), usize::from(ALWAYS_TIMED) + 10);
        assert_eq!(weights.iter().sum::<u64>(), count);
    }
}
