//! Tests that returned messages for names are either resent in order or passed to their senders.

use super::*;

#[tokio::test]
async fn a_peers_message_is_bounced_although_the_name_is_held_here_again() {
    let mut world = World::new();
    world.router.lost(W1, Vec::new());
    world.take_from_far(&message(Kind::Tell, at(FAR, 2, 1), at(ME, 2, 8), Some("n")));
    world.router.resolved(&"n".into(), NamePlace { place: at(ME, 3, 9), epoch: 4 });
    // The message must be bounced. Otherwise its sender's process would not know its destination, and would miss the loss of that address.
    let far: Vec<_> = world.far().iter().map(|back| (back.header.kind, back.reason().unwrap().0)).collect();
    assert_eq!(far, [(Kind::Returned, Reason::Moved)]);
    assert!(world.out(W2).await.is_empty());
}

#[tokio::test]
async fn an_overtaken_message_is_returned_to_its_sender() {
    let mut world = World::new();
    let sent = |sequence, flags| {
        let frame = message(Kind::Tell, at(ME, 2, 1), at(FAR, 3, 9), Some("n"));
        frame.with_header(Header { flow: 16, sequence, flags, ..frame.header })
    };
    let back = |frame: &Frame| Frame::read(back::returned(frame, &Why::not_run(Reason::Moved, "")).freeze()).unwrap();
    (0..3).for_each(|sequence| world.take(W1, &sent(sequence, 0)));
    // The first two messages have reached the other host, which loses the name while the third is in flight.
    world.peers.frames.lock().drain(..2);
    world.router.places_lost(&[at(FAR, 3, 9)].into(), &Why::not_run(Reason::Unreachable, "its lease is lost"));
    world.take_from_far(&back(&sent(0, 0)));
    assert_eq!(world.missed().await, 1);
    world.router.resolved(&"n".into(), NamePlace { place: at(NodeId(3), 2, 2), epoch: 4 });
    let numbers: Vec<_> = world.far().iter().map(|frame| frame.header.sequence).collect();
    assert_eq!(numbers, [0, 2], "the order does not depend on which address returned them");
    world.take_from_far(&back(&sent(1, 0)));
    assert_eq!(world.far().len(), 2);
    let out = world.out(W1).await;
    assert_eq!(
        out.iter().map(|back| (back.header.kind, back.header.sequence)).collect::<Vec<_>>(),
        [(Kind::Returned, 1)]
    );
}

#[tokio::test]
async fn a_returned_message_waits_briefly_for_its_predecessor_if_the_name_has_moved_twice() {
    let [first, second, third] = [9, 10, 11].map(|number| at(FAR, 3, number));
    let back = |sequence, place| {
        let frame = message(Kind::Tell, at(ME, 2, 1), place, Some("n"));
        let frame = frame.with_header(Header { flow: 16, sequence, ..frame.header });
        Frame::read(back::returned(&frame, &Why::not_run(Reason::Moved, "")).freeze()).unwrap()
    };
    for (predecessor_returns, expected) in [(true, &[0, 1][..]), (false, &[1])] {
        let mut world = World::new();
        world.take_from_far(&back(0, first));
        world.router.resolved(&"n".into(), NamePlace { place: second, epoch: 4 });
        world.peers.frames.lock().clear();
        world.take_from_far(&back(1, first));
        world.router.resolved(&"n".into(), NamePlace { place: third, epoch: 5 });
        assert_eq!((world.missed().await, world.far().len()), (2, 0));
        match predecessor_returns {
            true => world.take_from_far(&back(0, second)),
            false => world.router.now = Time::ZERO + std::time::Duration::from_secs(1),
        }
        world.router.tick();
        assert_eq!(world.missed().await, 1);
        world.router.resolved(&"n".into(), NamePlace { place: third, epoch: 5 });
        assert_eq!(Vec::from_iter(world.far().iter().map(|frame| frame.header.sequence)), expected);
    }
}

#[tokio::test]
async fn a_message_follows_its_predecessors_unless_its_own_sender_has_messages_on_hold() {
    for (holding_sender, is_sent) in [(at(ME, 2, 2), true), (at(ME, 2, 1), false)] {
        let mut world = World::new();
        world.take(W1, &message(Kind::Tell, holding_sender, Direct::NONE, Some("n")));
        world.take(W1, &message(Kind::Tell, at(ME, 2, 1), at(FAR, 3, 9), Some("n")));
        assert_eq!(world.far().len(), usize::from(is_sent), "a message of {holding_sender} is held");
    }
}

/// Returns a tell of one flow to the name's old address on the host `FAR`.
fn to_old_address(sequence: u32) -> Frame {
    let tell = message(Kind::Tell, at(ME, 2, 1), at(FAR, 3, 9), Some("n"));
    tell.with_header(Header { flow: 16, sequence, ..tell.header })
}

impl World {
    /// Lets `FAR` bounce the oldest frame for it, after it has rerouted that frame `reroutes` times itself.
    fn bounce_oldest(&mut self, reroutes: u16) {
        let oldest = self.peers.frames.lock().extract_if(.., |(to, _)| *to == FAR).next().unwrap().1;
        let oldest = oldest.with_header(Header { flags: reroutes * flags::BOUNCED_LOW, ..oldest.header });
        self.take_from_far(&Frame::read(back::returned(&oldest, &Why::not_run(Reason::Moved, "")).freeze()).unwrap());
    }

    /// Resolves the name to a third host, and returns the numbers of all frames that have been sent there.
    fn resolve_to_new_host(&mut self) -> Vec<u32> {
        self.router.resolved(&"n".into(), NamePlace { place: at(NodeId(3), 2, 2), epoch: 4 });
        self.far().iter().filter(|frame| frame.header.to.node == NodeId(3)).map(|frame| frame.header.sequence).collect()
    }
}

#[tokio::test]
async fn a_move_keeps_a_flow_complete_and_in_order_in_every_interleaving() {
    const STEPS: u32 = 7;
    for schedule in 0..3_u32.pow(STEPS) {
        let mut world = World::new();
        let mut sent = 0;
        let mut bounced = 0;
        for step in (0..STEPS).map(|step| schedule / 3_u32.pow(step) % 3) {
            if step == 0 {
                world.take(W1, &to_old_address(sent));
                sent += 1;
            } else if step == 1 && world.far().iter().any(|frame| frame.header.to.node == FAR) {
                world.bounce_oldest(0);
                bounced += 1;
            } else if bounced > 0 {
                world.resolve_to_new_host();
            }
        }
        while world.far().iter().any(|frame| frame.header.to.node == FAR) {
            world.bounce_oldest(0);
        }
        assert_eq!(world.resolve_to_new_host(), Vec::from_iter(0..sent), "schedule {schedule}");
    }
}

#[tokio::test]
async fn a_late_bounce_is_resent_if_it_was_sent_late_and_not_if_a_worker_returned_it_late() {
    for (order, reroutes, expected) in [([1, 0], 0, &[1, 0][..]), ([0, 1], 1, &[1])] {
        let mut world = World::new();
        order.into_iter().for_each(|sequence| world.take(W1, &to_old_address(sequence)));
        world.peers.frames.lock().sort_by_key(|(_, frame)| frame.header.sequence == 0);
        world.bounce_oldest(0);
        world.resolve_to_new_host();
        world.bounce_oldest(reroutes);
        assert_eq!(world.resolve_to_new_host(), expected);
    }
}

#[tokio::test]
async fn a_returned_message_of_an_earlier_incarnation_is_not_resent() {
    let mut world = World::new();
    let former = Direct { boot: Boot(9), ..at(ME, 2, 1) };
    let sent = message(Kind::Tell, former, at(FAR, 3, 9), Some("n"));
    let back = back::returned(&sent, &Why::not_run(Reason::Moved, ""));
    world.take_from_far(&Frame::read(back.freeze()).unwrap());
    assert_eq!(world.router.held_bytes(), 0, "that incarnation may have written the message off");
}

#[tokio::test]
async fn messages_after_a_bounced_one_are_bounced_although_the_name_is_here_again() {
    let mut world = World::new();
    let flow = |sequence| {
        let frame = message(Kind::Tell, at(FAR, 2, 1), at(ME, 3, 8), Some("n"));
        frame.with_header(Header { flow: 16, sequence, ..frame.header })
    };
    let reasons = |world: &World| world.far().iter().map(|back| back.reason().unwrap().0).collect::<Vec<_>>();
    // The first message finds that its actor has stopped, and is held until the name has moved.
    let gone = Frame::read(back::returned(&flow(0), &Why::not_run(Reason::ActorStopped, "")).freeze()).unwrap();
    world.take(W2, &gone);
    world.router.resolved(&"n".into(), NamePlace { place: at(NodeId(3), 2, 2), epoch: 4 });
    assert_eq!(reasons(&world), [Reason::Moved]);
    // The name moves back here before the other messages arrive. They must still follow the first one.
    world.router.resolved(&"n".into(), NamePlace { place: at(ME, 3, 9), epoch: 5 });
    world.take_from_far(&flow(1));
    let gone = Frame::read(back::returned(&flow(2), &Why::not_run(Reason::ActorStopped, "")).freeze()).unwrap();
    world.take(W2, &gone);
    assert_eq!(reasons(&world), [Reason::Moved; 3]);
    assert!(world.far().iter().skip(1).all(|back| back.header.to == at(FAR, 2, 1) && back.header.from == at(ME, 3, 8)));
    // The sender's agent resends them to the name's current address.
    let frame = message(Kind::Tell, at(FAR, 2, 1), at(ME, 3, 9), Some("n"));
    world.take_from_far(&frame.with_header(Header { flow: 16, sequence: 0, ..frame.header }));
    assert_eq!(world.out(W2).await.len(), 1);
}

/// This happens when a lane's connection closes, for example because the other agent has restarted.
#[tokio::test]
async fn messages_after_one_that_was_taken_back_are_held_with_it() {
    let mut world = World::new();
    let name: Arc<str> = "n".into();
    let place = NamePlace { place: at(FAR, 3, 9), epoch: 4 };
    let tell = |sequence, to| {
        let tell = message(Kind::Tell, at(ME, 2, 1), to, Some("n"));
        tell.with_header(Header { flow: 5, sequence, ..tell.header })
    };
    world.take(W1, &tell(0, Direct::NONE));
    world.router.resolved(&name, place);
    let (_, sent) = world.peers.frames.lock().pop().unwrap();
    let unsent = Undelivered { unsent: vec![sent.bytes().clone()], unknown: Vec::new() };
    world.router.undelivered(unsent, &Why::not_run(Reason::Unreachable, "its link has ended"));
    world.take(W1, &tell(1, place.place));
    assert!(world.far().is_empty(), "it would be handled before the first");
    world.router.resolved(&name, place);
    assert_eq!(world.far().iter().map(|frame| frame.header.sequence).collect::<Vec<_>>(), [0, 1]);
}

/// If the former address is lost, the processes that were given it have to be notified.
#[tokio::test]
async fn a_names_new_address_replaces_the_previous_one_which_is_reported() {
    let mut world = World::new();
    let name: Arc<str> = "n".into();
    let [first, second] = [(FAR, 3), (NodeId(3), 4)].map(|(node, epoch)| NamePlace { place: at(node, 3, 9), epoch });
    let former = [first, first, second, first].map(|known| world.router.resolved(&name, known));
    assert_eq!(former, [None, None, Some(first), None]);
}

/// The name's new address is known before the former host is declared dead.
#[tokio::test]
async fn an_unsent_message_is_returned_once_a_later_one_has_gone_elsewhere() {
    let mut world = World::new();
    let name: Arc<str> = "n".into();
    let former = at(FAR, 3, 9);
    let tell = |flow, sequence, to| {
        let tell = message(Kind::Tell, at(ME, 2, 1), to, Some("n"));
        tell.with_header(Header { flow, sequence, ..tell.header })
    };
    world.take(W1, &tell(5, 0, former));
    // A message of another flow triggers the name lookup, and the next message of this flow is held behind it.
    world.take(W1, &tell(6, 0, Direct::NONE));
    world.take(W1, &tell(5, 1, former));
    world.router.resolved(&name, NamePlace { place: at(NodeId(3), 2, 2), epoch: 4 });
    world.router.host_dead(FAR, Boot(10), &Why::not_run(Reason::HostLost, "lost"));
    assert_eq!(world.router.held_bytes(), 0, "it would be handled after the second");
    let sent: Vec<_> = world.far().iter().map(|frame| (frame.header.flow, frame.header.sequence)).collect();
    assert_eq!(sent, [(6, 0), (5, 1)]);
    let back: Vec<_> = world.out(W1).await.iter().map(|back| (back.header.kind, back.header.sequence)).collect();
    assert_eq!(back, [(Kind::Returned, 0)]);
}

/// The other agent has restarted. It returns the message while its acknowledgement of that message is still in flight.
#[tokio::test]
async fn a_rerouted_message_is_not_returned_when_the_old_host_is_lost() {
    // The other agent's own process may have returned the message before, and a process does not count retransmissions.
    for (flags_before, then) in [(0, 1), (1, 2), (3, 4)] {
        let mut world = World::new();
        let ask = message(Kind::Ask, at(ME, 2, 1), at(FAR, 3, 9), Some("n"));
        let ask = ask.with_header(Header { flow: 5, correlation: 8, ..ask.header });
        world.take(W1, &ask);
        let (_, first) = world.peers.frames.lock().pop().unwrap();
        let mut moved = back::returned(&first, &Why::not_run(Reason::Moved, "gone with an earlier start of its agent"));
        moved[9] = flags_before;
        world.take_from_far(&Frame::read(moved.freeze()).unwrap());
        let lost = |frame: &Frame| Undelivered { unsent: Vec::new(), unknown: vec![frame.bytes().clone()] };
        let why = Why::not_run(Reason::HostLost, "lost");
        world.router.undelivered(lost(&first), &why);
        world.router.resolved(&"n".into(), NamePlace { place: at(NodeId(3), 2, 2), epoch: 4 });
        let (to, second) = world.peers.frames.lock().pop().unwrap();
        assert_eq!((to, second.header.kind, second.header.sequence), (NodeId(3), Kind::Ask, 0));
        // The retransmission may have run at its destination.
        world.router.undelivered(lost(&second), &why);
        let out = world.out(W1).await;
        let seen: Vec<_> =
            out.iter().map(|frame| (frame.header.kind, frame.header.from, frame.header.bounced())).collect();
        assert_eq!(seen, [(Kind::Returned, at(NodeId(3), 2, 2), then)]);
    }
}

#[tokio::test]
async fn messages_to_an_earlier_incarnation_are_resent_in_order_when_the_next_returns_them() {
    let mut world = World::new();
    let now = Direct { boot: Boot(11), ..at(FAR, 0, 0) };
    let sent = |sequence| {
        let frame = message(Kind::Tell, at(ME, 2, 1), Direct::NONE, Some("n"));
        frame.with_header(Header { flow: 16, sequence, ..frame.header })
    };
    (0..3).for_each(|sequence| world.take(W1, &sent(sequence)));
    world.router.resolved(&"n".into(), NamePlace { place: at(FAR, 3, 9), epoch: 4 });
    world.router.unresolved(&"n".into(), 4);
    let sent = std::mem::take(&mut *world.peers.frames.lock());
    for (_, frame) in sent {
        let mut back = back::returned(&frame, &Why::not_run(Reason::Moved, "gone with an earlier start of its agent"));
        back::set_from(&mut back, now);
        world.take_from_far(&Frame::read(back.freeze()).unwrap());
    }
    world.router.resolved(&"n".into(), NamePlace { place: at(NodeId(3), 2, 2), epoch: 5 });
    let numbers: Vec<_> = world.far().iter().map(|frame| frame.header.sequence).collect();
    assert_eq!(numbers, [0, 1, 2]);
}

#[tokio::test]
async fn a_former_holder_learns_the_outcome_of_its_messages() {
    let mut world = World::new();
    let holder = at(FAR, 3, 9);
    world.router.places_lost(&[holder].into(), &Why::not_run(Reason::Unreachable, "its lease is lost"));
    let tell = message(Kind::Tell, holder, at(ME, 2, 1), None);
    world.take_from_far(&tell);
    world.take(W1, &message(Kind::Settled, at(ME, 2, 1), holder, None));
    let far: Vec<_> = world.far().iter().map(|frame| (frame.header.kind, frame.header.to)).collect();
    assert_eq!(far, [(Kind::Returned, holder), (Kind::Settled, holder)]);
    assert!(world.out(W1).await.is_empty(), "another host may hold its name");
}

/// The sender's agent accepts no frames from a dead incarnation.
#[tokio::test]
async fn frames_returned_for_an_earlier_incarnation_have_the_current_one_as_sender() {
    let mut world = World::new();
    for sequence in 0..2 {
        let tell = message(Kind::Tell, at(FAR, 2, 1), Direct { boot: Boot(9), ..at(ME, 3, 8) }, Some("n"));
        world.take_from_far(&tell.with_header(Header { flow: 16, sequence, ..tell.header }));
    }
    let seen: Vec<_> = world.far().iter().map(|back| (back.header.kind, back.header.from)).collect();
    assert_eq!(seen, [(Kind::Returned, at(ME, 0, 0)); 2]);
}

#[tokio::test]
async fn a_message_is_rerouted_a_limited_number_of_times() {
    let mut world = World::new();
    let frame = message(Kind::Tell, at(ME, 2, 1), at(ME, 9, 9), Some("n"));
    let tired = Header { flags: BOUNCES_MAX << 8, ..frame.header };
    world.take(W1, &frame.with_header(tired));
    let out = world.out(W1).await;
    assert_eq!(out[0].reason().unwrap().0, Reason::NoSuchActor);
}

#[tokio::test]
async fn messages_for_a_sealed_process_follow_those_that_it_returns() {
    let mut world = World::new();
    let old = at(ME, 3, 1);
    let new = at(FAR, 2, 1);
    let tells = [0, 1, 2, 3].map(|sequence| {
        let tell = message(Kind::Tell, at(ME, 2, 1), old, Some("n"));
        tell.with_header(Header { flow: 1, sequence, ..tell.header })
    });
    world.take(W1, &tells[0]);
    world.router.seal(W2, 9);
    world.take(W1, &tells[1]);
    world.router.take(W1, tells[2..].iter().map(|tell| BytesMut::from(&tell.bytes()[..])).collect()).unwrap();
    world.router.resolved(&"n".into(), NamePlace { place: new, epoch: 2 });
    assert_eq!((world.out(W2).await.len(), world.far().len()), (1, 0));

    world.router.take(W2, vec![back::returned(&tells[0], &Why::not_run(Reason::NoSuchActor, "stopped"))]).unwrap();
    world.router.lost(W2, Vec::new());
    world.router.resolved(&"n".into(), NamePlace { place: new, epoch: 2 });
    assert_eq!(Vec::from_iter(world.far().iter().map(|frame| frame.header.sequence)), [0, 1, 2, 3]);
}
