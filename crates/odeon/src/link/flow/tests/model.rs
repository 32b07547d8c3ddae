//! Runs both sides of a flow under random events.

use super::*;
use proptest::prelude::*;
use std::collections::{HashMap, VecDeque};

/// The possible outcomes of a message at its receiver.
const HOW: [MessageEnd; 3] = [MessageEnd::Handled, MessageEnd::Answered, MessageEnd::GivenBack];

/// An event in a flow. A message can be sent to one of two receivers (a troupe, or a name that moved), finish there with or without
/// needing a report, be returned by an agent before it arrives, or be reported.
#[derive(Clone, Debug)]
enum Event {
    Send { to: usize, count: u32 },
    Deliver { to: usize },
    GiveBack { to: usize },
    End { at: usize, pick: usize, ended: MessageEnd },
    Report { at: usize },
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        7 => (0..2usize).prop_map(|to| Event::Send { to, count: 1 }),
        1 => (0..2usize, 1..200u32).prop_map(|(to, count)| Event::Send { to, count }),
        6 => (0..2usize).prop_map(|to| Event::Deliver { to }),
        1 => (0..2usize).prop_map(|to| Event::GiveBack { to }),
        6 => (0..2usize, any::<usize>(), 0..3usize).prop_map(|(at, pick, how)| Event::End { at, pick, ended: HOW[how] }),
        3 => (0..2usize).prop_map(|at| Event::Report { at }),
    ];
    proptest::collection::vec(event, 0..3000)
}

#[derive(Default)]
struct World {
    on_the_way: [VecDeque<FlowNumbers>; 2],
    running: [Vec<FlowNumbers>; 2],
    ledgers: [HashMap<u32, FlowLedger>; 2],
    /// The counts of flows that were removed.
    received: Counts,
}

impl World {
    fn apply(&mut self, event: &Event, sending: &mut Sending<u8>) {
        match *event {
            Event::Send { to, count } => {
                for _ in 0..count {
                    match sending.send(&1, AGENT) {
                        SendStep::Go(numbers) => self.on_the_way[to].push_back(numbers),
                        SendStep::Wait => assert!(sending.outstanding() > 0, "who waits waits for something"),
                        SendStep::TooMany => panic!("there is one flow"),
                    }
                }
            }
            Event::Deliver { to } => {
                let Some(numbers) = self.on_the_way[to].pop_front() else { return };
                let ledger = self.ledgers[to].entry(numbers.flow).or_default();
                let wishes = Wishes { hurry: numbers.report, wide: numbers.wide };
                ledger.receive(numbers.sequence, wishes).expect("the sender keeps to its window");
                self.running[to].push(numbers);
            }
            Event::GiveBack { to } => {
                let Some(numbers) = self.on_the_way[to].pop_front() else { return };
                sending.returned(numbers.flow, numbers.sequence);
            }
            Event::End { at, pick, ended } => {
                if self.running[at].is_empty() {
                    return;
                }
                let index = pick % self.running[at].len();
                let numbers = self.running[at].remove(index);
                match ended {
                    MessageEnd::Handled => {}
                    MessageEnd::Answered => _ = sending.settled(numbers.flow, numbers.sequence, 1),
                    MessageEnd::GivenBack => _ = sending.returned(numbers.flow, numbers.sequence),
                }
                let report = self.ledgers[at].get_mut(&numbers.flow).unwrap().end(numbers.sequence, ended);
                if report == EndReport::Now {
                    self.report(at, sending);
                }
            }
            Event::Report { at } => self.report(at, sending),
        }
        let running = self.running.iter().map(Vec::len).sum::<usize>();
        let sent = running + self.on_the_way.iter().map(VecDeque::len).sum::<usize>();
        assert!(sending.outstanding() as usize >= sent, "settled only what has ended");
        assert!(sending.outstanding() <= u64::from(FLOW_WINDOW));
        let sent = sending.counts();
        let received = self.counts();
        assert_eq!((sent.check(), received.check()), (Ok(()), Ok(())));
        assert!(sent.settled <= received.handled && sent.all_returned() >= received.given_back);
    }

    fn report(&mut self, at: usize, sending: &mut Sending<u8>) {
        let received = &mut self.received;
        self.ledgers[at].retain(|flow, ledger| {
            for (first, count) in ledger.take_report() {
                sending.widen(*flow);
                sending.settled(*flow, first, count);
            }
            if ledger.is_idle() {
                ledger.move_counts_to(received);
            }
            !ledger.is_idle()
        });
    }

    /// Returns the combined counts of both receivers.
    fn counts(&self) -> Counts {
        let mut counts = self.received.clone();
        self.ledgers.iter().flat_map(HashMap::values).for_each(|ledger| counts.add(&ledger.counts()));
        counts
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn everything_is_settled_once_in_any_order(events in events()) {
        let mut sending = Sending::new(1, 1);
        let mut world = World::default();
        for event in &events {
            world.apply(event, &mut sending);
        }
        for at in 0..2 {
            while !world.on_the_way[at].is_empty() {
                world.apply(&Event::Deliver { to: at }, &mut sending);
            }
            while !world.running[at].is_empty() {
                world.apply(&Event::End { at, pick: 0, ended: MessageEnd::Handled }, &mut sending);
            }
            world.report(at, &mut sending);
        }
        let sent = sending.counts();
        let received = world.counts();
        prop_assert_eq!((sent.outstanding, received.waiting), (0, 0));
        prop_assert_eq!((sent.settled, sent.accepted), (received.handled, received.handled + sent.all_returned()));
        prop_assert!(sending.flows.is_empty() && sending.ids.is_empty());
        prop_assert!(world.ledgers.iter().all(HashMap::is_empty));
    }
}
