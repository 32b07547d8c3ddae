//! Load balancing for troupes (pools). The sender's router tracks the members of each troupe and their outstanding messages.
//!
//! A member's load counts only the messages that this host has sent and has not yet seen settled. Other hosts keep their own counts. A
//! message in a flow counts while [`HandedMessages`] tracks it. An ask outside a flow counts while it is in the table of open asks. A tell
//! outside a flow does not count, because its completion is never reported.

use super::handed::HandedMessages;
use odeon_protocol::{
    Direct, NodeId, Time,
    fast_hash::FastHash,
    frame::{Header, Kind},
    limits::TROUPE_KEPT_FOR,
};
use std::collections::{BTreeSet, HashMap};

/// The result of choosing a member for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pick {
    /// The chosen member.
    Member {
        member: Direct,
        /// Whether to ask the keeper for another member, because the chosen one is busy and the troupe may grow.
        wants_more: bool,
    },
    /// No member is known, so the keeper has to be asked.
    Unknown,
}

#[derive(Debug, Default)]
struct View {
    members: Vec<Direct>,
    /// Whether the keeper may add members.
    room: bool,
    asked: bool,
    /// The members that received a message since the last report to the keeper.
    used: Vec<Direct>,
    /// When the troupe was last used, or when its members first became known.
    used_at: Time,
}

/// The routing state of all troupes that this host uses.
#[derive(Debug, Default)]
pub(crate) struct TroupeRoutes {
    views: HashMap<Direct, View, FastHash>,
    /// The number of outstanding messages of each member.
    in_hand: HashMap<Direct, u32, FastHash>,
    /// The sequence numbers of the outstanding messages.
    pub(super) handed: HandedMessages,
    /// The hosts that are currently unreachable.
    away: BTreeSet<NodeId>,
}

impl TroupeRoutes {
    /// Replaces the members.
    pub(crate) fn set(&mut self, troupe: Direct, members: &[Direct], room: bool, now: Time) {
        let view = self.views.entry(troupe).or_insert_with(|| View { used_at: now, ..View::default() });
        for gone in view.members.iter().filter(|member| !members.contains(member)) {
            self.in_hand.remove(gone);
        }
        for member in members {
            self.in_hand.entry(*member).or_default();
        }
        view.members = members.to_vec();
        view.room = room;
        view.asked = false;
    }

    /// Handles an unreachable keeper. Returns whether any members are known, in which case they remain in use.
    pub(crate) fn goes_on(&mut self, troupe: Direct) -> bool {
        let Some(view) = self.views.get_mut(&troupe) else { return false };
        // Let the next message that finds the members busy ask the keeper again.
        view.asked = false;
        !view.members.is_empty()
    }

    /// Forgets a troupe.
    pub(crate) fn remove(&mut self, troupe: Direct) {
        if let Some(view) = self.views.remove(&troupe) {
            self.in_hand.retain(|member, _| !view.members.contains(member));
        }
    }

    /// Marks a host as reachable or unreachable.
    pub(crate) fn set_reachable(&mut self, node: NodeId, reachable: bool) {
        if reachable {
            self.away.remove(&node);
        } else {
            self.away.insert(node);
        }
    }

    /// Chooses the least loaded member for a message, and adds the message to its load.
    ///
    /// A local member is preferred unless it has more than twice the load of the best remote member. Unreachable members are skipped unless
    /// all members are unreachable.
    pub(crate) fn pick(&mut self, troupe: Direct, message: &Header, now: Time) -> Pick {
        let Some(view) = self.views.get_mut(&troupe) else { return Pick::Unknown };
        view.used_at = now;
        let in_hand = |member: &Direct| self.in_hand.get(member).copied().unwrap_or(0);
        let is_there = |member: &&Direct| !self.away.contains(&member.node);
        let any_there = view.members.iter().any(|member| is_there(&member));
        let least = |local: bool| {
            let of_kind = view.members.iter().filter(|member| (member.node == message.from.node) == local);
            let of_kind = of_kind.filter(|member| !any_there || is_there(member));
            of_kind.min_by_key(|member| in_hand(member)).map(|member| (*member, in_hand(member)))
        };
        let (member, load) = match (least(true), least(false)) {
            (Some((_, local)), Some(other)) if local > other.1 * 2 => other,
            (Some(local), _) => local,
            (None, Some(other)) => other,
            (None, None) => return Pick::Unknown,
        };
        if message.kind == Kind::Ask || message.kind == Kind::Tell && message.flow != 0 {
            *self.in_hand.entry(member).or_default() += 1;
            self.handed.add(troupe, member, message);
        }
        if !view.used.contains(&member) {
            view.used.push(member);
        }
        let wants_more = load > 0 && view.room && !view.asked;
        view.asked |= wants_more;
        Pick::Member { member, wants_more }
    }

    /// Reduces a member's load by the messages in a settlement report. Does nothing if the report is not from a member.
    pub(crate) fn settled(&mut self, report: &Header) {
        let count = u32::try_from(report.correlation).unwrap_or(u32::MAX);
        let had = self.handed.remove(report.from, (report.to, report.flow), report.sequence, count);
        self.reduce_load(report.from, had);
    }

    /// Removes a message from a member's load because it was returned, could not be delivered, or was an ask that has finished.
    pub(crate) fn came_back(&mut self, member: Direct, sender: Direct, flow: u32, number: u32) {
        let had = self.handed.remove(member, (sender, flow), number, 1);
        self.reduce_load(member, had);
    }

    /// Like `came_back`, but for an unknown member. An agent does not name the member if it belonged to one of its earlier incarnations.
    pub(crate) fn came_back_from_any(&mut self, sender: Direct, flow: u32, number: u32) {
        if let Some(member) = self.handed.remove_from_any((sender, flow), number) {
            self.reduce_load(member, 1);
        }
    }

    /// Reduces a member's load when a local ask outside any flow is answered, forwarded or forgotten.
    pub(crate) fn ask_ended(&mut self, of: Direct) {
        self.reduce_load(of, 1);
    }

    /// Stops counting the messages of local senders that are gone, because their outcome will not be reported.
    pub(crate) fn forget_senders(&mut self, gone: impl Fn(Direct) -> bool) {
        for (member, had) in self.handed.forget_senders(gone) {
            self.reduce_load(member, had);
        }
    }

    /// Removes a member that no longer accepts messages.
    pub(crate) fn member_gone(&mut self, troupe: Direct, member: Direct) {
        if let Some(view) = self.views.get_mut(&troupe) {
            view.members.retain(|known| *known != member);
            self.in_hand.remove(&member);
        }
    }

    /// Removes the members that were lost with their process or host.
    pub(crate) fn lose(&mut self, lost: impl Fn(Direct) -> bool) {
        for view in self.views.values_mut() {
            view.members.retain(|member| !lost(*member));
        }
        self.in_hand.retain(|member, _| !lost(*member));
    }

    /// Returns the members that were used since the last call, or that have outstanding messages.
    pub(crate) fn take_used(&mut self, troupe: Direct) -> Vec<Direct> {
        let Some(view) = self.views.get_mut(&troupe) else { return Vec::new() };
        let mut used = std::mem::take(&mut view.used);
        used.extend(view.members.iter().filter(|member| self.in_hand.get(member).is_some_and(|count| *count > 0)));
        used.sort_unstable();
        used.dedup();
        used
    }

    /// Forgets the troupes that have been idle for [`TROUPE_KEPT_FOR`], and returns the others.
    pub(crate) fn in_use(&mut self, now: Time) -> Vec<Direct> {
        let in_hand = &mut self.in_hand;
        self.views.retain(|_, view| {
            let busy = view.members.iter().any(|member| in_hand.get(member).is_some_and(|count| *count > 0));
            let kept = busy || now.since(view.used_at) < TROUPE_KEPT_FOR;
            if !kept {
                in_hand.retain(|member, _| !view.members.contains(member));
            }
            kept
        });
        self.views.keys().copied().collect()
    }

    /// Returns the number of outstanding messages of a member.
    #[cfg(test)]
    pub(super) fn in_hand(&self, member: Direct) -> u32 {
        self.in_hand.get(&member).copied().unwrap_or(0)
    }

    fn reduce_load(&mut self, member: Direct, count: u32) {
        if let Some(in_hand) = self.in_hand.get_mut(&member) {
            *in_hand = in_hand.saturating_sub(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId, Serial};

    fn place(node: u64, serial: u64) -> Direct {
        Direct { node: NodeId(node), boot: Boot(1), serial: Serial(serial) }
    }

    fn tell(number: u32) -> Header {
        Header { from: place(1, 99), flow: 3, sequence: number, ..Header::new(Kind::Tell) }
    }

    /// Reports that the member has settled its share of a range of messages.
    fn report(member: Direct, first: u32, count: u64) -> Header {
        Header {
            from: member,
            to: place(1, 99),
            flow: 3,
            sequence: first,
            correlation: count,
            ..Header::new(Kind::Settled)
        }
    }

    fn picked(troupes: &mut TroupeRoutes, number: u32) -> (u64, bool) {
        match troupes.pick(place(1, 1), &tell(number), Time::ZERO) {
            Pick::Member { member, wants_more } => (member.serial.0, wants_more),
            Pick::Unknown => panic!("no member"),
        }
    }

    #[test]
    fn the_least_busy_member_is_chosen_and_growth_is_requested_once() {
        let mut troupes = TroupeRoutes::default();
        assert_eq!(troupes.pick(place(1, 1), &tell(0), Time::ZERO), Pick::Unknown);
        troupes.set(place(1, 1), &[place(1, 10), place(1, 11)], true, Time::ZERO);
        assert_eq!(picked(&mut troupes, 0), (10, false));
        assert_eq!(picked(&mut troupes, 1), (11, false));
        assert_eq!(picked(&mut troupes, 2), (10, true));
        assert_eq!(picked(&mut troupes, 3), (11, false));
        troupes.settled(&report(place(1, 11), 1, 3));
        assert_eq!(picked(&mut troupes, 4), (11, false));
    }

    #[test]
    fn a_local_member_is_preferred_unless_it_has_twice_the_load() {
        let mut troupes = TroupeRoutes::default();
        troupes.set(place(1, 1), &[place(1, 10), place(2, 20)], false, Time::ZERO);
        assert_eq!(picked(&mut troupes, 0).0, 10);
        assert_eq!(picked(&mut troupes, 1).0, 20);
        assert_eq!(picked(&mut troupes, 2).0, 10);
        assert_eq!(picked(&mut troupes, 3).0, 10);
        assert_eq!(picked(&mut troupes, 4).0, 20);
    }

    #[test]
    fn an_unreachable_member_is_skipped_while_others_are_reachable() {
        let mut troupes = TroupeRoutes::default();
        troupes.set(place(1, 1), &[place(1, 10), place(2, 20), place(3, 30)], false, Time::ZERO);
        troupes.set_reachable(NodeId(2), false);
        assert_eq!([0, 1, 2, 3, 4].map(|number| picked(&mut troupes, number).0), [10, 30, 10, 10, 30]);
        troupes.set(place(1, 1), &[place(2, 20)], false, Time::ZERO);
        assert_eq!(picked(&mut troupes, 0).0, 20, "the only member is chosen, because its host may reconnect");
        troupes.set(place(1, 1), &[place(2, 20), place(3, 30)], false, Time::ZERO);
        troupes.set_reachable(NodeId(2), true);
        troupes.set_reachable(NodeId(3), false);
        assert_eq!(picked(&mut troupes, 1).0, 20);
    }

    #[test]
    fn an_idle_troupe_is_forgotten_unless_messages_are_outstanding() {
        let mut troupes = TroupeRoutes::default();
        let later = Time::ZERO + TROUPE_KEPT_FOR;
        troupes.set(place(1, 1), &[place(1, 10)], false, Time::ZERO);
        assert_eq!(picked(&mut troupes, 0).0, 10);
        troupes.set(place(1, 2), &[place(1, 20)], false, Time::ZERO);
        troupes.set(place(1, 3), &[place(1, 30)], false, later);
        let mut used = troupes.in_use(later);
        used.sort_unstable();
        assert_eq!(used, [place(1, 1), place(1, 3)]);
        troupes.settled(&report(place(1, 10), 0, 1));
        assert_eq!(troupes.in_use(later), [place(1, 3)]);
    }

    #[test]
    fn a_removed_member_is_not_chosen() {
        let mut troupes = TroupeRoutes::default();
        troupes.set(place(1, 1), &[place(1, 10), place(1, 11)], false, Time::ZERO);
        troupes.member_gone(place(1, 1), place(1, 10));
        troupes.lose(|member| member == place(1, 11));
        assert_eq!(troupes.pick(place(1, 1), &tell(0), Time::ZERO), Pick::Unknown);
    }
}
