//! The time that actors see: the time of day, and the clock of their timers, reminders and saves.
//!
//! A test can pause this clock. Timeouts of asks and restart delays always use the machine's clock, so that a deadlock in a test fails
//! instead of hanging.

use super::timers::Timers;
use crate::clock;
use odeon_protocol::{
    simulated,
    workflow::{ClusterClock, UnixMillis},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

/// A paused clock starts at 2030-01-01T00:00:00Z.
const PAUSED_START: UnixMillis = 1_893_456_000_000;
const CHECK_POLL_INTERVAL: Duration = Duration::from_millis(10);
const NO_OFFSET: i64 = i64::MIN;
pub(crate) const NANOS_PER_MILLI: u64 = 1_000_000;

/// See the module documentation.
pub(crate) struct SystemClock {
    /// The timers that follow [`Self::monotonic`].
    pub(crate) timers: Arc<Timers>,
    /// The nanoseconds by which a paused clock has been advanced.
    paused: Option<AtomicU64>,
    /// See [`ClusterClock`]. Without an agent's offset, the machine's time of day is used.
    offset: AtomicI64,
    is_checked: AtomicBool,
}

impl SystemClock {
    pub(crate) fn running(timers: Arc<Timers>) -> Self {
        Self { timers, paused: None, offset: AtomicI64::new(NO_OFFSET), is_checked: AtomicBool::new(true) }
    }

    pub(crate) fn paused() -> Self {
        Self { paused: Some(AtomicU64::new(0)), ..Self::running(Timers::without_thread()) }
    }

    pub(crate) const fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    /// Returns nanoseconds on a clock that never goes back.
    pub(crate) fn monotonic(&self) -> u64 {
        self.paused.as_ref().map_or_else(clock::fine, |elapsed| elapsed.load(Ordering::SeqCst))
    }

    /// Moves a paused clock forward, and fires the timers that are due.
    pub(crate) fn advance_to(&self, time: u64) {
        if let Some(elapsed) = &self.paused {
            self.timers.turn_at(elapsed.fetch_max(time, Ordering::SeqCst).max(time));
        }
    }

    /// Returns the time of day.
    pub(crate) fn now(&self) -> UnixMillis {
        match self.offset.load(Ordering::Relaxed) {
            _ if self.is_paused() => PAUSED_START + self.monotonic() / NANOS_PER_MILLI,
            NO_OFFSET => {
                let now = simulated::wall_time().or_else(|| SystemTime::UNIX_EPOCH.elapsed().ok());
                now.unwrap_or_default().as_millis() as u64
            }
            offset => (clock::boot() / NANOS_PER_MILLI).saturating_add_signed(offset),
        }
    }

    /// Converts a time of day to a time of [`Self::monotonic`].
    pub(crate) fn monotonic_at(&self, time: UnixMillis) -> u64 {
        let delay = time.saturating_sub(self.now()).saturating_mul(NANOS_PER_MILLI);
        self.monotonic().saturating_add(delay).min(clock::NEVER - 1)
    }

    /// Waits until the agent has compared this host's clock with the voters' clocks, which it does just after its start. A durable actor
    /// that ran before that could save a wrong due time.
    pub(crate) async fn until_checked(&self) {
        while !self.is_checked.load(Ordering::Acquire) {
            Box::pin(self.timers.sleep(CHECK_POLL_INTERVAL)).await;
        }
    }

    pub(crate) fn follow(&self, agent: ClusterClock) {
        self.offset.store(agent.offset, Ordering::Relaxed);
        self.is_checked.store(agent.is_checked, Ordering::Release);
    }
}
