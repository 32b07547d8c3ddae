//! Decides which failures count against a new version, and when a worker is in a crash loop.

use odeon_protocol::{Time, hash::fnv1a, rollout::FailureMark};
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

/// The number of different failures that a host remembers for one version.
const MARKS_MAX: usize = 1024;
/// A worker is in a crash loop after this many crashes within [`CRASH_WINDOW`], which covers that many of the longest backoff.
const CRASH_LOOP: usize = 3;
const CRASH_WINDOW: Duration = Duration::from_secs(120);
/// A crash loop is over once the worker has run for this long.
const RECOVERED_AFTER: Duration = Duration::from_secs(10);

/// An actor has panicked, has failed to start, or is still starting after the timeout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The actor and the error, for people.
    pub text: String,
    /// What is compared with the failures of the running version.
    pub mark: FailureMark,
}

impl Failure {
    /// Describes a failure. `actor` is the global name or the address, and `cause` begins with the kind of failure.
    #[must_use]
    pub fn new(actor: &str, type_name: &str, cause: &str) -> Self {
        fn words(text: &str) -> impl Iterator<Item = &str> {
            text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty())
        }
        let is_general = |word: &&str| {
            !word.contains(|letter: char| letter.is_ascii_digit()) && words(actor).all(|own| own != *word)
        };
        let general: Vec<_> = words(cause).filter(is_general).collect();
        let mark = FailureMark {
            actor: fnv1a(&format!("{actor} {}", words(cause).next().unwrap_or_default())),
            signature: fnv1a(&format!("{type_name} {}", general.join(" "))),
        };
        Self { text: format!("{actor} {cause}"), mark }
    }

    /// Returns a mark that excuses any panic of this actor, and no failure of another one.
    #[must_use]
    pub fn mark_of_panic(actor: &str) -> FailureMark {
        Self::new(actor, "", "panicked").mark
    }
}

/// The most recent different failures of one version.
#[derive(Clone, Debug, Default)]
pub(super) struct FailureLog(VecDeque<FailureMark>);

impl FailureLog {
    pub(super) fn add(&mut self, mark: FailureMark) {
        if !self.0.contains(&mark) {
            self.0.push_back(mark);
        }
        if self.0.len() > MARKS_MAX {
            self.0.pop_front();
        }
    }

    pub(super) fn marks(&self) -> impl Iterator<Item = FailureMark> {
        self.0.iter().copied()
    }

    /// Returns whether the running version fails like the new one, whose failures are in this log.
    ///
    /// It does if the same actor has failed there. It also does if other actors had the same error, unless the new version has it in
    /// more than twice as many. Otherwise one rare error would excuse a version in which every actor has it.
    pub(super) fn is_excused(&self, mark: FailureMark, baseline: &BTreeSet<FailureMark>) -> bool {
        let count = |marks: &mut dyn Iterator<Item = FailureMark>| {
            marks.filter(|other| other.signature == mark.signature).count()
        };
        baseline.iter().any(|old| old.actor == mark.actor)
            || count(&mut self.marks()) <= 2 * count(&mut baseline.iter().copied())
    }
}

/// The recent crashes of one worker.
#[derive(Clone, Debug, Default)]
pub struct CrashLog {
    crashes: VecDeque<Time>,
    running_since: Option<Time>,
}

impl CrashLog {
    /// Records that the process has crashed or has failed to start.
    pub fn crashed(&mut self, now: Time) {
        self.crashes.push_back(now);
        self.crashes.drain(..self.crashes.len().saturating_sub(CRASH_LOOP));
        self.running_since = None;
    }

    /// Records that a process is running.
    pub const fn started(&mut self, now: Time) {
        self.running_since = Some(now);
    }

    /// Returns whether the worker keeps crashing.
    #[must_use]
    pub fn is_looping(&self, now: Time) -> bool {
        let (Some(first), Some(last)) = (self.crashes.front(), self.crashes.back()) else { return false };
        self.crashes.len() == CRASH_LOOP
            && last.since(*first) < CRASH_WINDOW
            && self.running_since.is_none_or(|since| now.since(since) < RECOVERED_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::second;

    fn panic_of(key: &str, why: &str) -> FailureMark {
        Failure::new(&format!("shop.cart/{key}"), "shop.cart", &format!("panicked: {why}")).mark
    }

    #[test]
    fn a_failure_is_excused_only_as_far_as_the_running_version_has_it() {
        let baseline = BTreeSet::from([panic_of("ann", "no price for ann at line 12")]);
        let mut log = FailureLog::default();
        let mut is_excused = |key, why| {
            log.add(panic_of(key, why));
            log.is_excused(panic_of(key, why), &baseline)
        };
        assert!(is_excused("ann", "another message"));
        assert!(!is_excused("bob", "division by zero"));
        assert!(is_excused("bob", "no price for bob at line 40") && is_excused("eve", "no price for eve at line 40"));
        assert!(!is_excused("joe", "no price for joe at line 40"));
    }

    #[test]
    fn a_crash_loop_lasts_until_the_worker_has_run_for_a_while() {
        let mut log = CrashLog::default();
        let is_looping = [0, 500, 501, 502].map(|now| {
            log.crashed(second(now));
            log.is_looping(second(now))
        });
        assert_eq!(is_looping, [false, false, false, true]);
        log.started(second(503));
        assert_eq!([504, 513].map(|now| log.is_looping(second(now))), [true, false]);
    }
}
