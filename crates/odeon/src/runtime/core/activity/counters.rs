//! Counts the messages that one runner thread handles, and chooses the ones to time.
//!
//! Each handler has a countdown, which is one word in a small table. The word holds the handler's tag in its upper bits and the number of
//! messages until the next sample in its lower bits. A message costs one decrement and one comparison. Everything else happens when the
//! countdown has ended, or when two handlers that share a word alternate.
//!
//! The period of the samples adapts, so that each handler is sampled about once in five milliseconds. A handler with fewer messages than
//! that has all of them timed.

use super::HandlerName;
use crate::runtime::core::spin::SpinLock;
use odeon_protocol::{fast_hash::FastHash, hash::fnv1a};
use std::{
    collections::HashMap,
    mem,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

/// The bits of a word that hold its countdown.
const COUNTDOWN: u64 = 0xffff;
const SAMPLE_EVERY_NANOS: u64 = 5_000_000;
const PERIOD_MAX: u64 = 2048;

/// Identifies a pair of actor type and message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HandlerKey {
    tag: u64,
    word: u8,
}

impl HandlerKey {
    pub(crate) const fn new(actor_type: &str, message_id: u64) -> Self {
        let hash = (fnv1a(actor_type) ^ message_id.rotate_left(29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self { tag: hash & !COUNTDOWN, word: (hash >> 56) as u8 }
    }
}

/// The counters of one seat. Only the thread in that seat writes the words.
pub(crate) struct HandlerCounters {
    words: [AtomicU64; 256],
    /// Asks the thread to begin all countdowns again, because a long period would delay the samples after a burst.
    is_stale: AtomicBool,
    handlers: SpinLock<HashMap<u64, Countdown, FastHash>>,
}

struct Countdown {
    key: HandlerKey,
    name: HandlerName,
    /// The value of the countdown when it was last read.
    left: u64,
    /// The messages that have not been reported.
    unreported: u64,
    /// The messages since the last sample.
    unsampled: u64,
    period: u64,
    sampled_at: u64,
}

impl HandlerCounters {
    pub(crate) fn new() -> Self {
        Self {
            words: [const { AtomicU64::new(0) }; 256],
            is_stale: AtomicBool::new(false),
            handlers: SpinLock::default(),
        }
    }

    /// Counts a message. If this returns `false`, the caller has to use [`Self::count_slowly`] instead.
    #[inline(always)]
    pub(crate) fn count(&self, key: &HandlerKey) -> bool {
        let word = &self.words[usize::from(key.word)];
        // A countdown at zero borrows from the tag, which then no longer matches.
        let next = word.load(Relaxed).wrapping_sub(1);
        let matches = next ^ key.tag <= COUNTDOWN;
        if matches {
            word.store(next, Relaxed);
        }
        matches
    }

    /// Counts a message. If it is to be timed, returns the number of messages that the sample stands for.
    pub(crate) fn count_slowly(&self, key: HandlerKey, name: HandlerName, now: impl FnOnce() -> u64) -> Option<u64> {
        let word = &self.words[usize::from(key.word)];
        let mut handlers = self.handlers.lock();
        if let Some(previous) = handlers.get_mut(&(word.load(Relaxed) & !COUNTDOWN)) {
            previous.read(word);
        }
        let new = Countdown { key, name, left: 0, unreported: 0, unsampled: 0, period: 1, sampled_at: 0 };
        let own = handlers.entry(key.tag).or_insert(new);
        own.unreported += 1;
        own.unsampled += 1;
        let weight = (own.left == 0).then(|| own.restart(now()));
        own.left -= 1;
        word.store(key.tag | own.left, Relaxed);
        weight
    }

    /// Returns a value that changes with each message that [`Self::count`] has counted for this handler.
    pub(crate) fn progress(&self, key: &HandlerKey) -> u64 {
        self.words[usize::from(key.word)].load(Relaxed)
    }

    /// Ends all countdowns if there was a report since the last call. Only the thread in the seat may call this.
    #[inline(always)]
    pub(crate) fn refresh(&self) {
        if self.is_stale.load(Relaxed) {
            self.end_countdowns();
        }
    }

    #[cold]
    fn end_countdowns(&self) {
        self.is_stale.store(false, Relaxed);
        for handler in self.handlers.lock().values_mut() {
            let word = &self.words[usize::from(handler.key.word)];
            if handler.read(word) {
                word.store(handler.key.tag, Relaxed);
            }
            handler.left = 0;
            handler.unsampled = 0;
            handler.period = 1;
        }
    }

    /// Returns the number of messages of each handler since the last call. Any thread may call this.
    pub(crate) fn take(&self) -> Vec<(HandlerName, u64)> {
        let mut handlers = self.handlers.lock();
        let counts = handlers.values_mut().map(|handler| {
            handler.read(&self.words[usize::from(handler.key.word)]);
            (handler.name, mem::take(&mut handler.unreported))
        });
        let counts: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
        if !counts.is_empty() {
            self.is_stale.store(true, Relaxed);
        }
        counts
    }
}

impl Countdown {
    /// Catches up with the word, and returns whether the word belongs to this handler.
    fn read(&mut self, word: &AtomicU64) -> bool {
        let word = word.load(Relaxed);
        let is_own = word & !COUNTDOWN == self.key.tag;
        if is_own {
            let counted = mem::replace(&mut self.left, word & COUNTDOWN).saturating_sub(word & COUNTDOWN);
            self.unreported += counted;
            self.unsampled += counted;
        }
        is_own
    }

    /// Begins the next period, and returns the length of the one that has ended.
    fn restart(&mut self, now: u64) -> u64 {
        let elapsed = now.saturating_sub(mem::replace(&mut self.sampled_at, now)).max(1);
        self.period = (self.unsampled * SAMPLE_EVERY_NANOS / elapsed).clamp(1, (self.period * 2).min(PERIOD_MAX));
        // The length varies, because a fixed one could always hit the same actor of a round robin.
        let random = now.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        self.left = self.period.div_ceil(2) + random % self.period;
        mem::take(&mut self.unsampled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [HandlerName; 2] = [("t", "One"), ("t", "Other")];

    /// Counts a message at this time, and returns the weight of its sample.
    fn handle(counters: &HandlerCounters, key: HandlerKey, name: HandlerName, now: u64) -> Option<u64> {
        counters.refresh();
        if counters.count(&key) { None } else { counters.count_slowly(key, name, || now) }
    }

    #[test]
    fn counts_are_exact_when_two_handlers_share_a_word() {
        let counters = HandlerCounters::new();
        let mut totals = [0; 2];
        let mut expected = [0; 2];
        let keys = [1 << 20, 2 << 20].map(|tag| HandlerKey { tag, word: 7 });
        for number in 0..=50_000_u64 {
            let which = usize::from(number % 700 < 300 && number % 3 == 0);
            handle(&counters, keys[which], NAMES[which], number * 100);
            expected[which] += 1;
            if number % 1250 == 0 {
                counters.take().into_iter().for_each(|(name, count)| totals[usize::from(name == NAMES[1])] += count);
            }
        }
        assert_eq!(totals, expected);
        assert_eq!(counters.take(), []);
    }

    #[test]
    fn a_fast_handler_is_sampled_rarely_and_a_slow_one_always() {
        let counters = HandlerCounters::new();
        let key = HandlerKey::new("t", 1);
        let weights: Vec<_> =
            (0..100_000).filter_map(|number| handle(&counters, key, NAMES[0], number * 100)).collect();
        assert!(weights.len() < 100 && weights.iter().sum::<u64>() > 96_000, "{weights:?}");
        assert_eq!(counters.take(), [(NAMES[0], 100_000)]);
        for second in 1..10 {
            assert_eq!(handle(&counters, key, NAMES[0], second * 1_000_000_000), Some(1));
        }
    }
}
