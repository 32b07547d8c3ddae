//! Lets consecutive asks share one save (SV-6).
//!
//! Without this, the first of several queued asks would be saved alone, and the others would wait for that commit before their own save
//! could begin.

use std::sync::atomic::{AtomicU64, Ordering};

/// At most this many changes share a save that has been put off.
const CHANGES_MAX: u64 = 64;
/// A save is not put off again after this many nanoseconds, so that slow handlers do not add up.
const DELAY_MAX_NANOS: u64 = 200_000;

/// When the runner first put off the current save. Only the actor's runner uses it.
#[derive(Default)]
pub(super) struct SaveSharing(AtomicU64);

impl SaveSharing {
    /// Returns whether a save of `changes` unchecked changes may wait for one more.
    pub(super) fn may_wait(&self, changes: u64, now: u64) -> bool {
        if changes == 1 {
            self.0.store(now, Ordering::Relaxed);
        }
        changes < CHANGES_MAX && now.saturating_sub(self.0.load(Ordering::Relaxed)) < DELAY_MAX_NANOS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of changes that share a save if each handler takes this long.
    fn shared(sharing: &SaveSharing, start: u64, handler: u64) -> u64 {
        (1..).find(|changes| !sharing.may_wait(*changes, start + changes * handler)).unwrap()
    }

    #[test]
    fn a_save_waits_for_a_limited_number_of_changes_and_a_limited_time() {
        let sharing = SaveSharing::default();
        assert_eq!(shared(&sharing, 0, 100), CHANGES_MAX);
        assert_eq!(shared(&sharing, 1 << 30, DELAY_MAX_NANOS / 4), 5);
        assert_eq!(shared(&sharing, 1 << 31, 1 << 20), 2);
    }
}
