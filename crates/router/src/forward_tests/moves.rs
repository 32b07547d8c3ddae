//! Tests that the lanes of one sender stay in order while a name moves several times.

use super::*;
use odeon_protocol::{frame::FLOW_ORDER_BITS, limits::FLOW_FIRST_WINDOW};
use proptest::prelude::*;

/// The number of addresses that the name has, one after the other.
const PLACES: usize = 4;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The sender sends its next message in this lane.
    Send { lane: usize },
    /// The name moves to its next address.
    Move,
    /// The router learns the name's current address.
    Resolve,
    /// The router is told the latest address that it knew, which may be outdated.
    ResolveAgain,
    /// This address handles its oldest message, or bounces it if the name has left.
    Take { place: usize },
}

struct Moves {
    world: World,
    /// Whether the sender addresses its messages to the first address, instead of only to the name.
    is_direct: bool,
    current: usize,
    /// The latest address that the router was told.
    known: usize,
    /// The lane and the sequence number of each message, in the order of sending.
    sent: Vec<(u32, u32)>,
    /// Positions in `sent`.
    handled: Vec<usize>,
}

fn address(place: usize) -> Direct {
    at(NodeId(10 + place as u64), 2, 1)
}

impl Moves {
    fn new(is_direct: bool) -> Self {
        let world = World::new();
        let mut moves = Self { world, is_direct, current: 0, known: 0, sent: Vec::new(), handled: Vec::new() };
        moves.apply(Step::Resolve);
        // A second lane opens only after the first one has filled its window.
        moves.apply(Step::Send { lane: 0 });
        moves
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Send { lane } => self.send(16 | (lane as u32) << FLOW_ORDER_BITS),
            Step::Move if self.current + 1 < PLACES => {
                self.world.router.unresolved(&"n".into(), self.current as u64 + 1);
                self.current += 1;
            }
            Step::Move => {}
            Step::Resolve => self.resolve(self.current),
            Step::ResolveAgain => self.resolve(self.known),
            Step::Take { place } => self.take(place),
        }
    }

    fn resolve(&mut self, place: usize) {
        self.known = place;
        self.world.router.now = self.world.router.now + Duration::from_millis(150);
        self.world.router.resolved(&"n".into(), NamePlace { place: address(place), epoch: place as u64 + 1 });
    }

    fn send(&mut self, flow: u32) {
        let earlier = self.sent.iter().filter(|(lane, _)| *lane == flow).count() as u32;
        let sequence = if flow == 16 { FLOW_FIRST_WINDOW - 1 + earlier } else { earlier };
        let to = if self.is_direct { address(0) } else { Direct::NONE };
        let flags = if sequence == 0 { flags::OPENS } else { 0 };
        let tell = message(Kind::Tell, at(ME, 2, 1), to, Some("n"));
        self.sent.push((flow, sequence));
        self.world.take(W1, &tell.with_header(Header { flow, sequence, flags, ..tell.header }));
    }

    fn take(&mut self, place: usize) {
        let node = address(place).node;
        let Some((_, frame)) = self.world.peers.frames.lock().extract_if(.., |(to, _)| *to == node).next() else {
            return;
        };
        if place == self.current {
            let numbers = (frame.header.flow, frame.header.sequence);
            self.handled.extend(self.sent.iter().position(|sent| *sent == numbers));
        } else {
            let bounced = back::returned(&frame, &Why::not_run(Reason::Moved, ""));
            self.world.router.take_from_peer(node, vec![bounced]);
        }
    }

    /// Lets every message reach its outcome.
    fn finish(&mut self) {
        for _ in 0..self.sent.len() * PLACES {
            (0..PLACES).for_each(|place| self.take(place));
            self.apply(Step::Resolve);
        }
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0..3_usize).prop_map(|lane| Step::Send { lane }),
        2 => Just(Step::Move),
        3 => Just(Step::Resolve),
        1 => Just(Step::ResolveAgain),
        8 => (0..PLACES).prop_map(|place| Step::Take { place }),
    ];
    prop::collection::vec(step, 0..40)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases * 8, ..ProptestConfig::default() })]

    #[test]
    fn each_message_is_handled_in_order_or_returned(is_direct in any::<bool>(), steps in steps()) {
        let mut moves = Moves::new(is_direct);
        steps.into_iter().for_each(|step| moves.apply(step));
        moves.finish();
        prop_assert!(moves.handled.is_sorted_by(|earlier, later| earlier < later), "{:?}", moves.handled);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let returned = runtime.block_on(moves.world.out(W1));
        prop_assert_eq!(moves.handled.len() + returned.len(), moves.sent.len());
    }
}
