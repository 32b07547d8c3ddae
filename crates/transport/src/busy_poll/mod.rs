//! Busy polling: while work arrives back to back, a thread briefly polls for more before it sleeps.
//!
//! Sleeping and waking up cost several times as much as a message, and an ask between two workers involves four wake-ups. A polling thread
//! yields between two checks, so that the message's next stage can run on its core.
//!
//! - **BP-1 (idle is free).** A thread polls for at most [`WINDOW`] after its last work, and only after [`CLOSE_WAITS`] consecutive short
//!   waits.
//! - **BP-2 (it has to pay).** Polling is suspended if one poll in five finds no work, or if other threads keep the yielded core. The pause
//!   doubles each time, up to [`PAUSE_MAX`].

mod runtime;

pub(crate) use runtime::runtime_watches;
pub use runtime::{runtime, runtime_worked};

use crate::os;
use std::{
    sync::LazyLock,
    thread,
    time::{Duration, Instant},
};

/// How long a thread polls before it sleeps. An ask between hosts must fit into this time even while the other threads on its path still
/// sleep. Otherwise each thread would stop polling because the others have.
pub const WINDOW: Duration = Duration::from_micros(400);
/// A wait below this is short: it would fit into [`WINDOW`] if every thread on the message's path were polling.
const SHORT_WAIT: Duration = Duration::from_micros(800);
/// The number of consecutive short waits that starts polling.
pub const CLOSE_WAITS: u32 = 8;
/// The initial and maximum credit. A poll that finds work earns one, and a poll that does not costs [`MISS_COST`].
const CREDIT: u32 = 32;
const MISS_COST: u32 = 4;
/// A longer yield means that a CPU-bound thread took the core. A sleeping thread would have preempted that thread when woken.
const CORE_LOST: Duration = Duration::from_micros(500);
/// The cost of losing the core. It is less than the whole credit, because an otherwise idle virtual machine also loses its core
/// occasionally.
const LOSS_COST: u32 = CREDIT / 2;
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The longest pause.
pub const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The number of successful polls that halves the next pause.
const HITS_TO_HALVE_PAUSE: u32 = 256;

/// The variable that switches busy polling `on` or `off` for a process and its children.
const VARIABLE: &str = "ODEON_BUSY_POLL";

static IS_ENABLED: LazyLock<bool> = LazyLock::new(|| {
    let value = std::env::var(VARIABLE).unwrap_or_default();
    parse_switch(&value).unwrap_or_else(|| {
        if !value.trim().is_empty() {
            tracing::warn!("ignoring {VARIABLE}={value:?}. Set it to `on` or `off`");
        }
        has_whole_cores()
    })
});

fn parse_switch(value: &str) -> Option<bool> {
    match value.trim().to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Some(true),
        "off" | "false" | "no" | "0" => Some(false),
        _ => None,
    }
}

/// Returns whether the process has several cores and no lower CPU quota. Polling would use up a quota, and so throttle the real work.
fn has_whole_cores() -> bool {
    let usable = thread::available_parallelism().map_or(1, usize::from);
    usable > 1 && os::allowed_cores().is_some_and(|cores| cores <= usable)
}

/// Decides when a thread busy-polls. See the module documentation.
#[derive(Debug)]
pub struct BusyPoll {
    is_enabled: bool,
    waiting_since: Option<Instant>,
    short_waits: u32,
    /// The thread polls while this is above zero.
    credit: u32,
    hits: u32,
    paused_until: Option<Instant>,
    next_pause: Duration,
}

impl Default for BusyPoll {
    /// Enables polling depending on the process's environment and cores.
    fn default() -> Self {
        Self::new(*IS_ENABLED)
    }
}

impl BusyPoll {
    const fn new(is_enabled: bool) -> Self {
        let next_pause = PAUSE_MIN;
        Self { is_enabled, waiting_since: None, short_waits: 0, credit: 0, hits: 0, paused_until: None, next_pause }
    }

    /// Polls `is_ready` for as long as polling is worthwhile. Returns `false` if the thread should sleep now.
    pub fn wait(&mut self, mut is_ready: impl FnMut() -> bool) -> bool {
        while self.yield_core() {
            if is_ready() {
                return true;
            }
        }
        false
    }

    /// Records that work has arrived, whether or not polling found it.
    #[inline]
    pub fn worked(&mut self) {
        if self.waiting_since.is_some() {
            self.end_wait(Instant::now());
        }
    }

    /// Yields to other threads before the next check. Returns `false` if the thread should sleep instead.
    fn yield_core(&mut self) -> bool {
        if !self.is_enabled {
            return false;
        }
        let began = Instant::now();
        if !self.polls_at(began) {
            return false;
        }
        thread::yield_now();
        self.yielded(began, Instant::now());
        true
    }

    fn polls_at(&mut self, now: Instant) -> bool {
        let since = *self.waiting_since.get_or_insert(now);
        self.credit > 0 && now - since < WINDOW
    }

    fn yielded(&mut self, began: Instant, now: Instant) {
        if now - began > CORE_LOST {
            self.pay(LOSS_COST, now);
        }
    }

    fn end_wait(&mut self, now: Instant) {
        let Some(waited) = self.waiting_since.take().map(|since| now - since) else { return };
        if self.credit == 0 {
            let is_short = waited < SHORT_WAIT && self.paused_until.is_none_or(|until| now >= until);
            self.short_waits = if is_short { self.short_waits + 1 } else { 0 };
            if self.short_waits == CLOSE_WAITS {
                self.credit = CREDIT;
                self.short_waits = 0;
            }
        } else if waited <= WINDOW {
            self.credit = CREDIT.min(self.credit + 1);
            self.hits = (self.hits + 1) % HITS_TO_HALVE_PAUSE;
            if self.hits == 0 {
                self.next_pause = PAUSE_MIN.max(self.next_pause / 2);
            }
        } else {
            self.pay(MISS_COST, now);
        }
    }

    /// Deducts `cost` from the credit, and pauses polling if none is left.
    fn pay(&mut self, cost: u32, now: Instant) {
        self.credit = self.credit.saturating_sub(cost);
        if self.credit == 0 {
            self.hits = 0;
            self.paused_until = Some(now + self.next_pause);
            self.next_pause = PAUSE_MAX.min(2 * self.next_pause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MICRO: Duration = Duration::from_micros(1);

    /// A simulated thread. The test chooses the length of each wait.
    struct Waiter {
        poll: BusyPoll,
        now: Instant,
        polled: Duration,
    }

    impl Waiter {
        fn new() -> Self {
            Self { poll: BusyPoll::new(true), now: Instant::now(), polled: Duration::ZERO }
        }

        /// Waits for work, and returns whether polling found it.
        fn wait(&mut self, micros: u32) -> bool {
            if self.poll.polls_at(self.now) {
                self.polled += WINDOW.min(micros * MICRO);
            }
            self.now += micros * MICRO;
            let is_found = self.poll.polls_at(self.now);
            self.poll.end_wait(self.now);
            is_found
        }
    }

    #[test]
    fn polling_starts_after_short_waits_and_stops_after_the_window() {
        let mut waiter = Waiter::new();
        assert!((0..CLOSE_WAITS).all(|_| !waiter.wait(150)), "it sleeps at first");
        assert!((0..10_000).all(|_| waiter.wait(30)));
        assert!(!waiter.wait(5_000), "it sleeps once the window is over");
        assert!(waiter.wait(30), "one long wait does not end it");
    }

    #[test]
    fn unsuccessful_polling_uses_little_cpu() {
        let steady: [&[u32]; 5] = [&[1_000], &[450], &[20, 1_000], &[20, 500], &[20, 20, 20, 700]];
        for waits in steady {
            let mut waiter = Waiter::new();
            let began = waiter.now;
            waits.iter().cycle().take(100_000).for_each(|micros| _ = waiter.wait(*micros));
            let share = waiter.polled.as_secs_f64() / (waiter.now - began).as_secs_f64();
            assert!(share < 0.02, "{share} of the time with waits of {waits:?} µs");
        }
    }

    #[test]
    fn polling_pauses_beside_a_cpu_bound_thread_and_resumes_later() {
        let mut waiter = Waiter::new();
        let mut lost = 0;
        let began = waiter.now;
        while waiter.now - began < 10 * PAUSE_MAX {
            if waiter.poll.polls_at(waiter.now) {
                waiter.now += 3_000 * MICRO;
                waiter.poll.yielded(waiter.now - 3_000 * MICRO, waiter.now);
                lost += 1;
            }
            waiter.wait(50);
        }
        assert!((20..50).contains(&lost), "the core was lost {lost} times");
        let slept = (0..).take_while(|_| !waiter.wait(50)).count() as u32;
        assert!(slept * 50 * MICRO <= PAUSE_MAX + CLOSE_WAITS * SHORT_WAIT);
    }

    #[test]
    fn disabled_polling_never_polls() {
        let mut poll = BusyPoll { credit: CREDIT, ..BusyPoll::new(false) };
        assert!(!poll.wait(|| panic!("it has polled")));
        assert_eq!(
            ["off", " ON ", "0", "", "50us"].map(parse_switch),
            [Some(false), Some(true), Some(false), None, None]
        );
    }
}
