//! Holds frames while their global name is looked up, or while its actor starts or restarts.
//!
//! - **H-1.** The order within each flow is preserved. Frames that earlier instances returned are released before new frames, and each flow
//!   is sorted by sequence number, wherever its frames came from. Fences are released last.
//!   The lanes of a sender have no common numbers. Of their returned frames, those that have been to more addresses go first, because
//!   earlier messages leave each address first.
//! - **H-2.** At most [`HELD_BYTES`] plus one frame are held, each for at most [`HELD_FOR`]. Frames beyond either limit are returned.
//! - **H-3.** A held frame is copied, so that it does not keep its whole read buffer allocated.
//! - **H-4.** A queue waits for a missing predecessor only during the [`PREDECESSOR_WAIT`] after its first attempt at a release.

use super::written_off::{MessageKey, message_of};
use bytes::BytesMut;
use odeon_protocol::{
    Direct, Time,
    fast_hash::FastHash,
    frame::{Header, Kind, flags, kind_of},
    limits::{HELD_BYTES, HELD_FOR, LARGE_FRAME_BYTES},
    simulated::RandomState,
};
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

/// How long a returned message waits for its predecessor, which may be on its way back from another former address of the name.
const PREDECESSOR_WAIT: Duration = Duration::from_millis(200);

/// The position of a message in the queue of messages held for a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HoldTurn {
    /// Ahead of new messages, because it was in flight to an earlier instance when that instance exited.
    First,
    /// Like `First`, for a message that another agent has bounced. That agent also bounces the rest of the flow, in order.
    Bounced,
    /// At the end, because the message is new.
    Last,
}

/// A held frame.
#[derive(Debug)]
pub(crate) struct HeldFrame {
    /// The whole frame.
    pub(crate) frame: BytesMut,
    /// The address that the frame was sent to, or `Direct::NONE` if it was addressed only by name.
    pub(crate) was: Direct,
    pub(crate) turn: HoldTurn,
    /// When the frame was put on hold.
    pub(crate) since: Time,
    /// Whether the frame starts the actor if it is not running.
    pub(crate) starts: bool,
    pub(crate) sender: HeldSender,
}

/// Whether this agent chooses the next address of a held frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeldSender {
    /// The sender is on this host.
    Local {
        /// How often the message had come back before it was sent to `was`.
        earlier_returns: u32,
    },
    /// The sender's agent chooses. It relies on the order in which each address returns its frames.
    Remote,
}

impl HeldFrame {
    /// Creates a frame that has not been sent to any address, and starts no actor.
    pub(crate) const fn new(frame: BytesMut, turn: HoldTurn, since: Time) -> Self {
        Self { frame, was: Direct::NONE, turn, since, starts: false, sender: HeldSender::Local { earlier_returns: 0 } }
    }

    const fn earlier_returns(&self) -> u32 {
        match self.sender {
            HeldSender::Local { earlier_returns } => earlier_returns,
            HeldSender::Remote => 0,
        }
    }

    fn is_fence(&self) -> bool {
        Header::read(&self.frame).is_ok_and(|(header, _)| header.has(flags::FENCE))
    }
}

/// What the caller has to do after it has put a frame on hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HoldOutcome {
    /// Ask the controller to resolve the name.
    Ask,
    /// Nothing, because the controller has already been asked.
    Asked,
}

#[derive(Debug, Default)]
struct HoldQueue {
    returned: VecDeque<HeldFrame>,
    fresh: VecDeque<HeldFrame>,
    /// The senders of the frames that have been put into this queue, apart from bounced frames.
    senders: HashSet<Direct, FastHash>,
    /// Whether the controller was asked to start the name, not only to find it.
    asked_to_start: bool,
    /// When a release was first postponed (H-4).
    postponed_at: Option<Time>,
    /// Whether the controller has to be asked again, because its answer did not release the queue.
    must_ask_again: bool,
}

impl HoldQueue {
    fn signal_is_first(&self) -> bool {
        self.returned.is_empty() && self.fresh.front().is_some_and(|held| kind_of(&held.frame) == Some(Kind::Signal))
    }
}

/// All held frames, by name.
#[derive(Debug)]
pub(crate) struct Holds {
    names: HashMap<Arc<str>, HoldQueue, RandomState>,
    bytes: usize,
    limit: usize,
}

impl Default for Holds {
    fn default() -> Self {
        Self { names: HashMap::default(), bytes: 0, limit: HELD_BYTES }
    }
}

impl Holds {
    /// Returns whether no frames are held.
    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns whether frames are held for the name. If so, later frames must be held too, to preserve the order.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    /// Returns whether frames of this sender that were not bounced may be held for the name.
    pub(crate) fn has_from(&self, name: &str, sender: Direct) -> bool {
        self.names.get(name).is_some_and(|queue| queue.senders.contains(&sender))
    }

    /// Returns whether a frame that was held for the name has requested the start of its actor.
    pub(crate) fn starts(&self, name: &str) -> bool {
        self.names.get(name).is_some_and(|queue| queue.asked_to_start)
    }

    /// Returns whether the first frame that waits for the name is a signal.
    pub(crate) fn signal_is_first(&self, name: &str) -> bool {
        self.names.get(name).is_some_and(HoldQueue::signal_is_first)
    }

    /// Drops the signals that no message precedes.
    pub(crate) fn drop_first_signals(&mut self, name: &str) {
        let Some(queue) = self.names.get_mut(name) else { return };
        while queue.signal_is_first() {
            self.bytes -= queue.fresh.pop_front().map_or(0, |held| held.frame.len());
        }
        if queue.returned.is_empty() && queue.fresh.is_empty() {
            self.names.remove(name);
        }
    }

    /// Puts a frame on hold. Gives the frame back as the error if the limit is reached.
    pub(crate) fn push(&mut self, name: &str, mut held: HeldFrame) -> Result<HoldOutcome, BytesMut> {
        if self.bytes >= self.limit {
            return Err(held.frame);
        }
        self.bytes += held.frame.len();
        // A large frame has its own allocation, so it need not be copied.
        if held.frame.len() <= LARGE_FRAME_BYTES {
            held.frame = BytesMut::from(&held.frame[..]);
        }
        let HeldFrame { turn, starts, .. } = held;
        let asking = match self.names.get(name) {
            Some(queue) if queue.asked_to_start || !starts => HoldOutcome::Asked,
            _ => HoldOutcome::Ask,
        };
        let queue = self.names.entry(name.into()).or_default();
        queue.asked_to_start |= starts;
        if turn != HoldTurn::Bounced {
            queue.senders.extend(Header::read(&held.frame).map(|(header, _)| header.from));
        }
        if turn == HoldTurn::Last { &mut queue.fresh } else { &mut queue.returned }.push_back(held);
        Ok(asking)
    }

    /// Returns whether the name's frames stay on hold because a returned message lacks its predecessor. `may_return` gets the
    /// predecessor, and the address that returned the message.
    pub(crate) fn postpone(&mut self, name: &str, now: Time, may_return: impl Fn(MessageKey, Direct) -> bool) -> bool {
        let Some(queue) = self.names.get_mut(name) else { return false };
        let key = |held: &HeldFrame| Header::read(&held.frame).ok().map(|(header, _)| message_of(&header));
        let lacks_predecessor = |held: &HeldFrame| {
            let Some(message) = key(held) else { return false };
            let predecessor = MessageKey { sequence: message.sequence.wrapping_sub(1), ..message };
            may_return(predecessor, held.was) && !queue.returned.iter().any(|other| key(other) == Some(predecessor))
        };
        queue.must_ask_again = queue.returned.iter().any(lacks_predecessor)
            && now.since(*queue.postponed_at.get_or_insert(now)) < PREDECESSOR_WAIT;
        queue.must_ask_again
    }

    /// Returns the names whose release was postponed since the last call.
    pub(crate) fn take_postponed(&mut self) -> Vec<Arc<str>> {
        let postponed = |(name, queue): (&Arc<str>, &mut HoldQueue)| {
            std::mem::take(&mut queue.must_ask_again).then(|| name.clone())
        };
        self.names.iter_mut().filter_map(postponed).collect()
    }

    /// Removes and returns all frames held for the name, in delivery order.
    pub(crate) fn release(&mut self, name: &str) -> Vec<HeldFrame> {
        let Some(mut queue) = self.names.remove(name) else { return Vec::new() };
        queue.returned.make_contiguous().sort_by_key(|held| Reverse(held.earlier_returns()));
        // Fences are sorted separately. A returned fence would otherwise give its early position to the first message of its flow, which
        // would then overtake the sender's earlier lanes.
        let (fences, others) = queue.returned.into_iter().chain(queue.fresh).partition(HeldFrame::is_fence);
        let mut released = sort_by_sequence(others);
        released.extend(sort_by_sequence(fences));
        self.bytes -= released.iter().map(|held| held.frame.len()).sum::<usize>();
        released
    }

    /// Removes the frames that fail because the name has no holder. If only a lookup failed and a request to start the actor is still
    /// pending, the frames that start the actor stay on hold.
    pub(crate) fn release_for_missing(&mut self, name: &str, was_start: bool) -> Vec<HeldFrame> {
        if was_start || !self.names.get(name).is_some_and(|queue| queue.asked_to_start) {
            return self.release(name);
        }
        self.take_where(name, |held| !held.starts)
    }

    /// Removes and returns the frames that have been held for too long, with their names.
    pub(crate) fn expire(&mut self, now: Time) -> Vec<(Arc<str>, HeldFrame)> {
        let mut expired = Vec::new();
        for name in self.names.keys().cloned().collect::<Vec<_>>() {
            let old = self.take_where(&name, |held| now.since(held.since) >= HELD_FOR);
            expired.extend(old.into_iter().map(|held| (name.clone(), held)));
            if self.names.get(&name).is_some_and(|queue| queue.returned.is_empty() && queue.fresh.is_empty()) {
                self.names.remove(&name);
            }
        }
        expired
    }

    /// Returns the number of frames that are held for the name.
    pub(crate) fn count(&self, name: &str) -> usize {
        self.names.get(name).map_or(0, |queue| queue.returned.len() + queue.fresh.len())
    }

    /// Returns the number of held frames.
    pub(crate) fn len(&self) -> usize {
        self.names.values().map(|queue| queue.returned.len() + queue.fresh.len()).sum()
    }

    /// Returns the total size of the held frames in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    fn take_where(&mut self, name: &str, wanted: impl Fn(&HeldFrame) -> bool) -> Vec<HeldFrame> {
        let Some(queue) = self.names.get_mut(name) else { return Vec::new() };
        let mut taken = Vec::new();
        for part in [&mut queue.returned, &mut queue.fresh] {
            let (out, kept): (Vec<_>, Vec<_>) = std::mem::take(part).into_iter().partition(&wanted);
            taken.extend(out);
            *part = kept.into();
        }
        self.bytes -= taken.iter().map(|held| held.frame.len()).sum::<usize>();
        taken
    }
}

/// Sorts the frames of each flow by sequence number. Each flow keeps the positions that it had in the list. A remote sender's frames
/// are sorted separately for each address, because an exchange of positions would reorder the lanes that this address returns.
fn sort_by_sequence(held: Vec<HeldFrame>) -> Vec<HeldFrame> {
    let mut flows = HashMap::<_, (u32, Vec<(u32, usize)>), FastHash>::default();
    let mut in_order = true;
    for (place, held) in held.iter().enumerate() {
        let Ok((header, _)) = Header::read(&held.frame) else { continue };
        let MessageKey { sender: from, flow, sequence: number } = message_of(&header);
        // A signal has no sequence number, so it keeps its position.
        if flow == 0 || header.kind == Kind::Signal {
            continue;
        }
        let was = (held.sender == HeldSender::Remote).then_some(held.was);
        // Sequence numbers are close together but may wrap, so compare their offsets from a base far below the first one.
        let (base, numbers) =
            flows.entry((from, flow, was)).or_insert_with(|| (number.wrapping_sub(1 << 31), Vec::new()));
        let number = number.wrapping_sub(*base);
        in_order &= numbers.last().is_none_or(|(last, _)| *last <= number);
        numbers.push((number, place));
    }
    if in_order {
        return held;
    }
    let mut held: Vec<_> = held.into_iter().map(Some).collect();
    let mut taken: Vec<_> = (0..held.len()).collect();
    for (_, numbers) in flows.into_values() {
        let mut sorted = numbers.clone();
        sorted.sort_unstable();
        numbers.iter().zip(sorted).for_each(|((_, place), (_, from))| taken[*place] = from);
    }
    taken.into_iter().filter_map(|from| held[from].take()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{
        Serial,
        frame::{FLOW_ORDER_BITS, Frame},
    };
    use std::time::Duration;

    #[derive(Clone, Copy)]
    struct Arrival {
        turn: HoldTurn,
        starts: bool,
    }

    const FRESH: Arrival = Arrival { turn: HoldTurn::Last, starts: false };
    const STARTS: Arrival = Arrival { turn: HoldTurn::Last, starts: true };
    const BACK: Arrival = Arrival { turn: HoldTurn::First, starts: false };

    fn hold(holds: &mut Holds, name: &str, frame: &[u8], arrival: Arrival, now: Time) -> Result<HoldOutcome, BytesMut> {
        holds.push(name, HeldFrame { starts: arrival.starts, ..HeldFrame::new(frame.into(), arrival.turn, now) })
    }

    fn frames(held: &[HeldFrame]) -> Vec<&[u8]> {
        held.iter().map(|held| &held.frame[..]).collect()
    }

    #[test]
    fn returned_frames_are_released_first() {
        let mut holds = Holds::default();
        for (frame, kind) in [(b"new1", FRESH), (b"old1", BACK), (b"old2", BACK), (b"new2", FRESH)] {
            hold(&mut holds, "n", frame, kind, Time::ZERO).unwrap();
        }
        assert_eq!(holds.len(), 4);
        assert_eq!(frames(&holds.release("n")), [b"old1", b"old2", b"new1", b"new2"]);
        assert_eq!((holds.bytes(), holds.has("n")), (0, false));
    }

    #[test]
    fn a_signal_stays_behind_the_messages_of_its_flow() {
        let mut holds = Holds::default();
        for (kind, sequence) in [(Kind::Tell, 5), (Kind::Tell, 6), (Kind::Signal, 0), (Kind::Tell, 7)] {
            let frame = Frame::new(Header { flow: 7, sequence, ..Header::new(kind) }, &[], b"");
            hold(&mut holds, "n", frame.bytes(), FRESH, Time::ZERO).unwrap();
        }
        let number = |held: &HeldFrame| Header::read(&held.frame).map(|(header, _)| header.sequence).unwrap();
        assert_eq!(holds.release("n").iter().map(number).collect::<Vec<_>>(), [5, 6, 0, 7]);
    }

    #[test]
    fn only_signals_before_the_first_message_are_dropped() {
        let mut holds = Holds::default();
        for (name, kind) in [("n", Kind::Signal), ("n", Kind::Tell), ("n", Kind::Signal), ("alone", Kind::Signal)] {
            hold(&mut holds, name, Frame::new(Header::new(kind), &[], b"").bytes(), FRESH, Time::ZERO).unwrap();
        }
        for name in ["n", "alone"] {
            assert!(holds.signal_is_first(name));
            holds.drop_first_signals(name);
            assert!(!holds.signal_is_first(name));
        }
        let kinds: Vec<_> = holds.release("n").iter().map(|held| kind_of(&held.frame)).collect();
        assert_eq!(kinds, [Some(Kind::Tell), Some(Kind::Signal)]);
        assert_eq!((holds.bytes(), holds.is_empty()), (0, true));
    }

    #[test]
    fn frames_returned_from_several_addresses_are_sorted_by_sequence_number() {
        let mut holds = Holds::default();
        for (flow, sequence) in [(7, 1), (8, 5), (7, u32::MAX), (7, 0), (0, 3), (0, 2)] {
            let frame = Frame::new(Header { flow, sequence, ..Header::new(Kind::Tell) }, &[], b"");
            hold(&mut holds, "n", frame.bytes(), BACK, Time::ZERO).unwrap();
        }
        let header =
            |held: &HeldFrame| Header::read(&held.frame).map(|(header, _)| (header.flow, header.sequence)).unwrap();
        let released: Vec<_> = holds.release("n").iter().map(header).collect();
        assert_eq!(released, [(7, u32::MAX), (8, 5), (7, 0), (7, 1), (0, 3), (0, 2)]);
    }

    #[test]
    fn each_address_keeps_the_order_of_a_remote_senders_lanes() {
        const FIRST: u32 = 7;
        const SECOND: u32 = FIRST | (1 << FLOW_ORDER_BITS);
        let mut holds = Holds::default();
        let arrivals = [(1, SECOND, 1), (2, FIRST, 0), (2, SECOND, 0)];
        for (serial, flow, sequence) in arrivals {
            let frame = Frame::new(Header { flow, sequence, ..Header::new(Kind::Tell) }, &[], b"");
            let held = HeldFrame::new(frame.bytes()[..].into(), HoldTurn::First, Time::ZERO);
            let was = Direct { serial: Serial(serial), ..Direct::NONE };
            holds.push("n", HeldFrame { was, sender: HeldSender::Remote, ..held }).unwrap();
        }
        let arrival = |held: &HeldFrame| {
            let (header, _) = Header::read(&held.frame).unwrap();
            (held.was.serial.0, header.flow, header.sequence)
        };
        assert_eq!(Vec::from_iter(holds.release("n").iter().map(arrival)), arrivals);
    }

    #[test]
    fn returned_fences_do_not_reorder_the_lanes_of_a_sender() {
        const FIRST: u32 = 7;
        const SECOND: u32 = FIRST | (1 << FLOW_ORDER_BITS);
        let messages = [(FIRST, 0), (FIRST, 1), (SECOND, 0), (SECOND, 1)];
        let fences = [(SECOND, 2), (FIRST, 2)];
        let mut holds = Holds::default();
        for (numbers, flags, arrival) in [(&messages[..], 0, FRESH), (&fences[..], flags::FENCE, BACK)] {
            for &(flow, sequence) in numbers {
                let frame = Frame::new(Header { flow, sequence, flags, ..Header::new(Kind::Tell) }, &[], b"");
                hold(&mut holds, "n", frame.bytes(), arrival, Time::ZERO).unwrap();
            }
        }
        let header =
            |held: &HeldFrame| Header::read(&held.frame).map(|(header, _)| (header.flow, header.sequence)).unwrap();
        let released: Vec<_> = holds.release("n").iter().map(header).collect();
        assert_eq!(released, [&messages[..], &fences[..]].concat());
    }

    #[test]
    fn the_controller_is_asked_once_and_again_when_a_frame_starts_the_actor() {
        let mut holds = Holds::default();
        let mut push = |kind| hold(&mut holds, "n", b"f", kind, Time::ZERO);
        assert_eq!(push(FRESH), Ok(HoldOutcome::Ask));
        assert_eq!(push(FRESH), Ok(HoldOutcome::Asked));
        assert_eq!(push(STARTS), Ok(HoldOutcome::Ask));
        assert_eq!(push(STARTS), Ok(HoldOutcome::Asked));
    }

    #[test]
    fn a_missing_name_keeps_the_frames_that_start_it() {
        let mut holds = Holds::default();
        hold(&mut holds, "n", b"find", FRESH, Time::ZERO).unwrap();
        hold(&mut holds, "n", b"start", STARTS, Time::ZERO).unwrap();
        assert_eq!(frames(&holds.release_for_missing("n", false)), [b"find"]);
        assert_eq!(frames(&holds.release_for_missing("n", true)), [b"start"]);
    }

    #[test]
    fn frames_over_the_limit_are_refused_until_others_are_released_or_expire() {
        let mut holds = Holds { limit: 3, ..Holds::default() };
        assert_eq!(hold(&mut holds, "n", b"abc", FRESH, Time::ZERO), Ok(HoldOutcome::Ask));
        assert_eq!(hold(&mut holds, "n", b"d", FRESH, Time::ZERO), Err("d".into()));
        assert_eq!(holds.release("n").len(), 1);
        assert_eq!(hold(&mut holds, "n", b"def", FRESH, Time::ZERO), Ok(HoldOutcome::Ask));
        let later = Time::ZERO + HELD_FOR;
        assert_eq!(hold(&mut holds, "n", b"g", FRESH, later), Err("g".into()));
        assert_eq!(holds.expire(later).len(), 1);
        assert_eq!(hold(&mut holds, "n", b"g", FRESH, later), Ok(HoldOutcome::Ask));
    }

    #[test]
    fn held_frames_expire() {
        let mut holds = Holds::default();
        let later = Time::ZERO + Duration::from_secs(6);
        hold(&mut holds, "n", b"early", FRESH, Time::ZERO).unwrap();
        hold(&mut holds, "n", b"late", FRESH, later).unwrap();
        assert!(holds.expire(later).is_empty());
        let expired = holds.expire(Time::ZERO + HELD_FOR);
        assert_eq!(expired.len(), 1);
        assert_eq!(&expired[0].1.frame[..], b"early");
        assert_eq!(holds.expire(later + HELD_FOR).len(), 1);
        assert!(!holds.has("n"));
    }
}
