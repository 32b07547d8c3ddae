//! One agent's requests for the members of the troupes (pools) that other agents keep.
//!
//! At most one request for each troupe is in flight. If more messages wait for its answer than there are members, the request is
//! repeated as long as the troupe grows, because a burst is shared only among the members that the router knows.

use odeon_protocol::{Direct, Time};
use std::{collections::BTreeMap, time::Duration};

/// The maximum time to wait for the members of a troupe after the first.
pub const IDLE_MEMBERS_WAIT: Duration = Duration::from_millis(500);
/// How often agents that use a troupe of another host ask for its members.
const REFRESH: Duration = Duration::from_secs(1);

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Lookups {
    /// The troupes with a request in flight, and whether to ask for another member afterwards.
    in_flight: BTreeMap<Direct, bool>,
    refreshed_at: Option<Time>,
}

/// A request to send. Pass it to [`Lookups::answered`] or [`Lookups::failed`] afterwards.
#[derive(Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The troupe's address.
    pub troupe: Direct,
    /// Whether to ask for another member.
    pub grow: bool,
    /// The members in the previous answer, if this request is a repetition.
    known: Vec<Direct>,
    /// The end of the repetitions.
    until: Time,
}

/// The next step after a reply.
#[derive(Debug, PartialEq, Eq)]
pub enum LookupOutcome {
    /// Send this request before the router learns of any member.
    Repeat(Lookup),
    /// Give the members to the router.
    Finished {
        /// The members.
        members: Vec<Direct>,
        /// Whether to begin a request for another member afterwards.
        grow_next: bool,
    },
}

impl Lookup {
    /// Returns how long a repetition may take, or `None` for a first request.
    #[must_use]
    pub fn time_left(&self, now: Time) -> Option<Duration> {
        (!self.known.is_empty()).then(|| self.until.since(now))
    }
}

impl Lookups {
    /// Returns the request to send, unless one for this troupe is in flight.
    pub fn begin(&mut self, troupe: Direct, grow: bool, now: Time) -> Option<Lookup> {
        if let Some(grow_next) = self.in_flight.get_mut(&troupe) {
            *grow_next |= grow;
            return None;
        }
        self.in_flight.insert(troupe, false);
        Some(Lookup { troupe, grow, known: Vec::new(), until: now + IDLE_MEMBERS_WAIT })
    }

    /// Handles a reply. `wants_more` is whether the troupe has room, and more messages wait for it than it has members.
    pub fn answered(&mut self, lookup: Lookup, members: Vec<Direct>, wants_more: bool, now: Time) -> LookupOutcome {
        let grow_next = self.in_flight.remove(&lookup.troupe) == Some(true);
        if wants_more && members.len() > lookup.known.len() && now < lookup.until {
            self.in_flight.insert(lookup.troupe, false);
            return LookupOutcome::Repeat(Lookup { grow: true, known: members, ..lookup });
        }
        LookupOutcome::Finished { members, grow_next: grow_next && !lookup.grow }
    }

    /// Ends a request that has failed. Returns the members in the previous answer, if there was one.
    pub fn failed(&mut self, lookup: Lookup) -> Vec<Direct> {
        self.in_flight.remove(&lookup.troupe);
        lookup.known
    }

    /// Returns whether it is time to ask again for all troupes in use. If so, the next interval begins.
    pub fn take_refresh(&mut self, now: Time) -> bool {
        let is_due = self.refreshed_at.is_none_or(|at| now.since(at) >= REFRESH);
        if is_due {
            self.refreshed_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId, Serial};

    const TROUPE: Direct = Direct { node: NodeId(2), boot: Boot(1), serial: Serial(1) };

    fn members(count: u64) -> Vec<Direct> {
        (0..count).map(|number| Direct { serial: Serial(100 + number), ..TROUPE }).collect()
    }

    #[test]
    fn a_request_to_grow_waits_for_the_request_in_flight() {
        let mut lookups = Lookups::default();
        let lookup = lookups.begin(TROUPE, false, Time::ZERO).unwrap();
        assert_eq!(lookups.begin(TROUPE, true, Time::ZERO), None);
        let outcome = lookups.answered(lookup, members(1), false, Time::ZERO);
        assert_eq!(outcome, LookupOutcome::Finished { members: members(1), grow_next: true });
        assert!(lookups.begin(TROUPE, true, Time::ZERO).is_some());
    }

    #[test]
    fn a_request_is_repeated_only_while_the_troupe_grows_and_time_is_left() {
        for (count, elapsed, is_repeated) in
            [(2, Duration::ZERO, true), (1, Duration::ZERO, false), (2, IDLE_MEMBERS_WAIT, false)]
        {
            let mut lookups = Lookups::default();
            let first = lookups.begin(TROUPE, false, Time::ZERO).unwrap();
            let LookupOutcome::Repeat(second) = lookups.answered(first, members(1), true, Time::ZERO) else {
                panic!("the request was not repeated")
            };
            assert_eq!((second.grow, second.time_left(Time::ZERO)), (true, Some(IDLE_MEMBERS_WAIT)));
            let outcome = lookups.answered(second, members(count), true, Time::ZERO + elapsed);
            assert_eq!(matches!(outcome, LookupOutcome::Repeat(_)), is_repeated);
        }
    }
}
