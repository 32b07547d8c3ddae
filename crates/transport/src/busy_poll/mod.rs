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

/// How long a thread polls before it sleeps. An ask between hosts has to fit into it while the other threads on its way still sleep:
/// else each of them gives up because the others have.
pub const WINDOW: Duration = Duration::from_micros(400);
/// A wait that would fit into [`WINDOW`] if all threads on a message's way polled.
const CLOSE: Duration = Duration::from_micros(800);
/// So many of them in a row start the polling.
pub const CLOSE_WAITS: u32 = 8;
/// What polling begins with. A poll that finds work earns one, a poll that does not costs [`MISS_COSTS`].
const CREDIT: u32 = 32;
const MISS_COSTS: u32 = 4;
/// A yield that takes longer went to a thread that computes. One that sleeps would have been woken in front of that one.
const CORE_LOST: Duration = Duration::from_micros(500);
/// Not all of the credit: it also happens once in a while to a virtual machine that has nothing else to do.
const LOSS_COSTS: u32 = CREDIT / 2;
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The longest pause.
pub const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Polls that find work, after which the next pause is half as long.
const HITS_FORGIVE: u32 = 256;

/// The variable that switches busy polling `on` or `off` for a process and its children.
const VARIABLE: &str = "ODEON_BUSY_POLL";

static IS_WANTED: LazyLock<bool> = LazyLock::new(|| {
    let said = std::env::var(VARIABLE).unwrap_or_default();
    switch(&said).unwrap_or_else(|| {
        if !said.trim().is_empty() {
            tracing::warn!("ignoring {VARIABLE}={said:?}. Set it to `on` or `off`");
        }
        has_whole_cores()
    })
});

fn switch(said: &str) -> Option<bool> {
    match said.trim().to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Some(true),
        "off" | "false" | "no" | "0" => Some(false),
        _ => None,
    }
}

/// Whether the process has several cores and no CPU quota below them: polling would use a quota up, and throttle the work.
fn has_whole_cores() -> bool {
    let usable = thread::available_parallelism().map_or(1, usize::from);
    usable > 1 && os::allowed_cores().is_some_and(|cores| cores <= usable)
}

/// Decides when a thread busy-polls. See the module documentation.
#[derive(Debug)]
pub struct BusyPoll {
    is_wanted: bool,
    waiting_since: Option<Instant>,
    close_waits: u32,
    /// It polls while there is any.
    credit: u32,
    hits: u32,
    paused_until: Option<Instant>,
    next_pause: Duration,
}

impl Default for BusyPoll {
    /// As the process's environment and cores say.
    fn default() -> Self {
        Self::new(*IS_WANTED)
    }
}

impl BusyPoll {
    const fn new(is_wanted: bool) -> Self {
        let next_pause = PAUSE_MIN;
        Self { is_wanted, waiting_since: None, close_waits: 0, credit: 0, hits: 0, paused_until: None, next_pause }
    }

    /// There is nothing to do: polls, where that pays. False if the thread is to sleep now.
    pub fn wait(&mut self, mut is_ready: impl FnMut() -> bool) -> bool {
        while self.give_way() {
            if is_ready() {
                return true;
            }
        }
        false
    }

    /// Work has come, polled for or not.
    #[inline]
    pub fn worked(&mut self) {
        if self.waiting_since.is_some() {
            self.end_wait(Instant::now());
        }
    }

    /// Lets other threads run before the next look; false if the thread is to sleep instead.
    fn give_way(&mut self) -> bool {
        if !self.is_wanted {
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
            self.pay(LOSS_COSTS, now);
        }
    }

    fn end_wait(&mut self, now: Instant) {
        let Some(waited) = self.waiting_since.take().map(|since| now - since) else { return };
        if self.credit == 0 {
            let is_close = waited < CLOSE && self.paused_until.is_none_or(|until| now >= until);
            self.close_waits = if is_close { self.close_waits + 1 } else { 0 };
            if self.close_waits == CLOSE_WAITS {
                (self.credit, self.close_waits) = (CREDIT, 0);
            }
        } else if waited <= WINDOW {
            (self.credit, self.hits) = (CREDIT.min(self.credit + 1), (self.hits + 1) % HITS_FORGIVE);
            if self.hits == 0 {
                self.next_pause = PAUSE_MIN.max(self.next_pause / 2);
            }
        } else {
            self.pay(MISS_COSTS, now);
        }
    }

    /// Pauses once the credit is used up.
    fn pay(&mut self, cost: u32, now: Instant) {
        self.credit = self.credit.saturating_sub(cost);
        if self.credit == 0 {
            (self.hits, self.paused_until) = (0, Some(now + self.next_pause));
            self.next_pause = PAUSE_MAX.min(2 * self.next_pause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MICRO: Duration = Duration::from_micros(1);

    /// A thread whose waits take as long as a test says.
    struct Waiter {
        poll: BusyPoll,
        now: Instant,
        polled: Duration,
    }

    impl Waiter {
        fn new() -> Self {
            Self { poll: BusyPoll::new(true), now: Instant::now(), polled: Duration::ZERO }
        }

        /// Whether the work was found by polling.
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
    fn polling_begins_with_work_back_to_back_and_ends_with_its_window() {
        let mut waiter = Waiter::new();
        assert!((0..CLOSE_WAITS).all(|_| !waiter.wait(150)), "it sleeps at first");
        assert!((0..10_000).all(|_| waiter.wait(30)));
        assert!(!waiter.wait(5_000), "it sleeps once the window is over");
        assert!(waiter.wait(30), "one long wait does not end it");
    }

    #[test]
    fn polling_that_finds_too_little_costs_next_to_nothing() {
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
    fn polling_pauses_beside_a_thread_that_computes_and_comes_back_after_it() {
        let (mut waiter, mut lost) = (Waiter::new(), 0);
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
        assert!(slept * 50 * MICRO <= PAUSE_MAX + CLOSE_WAITS * CLOSE);
    }

    #[test]
    fn polling_that_is_not_wanted_never_looks() {
        let mut poll = BusyPoll { credit: CREDIT, ..BusyPoll::new(false) };
        assert!(!poll.wait(|| panic!("it has looked")));
        assert_eq!(["off", " ON ", "0", "", "50us"].map(switch), [Some(false), Some(true), Some(false), None, None]);
    }
}
