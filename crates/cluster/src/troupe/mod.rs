//! Decides which member of a troupe (pool) receives a message, when to add a member, and when to retire idle members.

#[cfg(feature = "agent")]
mod keeper;
#[cfg(feature = "agent")]
mod lookups;
#[cfg(feature = "agent")]
mod replacements;

#[cfg(feature = "agent")]
pub use keeper::{Growth, Keeper, KeptTroupe, START_BACKOFF};
#[cfg(feature = "agent")]
pub use lookups::{IDLE_MEMBERS_WAIT, Lookup, LookupOutcome, Lookups};
#[cfg(feature = "agent")]
pub use replacements::{ReplaceAction, Replacements};

use crate::placement::mix;
use odeon_protocol::{Direct, NodeId, Time, control::Troupe};
use std::time::Duration;

/// How long a member beyond the configured idle count stays without work before it retires.
pub const RETIRE_AFTER: Duration = Duration::from_secs(5);

/// A troupe member, as seen by the host that picks one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TroupeMember {
    /// Its place.
    pub place: Direct,
    /// The number of its messages that are not settled.
    pub queue: u64,
    /// Since when it has had no messages.
    pub idle_since: Option<Time>,
}

/// Picks the member for a message. It prefers a local member unless its queue is more than twice a remote one's. `random` is any number.
#[must_use]
pub fn pick(members: &[TroupeMember], own: NodeId, random: u64) -> Option<Direct> {
    let better = |at_home: bool| {
        let mut best = None::<&TroupeMember>;
        let mut ties = 0;
        for member in members.iter().filter(|member| (member.place.node == own) == at_home) {
            ties = if best.is_some_and(|best| best.queue == member.queue) { ties + 1 } else { 1 };
            // Ties are broken uniformly at random, so that agents with the same view do not all pick the same member.
            if best.is_none_or(|best| member.queue < best.queue) {
                best = Some(member);
                ties = 1;
            } else if ties > 1 && mix(random.wrapping_add(ties)).is_multiple_of(ties) {
                best = Some(member);
            }
        }
        best
    };
    match (better(true), better(false)) {
        (Some(home), Some(other)) if home.queue > other.queue.saturating_mul(2) => Some(other.place),
        (home, other) => home.or(other).map(|member| member.place),
    }
}

/// Returns how many members to start now: one for each message that has no free member. The troupe at most doubles, and never exceeds its
/// maximum.
///
/// `starting` counts the members that are starting, and `waiting` the messages that are not assigned to a member.
#[must_use]
pub fn grow(size: Troupe, members: &[TroupeMember], starting: u32, waiting: u64) -> u32 {
    let have = u32::try_from(members.len()).unwrap_or(u32::MAX).saturating_add(starting);
    let work = members.iter().fold(waiting, |sum, member| sum.saturating_add(member.queue));
    let wanted = u32::try_from(work).unwrap_or(u32::MAX).max(size.idle).max(1).min(size.max.max(1));
    wanted.saturating_sub(have).min(have.max(1))
}

/// Returns the members that retire now: those beyond the idle count that have been idle long enough. The longest idle go first.
#[must_use]
pub fn retire(size: Troupe, members: &[TroupeMember], now: Time) -> Vec<Direct> {
    let mut idle: Vec<(Time, Direct)> =
        members.iter().filter(|member| member.queue == 0).filter_map(|m| Some((m.idle_since?, m.place))).collect();
    idle.sort_unstable();
    let spare = idle.len().saturating_sub(size.idle as usize);
    // The last member stays, or the next message would have to wait for a start.
    let spare = spare.min(members.len().saturating_sub(1));
    let long_idle = |(since, _): &(Time, Direct)| now.since(*since) >= RETIRE_AFTER;
    idle.into_iter().take(spare).filter(long_idle).map(|(_, place)| place).collect()
}

/// Returns the member that is responsible for a key, given as its hash.
///
/// This is rendezvous hashing. When a member is added or removed, only the keys of that member move.
#[must_use]
pub fn member_for_key(members: impl Iterator<Item = Direct>, key: u64) -> Option<Direct> {
    // The finalizer of SplitMix64. It must never change, because processes of different builds have to agree.
    let mix = |hash: u64, word: u64| {
        let hash = (hash ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        hash ^ hash >> 31
    };
    members.max_by_key(|member| ([member.node.0, member.boot.0, member.serial.0].into_iter().fold(key, mix), *member))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_spread_evenly_and_only_those_of_a_new_member_move() {
        let member_of = |members: u64, key: u32| {
            let members = (0..members).map(|serial| Direct { serial: odeon_protocol::Serial(serial), ..Direct::NONE });
            member_for_key(members, odeon_protocol::hash::fnv1a(&format!("user-{key}"))).unwrap().serial.0
        };
        let mut shares = [0; 8];
        for key in 0..8000 {
            let before = member_of(7, key);
            let after = member_of(8, key);
            assert!(after == before || after == 7, "{key} moved from {before} to {after}");
            shares[after as usize] += 1;
        }
        assert!(shares.iter().all(|share| (900..1100).contains(share)), "{shares:?}");
    }
    use odeon_protocol::{Boot, Serial};
    use std::collections::BTreeSet;

    const SIZE: Troupe = Troupe { max: 8, idle: 2 };

    fn member(host: u64, serial: u64, queue: u64) -> TroupeMember {
        let place = Direct { node: NodeId(host), boot: Boot(1), serial: Serial(serial) };
        TroupeMember { place, queue, idle_since: (queue == 0).then_some(Time::ZERO) }
    }

    fn picked(members: &[TroupeMember], random: u64) -> u64 {
        pick(members, NodeId(1), random).unwrap().serial.0
    }

    #[test]
    fn the_shortest_queue_takes_the_message() {
        let members = [member(1, 1, 3), member(1, 2, 1), member(1, 3, 2)];
        assert!((0..20).all(|random| picked(&members, random) == 2));
        assert_eq!(pick(&[], NodeId(1), 0), None);
    }

    #[test]
    fn members_with_equal_queues_share_the_messages() {
        let members: Vec<_> = (1..=4).map(|serial| member(1, serial, 0)).collect();
        let seen: BTreeSet<u64> = (0..200).map(|random| picked(&members, random)).collect();
        assert_eq!(seen.len(), 4);
    }

    #[test]
    fn home_comes_first_until_its_queue_is_twice_the_others() {
        assert_eq!(picked(&[member(1, 1, 4), member(2, 2, 2)], 0), 1);
        assert_eq!(picked(&[member(1, 1, 5), member(2, 2, 2)], 0), 2);
        assert_eq!(picked(&[member(2, 2, 9)], 0), 2, "nobody at home");
    }

    #[test]
    fn a_troupe_grows_with_the_load_up_to_its_maximum() {
        assert_eq!(grow(SIZE, &[], 0, 0), 1, "at first one");
        assert_eq!(grow(SIZE, &[member(1, 1, 0)], 0, 0), 1, "up to the idle number");
        let busy = [member(1, 1, 1), member(1, 2, 1)];
        assert_eq!(grow(SIZE, &busy, 0, 0), 0, "one message each");
        assert_eq!(grow(SIZE, &busy, 0, 1), 1);
        assert_eq!(grow(SIZE, &busy, 1, 1), 0, "one is on its way");
        assert_eq!(grow(SIZE, &busy, 0, 100), 2, "at most doubled");
        let many: Vec<_> = (1..=7).map(|serial| member(1, serial, 50)).collect();
        assert_eq!(grow(SIZE, &many, 0, 0), 1);
        assert_eq!(grow(SIZE, &many, 1, 0), 0);
    }

    #[test]
    fn the_longest_idle_members_retire_down_to_the_idle_size() {
        let idle = |serial, since: u64| TroupeMember {
            idle_since: Some(Time::ZERO + Duration::from_secs(since)),
            ..member(1, serial, 0)
        };
        let members = [member(1, 1, 3), idle(2, 4), idle(3, 1), idle(4, 3), idle(5, 2)];
        let at = |seconds| {
            let retired = retire(SIZE, &members, Time::ZERO + Duration::from_secs(seconds));
            retired.iter().map(|place| place.serial.0).collect::<Vec<_>>()
        };
        assert_eq!(at(5), [0u64; 0]);
        assert_eq!(at(6), [3]);
        assert_eq!(at(100), [3, 5]);
        let none = Troupe { max: 8, idle: 0 };
        assert_eq!(retire(none, &[idle(1, 0)], Time::ZERO + RETIRE_AFTER), [], "the last stays");
    }
}
