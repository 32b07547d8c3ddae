//! Tests the barriers that tell lost messages from those that are still on their way.

use super::*;

fn fence_all(sending: &mut Sending<i32>, ways: &[Via]) -> Vec<FlowFence<i32>> {
    sending.fence_where(|_, _| ways.to_vec())
}

const GONE: Via = Via::Place(Direct { node: NodeId(1), boot: Boot(1), serial: Serial(7) });

#[test]
fn messages_still_outstanding_after_a_fence_are_lost() {
    let mut sending = Sending::new(1, 1);
    (0..4).for_each(|_| _ = go(sending.send(&1, at(7, 0, 0, 0))));
    let fences = fence_all(&mut sending, &[GONE]);
    assert_eq!((fences.len(), fences[0].numbers.sequence, sending.outstanding()), (1, 4, 4));
    assert_eq!(sending.send(&1, at(7, 0, 0, 0)), SendStep::Wait, "until it is known what is lost");
    assert_eq!(sending.settled(1, 2, 1).ended, 1, "came back before the fence");
    let news = sending.settled(1, 4, 1);
    assert_eq!((counted(news.lost), sending.outstanding()), (Some((1, 3)), 0));
    assert_eq!(sending.settled(1, 0, 1).ended, 0, "it has had its end");
    assert!(go(sending.send(&1, AGENT)).opens);
}

#[test]
fn fences_take_one_route_at_a_time() {
    let mut sending = Sending::new(1, 1);
    (0..2).for_each(|_| _ = go(sending.send(&1, AGENT)));
    assert_eq!(fence_all(&mut sending, &[Via::Agent, GONE])[0].numbers.route, FlowRoute::Place(at_place(7), 0));
    let news = sending.settled(1, 2, 1);
    let fence = news.fence.expect("what waits for the name at this agent is behind it");
    assert_eq!((fence.numbers.sequence, fence.numbers.route, counted(news.lost)), (3, FlowRoute::Agent, None));
    sending.settled(1, 1, 1);
    assert_eq!(counted(sending.settled(1, 3, 1).lost), Some((1, 1)));
}

#[test]
fn a_fence_that_finds_a_troupe_proves_no_loss() {
    let mut sending = Sending::new(1, 1);
    (0..2).for_each(|_| _ = go(sending.send(&1, AGENT)));
    assert!(sending.wait(&1, Waker::noop(), 0).is_some());
    let fence = fence_all(&mut sending, &[Via::Agent])[0].numbers.sequence;
    let news = sending.end(1, fence, 1, SentEnd::Spared);
    assert_eq!((counted(news.lost), news.woken.len(), sending.outstanding()), (None, 1, 2));
    assert_eq!(go(sending.send(&1, AGENT)).sequence, 3, "it takes messages again");
}

#[test]
fn a_fence_that_is_lost_is_followed_by_another() {
    let mut sending = Sending::new(1, 1);
    go(sending.send(&1, AGENT));
    sending.widen(1);
    (1..FLOW_WINDOW).for_each(|_| _ = go(sending.send(&1, AGENT)));
    let numbers: Vec<_> = (0..100).map(|_| fence_all(&mut sending, &[Via::Agent])[0].numbers.sequence).collect();
    assert_eq!(numbers[0], FLOW_WINDOW);
    assert_eq!(numbers[95..], [Ring::BITS - 1; 5], "the last number there is serves again");
    assert_eq!(counted(sending.settled(1, FLOW_WINDOW, 1).lost), None, "an earlier fence counts no more");
    assert_eq!(sending.outstanding(), u64::from(FLOW_WINDOW));
    assert_eq!(counted(sending.settled(1, Ring::BITS - 1, 1).lost), Some((1, FLOW_WINDOW)));
}

#[test]
fn a_fence_that_is_lost_with_a_host_proves_a_loss_only_if_the_receiver_has_no_name() {
    let lost = SentEnd::Returned { reason: Reason::HostLost, doubtful: true };
    for (to, is_repeated) in [(FlowTarget::Name("n".into()), true), (FlowTarget::Direct(at_place(7)), false)] {
        let key = FlowKey { from: Serial(1), to, lane: 0 };
        let mut sending = Sending::new(1, 1);
        go(sending.send(&key, AGENT));
        sending.fence_where(|_, _| vec![Via::Agent]);
        let news = sending.end(1, 1, 1, lost);
        let next = news.fence.map(|fence| (fence.numbers.sequence, fence.numbers.route));
        assert_eq!(next, is_repeated.then_some((2, FlowRoute::Agent)));
        assert_eq!(news.lost.is_none(), is_repeated);
        assert_eq!(sending.settled(1, 2, 1).lost.is_some(), is_repeated);
    }
}

#[test]
fn a_flow_whose_messages_all_ended_waits_for_no_fence() {
    let mut sending = Sending::new(1, 1);
    go(sending.send(&1, AGENT));
    fence_all(&mut sending, &[GONE]);
    assert_eq!(counted(sending.settled(1, 0, 1).lost), None);
    assert_eq!((sending.len(), counted(sending.settled(1, 1, 1).lost)), (0, None));
}

#[test]
fn fences_are_not_counted() {
    let mut sending = Sending::new(1, 1);
    let mut ledger = FlowLedger::default();
    (0..4).for_each(|sequence| {
        let _ = go(sending.send(&1, at(7, 0, 0, 0)));
        ledger.receive(sequence, NO_WISH).unwrap();
    });
    // The first barrier is lost. The second one replaces it, and is reported together with messages.
    let first = fence_all(&mut sending, &[GONE])[0].numbers.sequence;
    let second = fence_all(&mut sending, &[GONE])[0].numbers.sequence;
    assert_eq!((first, second), (4, 5));
    assert_eq!(sending.settled(1, first, 1).ended, 0);
    ledger.receive_fence(second, HURRY).unwrap();
    assert_eq!(ledger.counts().waiting, 4);
    ledger.end(3, MessageEnd::Handled);
    ledger.end(2, MessageEnd::GivenBack);
    ledger.end(second, MessageEnd::Handled);
    let received = ledger.counts();
    assert_eq!((received.check(), received.taken, received.waiting), (Ok(()), 4, 2));
    assert_eq!((received.handled, received.given_back), (1, 1));
    assert_eq!(sending.returned(1, 2).ended, 1);
    assert_eq!(ledger.take_report(), [(3, 1), (5, 1)]);
    assert_eq!(sending.settled(1, 3, 1).ended, 1);
    let news = sending.settled(1, 5, 1);
    assert_eq!((news.ended, counted(news.lost)), (0, Some((1, 2))), "what is behind the fence is lost");
    let sent = sending.counts();
    assert_eq!((sent.check(), sent.accepted, sent.outstanding), (Ok(()), 4, 0));
    assert_eq!((sent.settled, sent.all_returned(), sent.unsettled), (1, 1, 2));
}
