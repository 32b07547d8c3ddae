mod fences;
mod model;

use super::{receiver::Overrun, *};
use odeon_protocol::{
    Counts, Reason,
    frame::FLOW_ORDER_MASK,
    id::{Boot, NodeId},
    limits::{FLOW_FIRST_WINDOW, FLOW_LARGE_BYTES, FLOW_WINDOW, FLOWS_MAX},
    ring::Ring,
};
use std::{
    sync::atomic::{AtomicUsize, Ordering},
    task::{Wake, Waker},
};

const AGENT: CurrentRoute = CurrentRoute::fixed(FlowRoute::Agent);
const NO_WISH: Wishes = Wishes { hurry: false, wide: false };
const HURRY: Wishes = Wishes { hurry: true, wide: false };

fn at_place(serial: u64) -> Direct {
    Direct { node: NodeId(1), boot: Boot(1), serial: Serial(serial) }
}

fn at(serial: u64, version: u64, since: u64, before: u64) -> CurrentRoute {
    CurrentRoute { route: FlowRoute::Place(at_place(serial), 1), version, since, before }
}

fn go(step: SendStep) -> FlowNumbers {
    match step {
        SendStep::Go(numbers) => numbers,
        other => panic!("{other:?}"),
    }
}

impl<K: Lane> Sending<K> {
    fn settled(&mut self, id: u32, first: u32, count: u32) -> News<K> {
        self.end(id, first, count, SentEnd::Settled)
    }

    fn returned(&mut self, id: u32, number: u32) -> News<K> {
        self.end(id, number, 1, SentEnd::Returned { reason: Reason::Full, doubtful: false })
    }
}

macro_rules! alone {
    ($($kind:ty),*) => {
        $(impl Lane for $kind {
            fn lane(&self) -> u32 { 0 }
            fn first(&self) -> Self { *self }
        })*
    };
}
alone!(&'static str, i32, u8);

/// A key with several lanes.
impl Lane for (char, u32) {
    fn lane(&self) -> u32 {
        self.1
    }

    fn first(&self) -> Self {
        (self.0, 0)
    }
}

#[derive(Default)]
struct Count(AtomicUsize);
impl Wake for Count {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns the key of a flow and the number of its lost messages.
fn counted<K>(lost: Option<(K, Vec<u32>)>) -> Option<(K, u32)> {
    lost.map(|(key, numbers)| (key, numbers.len() as u32))
}

#[test]
fn settling_a_message_frees_its_place_in_the_window() {
    let mut sending = Sending::new(1, 1);
    for sequence in 0..FLOW_FIRST_WINDOW {
        let numbers = go(sending.send(&"k", AGENT));
        assert_eq!((numbers.sequence, numbers.opens), (sequence, sequence == 0));
        assert_eq!(numbers.report, [FLOW_FIRST_WINDOW / 2, FLOW_FIRST_WINDOW].contains(&(sequence + 1)));
    }
    assert_eq!(sending.send(&"k", AGENT), SendStep::Wait);
    go(sending.send(&"other", AGENT));
    let count = Arc::new(Count::default());
    assert!(sending.wait(&"k", &Waker::from(count.clone()), 0).is_some());
    sending.settled(1, 1, 10).woken.into_iter().for_each(Waker::wake);
    assert_eq!((sending.send(&"k", AGENT), count.0.load(Ordering::Relaxed)), (SendStep::Wait, 0));
    sending.settled(1, 0, 1).woken.into_iter().for_each(Waker::wake);
    assert_eq!(count.0.load(Ordering::Relaxed), 1);
    assert_eq!(go(sending.send(&"k", AGENT)).sequence, FLOW_FIRST_WINDOW);
}

#[test]
fn a_window_grows_when_the_receiver_allows_it() {
    let mut sending = Sending::new(1, 1);
    (0..FLOW_FIRST_WINDOW).for_each(|_| _ = go(sending.send(&1, AGENT)));
    let count = Arc::new(Count::default());
    assert!(sending.wait(&1, &Waker::from(count.clone()), 0).is_some());
    sending.widen(1);
    // The first message is still outstanding, so the window has not advanced.
    sending.settled(1, 1, 1).woken.into_iter().for_each(Waker::wake);
    assert_eq!(count.0.load(Ordering::Relaxed), 1);
    assert_eq!(sending.send_at_once(&1, AGENT), SendStep::Wait, "what must not wait goes beside it");
    for sequence in FLOW_FIRST_WINDOW..FLOW_WINDOW {
        let numbers = go(sending.send(&1, AGENT));
        assert_eq!((numbers.sequence, numbers.wide, numbers.within_first), (sequence, true, false));
    }
    assert_eq!((sending.send(&1, AGENT), sending.outstanding()), (SendStep::Wait, u64::from(FLOW_WINDOW) - 1));
    sending.settled(1, 0, FLOW_WINDOW);
    assert_eq!(sending.len(), 0);
    assert!(go(sending.send(&1, AGENT)).opens);
}

#[test]
fn a_full_table_opens_flows_again_after_one_has_settled() {
    // This stride leaves the table a share of four flows.
    let mut sending = Sending::<i32>::new(1, FLOWS_MAX as u32 / 4);
    let flows = [0, 1, 2, 3].map(|key| go(sending.send(&key, AGENT)).flow);
    assert_eq!(sending.send(&4, AGENT), SendStep::TooMany);
    assert_eq!(go(sending.send(&1, AGENT)).sequence, 1, "open flows continue");
    sending.settled(flows[0], 0, 1);
    assert!(go(sending.send(&4, AGENT)).opens);
}

#[test]
fn a_flow_with_a_larger_message_keeps_its_initial_window() {
    let mut sending = Sending::new(1, 1);
    go(sending.send(&1, AGENT));
    sending.widen(1);
    (1..300).for_each(|_| _ = go(sending.send(&1, AGENT)));
    sending.narrow(1);
    sending.widen(1);
    assert_eq!(sending.send(&1, AGENT), SendStep::Wait, "small ones wait, too, so that it has its turn");
    sending.settled(1, 0, 100);
    assert!(go(sending.send(&1, AGENT)).within_first);
}

/// Each flow is within its own window, but together they would fill the agents' queues.
#[test]
fn windows_shrink_as_more_receivers_fall_behind() {
    for bytes in [64, 1_000, 100_000] {
        let mut sending = Sending::new(1, 1);
        let mut sent = 0;
        for round in 0..FLOW_FIRST_WINDOW {
            for key in 0..1_000 {
                match sending.send(&key, AGENT) {
                    SendStep::Go(numbers) => sending.weigh(numbers.flow, bytes),
                    step => assert_eq!((step, round > 0), (SendStep::Wait, true), "one message always goes"),
                }
            }
            sent = sending.outstanding();
        }
        let most = sent * bytes as u64;
        let least = 1_000 * bytes as u64;
        assert!(most <= least.max(32 << 20), "{sent} messages of {bytes} bytes");
        assert!(sent >= 1_000 * u64::from(FLOW_FIRST_WINDOW).min((1 << 20) / least), "{sent} of {bytes} bytes");
        let ids: Vec<_> = sending.ids.values().copied().collect();
        ids.into_iter().for_each(|id| _ = sending.settled(id, 0, FLOW_FIRST_WINDOW));
        (0..FLOW_FIRST_WINDOW).for_each(|_| _ = go(sending.send(&1, AGENT)));
        assert_eq!(sending.outstanding(), u64::from(FLOW_FIRST_WINDOW), "nothing is kept of what has ended");
    }
}

#[test]
fn a_flow_to_a_name_or_a_troupe_keeps_its_initial_window() {
    for to in [FlowTarget::Name("test/a".into()), FlowTarget::Troupe(at_place(1))] {
        let mut sending = Sending::new(1, 1);
        let key = FlowKey { from: Serial(1), to, lane: 0 };
        (0..FLOW_FIRST_WINDOW).for_each(|_| _ = go(sending.send(&key, AGENT)));
        sending.widen(1);
        assert_eq!(sending.send(&key, AGENT), SendStep::Wait);
        let fences: Vec<_> =
            (0..12).map(|_| sending.fence_where(|_, _| vec![Via::Agent])[0].numbers.sequence).collect();
        assert_eq!(fences[7..], [Ring::NARROW_BITS - 1; 5]);
    }
}

/// Otherwise two senders whose messages are too large for the window would wake each other endlessly.
#[test]
fn an_undone_send_wakes_no_sender() {
    let mut sending = Sending::new(1, 1);
    go(sending.send(&1, AGENT));
    sending.widen(1);
    (1..300).for_each(|_| _ = go(sending.send(&1, AGENT)));
    sending.settled(1, 5, 1);
    let numbers = go(sending.send(&1, AGENT));
    assert!(!numbers.within_first && sending.wait(&1, Waker::noop(), 0).is_some());
    assert!(sending.end(1, numbers.sequence, 1, SentEnd::Undone).woken.is_empty());
    assert_eq!(sending.settled(1, 0, 1).woken.len(), 1, "there is more room");
}

#[test]
fn parallel_flows_share_an_ordering_id_while_any_is_open() {
    let mut sending = Sending::new(3, 16);
    let mut open = |key| go(sending.send(&key, AGENT)).flow;
    let first = open(('a', 0));
    let other = open(('b', 0));
    let beside = [open(('a', 1)), open(('a', LANES_MAX))];
    assert!(beside.iter().all(|flow| *flow != first && flow & FLOW_ORDER_MASK == first && flow % 16 == 3));
    assert_ne!(other & FLOW_ORDER_MASK, first);
    let _ = sending.settled(first, 0, 1);
    assert_eq!(go(sending.send(&('a', 0), AGENT)).flow, first, "its order is still in use");
    for flow in [first, beside[0], beside[1]] {
        let _ = sending.settled(flow, 0, 1);
    }
    let again = go(sending.send(&('a', 1), AGENT)).flow;
    assert_ne!(again & FLOW_ORDER_MASK, first);
    assert_eq!(go(sending.send(&('a', 0), AGENT)).flow, again & FLOW_ORDER_MASK);
}

#[test]
fn flows_keep_the_ordering_id_of_messages_in_doubt_until_one_is_settled() {
    for doubt in [SentEnd::Returned { reason: Reason::Unreachable, doubtful: true }, SentEnd::Unsettled] {
        let mut sending = Sending::new(3, 16);
        let first = go(sending.send(&"k", AGENT)).flow;
        sending.end(first, 0, 1, doubt);
        assert_eq!(sending.len(), 0);
        // The host stays unreachable for more flows than there are ids.
        for _ in 0..2 * LANES_MAX {
            let flow = go(sending.send(&"k", AGENT)).flow;
            assert_eq!(flow & FLOW_ORDER_MASK, first);
            assert_eq!(sending.settled(first, 0, 1).ended, 0, "a late report is not for this flow");
            sending.returned(flow, 0);
        }
        assert_ne!(go(sending.send(&"other", AGENT)).flow & FLOW_ORDER_MASK, first);
        let last = go(sending.send(&"k", AGENT)).flow;
        assert_eq!(sending.order_of(&"k"), Some(first));
        sending.settled(last, 0, 1);
        assert_ne!(go(sending.send(&"k", AGENT)).flow & FLOW_ORDER_MASK, first);
    }
}

#[test]
fn lanes_that_follow_a_lane_in_doubt_have_their_own_ids() {
    let mut sending = Sending::new(3, 16);
    let [first, beside] = [0, 1].map(|lane| go(sending.send(&('a', lane), AGENT)).flow);
    sending.settled(first, 0, 1);
    sending.end(beside, 0, 1, SentEnd::Unsettled);
    let next = go(sending.send(&('a', 0), AGENT)).flow;
    go(sending.send(&('a', 0), AGENT));
    sending.settled(next, 0, 1);
    let lanes = Vec::from_iter((1..=LANES_MAX).map(|lane| go(sending.send(&('a', lane), AGENT)).flow));
    assert!(next != beside && next & FLOW_ORDER_MASK == first);
    assert!(lanes.iter().all(|flow| flow & FLOW_ORDER_MASK == first));
    assert_eq!(sending.len(), lanes.len() + 1);
}

#[test]
fn large_messages_wait_for_one_another_within_their_flow() {
    let mut sending = Sending::new(1, 1);
    let large = |sending: &mut Sending<_>, key, bytes| {
        let numbers = go(sending.send(&key, AGENT));
        let takes = sending.takes_large(numbers.flow, numbers.sequence, bytes);
        if !takes {
            let _ = sending.settled(numbers.flow, numbers.sequence, 1);
        }
        takes
    };
    let count = Arc::new(Count::default());
    let waker = Waker::from(count.clone());
    assert!(large(&mut sending, "k", FLOW_LARGE_BYTES / 2));
    assert!(large(&mut sending, "k", FLOW_LARGE_BYTES / 2));
    assert!(!large(&mut sending, "k", 1));
    assert!(large(&mut sending, "other", 2 * FLOW_LARGE_BYTES), "one goes however large it is");
    go(sending.send(&"k", AGENT));
    assert!(sending.wait_large(&"k", &waker, 0).is_some());
    // Settling small messages frees no room for large ones. Settling the first large message does.
    sending.settled(1, 3, 1).woken.into_iter().for_each(Waker::wake);
    assert_eq!(count.0.load(Ordering::Relaxed), 0);
    sending.settled(1, 0, 1).woken.into_iter().for_each(Waker::wake);
    assert_eq!(count.0.load(Ordering::Relaxed), 1);
    assert!(large(&mut sending, "k", FLOW_LARGE_BYTES / 2));
    assert!(sending.wait_large(&"unknown", &waker, 0).is_none());
    assert!(sending.wait_large(&"k", &waker, 0).is_some());
    assert_eq!(sending.lose().len(), 1);
}

#[test]
fn a_settled_flow_is_forgotten_and_opens_again() {
    let mut sending = Sending::new(2, 16);
    let first = go(sending.send(&1, AGENT));
    sending.settled(first.flow, 0, 1);
    assert_eq!((sending.outstanding(), sending.flows.len(), sending.ids.len()), (0, 0, 0));
    let second = go(sending.send(&1, AGENT));
    assert_eq!((second.sequence, second.opens, second.flow), (0, true, first.flow + 16));
    // A late report for the first flow has no effect.
    sending.settled(first.flow, 0, 1);
    assert_eq!(sending.outstanding(), 1);
}

#[test]
fn a_route_changes_only_with_nothing_outstanding() {
    let mut sending = Sending::new(1, 1);
    let old = go(sending.send(&1, at(7, 3, 2, 0)));
    assert_eq!(sending.send(&1, at(8, 5, 5, 4)), SendStep::Wait);
    assert_eq!(sending.send(&1, AGENT), SendStep::Wait);
    sending.settled(old.flow, 0, 1);
    assert_eq!(go(sending.send(&1, at(8, 5, 5, 4))).route, at(8, 0, 0, 0).route);
}

#[test]
fn only_the_first_resolved_location_is_used_immediately() {
    let mut sending = Sending::new(1, 1);
    let unresolved = CurrentRoute { version: 4, ..AGENT };
    assert_eq!(go(sending.send(&1, unresolved)).route, FlowRoute::Agent);
    assert_eq!(go(sending.send(&1, at(7, 5, 5, 3))).route, at(7, 0, 0, 0).route);
    assert_eq!(go(sending.send(&2, unresolved)).route, FlowRoute::Agent);
    assert_eq!(sending.send(&2, at(8, 7, 7, 6)), SendStep::Wait, "what went to the first may be on its way back");
    assert_eq!(sending.send(&2, CurrentRoute { version: 6, since: 6, before: 5, ..AGENT }), SendStep::Wait);
}

#[test]
fn a_draining_sender_waits_only_for_its_own_messages() {
    let mut sending = Sending::new(1, 1);
    let key = |from, to: &str, lane| FlowKey { from: Serial(from), to: FlowTarget::Name(to.into()), lane };
    let [first, beside, _] =
        [key(1, "a", 0), key(1, "a", 1), key(2, "a", 0)].map(|key| go(sending.send(&key, at(1, 0, 0, 0))).flow);
    let count = Arc::new(Count::default());
    let waker = Waker::from(count.clone());
    let waits = |sending: &mut Sending<_>, first, waker| sending.wait_for_all(&first, waker, 0).is_some();
    assert!(!waits(&mut sending, key(3, "a", 0), Some(&waker)) && !waits(&mut sending, key(1, "b", 0), None));
    for (flow, woken) in [(first, 1), (beside, 2)] {
        assert!(waits(&mut sending, key(1, "a", 0), Some(&waker)));
        sending.settled(flow, 0, 1).woken.into_iter().for_each(Waker::wake);
        assert_eq!(count.0.load(Ordering::Relaxed), woken);
    }
    assert!(!waits(&mut sending, key(1, "a", 0), None));
    assert!(sending.has_flow_to("a") && !sending.has_flow_to("b"), "another one's is outstanding");
}

#[test]
fn a_lost_link_loses_everything() {
    let mut sending = Sending::new(1, 1);
    go(sending.send(&1, AGENT));
    let _ = sending.lose();
    assert_eq!((sending.counts().unsettled, sending.outstanding()), (1, 0));
}

#[test]
fn a_sender_beyond_its_window_is_noticed() {
    let mut ledger = FlowLedger::default();
    for sequence in 40..40 + Ring::BITS {
        ledger.receive(sequence, NO_WISH).unwrap();
    }
    assert_eq!(ledger.receive(40 + Ring::BITS, NO_WISH), Err(Overrun));
    assert_eq!(ledger.receive(45, NO_WISH), Err(Overrun));
    ledger.end(40, MessageEnd::Handled);
    assert_eq!(ledger.receive(40 + Ring::BITS, NO_WISH), Err(Overrun), "ended, not yet told");
    assert_eq!(ledger.take_report(), [(40, 1)]);
    ledger.receive(40 + Ring::BITS, NO_WISH).unwrap();
}

#[test]
fn reports_list_each_number_once_in_ranges() {
    let mut ledger = FlowLedger::default();
    (0..10).for_each(|sequence| ledger.receive(sequence, NO_WISH).unwrap());
    for sequence in [1, 2, 5] {
        assert_eq!(ledger.end(sequence, MessageEnd::Handled), EndReport::Soon);
    }
    assert_eq!(ledger.end(3, MessageEnd::Answered), EndReport::Soon);
    assert_eq!(ledger.take_report(), [(1, 2), (5, 1)]);
    assert_eq!(ledger.end(0, MessageEnd::Answered), EndReport::None { idle: false });
    for sequence in [4, 6, 7, 8, 9] {
        ledger.end(sequence, MessageEnd::Answered);
    }
    assert!(ledger.is_idle() && ledger.take_report().is_empty());
}

#[test]
fn a_message_is_counted_once_under_its_first_outcome() {
    let mut sending = Sending::new(1, 1);
    (0..9).for_each(|_| _ = go(sending.send(&1, AGENT)));
    assert_eq!(sending.settled(1, 0, 3).ended, 3);
    assert_eq!(sending.settled(1, 1, 3).ended, 1, "a report that overlaps the one before");
    assert_eq!(sending.returned(1, 2).ended, 0, "back after it was settled");
    assert_eq!(sending.returned(1, 4).ended, 1);
    assert_eq!(sending.returned(1, 4).ended, 0, "back twice");
    assert_eq!(sending.settled(1, 4, 1).ended, 0, "settled after it came back");
    let lost = SentEnd::Returned { reason: Reason::Unreachable, doubtful: true };
    assert_eq!(sending.end(1, 5, 1, lost).ended, 1);
    assert_eq!(sending.end(1, 6, 1, SentEnd::Undone).ended, 1);
    assert_eq!(sending.settled(1, 20, 3).ended, 0, "numbers that were never given");
    assert_eq!(sending.settled(77, 0, 1).ended, 0, "a flow that is not known");
    let counts = sending.counts();
    assert_eq!(counts.check(), Ok(()));
    assert_eq!((counts.accepted, counts.settled, counts.outstanding, counts.doubtful), (8, 4, 2, 1));
    assert_eq!(counts.returned, [(Reason::Full, 1), (Reason::Unreachable, 1)]);
    sending.lose();
    let counts = sending.counts();
    assert_eq!((counts.check(), counts.unsettled, counts.outstanding), (Ok(()), 2, 0));
}

#[test]
fn a_message_that_its_receiver_settles_twice_is_counted_once() {
    let mut ledger = FlowLedger::default();
    ledger.receive(0, NO_WISH).unwrap();
    ledger.end(0, MessageEnd::Handled);
    ledger.end(0, MessageEnd::Answered);
    ledger.end(0, MessageEnd::GivenBack);
    assert_eq!(ledger.take_report(), [(0, 1)]);
    // A reply is sent so late that the bit of its sequence number already belongs to another message.
    (1..=256).for_each(|sequence| ledger.receive(sequence, NO_WISH).unwrap());
    assert_eq!(ledger.end(0, MessageEnd::Answered), EndReport::None { idle: false });
    assert_eq!(ledger.counts().waiting, 256);
    let counts = ledger.counts();
    assert_eq!((counts.check(), counts.taken, counts.handled), (Ok(()), 257, 1));
}

#[test]
fn numbers_wrap_around() {
    let mut sending = Sending::new(1, 1);
    let id = go(sending.send(&1, AGENT)).flow;
    let flow = sending.flows.get_mut(&id).unwrap();
    flow.base = u32::MAX - 1;
    flow.next = u32::MAX;
    let mut ledger = FlowLedger::default();
    ledger.receive(u32::MAX - 1, NO_WISH).unwrap();
    for _ in 0..100 {
        ledger.receive(go(sending.send(&1, AGENT)).sequence, NO_WISH).unwrap();
    }
    (0..101).for_each(|offset| _ = ledger.end((u32::MAX - 1).wrapping_add(offset), MessageEnd::Handled));
    for (first, count) in ledger.take_report() {
        sending.settled(id, first, count);
    }
    assert_eq!((sending.outstanding(), ledger.is_idle()), (0, true));
}
