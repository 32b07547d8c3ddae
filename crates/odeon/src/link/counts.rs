//! Counts the messages of this process by outcome, and reports the counts to the agent.
//!
//! Each message is counted where its outcome is recorded, under a lock that is already held. Sent messages are counted in their shard,
//! and received messages in their flow's ledger. The only state that all threads share is a flag, which is set once between two checks of
//! the counts.
//!
//! - **CN-1.** Every change is reported to the agent within about two checks. Unchanged counts are not reported again.
//! - **CN-2.** The reporting task does not run while nothing changes.

use super::{Link, flow::SentEnd};
use crate::clock;
use odeon_protocol::{Counts, control::ToAgent};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{sync::Notify, time::sleep};

/// How often the counts are checked while they are changing.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A process with very many flows spends at most one part in this many of its time on collecting the counts.
const SHARE: u32 = 100;

/// Tracks whether the counts have changed since the last check. It has its own cache lines, because every sender reads it.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(super) struct CountsChange {
    has_changed: AtomicBool,
    change: Notify,
    /// The number of messages that were sent outside any flow, which is rare.
    beside: AtomicU64,
}

impl CountsChange {
    /// Records that a message was queued.
    pub(super) fn sent(&self, flow: u32) {
        if flow == 0 {
            self.beside.fetch_add(1, Ordering::Relaxed);
        }
        self.changed();
    }

    /// Records that the counts have changed. Call this after releasing the lock under which the change was counted.
    ///
    /// The reporting task takes each of those locks after it clears the flag, so it cannot miss a change.
    pub(super) fn changed(&self) {
        if !self.has_changed.load(Ordering::Relaxed) && !self.has_changed.swap(true, Ordering::Relaxed) {
            self.change.notify_one();
        }
    }
}

impl Link {
    /// Returns the current message counts.
    pub(crate) fn counts(&self) -> Counts {
        let mut counts = self.receiving.counts();
        self.sending.iter().for_each(|shard| counts.add(&shard.lock().counts()));
        counts.beside = self.counting.beside.load(Ordering::Relaxed);
        counts
    }

    /// Sends the current counts to the agent, unless they are all zero.
    pub(super) fn send_counts(&self) {
        let counts = self.counts();
        if counts != Counts::default() {
            self.say(&ToAgent::Counts(Box::new(counts)));
        }
    }

    /// Sends the counts to the agent whenever they have changed.
    pub(super) async fn report_counts(self: Arc<Self>) {
        let mut reported = Counts::default();
        let mut pause = POLL_INTERVAL;
        loop {
            self.counting.change.notified().await;
            sleep(pause).await;
            for ask in self.asks.take_abandoned(clock::coarse()) {
                self.settle(ask.flow, ask.sequence, 1, SentEnd::Unsettled);
            }
            let began = Instant::now();
            self.counting.has_changed.store(false, Ordering::Relaxed);
            let counts = self.counts();
            if counts != reported {
                self.say(&ToAgent::Counts(Box::new(counts.clone())));
                reported = counts;
            }
            pause = POLL_INTERVAL.max(began.elapsed() * SHARE);
        }
    }
}
