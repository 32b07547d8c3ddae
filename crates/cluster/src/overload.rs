//! Decides which asks an overloaded actor refuses without running them (load shedding).
//!
//! Without it, the queue of an overloaded actor grows until every ask reaches its handler just before its deadline, and no reply arrives in
//! time. An actor gets a [`Shedder`] only after an ask has expired in its mailbox, so other actors do not pay for the measurements.
//!
//! An ask is refused when it reaches the front of the mailbox, so the order of the others is unchanged. Both of these must hold:
//!
//! - The mailbox has more work than can finish before the deadline of its newest asks.
//! - The ask has less time left than its handler usually takes, plus a margin for the commit and the way back.
//!
//! That estimate is pessimistic if newer asks have more time left, and otherwise optimistic. In a burst, all asks have the same deadline,
//! so a refusal gives no other ask a better chance.

use odeon_protocol::Time;
use std::{collections::BTreeMap, time::Duration};

/// The overload is over after this long without an expired or refused ask.
const CALM: Duration = Duration::from_secs(10);
/// The margin is this fraction of the callers' timeout.
const MARGIN_SHARE: u32 = 8;
const MARGIN_MAX: Duration = Duration::from_millis(500);
/// A sample counts as at most this many times the mean, so that one pause does not empty the mailbox.
const OUTLIER: u32 = 8;
/// An estimate is dropped if it has had no sample for two timeouts, but not sooner than this.
const STALE_MIN: Duration = Duration::from_secs(2);

/// The measurements of one overloaded actor.
#[derive(Debug, Default)]
pub struct Shedder {
    last_missed: Time,
    /// The type of the message that is being handled, and when it began.
    running: Option<(u64, Time)>,
    /// Each with the time of its last sample.
    by_message: BTreeMap<u64, (Estimate, Time)>,
    overall: Option<Estimate>,
}

/// The ask at the front of a mailbox.
#[derive(Clone, Copy, Debug)]
pub struct Front {
    /// The type of its message.
    pub message: u64,
    /// The time until its deadline.
    pub remaining: Duration,
    /// The number of messages behind it.
    pub behind: usize,
    /// The time until the deadline of the newest asks.
    pub newest_remaining: Duration,
    /// The latency of a save, if the reply has to wait for one.
    pub commit: Option<Duration>,
}

/// A moving average and deviation, as TCP keeps them for its round-trip time.
#[derive(Clone, Copy, Debug)]
struct Estimate {
    mean: Duration,
    deviation: Duration,
}

impl Estimate {
    fn with(earlier: Option<Self>, sample: Duration) -> Self {
        let Some(Self { mean, deviation }) = earlier else { return Self { mean: sample, deviation: Duration::ZERO } };
        let sample = sample.min((mean * OUTLIER).max(MARGIN_MAX));
        Self { mean: (mean * 7 + sample) / 8, deviation: (deviation * 3 + mean.abs_diff(sample)) / 4 }
    }
}

impl Shedder {
    /// Records that an ask has expired in the mailbox.
    pub const fn expired(&mut self, now: Time) {
        self.last_missed = now;
        self.running = None;
    }

    /// Records that the actor begins to handle a message of this type.
    pub const fn begin(&mut self, message: u64, now: Time) {
        self.running = Some((message, now));
    }

    /// Records that the actor is ready for its next message. Returns whether it still counts as overloaded.
    pub fn ready(&mut self, now: Time) -> bool {
        if let Some((message, began)) = self.running.take() {
            let earlier = self.by_message.get(&message).map(|(estimate, _)| *estimate);
            self.by_message.insert(message, (Estimate::with(earlier, now.since(began)), now));
            self.overall = Some(Estimate::with(self.overall, now.since(began)));
        }
        now.since(self.last_missed) < CALM.max(self.overall.map_or(Duration::ZERO, |overall| overall.mean * OUTLIER))
    }

    /// Returns whether the ask is refused. The last message always runs, which keeps the estimates current.
    pub fn refuses(&mut self, front: Front, now: Time) -> bool {
        let (Some(overall), Some(&(own, sampled))) = (self.overall, self.by_message.get(&front.message)) else {
            return false;
        };
        // Refusals add no samples, so an estimate that is too high would never be corrected.
        if now.since(sampled) > (2 * front.newest_remaining).max(STALE_MIN) {
            self.by_message.remove(&front.message);
            return false;
        }
        // The reply may have to wait for the save in flight, for the next handler, and for its own save.
        let commit = front.commit.map_or(Duration::ZERO, |commit| 2 * commit + overall.mean);
        let backlog =
            (overall.mean + overall.deviation).saturating_mul(u32::try_from(front.behind).unwrap_or(u32::MAX));
        let is_overloaded = front.behind > 0 && backlog + own.mean + commit > front.newest_remaining;
        let margin = (front.newest_remaining / MARGIN_SHARE).min(MARGIN_MAX);
        let takes = match front.newest_remaining > front.remaining + margin {
            true => own.mean + 2 * own.deviation,
            false => own.mean.saturating_sub(2 * own.deviation).min(own.mean / 2),
        };
        let refuses = is_overloaded && front.remaining < takes + commit + margin;
        if refuses {
            self.last_missed = now;
        }
        refuses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: u64 = 2000;
    const TRANSIT: u64 = 5;

    /// An ask's arrival, its handler's duration and its timeout, in milliseconds.
    type Ask = (u64, u64, u64);

    /// Returns the type of a message from its handler's duration.
    type Types = fn(u64) -> u64;
    const OWN_TYPES: Types = |takes| takes;
    const ONE_TYPE: Types = |_| 0;

    /// Returns the work that succeeded in milliseconds, and the numbers of refusals and of timeouts. Without types, it does not shed.
    fn run(asks: &[Ask], types: Option<Types>) -> (u64, u64, u64) {
        let mut now = 0;
        let mut shedder = None::<Shedder>;
        let mut counts = (0, 0, 0);
        let time = |millis| Time::ZERO + Duration::from_millis(millis);
        for (index, &(arrival, takes, timeout)) in asks.iter().enumerate() {
            shedder.take_if(|shedder| !shedder.ready(time(now)));
            now = now.max(arrival);
            let left = |(arrival, _, timeout): Ask| time(arrival + timeout).since(time(now));
            let behind = asks[index + 1..].partition_point(|ask| ask.0 <= now);
            let remaining = left(asks[index]);
            let newest_remaining = left(asks[index + behind]);
            let front =
                Front { message: types.map_or(0, |of| of(takes)), remaining, behind, newest_remaining, commit: None };
            let is_refused = remaining.is_zero() || shedder.as_mut().is_some_and(|it| it.refuses(front, time(now)));
            if remaining.is_zero() && types.is_some() {
                shedder.get_or_insert_default().expired(time(now));
            } else if !is_refused {
                shedder.iter_mut().for_each(|shedder| shedder.begin(front.message, time(now)));
                now += takes;
            }
            match is_refused {
                _ if now + TRANSIT > arrival + timeout => counts.2 += 1,
                true => counts.1 += 1,
                false => counts.0 += takes,
            }
        }
        counts
    }

    #[test]
    fn an_overloaded_actor_works_at_its_capacity_and_refuses_the_rest_in_time() {
        for (handlers, factor) in [&[100][..], &[10], &[1, 5, 294]].into_iter().flat_map(|h| [(h, 3), (h, 10)]) {
            let mean = handlers.iter().sum::<u64>() / handlers.len() as u64;
            let asks = (0..).zip(handlers.iter().cycle()).map(|(n, takes)| (n * mean / factor, *takes, TIMEOUT));
            let asks = Vec::from_iter(asks.take_while(|ask| ask.0 < 60_000));
            let (useful, refused, late) = run(&asks, Some(OWN_TYPES));
            assert!(useful > 57_000 && late * 20 < refused, "{handlers:?} at {factor}: {useful} {refused} {late}");
            assert!(run(&asks, None).0 < 10_000, "{handlers:?} at {factor} needs no shedding");
        }
    }

    #[test]
    fn one_long_pause_does_not_keep_a_message_refused() {
        let mut shedder = Shedder::default();
        let second = Duration::from_secs(1);
        shedder.begin(1, Time::ZERO);
        shedder.ready(Time::ZERO + 20 * second);
        let front = Front { message: 1, remaining: second, behind: 5, newest_remaining: second, commit: None };
        assert_eq!([21, 23].map(|now| shedder.refuses(front, Time::ZERO + now * second)), [true, false]);
    }

    #[test]
    fn bursts_below_the_capacity_lose_nothing_in_any_order_even_beside_impatient_callers() {
        let places = (0_u32..1 << 12).filter(|slow| slow.count_ones() == 4);
        let mixed = places.map(|slow| Vec::from_iter((0..12).map(|at| if slow >> at & 1 == 1 { 400 } else { 8 })));
        for handlers in mixed.chain([vec![100; 18]]) {
            let burst = |n: u64| {
                let asks = handlers.iter().map(move |takes| (n * 2500, *takes, TIMEOUT));
                [(n * 2500, 100, TIMEOUT), (n * 2500, 100, 1)].into_iter().chain(asks)
            };
            let asks = Vec::from_iter((0..20).flat_map(burst));
            for message in [OWN_TYPES, ONE_TYPE] {
                assert_eq!(run(&asks, Some(message)), run(&asks, None), "{handlers:?}");
            }
        }
    }
}
