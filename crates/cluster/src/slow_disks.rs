//! Adapts leadership and elections to slow disks.
//!
//! Raft does nothing else while it waits for a write, so it would take a voter with a slow disk for a dead one. A leader whose Raft is
//! waiting therefore sends *pulses*, which the voters answer from memory.
//!
//! - **SD-1.** A voter does not stand for election while it gets pulses, while its own write is slow, and for a few times that write's
//!   latency afterwards, because an election takes several writes in a row.
//! - **SD-2.** A leader sends no pulses while a write takes much longer than the other voters' writes, so it is replaced like a dead one.
//! - **SD-3.** A leader hands over if its writes are consistently much slower than those of a quorum.
//! - **SD-4.** A candidate with a shorter log must not keep raising the term faster than a slow voter with a longer log can follow. The former
//!   backs off, and the latter stands again without waiting.

use crate::lease::TIMING;
use odeon_protocol::{NodeId, Time};
use std::{collections::BTreeMap, time::Duration};

/// Faster writes change nothing.
const SLOW: Duration = Duration::from_millis(60);
/// A leader's write may take this long, whatever the others' take. They may not have written since all disks became slow.
const STUCK: Duration = Duration::from_secs(1);
/// A leader with faster writes never hands over.
const HAND_OVER_FROM: Duration = Duration::from_millis(250);
const HAND_OVER_RATIO: u32 = 10;
const HAND_OVER_PAUSE: Duration = Duration::from_secs(30);
/// The number of writes from a vote to the winner's first entry, with one to spare.
const ELECTION_WRITES: u32 = 5;
const HOLD_MAX: Duration = Duration::from_secs(8);
/// A disk has stopped responding if a write takes this long.
pub const HUNG: Duration = HOLD_MAX;
/// Measurements are forgotten after this long.
const REMEMBERED: Duration = Duration::from_secs(60);
/// A successor has answered a pulse within this time.
const REACHABLE: Duration = Duration::from_secs(1);

/// The latencies of the last writes to one voter's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteTimes {
    writing_since: Option<Time>,
    last_ended: Time,
    /// The newest is first.
    recent: [Duration; 5],
}

impl WriteTimes {
    /// Records that a write begins.
    pub const fn begin(&mut self, now: Time) {
        self.writing_since = Some(now);
    }

    /// Records that it has ended.
    pub fn end(&mut self, now: Time) {
        self.recent.rotate_right(1);
        self.recent[0] = self.pending(now);
        self.last_ended = now;
        self.writing_since = None;
    }

    fn pending(&self, now: Time) -> Duration {
        self.writing_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Returns the latency of the last write, or of the current one if that is already higher.
    #[must_use]
    pub fn latency(&self, now: Time) -> Duration {
        self.recent[0].max(self.pending(now))
    }

    /// Returns whether that latency is high enough to matter.
    #[must_use]
    pub fn is_slow(&self, now: Time) -> bool {
        self.latency(now) >= SLOW
    }

    /// Returns the latency that all of the recent writes have had at least, or that of a write that is stuck.
    #[must_use]
    pub fn sustained(&self, now: Time) -> Duration {
        let recent = self.recent.into_iter().min().filter(|_| now.since(self.last_ended) < REMEMBERED);
        recent.max(Some(self.pending(now)).filter(|pending| *pending >= HUNG)).unwrap_or_default()
    }
}

/// What one voter knows about the others' disks, and the decisions that follow from it.
#[derive(Debug, Default)]
pub struct DiskPacing {
    holds_until: Time,
    /// When a vote was last granted to this voter, and how long that took.
    last_grant: (Time, Duration),
    /// When each voter last answered a pulse, and its latency.
    voters: BTreeMap<NodeId, (Time, Duration)>,
    next_hand_over: Time,
    /// When a voter with a longer log first and last refused its vote, in the current series of elections.
    behind: Option<(Time, Time)>,
    /// Whether a voter with a shorter log has ended the last candidacy with a higher term.
    is_overtaken: bool,
}

impl DiskPacing {
    /// Records a pulse of the current leader.
    pub fn pulse_arrived(&mut self, now: Time) {
        self.behind = None;
        self.is_overtaken = false;
        self.holds_until = self.holds_until.max(now + TIMING.election_min + TIMING.election_max);
    }

    /// Records a voter's answer to a pulse.
    pub fn pulse_answered(&mut self, voter: NodeId, latency: Duration, now: Time) {
        self.voters.retain(|_, (at, _)| now.since(*at) < REMEMBERED);
        self.voters.insert(voter, (now, latency));
    }

    /// Records that this voter asks for votes. It does not stand again before a slow voter can answer.
    pub fn votes_requested(&mut self, now: Time) {
        self.is_overtaken = false;
        let (at, took) = self.last_grant;
        if now.since(at) < REMEMBERED {
            self.holds_until = self.holds_until.max(now + (2 * took).min(HOLD_MAX));
        }
    }

    /// Records that a vote was granted.
    pub fn vote_granted(&mut self, requested: Time, now: Time) {
        self.last_grant = (now, now.since(requested));
    }

    /// Records that a voter with a longer log has refused its vote.
    pub fn refused_by_longer_log(&mut self, now: Time) {
        let series = self.behind.filter(|(_, last)| now.since(*last) < 2 * HOLD_MAX);
        self.behind = Some((series.map_or(now, |(first, _)| first), now));
    }

    /// Records that a voter with a shorter log has refused its vote, because it has a higher term.
    pub const fn overtaken_by_shorter_log(&mut self) {
        self.is_overtaken = true;
    }

    /// Returns whether this voter may stand for election (SD-1, SD-4).
    #[must_use]
    pub fn may_stand(&self, own: &WriteTimes, now: Time) -> bool {
        let [last, previous, ..] = own.recent;
        // One long write may be a pause of the whole process, which says nothing about the next writes.
        let latency = last.min(previous.max(STUCK / 2));
        let hold = (latency * ELECTION_WRITES).min(HOLD_MAX) + TIMING.election_max;
        let has_waited = now >= self.holds_until && (latency < SLOW || now >= own.last_ended + hold);
        // After a later write, this voter's log may no longer be the shorter one.
        let behind = self.behind.filter(|(_, last)| *last >= own.last_ended);
        let backs_off = behind.is_some_and(|(first, last)| now.since(last) < last.since(first).min(HOLD_MAX));
        own.pending(now) < SLOW && !backs_off && (has_waited || self.is_overtaken)
    }

    /// Returns whether this leader may send pulses (SD-2).
    #[must_use]
    pub fn may_pulse(&self, own: &WriteTimes, now: Time) -> bool {
        let fastest = self.voters.values().map(|(_, latency)| *latency).min().unwrap_or_default();
        own.pending(now) < STUCK.max(fastest.min(HOLD_MAX) * 3)
    }

    /// Returns the voter that should take over from this leader (SD-3).
    pub fn successor(&mut self, own: &WriteTimes, voters: usize, now: Time) -> Option<NodeId> {
        let own = Some(own.sustained(now)).filter(|own| *own >= HAND_OVER_FROM && now >= self.next_hand_over)?;
        let is_fast = |(at, latency): &(Time, Duration)| now.since(*at) < REACHABLE && *latency < own / HAND_OVER_RATIO;
        let fast = Vec::from_iter(self.voters.iter().filter(|(_, answer)| is_fast(answer)).map(|(voter, _)| *voter));
        let successor = fast.first().copied().filter(|_| fast.len() > voters / 2)?;
        self.next_hand_over = now + HAND_OVER_PAUSE;
        Some(successor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(100_000 + millis)
    }

    /// Returns a disk whose writes took this long, and ended at 0.
    fn disk(millis: u64) -> WriteTimes {
        WriteTimes { writing_since: None, last_ended: at(0), recent: [Duration::from_millis(millis); 5] }
    }

    fn leader(others: [u64; 2]) -> DiskPacing {
        let mut pacing = DiskPacing::default();
        (2..).zip(others).for_each(|(id, ms)| pacing.pulse_answered(NodeId(id), Duration::from_millis(ms), at(0)));
        pacing
    }

    #[test]
    fn elections_wait_for_slow_disks_and_pulses_but_not_on_healthy_disks() {
        let stands_after = |pacing: &DiskPacing, own| (0..).find(|now| pacing.may_stand(&disk(own), at(*now))).unwrap();
        let mut pacing = DiskPacing::default();
        assert_eq!([5, 400, 60_000].map(|own| stands_after(&pacing, own)), [0, 2400, 8400]);
        pacing.pulse_arrived(at(0));
        assert_eq!(stands_after(&pacing, 5), 700);
        pacing.vote_granted(at(0), at(900));
        pacing.votes_requested(at(1000));
        assert_eq!(stands_after(&pacing, 5), 2800);
        pacing.overtaken_by_shorter_log();
        assert_eq!(stands_after(&pacing, 400), 0);
        [1000, 2000, 4000].into_iter().for_each(|now| pacing.refused_by_longer_log(at(now)));
        assert_eq!(stands_after(&pacing, 5), 7000);
    }

    #[test]
    fn a_stuck_write_ends_the_pulses_unless_all_disks_are_that_slow() {
        let mut own = disk(1);
        own.begin(at(0));
        let ends = |others| (0..).find(|now| !leader(others).may_pulse(&own, at(*now))).unwrap();
        assert_eq!([[1, 1], [1, 900], [900, 900]].map(ends), [1000, 1000, 2700]);
    }

    #[test]
    fn a_leader_hands_over_once_and_only_to_a_much_faster_quorum() {
        for (own, others) in [(400, [400, 400]), (400, [1, 400]), (100, [1, 1])] {
            assert_eq!(leader(others).successor(&disk(own), 3, at(0)), None);
        }
        let mut pacing = leader([1, 1]);
        assert_eq!([0, 100].map(|now| pacing.successor(&disk(400), 3, at(now))), [Some(NodeId(2)), None]);
    }
}
