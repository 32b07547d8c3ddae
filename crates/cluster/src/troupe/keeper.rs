//! The troupes (pools) that one agent keeps: their members, and when to add and retire them.

use odeon_protocol::{
    Direct, Reason, Serial, Time,
    control::{Policy, Refusal, Spec, Troupe},
    limits::TROUPE_MEMBERS_MAX,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How long a troupe adds no member after one has failed to start, because the next one would probably fail too.
pub const START_BACKOFF: Duration = Duration::from_secs(1);
/// A troupe replaces its lost idle members after the first delay. That doubles up to the second one while they keep ending.
const REFILL_DELAYS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));

/// The troupes of one agent, by their serials.
#[derive(Debug, Default)]
pub struct Keeper {
    kept: BTreeMap<Serial, KeptTroupe>,
    last: Serial,
}

/// One troupe.
#[derive(Debug)]
pub struct KeptTroupe {
    /// The creation of one member.
    pub spec: Spec,
    /// Its global name.
    pub name: Option<Arc<str>>,
    max: usize,
    idle: usize,
    members: Vec<Member>,
    creating: usize,
    /// Unknown members that exited while creations were in flight, whose addresses are not known yet.
    early: Vec<Direct>,
    /// An anonymous troupe stops when this parent exits.
    parent: Direct,
    /// After a member has failed to start, the end of the backoff and the cause.
    backoff: Option<(Time, Refusal)>,
    refill: Refill,
}

#[derive(Debug, Default)]
struct Refill {
    /// Since when idle members have been missing.
    needed_since: Option<Time>,
    /// The time of the last refill, and the delay before it.
    last: Option<(Time, Duration)>,
}

#[derive(Debug)]
struct Member {
    place: Direct,
    used: Time,
}

/// The answer to a request for another member.
#[derive(Debug, PartialEq, Eq)]
pub enum Growth {
    /// Create this member, and pass the result to [`KeptTroupe::created`].
    Create(Box<Spec>),
    /// The existing members, or those that are being created, have to do.
    Enough,
    /// The troupe has no member and cannot get one now.
    Refused(Refusal),
}

impl Keeper {
    /// Returns an unused serial from the block for troupes, wrapping around at its end.
    pub fn next_id(&mut self) -> Serial {
        loop {
            self.last = Serial(self.last.0 + 1);
            if !self.last.is_troupe() {
                self.last = Serial(Serial::first_of(Serial::TROUPES).0.max(1));
            }
            if !self.kept.contains_key(&self.last) {
                return self.last;
            }
        }
    }

    /// Adds a troupe without members at `place`.
    pub fn keep(&mut self, place: Direct, spec: Spec, policy: &Policy, name: Option<Arc<str>>) {
        let (max, idle) = sizes_of(policy.troupe.unwrap_or(Troupe { max: 1, idle: 1 }));
        let member = Policy { troupe: None, ..policy.clone() };
        let parent = spec.parent;
        let spec = Spec { policy: Some(member), parent: place, global_name: None, ..spec };
        let members = Vec::new();
        let early = Vec::new();
        self.kept.insert(
            place.serial,
            KeptTroupe {
                spec,
                name,
                max,
                idle,
                members,
                creating: 0,
                early,
                parent,
                backoff: None,
                refill: Refill::default(),
            },
        );
    }

    /// Returns a troupe.
    #[must_use]
    pub fn get(&self, serial: Serial) -> Option<&KeptTroupe> {
        self.kept.get(&serial)
    }

    /// Returns a troupe in order to change it.
    pub fn get_mut(&mut self, serial: Serial) -> Option<&mut KeptTroupe> {
        self.kept.get_mut(&serial)
    }

    /// Removes a troupe. The caller has to stop its members.
    pub fn remove(&mut self, serial: Serial) -> Option<KeptTroupe> {
        self.kept.remove(&serial)
    }

    /// Returns all troupes.
    pub fn iter(&self) -> impl Iterator<Item = (Serial, &KeptTroupe)> {
        self.kept.iter().map(|(serial, troupe)| (*serial, troupe))
    }

    /// Returns the troupes whose parents are lost.
    pub fn orphans(&self, lost: impl Fn(Direct) -> bool) -> Vec<Serial> {
        self.iter().filter(|(_, troupe)| lost(troupe.parent)).map(|(serial, _)| serial).collect()
    }

    /// Returns the troupes that have members, but only ones that are out of reach, and that are not adding another.
    pub fn stranded(&self, is_out_of_reach: impl Fn(Direct) -> bool) -> Vec<Serial> {
        let is_stranded = |troupe: &KeptTroupe| {
            !troupe.is_empty()
                && !troupe.is_growing()
                && troupe.members.iter().all(|member| is_out_of_reach(member.place))
        };
        self.iter().filter(|(_, troupe)| is_stranded(troupe)).map(|(serial, _)| serial).collect()
    }

    /// Removes the members that were lost with their host or process. Returns the troupes that have changed.
    pub fn members_lost(&mut self, lost: impl Fn(Direct) -> bool) -> Vec<Serial> {
        let mut changed = Vec::new();
        for (serial, troupe) in &mut self.kept {
            let before = troupe.members.len();
            troupe.members.retain(|member| !lost(member.place));
            if troupe.members.len() != before {
                changed.push(*serial);
            }
        }
        changed
    }
}

/// Returns the maximum number of members, and the number that are kept when idle.
fn sizes_of(size: Troupe) -> (usize, usize) {
    let max = (size.max as usize).clamp(1, TROUPE_MEMBERS_MAX);
    (max, (size.idle as usize).min(max))
}

impl KeptTroupe {
    /// Returns the maximum number of members.
    #[must_use]
    pub const fn max(&self) -> usize {
        self.max
    }

    /// Returns the number of members that are kept without work.
    #[must_use]
    pub const fn idle(&self) -> usize {
        self.idle
    }

    /// Returns the addresses of the members.
    #[must_use]
    pub fn places(&self) -> Vec<Direct> {
        self.members.iter().map(|member| member.place).collect()
    }

    /// Returns whether it has no member.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether a member is being created.
    #[must_use]
    pub const fn is_growing(&self) -> bool {
        self.creating > 0
    }

    /// Returns whether its members are spread over the hosts from the start. A troupe of constant size cannot grow onto them later.
    #[must_use]
    pub const fn is_spread(&self) -> bool {
        self.max > 1 && self.idle >= self.max
    }

    /// Returns how many members it lacks even without work.
    #[must_use]
    pub fn missing(&self) -> usize {
        self.idle.max(1).saturating_sub(self.members.len() + self.creating)
    }

    /// Returns how many members to add now, because idle ones were lost and no message has caused their replacement.
    pub fn refill(&mut self, now: Time) -> usize {
        let missing = self.idle.saturating_sub(self.members.len() + self.creating);
        let Refill { needed_since, last } = &mut self.refill;
        let since = needed_since.unwrap_or(now);
        let recent = last.filter(|(at, _)| since.since(*at) < REFILL_DELAYS.1);
        let delay = recent.map_or(REFILL_DELAYS.0, |(_, delay)| (2 * delay).min(REFILL_DELAYS.1));
        *needed_since = (missing > 0).then_some(since);
        if needed_since.take_if(|since| now.since(*since) >= delay).is_none() {
            return 0;
        }
        *last = Some((now, delay));
        missing
    }

    /// Returns whether it would add a member now.
    #[must_use]
    pub fn has_room(&self, now: Time) -> bool {
        self.members.len() + self.creating < self.max && self.backoff(now).is_none()
    }

    /// Returns the cause of the current backoff, if there is one.
    #[must_use]
    pub fn backoff(&self, now: Time) -> Option<Refusal> {
        self.backoff.as_ref().filter(|(until, _)| now < *until).map(|(_, why)| why.clone())
    }

    /// Sets other sizes, and returns whether they differ.
    pub fn resize(&mut self, size: Troupe) -> bool {
        let before = (self.max, self.idle);
        (self.max, self.idle) = sizes_of(size);
        (self.max, self.idle) != before
    }

    /// Decides whether to add a member.
    pub fn grow(&mut self, now: Time) -> Growth {
        if self.has_room(now) {
            self.creating += 1;
            return Growth::Create(Box::new(self.spec.clone()));
        }
        self.backoff(now).filter(|_| self.is_empty()).map_or(Growth::Enough, Growth::Refused)
    }

    /// Takes the result of a member's creation.
    ///
    /// # Errors
    /// Fails if the creation has failed, or if the new member has already exited.
    pub fn created(&mut self, result: Result<Direct, Refusal>, now: Time) -> Result<(), Refusal> {
        self.creating = self.creating.saturating_sub(1);
        let has_exited = result.as_ref().is_ok_and(|place| self.early.contains(place));
        if self.creating == 0 {
            self.early.clear();
        }
        if has_exited {
            let text = "the new member exited immediately. See its worker's output";
            return Err(Refusal::new(Reason::StartFailed, text));
        }
        self.members.push(Member { place: result?, used: now });
        Ok(())
    }

    /// Begins a backoff, because a member has failed to start.
    pub fn start_failed(&mut self, why: &str, now: Time) {
        self.backoff = Some((now + START_BACKOFF, Refusal::new(Reason::StartFailed, why)));
    }

    /// Removes a member that has exited or is stopping. Returns whether it was known.
    pub fn forget(&mut self, member: Direct) -> bool {
        let at = self.members.iter().position(|known| known.place == member);
        if at.is_none() && self.creating > 0 {
            self.early.push(member);
        }
        at.map(|at| self.members.remove(at)).is_some()
    }

    /// Gives a member's place to its successor. Returns `false` if the member has ended and its place is taken.
    pub fn replace(&mut self, member: Direct, successor: Direct, now: Time) -> bool {
        let has_room = self.members.len() + self.creating < self.max;
        match self.members.iter_mut().find(|known| known.place == member) {
            Some(known) => known.place = successor,
            None if has_room => self.members.push(Member { place: successor, used: now }),
            None => return false,
        }
        true
    }

    /// Records that these members have had work.
    pub fn note_used(&mut self, used: &[Direct], now: Time) {
        self.members.iter_mut().filter(|member| used.contains(&member.place)).for_each(|member| member.used = now);
    }

    /// Removes and returns the surplus members that have been idle for `idle_for`. One member always stays.
    pub fn retire(&mut self, idle_for: Duration, now: Time) -> Vec<Direct> {
        let mut retired = Vec::new();
        while self.members.len() > self.idle.max(1) {
            let Some(at) = self.members.iter().position(|member| now.since(member.used) >= idle_for) else { break };
            retired.push(self.members.swap_remove(at).place);
        }
        retired
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::by_key;
    use odeon_protocol::{Boot, NodeId};

    const START: Time = Time::ZERO;

    fn place(serial: u64) -> Direct {
        Direct { node: NodeId(1), boot: Boot(1), serial: Serial(serial) }
    }

    fn keep(keeper: &mut Keeper, max: u32, idle: u32) -> Serial {
        let serial = keeper.next_id();
        let policy = Policy { troupe: Some(Troupe { max, idle }), ..Policy::default() };
        keeper.keep(place(serial.0), by_key("t/key").unwrap(), &policy, None);
        serial
    }

    fn troupe(max: u32, idle: u32) -> KeptTroupe {
        let mut keeper = Keeper::default();
        let serial = keep(&mut keeper, max, idle);
        keeper.remove(serial).unwrap()
    }

    fn add(troupe: &mut KeptTroupe, member: Direct) {
        assert!(matches!(troupe.grow(START), Growth::Create(_)));
        troupe.created(Ok(member), START).unwrap();
    }

    /// Otherwise messages would be routed to it, and each would be returned.
    #[test]
    fn a_member_that_exits_before_its_creation_is_answered_is_not_added() {
        let mut troupe = troupe(4, 1);
        (0..2).for_each(|_| drop(troupe.grow(START)));
        assert!(!troupe.forget(place(1)));
        assert_eq!(troupe.created(Ok(place(1)), START).unwrap_err().reason, Reason::StartFailed);
        assert!(troupe.created(Ok(place(2)), START).is_ok() && troupe.early.is_empty());
        assert!(troupe.forget(place(2)) && !troupe.forget(place(2)) && troupe.early.is_empty());
    }

    #[test]
    fn creations_in_flight_count_towards_the_maximum() {
        let mut troupe = troupe(2, 1);
        add(&mut troupe, place(1));
        assert!(matches!(troupe.grow(START), Growth::Create(_)));
        assert_eq!(troupe.grow(START), Growth::Enough);
        assert!(troupe.created(Err(Refusal::new(Reason::NoHost, "")), START).is_err() && troupe.has_room(START));
    }

    #[test]
    fn a_backoff_refuses_messages_only_if_there_is_no_member() {
        let mut troupe = troupe(2, 1);
        add(&mut troupe, place(1));
        troupe.start_failed("it panicked", START);
        assert_eq!(troupe.grow(START), Growth::Enough);
        troupe.forget(place(1));
        assert_eq!(troupe.grow(START), Growth::Refused(Refusal::new(Reason::StartFailed, "it panicked")));
        assert!(matches!(troupe.grow(START + START_BACKOFF), Growth::Create(_)));
    }

    #[test]
    fn idle_members_retire_except_the_last() {
        let mut troupe = troupe(3, 0);
        let idle_for = Duration::from_secs(30);
        (1..=3).for_each(|serial| add(&mut troupe, place(serial)));
        troupe.note_used(&[place(2), place(3)], START + idle_for / 2);
        assert_eq!(troupe.retire(idle_for, START + idle_for), [place(1)]);
        assert_eq!((troupe.retire(idle_for, START + idle_for * 2).len(), troupe.places().len()), (1, 1));
    }

    #[test]
    fn lost_idle_members_are_replaced_with_a_growing_delay() {
        let mut troupe = troupe(4, 2);
        add(&mut troupe, place(1));
        let refills = |troupe: &mut KeptTroupe, seconds: std::ops::Range<u64>| {
            Vec::from_iter(seconds.filter(|second| troupe.refill(START + Duration::from_secs(*second)) > 0))
        };
        assert_eq!(refills(&mut troupe, 0..40), [5, 16, 37]);
        add(&mut troupe, place(2));
        assert!(refills(&mut troupe, 40..400).is_empty());
        troupe.forget(place(2));
        assert_eq!(refills(&mut troupe, 400..410), [405]);
    }

    #[test]
    fn the_successor_of_a_member_that_has_ended_needs_room() {
        let mut troupe = troupe(1, 1);
        assert_eq!([2, 3].map(|successor| troupe.replace(place(1), place(successor), START)), [true, false]);
        assert!(troupe.replace(place(2), place(4), START) && troupe.places() == [place(4)]);
    }

    #[test]
    fn serials_wrap_around_and_skip_those_in_use() {
        let mut keeper = Keeper::default();
        let first = keep(&mut keeper, 1, 1);
        keeper.last = Serial(Serial::first_of(Serial::TROUPES + 1).0 - 1);
        assert!(first.is_troupe());
        assert_eq!(keeper.next_id(), Serial(first.0 + 1));
    }
}
