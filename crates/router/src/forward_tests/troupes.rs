//! Tests the routing of messages for troupes.

use super::*;

/// Builds a tell from W1, in flow 5, to a troupe of this agent.
fn to_troupe(sequence: u32, troupe: Direct) -> Frame {
    let header =
        Header { to: troupe, from: at(ME, 2, 1), flow: 5, sequence, flags: flags::TROUPE, ..Header::new(Kind::Tell) };
    Frame::new(header, &[], b"body")
}

fn reported_lost(frames: &[Frame]) -> Vec<u32> {
    let lost = |frame: &&Frame| frame.header.kind == Kind::Settled && frame.header.has(flags::MAY_HAVE_RUN);
    frames.iter().filter(lost).map(|frame| frame.header.sequence).collect()
}

/// Builds an ask or a tell from the given actor to the name, in flow 5.
fn for_name(kind: Kind, from: Direct) -> Frame {
    let message = message(kind, from, Direct::NONE, Some("n"));
    message.with_header(Header { flow: 5, ..message.header })
}

/// Creates a router in which the name belongs to a troupe of the other agent, with the given member.
fn with_far_troupe(member: Direct) -> (World, Direct) {
    let mut world = World::new();
    let troupe = at(FAR, Serial::TROUPES, 1);
    world.router.resolved(&"n".into(), NamePlace { place: troupe, epoch: 3 });
    world.router.troupe(troupe, &[member, troupe], false);
    (world, troupe)
}

#[tokio::test]
async fn the_senders_agent_chooses_the_member_of_a_troupe_of_another_agent() {
    let (mut world, troupe) = with_far_troupe(at(ME, 3, 7));
    world.take(W1, &for_name(Kind::Tell, at(ME, 2, 1)));
    let out = world.out(W2).await;
    assert_eq!(
        out.iter().map(|frame| (frame.header.to, frame.troupe())).collect::<Vec<_>>(),
        [(at(ME, 3, 7), Some(troupe))]
    );
    assert!(world.far().is_empty() && world.out(W1).await.is_empty());
}

#[tokio::test]
async fn a_peers_message_for_a_troupe_is_bounced_so_that_the_peer_chooses_the_member() {
    let mut world = World::new();
    let troupe = at(ME, Serial::TROUPES, 1);
    world.router.troupe(troupe, &[at(ME, 3, 7)], false);
    let tell = for_name(Kind::Tell, at(FAR, 2, 1));
    world.take_from_far(&tell.with_header(Header { to: troupe, ..tell.header }));
    let back = world.far().pop().unwrap();
    assert_eq!(
        (back.header.kind, back.troupe(), back.reason().unwrap().0),
        (Kind::Returned, Some(troupe), Reason::Moved)
    );
    assert!(world.out(W2).await.is_empty());
    // The sender's agent chooses a member.
    let (mut world, troupe) = with_far_troupe(at(FAR, 3, 7));
    let header = Header { to: troupe, ..for_name(Kind::Tell, at(ME, 2, 1)).header };
    let tell = Frame::new(header, &[Extension::To("n"), Extension::Troupe(troupe)], b"body");
    let back = back::returned(&tell, &Why::not_run(Reason::Moved, "a troupe"));
    world.take_from_far(&Frame::read(back.freeze()).unwrap());
    assert_eq!(world.far().pop().unwrap().header.to, at(FAR, 3, 7));
}

#[tokio::test]
async fn members_receive_messages_while_their_keeper_is_unreachable() {
    let (mut world, troupe) = with_far_troupe(at(ME, 3, 7));
    let why = Why::not_run(Reason::Unreachable, "no answer");
    world.router.keeper_unreached(troupe, &why);
    world.take(W1, &for_name(Kind::Tell, at(ME, 2, 1)));
    assert_eq!(world.out(W2).await.len(), 1);
    // If the troupe has no members, its keeper is asked. Held messages do not wait indefinitely.
    world.router.troupe(troupe, &[], true);
    world.take(W1, &for_name(Kind::Tell, at(ME, 2, 1)));
    world.router.keeper_unreached(troupe, &why);
    assert_eq!(world.out(W1).await[0].reason().map(|why| why.0), Some(Reason::Unreachable));
}

#[tokio::test]
async fn members_on_a_hosts_new_incarnation_receive_messages() {
    let mut world = World::new();
    let troupe = at(ME, Serial::TROUPES, 1);
    world.router.resolved(&"n".into(), NamePlace { place: troupe, epoch: 3 });
    world.router.troupes.set_reachable(FAR, false);
    world.router.host_dead(FAR, Boot(10), &Why::not_run(Reason::HostLost, "dead"));
    let next = Direct { boot: Boot(11), ..at(FAR, 3, 7) };
    world.router.troupe(troupe, &[next, at(ME, 3, 7), at(ME, 3, 8)], false);
    (0..4).for_each(|_| world.take(W1, &for_name(Kind::Tell, at(ME, 2, 1))));
    assert!(!world.far().is_empty(), "the remote member is chosen when local ones are busy");
}

#[tokio::test]
async fn messages_held_for_a_removed_troupe_wait_for_the_names_next_holder() {
    let (mut world, troupe) = with_far_troupe(at(FAR, 3, 7));
    world.router.troupe_missing(troupe, &Why::not_run(Reason::HostLost, "gone"));
    world.take(W1, &for_name(Kind::Tell, at(ME, 2, 1)));
    world.router.places_lost(&[troupe].into(), &Why::not_run(Reason::HostLost, "gone"));
    assert_eq!((world.missed().await, world.far().len()), (1, 0));
    // Once the troupe is known to be gone, its keeper is not asked again.
    world.take(W1, &for_name(Kind::Tell, at(ME, 2, 1)));
    world.router.resolved(&"n".into(), NamePlace { place: at(FAR, 3, 9), epoch: 4 });
    let sent: Vec<_> = world.far().iter().map(|frame| (frame.header.to, frame.troupe())).collect();
    assert_eq!(sent, [(at(FAR, 3, 9), None); 2]);
}

#[tokio::test]
async fn a_lost_members_messages_are_reported_and_undelivered_ones_go_to_another_member() {
    let mut world = World::new();
    let troupe = at(ME, 1, 1);
    let here = at(ME, 3, 7);
    let there = at(FAR, 3, 7);
    world.router.troupe(troupe, &[here], false);
    (0..3).for_each(|sequence| world.take(W1, &to_troupe(sequence, troupe)));
    // The first message was handled, and the third never left this agent.
    let report = Header { to: at(ME, 2, 1), from: here, flow: 5, correlation: 1, ..Header::new(Kind::Settled) };
    world.take(W2, &Frame::new(report, &[], b""));
    let unsent =
        Frame::new(Header { to: here, flags: 0, ..to_troupe(2, troupe).header }, &[Extension::Troupe(troupe)], b"");
    world.router.troupe(troupe, &[here, there], false);
    world.router.lost(W2, vec![BytesMut::from(&unsent.bytes()[..])]);
    let sent: Vec<_> = world.peers.frames.lock().iter().map(|(_, frame)| frame.header.sequence).collect();
    assert_eq!(sent, [2], "another member may take it");
    assert_eq!(reported_lost(&world.out(W1).await), [1]);
}

#[tokio::test]
async fn a_lost_members_messages_are_reported_only_once_its_host_is_reachable_or_dead() {
    let mut world = World::new();
    let troupe = at(ME, 1, 1);
    let there = at(FAR, 3, 7);
    world.router.troupe(troupe, &[there], false);
    (0..3).for_each(|sequence| world.take(W1, &to_troupe(sequence, troupe)));
    // The other agent has received the messages, but becomes unreachable before it gets the fence.
    world.peers.frames.lock().clear();
    world.router.blocks_lost(FAR, Boot(10), vec![3]);
    world.router.peer_unreachable(FAR, &Why::not_run(Reason::Unreachable, "cut off"));
    assert_eq!(world.peers.frames.lock().len(), 1, "the peer may still return the messages");
    world.router.host_dead(FAR, Boot(10), &Why::not_run(Reason::HostLost, "dead"));
    let out = world.out(W1).await;
    assert_eq!(reported_lost(&out), [0]);
    assert_eq!(
        (out.len(), out[0].header.correlation),
        (1, 3),
        "one report covers all three messages, but not the fence"
    );
}

#[tokio::test]
async fn a_lost_remote_members_agent_returns_messages_before_the_loss_is_reported() {
    let mut world = World::new();
    let troupe = at(ME, 1, 1);
    let there = at(FAR, 3, 7);
    world.router.troupe(troupe, &[there], false);
    (0..2).for_each(|sequence| world.take(W1, &to_troupe(sequence, troupe)));
    world.router.blocks_lost(FAR, Boot(10), vec![3]);
    let fence = world.peers.frames.lock().pop().unwrap().1;
    assert!(fence.header.has(flags::FENCE));
    // The member's agent had not delivered the second message.
    let why = Why::not_run(Reason::WorkerLost, "gone");
    let second = world.peers.frames.lock()[1].1.clone();
    for frame in [second, fence] {
        world.take_from_far(&Frame::read(back::returned(&frame, &why).freeze()).unwrap());
    }
    assert_eq!(reported_lost(&world.out(W1).await), [0]);
}

/// Builds an ask from W1, in flow 5, to a troupe of this agent.
fn ask_of_troupe(sequence: u32, troupe: Direct) -> Frame {
    let tell = to_troupe(sequence, troupe);
    tell.with_header(Header {
        correlation: 7 + u64::from(sequence),
        remaining_ms: 1000,
        kind: Kind::Ask,
        ..tell.header
    })
}

/// Otherwise the ask would occupy the sender's window permanently, because the loss of the host is detected only after the ask's timeout.
#[tokio::test]
async fn an_ask_lost_with_a_member_is_settled_for_its_sender_even_after_its_timeout() {
    let mut world = World::new();
    let troupe = at(ME, 1, 1);
    let there = at(FAR, 3, 7);
    world.router.troupe(troupe, &[there], false);
    world.take(W1, &ask_of_troupe(0, troupe));
    world.peers.frames.lock().clear();
    world.router.now = Time::ZERO + Duration::from_secs(20);
    world.router.tick();
    world.router.host_dead(FAR, Boot(10), &Why::not_run(Reason::HostLost, "dead"));
    assert_eq!(reported_lost(&world.out(W1).await), [0]);
}

/// The failure of a forwarded ask goes to the asker, so the sender needs its own report.
#[tokio::test]
async fn a_forwarded_ask_lost_with_a_member_is_also_settled_for_its_sender() {
    let mut world = World::new();
    let troupe = at(ME, 1, 1);
    let there = at(FAR, 3, 7);
    let asker = at(ME, 3, 1);
    world.router.troupe(troupe, &[there], false);
    let ask = Frame::new(ask_of_troupe(4, troupe).header, &[Extension::ReplyTo { to: asker, correlation: 9 }], b"");
    world.take(W1, &ask);
    world.peers.frames.lock().clear();
    world.router.host_dead(FAR, Boot(10), &Why::not_run(Reason::HostLost, "dead"));
    assert_eq!(reported_lost(&world.out(W1).await), [4]);
    let failed: Vec<_> = world.out(W2).await.iter().map(|end| (end.header.kind, end.header.correlation)).collect();
    assert_eq!(failed, [(Kind::Failure, 9)]);
}

/// Otherwise each returned message would add to the member's load, until it received no more messages.
#[tokio::test]
async fn a_returned_message_does_not_count_towards_a_members_load() {
    let mut world = World::new();
    let troupe = at(ME, 1, 1);
    let one = at(ME, 3, 7);
    let another = at(ME, 3, 8);
    world.router.troupe(troupe, &[one, another], false);
    let why = Why::not_run(Reason::Failed, "its handler failed");
    for sequence in 0..4 {
        let tell = to_troupe(sequence, troupe);
        world.take(W1, &tell);
        let to_one = Frame::new(Header { to: one, flags: 0, ..tell.header }, &[Extension::Troupe(troupe)], b"");
        world.take(W2, &Frame::read(back::returned(&to_one, &why).freeze()).unwrap());
    }
    let got: Vec<_> = world.out(W2).await.iter().map(|frame| frame.header.to).collect();
    assert_eq!(got, [one; 4]);
}

/// A process that has forgotten the addresses of names sends a fence for every name, whichever process was lost.
#[tokio::test]
async fn a_fence_for_a_troupes_name_is_returned_immediately() {
    let (mut world, troupe) = with_far_troupe(at(ME, 3, 7));
    let tell = for_name(Kind::Tell, at(ME, 2, 1));
    let fence = tell.with_header(Header { flags: flags::FENCE, sequence: 1, ..tell.header });
    world.take(W1, &tell);
    world.take(W1, &fence);
    // The same applies to a fence that another agent has bounced.
    let far = Frame::new(
        Header { to: troupe, sequence: 2, ..fence.header },
        &[Extension::To("n"), Extension::Troupe(troupe)],
        b"",
    );
    world.take_from_far(&Frame::read(back::returned(&far, &Why::not_run(Reason::Moved, "a troupe")).freeze()).unwrap());
    let back: Vec<_> = world.out(W1).await.iter().map(|back| (back.header.sequence, back.troupe())).collect();
    assert_eq!(back, [(1, Some(troupe)), (2, Some(troupe))]);
    assert_eq!(world.out(W2).await.len(), 1, "only the message is delivered");
}

/// The router's fence has no sequence number, so it looks like the flow's first message, which was written off during an outage.
#[tokio::test]
async fn a_lost_members_messages_are_reported_although_the_flows_first_was_written_off() {
    let mut world = World::new();
    let troupe = at(ME, 1, 1);
    let there = at(FAR, 3, 7);
    world.router.troupe(troupe, &[there], false);
    let first = to_troupe(0, troupe).bytes().clone();
    let why = Why::not_run(Reason::Unreachable, "cut off");
    world.router.undelivered(Undelivered { unknown: vec![first], unsent: Vec::new() }, &why);
    world.take(W1, &to_troupe(1, troupe));
    world.router.blocks_lost(FAR, Boot(10), vec![3]);
    let fence = world.peers.frames.lock().pop().unwrap().1;
    let why = Why::not_run(Reason::WorkerLost, "gone");
    world.take_from_far(&Frame::read(back::returned(&fence, &why).freeze()).unwrap());
    assert_eq!(reported_lost(&world.out(W1).await), [1]);
}

/// Otherwise the member's load would drift with each ask that ends without a reply.
#[tokio::test]
async fn a_members_load_is_its_number_of_unsettled_messages() {
    let mut world = World::new();
    let troupe = at(ME, 1, 1);
    let one = at(ME, 3, 7);
    let another = at(ME, 3, 8);
    world.router.troupe(troupe, &[one, another], false);
    let in_hand = |world: &World| [one, another].map(|member| world.router.troupes.in_hand(member));
    // This ask comes from a client without flows, and gets a reply.
    let ask = ask_of_troupe(0, troupe);
    world.take(W1, &ask.with_header(Header { flow: 0, ..ask.header }));
    world.take(W1, &ask_of_troupe(1, troupe));
    assert_eq!(in_hand(&world), [1, 1]);
    let answer = Header { from: one, to: at(ME, 2, 1), correlation: 7, ..Header::new(Kind::Reply) };
    world.take(W2, &Frame::new(answer, &[], b""));
    assert_eq!(in_hand(&world), [0, 1]);
    // The member delegates the other ask. Its message is settled, so the later reply must not reduce the load again.
    world.take(W1, &to_troupe(2, troupe));
    world.take(W1, &to_troupe(3, troupe));
    let report =
        Header { from: another, to: at(ME, 2, 1), flow: 5, sequence: 1, correlation: 1, ..Header::new(Kind::Settled) };
    world.take(W2, &Frame::new(report, &[], b""));
    let before = in_hand(&world);
    world.take(W2, &Frame::new(Header { correlation: 8, ..answer }, &[], b""));
    assert_eq!((before.iter().sum::<u32>(), in_hand(&world)), (2, before));
}

/// The forwarder uses the same correlation numbers for its own asks, so the original asker's number must not close one of them.
#[tokio::test]
async fn a_returned_forwarded_ask_closes_no_other_ask() {
    let mut world = World::new();
    let asker = at(ME, 3, 1);
    let forwarder = at(ME, 2, 1);
    let of = at(FAR, 3, 7);
    let own = message(Kind::Ask, forwarder, of, None);
    world.take(W1, &own);
    world.peers.frames.lock().clear();
    let number = own.header.correlation;
    let returned = Header { from: of, to: forwarder, correlation: number, ..Header::new(Kind::Returned) };
    let reason = Extension::Reason { reason: Reason::Unsupported, text: "no" };
    world.take_from_far(&Frame::new(returned, &[reason, Extension::ReplyTo { to: asker, correlation: number }], b""));
    world.router.host_dead(FAR, Boot(10), &Why::not_run(Reason::HostLost, "dead"));
    let failed: Vec<_> = world.out(W1).await.into_iter().filter(|frame| frame.header.kind == Kind::Failure).collect();
    assert_eq!(failed.len(), 1, "the forwarder's own ask was still open");
}
