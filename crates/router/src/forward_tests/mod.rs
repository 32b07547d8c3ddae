//! Tests the router without sockets, by feeding it frames and checking the frames that it sends.

mod limits;
mod moves;
mod remote;
mod runs;
mod saves;
mod troupes;
mod way_back;

use super::{
    PeerFrames, Why,
    back::{self, BOUNCES_MAX},
    forward::Router,
    table::NamePlace,
};
use crate::{RouterEvent, RouterMetrics};
use bytes::{Bytes, BytesMut};
use odeon_protocol::{
    Boot, Direct, NodeId, Reason, Serial, Time, WorkerId,
    frame::{Class, Extension, Frame, Header, Kind, Splitter, flags},
    limits::{AGENT_BYTES_MAX, AGENT_LOCAL_BYTES, AGENT_WAITING_BYTES, LARGE_UNREAD_FOR},
};
use odeon_sys::queue::{Queue, Sender};
use odeon_transport::{
    frame_io::{FrameGate, Inlet, Outbox, write_frames},
    quic::Undelivered,
};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{sync::Notify, time::timeout};

const ME: NodeId = NodeId(1);
const FAR: NodeId = NodeId(2);
const W1: WorkerId = WorkerId(1);
const W2: WorkerId = WorkerId(2);
/// No host has this id.
const NOWHERE: NodeId = NodeId(99);

#[derive(Default)]
struct Sent {
    frames: Mutex<Vec<(NodeId, Frame)>>,
    full: Mutex<bool>,
    runs: Mutex<usize>,
}

impl PeerFrames for Sent {
    fn send(&self, node: NodeId, frame: Bytes) -> Result<(), Reason> {
        if node == NOWHERE {
            return Err(Reason::Unreachable);
        }
        if *self.full.lock() {
            return Err(Reason::Full);
        }
        self.frames.lock().push((node, Frame::read(frame).unwrap()));
        Ok(())
    }

    fn send_run(&self, node: NodeId, run: &[BytesMut]) -> bool {
        let is_sent = run.iter().all(|frame| self.send(node, frame.clone().freeze()).is_ok());
        *self.runs.lock() += usize::from(is_sent);
        is_sent
    }

    fn queued(&self) -> usize {
        self.frames.lock().iter().map(|(_, frame)| frame.bytes().len()).sum()
    }

    fn take_back(&self, node: NodeId, fits: &dyn Fn(&[u8]) -> bool) -> Undelivered {
        let all = std::mem::take(&mut *self.frames.lock());
        let (back, kept) = all.into_iter().partition(|(to, frame)| *to == node && fits(frame.bytes()));
        *self.frames.lock() = kept;
        let back: Vec<_> = back;
        Undelivered { unsent: back.into_iter().map(|(_, frame)| frame.bytes().clone()).collect(), unknown: Vec::new() }
    }
}

struct World {
    router: Router,
    peers: Arc<Sent>,
    events: Arc<Queue<RouterEvent>>,
    metrics: Arc<RouterMetrics>,
    outboxes: Vec<Outbox>,
}

fn at(node: NodeId, block: u64, number: u64) -> Direct {
    Direct { node, boot: Boot(10), serial: Serial(Serial::first_of(block).0 + number) }
}

impl World {
    /// Creates a router with two workers, which lease blocks 2 and 3.
    fn new() -> Self {
        let peers = Arc::new(Sent::default());
        let events = Arc::new(Queue::default());
        let metrics = Arc::new(RouterMetrics::default());
        let mut router = Router::new(at(ME, 0, 0), peers.clone(), Sender::new(&events), metrics.clone());
        let outboxes: Vec<_> = [(W1, 2), (W2, 3)]
            .map(|(worker, block)| {
                let outbox = Outbox::default();
                router.attach(worker, "test".into(), outbox.clone(), &[block]);
                outbox
            })
            .into();
        Self { router, peers, events, metrics, outboxes }
    }

    fn take(&mut self, from: WorkerId, frame: &Frame) {
        self.router.take(from, vec![BytesMut::from(&frame.bytes()[..])]).unwrap();
    }

    fn take_from_far(&mut self, frame: &Frame) {
        self.router.take_from_peer(FAR, vec![BytesMut::from(&frame.bytes()[..])]);
    }

    /// Returns the frames that were sent to a worker.
    async fn out(&self, worker: WorkerId) -> Vec<Frame> {
        let outbox = &self.outboxes[worker.0 as usize - 1];
        outbox.close();
        let mut splitter = Splitter::default();
        let mut bytes = Vec::new();
        write_frames(outbox, &mut bytes).await.unwrap();
        splitter.buffer().extend_from_slice(&bytes);
        std::iter::from_fn(|| splitter.next_frame().unwrap())
            .map(|frame| Frame::read(frame.freeze()).unwrap())
            .filter(|frame| frame.header.kind != Kind::Control)
            .collect()
    }

    fn far(&self) -> Vec<Frame> {
        self.peers.frames.lock().iter().map(|(_, frame)| frame.clone()).collect()
    }

    async fn missed(&self) -> usize {
        self.events.take().await.iter().filter(|event| matches!(event, RouterEvent::Missed { .. })).count()
    }
}

fn message(kind: Kind, from: Direct, to: Direct, name: Option<&str>) -> Frame {
    let correlation = u64::from(kind == Kind::Ask) * 7;
    let header = Header { from, to, correlation, ..Header::new(kind) };
    Frame::new(header, name.map(Extension::To).as_slice(), b"body")
}

#[tokio::test]
async fn a_frame_goes_to_the_process_of_its_block() {
    let mut world = World::new();
    world.take(W1, &message(Kind::Tell, at(ME, 2, 1), at(ME, 3, 9), None));
    assert_eq!(world.out(W2).await.len(), 1);
}

#[tokio::test]
async fn a_forged_sender_is_refused() {
    let mut world = World::new();
    world.take(W1, &message(Kind::Tell, at(ME, 3, 1), at(ME, 3, 9), None));
    world.take_from_far(&message(Kind::Tell, at(NodeId(3), 2, 1), at(ME, 3, 9), None));
    world.take_from_far(&message(Kind::Tell, at(FAR, 2, 1), at(ME, 3, 9), None));
    let out = world.out(W2).await;
    assert_eq!(out.iter().map(|frame| frame.header.from).collect::<Vec<_>>(), [at(FAR, 2, 1)]);
}

#[tokio::test]
async fn frames_from_a_named_actor_are_refused_after_the_lease_expires() {
    let mut world = World::new();
    world.router.names_until = Some(Time::ZERO + Duration::from_secs(2));
    let named = at(ME, 2, 1);
    let nameless = at(ME, 2, 2);
    let of = |from, epoch, kind| {
        let message = message(kind, from, at(ME, 3, 9), None);
        message.with_header(Header { from_epoch: epoch, ..message.header })
    };
    world.take(W1, &of(named, 4, Kind::Tell));
    world.router.now = Time::ZERO + Duration::from_secs(2);
    for kind in [Kind::Tell, Kind::Ask, Kind::Reply] {
        world.take(W1, &of(named, 4, kind));
    }
    world.take(W1, &of(nameless, 0, Kind::Tell));
    let kinds =
        |frames: Vec<Frame>| frames.iter().map(|frame| (frame.header.kind, frame.header.from)).collect::<Vec<_>>();
    let got = kinds(world.out(W2).await);
    assert_eq!(got, [(Kind::Tell, named), (Kind::Failure, named), (Kind::Tell, nameless)]);
    let back = world.out(W1).await;
    assert!(
        back.iter().all(|frame| frame.header.kind == Kind::Returned && frame.reason().unwrap().0 == Reason::Fenced)
    );
    assert_eq!(back.len(), 2);
}

#[tokio::test]
async fn a_name_is_resolved_once_and_its_frames_are_released_in_order() {
    let mut world = World::new();
    for sequence in 0..3 {
        let frame = message(Kind::Tell, at(ME, 2, 1), Direct::NONE, Some("n"));
        world.take(W1, &frame.with_header(Header { sequence, ..frame.header }));
    }
    assert_eq!(world.missed().await, 1);
    world.router.resolved(&"n".into(), NamePlace { place: at(ME, 3, 9), epoch: 4 });
    let frame = message(Kind::Tell, at(ME, 2, 1), Direct::NONE, Some("n"));
    world.take(W1, &frame.with_header(Header { sequence: 3, ..frame.header }));
    let out = world.out(W2).await;
    assert_eq!(out.iter().map(|frame| frame.header.sequence).collect::<Vec<_>>(), [0, 1, 2, 3]);
    assert!(out.iter().all(|frame| frame.header.to == at(ME, 3, 9) && frame.header.to_epoch == 4));
}

#[tokio::test]
async fn the_senders_agent_reroutes_messages_for_a_moved_name() {
    let mut world = World::new();
    // Another host believes that the name is here, but it is on a third host.
    world.take_from_far(&message(Kind::Tell, at(FAR, 2, 1), at(ME, 9, 9), Some("n")));
    assert_eq!(world.missed().await, 1);
    world.router.resolved(&"n".into(), NamePlace { place: at(NodeId(3), 2, 2), epoch: 4 });
    let far = world.far();
    assert_eq!(far.len(), 1, "the message is bounced, not forwarded");
    assert_eq!((far[0].header.kind, far[0].reason().unwrap().0), (Kind::Returned, Reason::Moved));
    assert_eq!(far[0].header.from.node, ME, "the peer accepts no other sender");
    // The sender's agent then resolves the name again.
    let mut world = World::new();
    let back = back::returned(
        &message(Kind::Tell, at(ME, 2, 1), at(FAR, 9, 9), Some("n")),
        &Why::not_run(Reason::Moved, "elsewhere"),
    );
    world.take_from_far(&Frame::read(back.freeze()).unwrap());
    assert_eq!(world.missed().await, 1);
    assert!(world.out(W1).await.is_empty(), "the sender is not notified");
}

#[tokio::test]
async fn frames_that_arrive_before_the_actor_starts_stay_ahead_of_later_ones() {
    let mut world = World::new();
    let place = at(ME, 2, 9);
    let sent = |sequence| {
        let frame = message(Kind::Tell, at(FAR, 2, 1), place, Some("n"));
        frame.with_header(Header { flow: 16, sequence, ..frame.header })
    };
    // The other host learns of the grant first.
    world.router.table.hold(place.serial);
    world.take_from_far(&sent(0));
    world.router.table.release(place.serial);
    world.take_from_far(&sent(1));
    world.router.resolved(&"n".into(), NamePlace { place, epoch: 4 });
    world.take_from_far(&sent(2));
    let out: Vec<_> = world.out(W1).await.iter().map(|frame| frame.header.sequence).collect();
    assert_eq!(out, [0, 1, 2]);
}

#[tokio::test]
async fn held_frames_go_to_the_newest_known_address() {
    let mut world = World::new();
    world.take(W1, &message(Kind::Tell, at(ME, 2, 1), Direct::NONE, Some("n")));
    world.router.table.learn(&"n".into(), NamePlace { place: at(FAR, 3, 9), epoch: 5 });
    world.router.resolved(&"n".into(), NamePlace { place: at(ME, 3, 9), epoch: 4 });
    assert_eq!(world.far().iter().map(|frame| frame.header.to).collect::<Vec<_>>(), [at(FAR, 3, 9)]);
    assert!(world.out(W2).await.is_empty());
}

#[test]
fn only_a_process_that_caches_names_is_sent_their_addresses() {
    let mut world = World::new();
    world.router.announce_no_names_to(W2);
    for (process, block) in [(W1, 2), (W2, 3)] {
        world.take(process, &message(Kind::Tell, at(ME, block, 1), Direct::NONE, Some("n")));
    }
    world.router.resolved(&"n".into(), NamePlace { place: at(FAR, 3, 9), epoch: 4 });
    world.take(W2, &message(Kind::Tell, at(ME, 3, 1), Direct::NONE, Some("n")));
    assert_eq!(world.far().len(), 3);
    assert_eq!(Vec::from_iter(world.outboxes.iter().map(|outbox| outbox.queued() > 0)), [true, false]);
}

#[tokio::test]
async fn losing_a_process_fails_its_open_asks_and_returns_undelivered_messages() {
    let mut world = World::new();
    world.take(W1, &message(Kind::Ask, at(ME, 2, 1), at(ME, 3, 9), None));
    let queued = message(Kind::Tell, at(ME, 2, 1), at(ME, 3, 9), None);
    world.router.lost(W2, vec![BytesMut::from(&queued.bytes()[..])]);
    world.take(W1, &message(Kind::Tell, at(ME, 2, 1), at(ME, 3, 9), None));
    let out = world.out(W1).await;
    let seen: Vec<_> = out
        .iter()
        .map(|frame| (frame.header.kind, frame.reason().unwrap().0, frame.header.has(flags::MAY_HAVE_RUN)))
        .collect();
    let lost = Reason::WorkerLost;
    assert_eq!(seen, [(Kind::Returned, lost, false), (Kind::Failure, lost, true), (Kind::Returned, lost, false)]);
}

#[tokio::test]
async fn an_answered_ask_is_not_failed_later() {
    let mut world = World::new();
    world.take(W1, &message(Kind::Ask, at(ME, 2, 1), at(FAR, 3, 9), None));
    let reply = Header { from: at(FAR, 3, 9), to: at(ME, 2, 1), correlation: 7, ..Header::new(Kind::Reply) };
    world.take_from_far(&Frame::new(reply, &[], b"reply"));
    // An agent that replies has received the ask, so it is no longer queued.
    world.peers.frames.lock().clear();
    let why = Why { reason: Reason::HostLost, text: "gone".into(), may_have_run: true };
    world.router.peer_unreachable(FAR, &why);
    let kinds: Vec<_> = world.out(W1).await.iter().map(|frame| frame.header.kind).collect();
    assert_eq!(kinds, [Kind::Reply]);
}

#[tokio::test]
async fn messages_in_flight_to_a_lost_address_are_returned() {
    let mut world = World::new();
    world.take(W1, &message(Kind::Tell, at(ME, 2, 1), at(FAR, 3, 9), None));
    world.take(W1, &message(Kind::Tell, at(ME, 2, 1), at(FAR, 3, 8), None));
    world.take(W1, &message(Kind::Tell, at(ME, 2, 1), at(FAR, 3, 7), None));
    let why = Why { reason: Reason::Unreachable, text: "gone".into(), may_have_run: true };
    world.router.places_lost(&[at(FAR, 3, 9), at(FAR, 3, 7)].into(), &why);
    let out = world.out(W1).await;
    let seen: Vec<_> = out.iter().map(|frame| (frame.header.kind, frame.header.has(flags::MAY_HAVE_RUN))).collect();
    assert_eq!(seen, [(Kind::Returned, false); 2]);
    assert_eq!(world.peers.frames.lock().len(), 1, "frames for other addresses stay queued");
}

#[tokio::test]
async fn asks_to_a_new_incarnation_survive_the_loss_of_the_previous_one() {
    let mut world = World::new();
    for (correlation, boot) in [(7, 10), (8, 11)] {
        let place = Direct { boot: Boot(boot), ..at(FAR, 3, 9) };
        let ask = message(Kind::Ask, at(ME, 2, 1), place, None);
        world.take(W1, &ask.with_header(Header { correlation, ..ask.header }));
    }
    // The other agent has received the frames.
    world.peers.frames.lock().clear();
    world.router.host_dead(FAR, Boot(10), &Why::not_run(Reason::HostLost, "lost"));
    let failed: Vec<_> = world.out(W1).await.iter().map(|back| (back.header.kind, back.header.correlation)).collect();
    assert_eq!(failed, [(Kind::Failure, 7)]);
}

#[tokio::test]
async fn a_fence_waits_for_an_unreachable_agent() {
    let mut world = World::new();
    let tell = message(Kind::Tell, at(ME, 2, 1), at(FAR, 3, 9), Some("n"));
    let fence = tell.with_header(Header { class: Class::Urgent, flags: flags::FENCE, flow: 5, ..tell.header });
    world.take(W1, &tell);
    world.take(W1, &fence);
    world.router.peer_unreachable(FAR, &Why::not_run(Reason::Unreachable, "cut off"));
    assert_eq!(world.far().len(), 1, "earlier messages may still be returned");
    world.router.host_dead(FAR, Boot(10), &Why::not_run(Reason::HostLost, "dead"));
    assert!(world.router.held_bytes() > 0, "the fence is held for the name's next address");
    world.router.missing("n", false, &Why::not_run(Reason::NoSuchActor, "n"));
    let ends = world.out(W1).await.into_iter().map(|frame| (frame.header.has(flags::FENCE), frame.reason().unwrap().0));
    assert_eq!(ends.collect::<Vec<_>>(), [(false, Reason::Unreachable), (true, Reason::NoSuchActor)]);
}

/// Covers each way in which an ask can fail while another agent may have it.
#[tokio::test]
async fn an_ask_that_failed_with_may_have_run_is_not_resent_when_it_is_returned() {
    let cut_off = |router: &mut Router| {
        router.peer_unreachable(FAR, &Why::not_run(Reason::Unreachable, "cut off"));
    };
    let lost_lease = |router: &mut Router| {
        router.places_lost(&[at(FAR, 3, 9)].into(), &Why::not_run(Reason::Unreachable, "gone"));
    };
    for fails in [cut_off as fn(&mut Router), lost_lease] {
        let mut world = World::new();
        let ask = message(Kind::Ask, at(ME, 2, 1), at(FAR, 3, 9), Some("n"));
        let ask = ask.with_header(Header { flow: 5, correlation: 8, ..ask.header });
        world.take(W1, &ask);
        assert_eq!(world.far().len(), 1);
        // The other agent has received the ask.
        world.peers.frames.lock().clear();
        fails(&mut world.router);
        let moved = back::returned(&ask, &Why::not_run(Reason::Moved, "it lives elsewhere"));
        world.take_from_far(&Frame::read(moved.freeze()).unwrap());
        assert_eq!(world.router.held_bytes(), 0, "the asker has continued, so the ask would follow later messages");
        let out = world.out(W1).await;
        let seen: Vec<_> = out.iter().map(|frame| (frame.header.kind, frame.header.has(flags::MAY_HAVE_RUN))).collect();
        assert_eq!(seen, [(Kind::Failure, true)]);
    }
}

#[tokio::test]
async fn a_peer_may_send_only_from_its_own_live_incarnation() {
    let mut world = World::new();
    let boot = |boot: u64| Direct { boot: Boot(boot), ..at(FAR, 2, 1) };
    world.router.table.host_dead(FAR, Boot(9));
    for from in [at(NodeId(3), 1, 1), at(ME, 2, 1), boot(9), boot(8), Direct::NONE] {
        world.take_from_far(&message(Kind::Tell, from, at(ME, 2, 1), None));
    }
    world.router.take_from_peer(FAR, vec![BytesMut::from(&[0xff; 300][..]), BytesMut::new()]);
    let control = Header { from: boot(10), to: at(ME, 2, 1), ..Header::new(Kind::Control) };
    world.take_from_far(&Frame::new(control, &[], b"Stop"));
    world.take_from_far(&message(Kind::Tell, boot(10), at(ME, 2, 1), None));
    assert_eq!(world.out(W1).await.len(), 1, "only the last frame is accepted");
}

#[tokio::test]
async fn messages_from_a_peer_to_an_earlier_incarnation_are_returned() {
    let mut world = World::new();
    let old = Direct { boot: Boot(9), ..at(ME, 2, 1) };
    world.take_from_far(&message(Kind::Tell, at(FAR, 2, 1), old, None));
    let far = world.far();
    assert_eq!(far.len(), 1);
    assert_eq!((far[0].header.kind, far[0].reason().map(|why| why.0)), (Kind::Returned, Some(Reason::HostLost)));
    assert!(world.out(W1).await.is_empty());
}

#[tokio::test]
async fn a_returned_fence_is_not_a_dead_letter_and_is_not_counted() {
    let mut world = World::new();
    world.router.want_letters(true);
    let tell = message(Kind::Tell, at(ME, 2, 1), at(ME, 9, 1), None);
    let fence = Frame::new(Header { flags: flags::FENCE, ..tell.header }, &[], &[]);
    world.take(W1, &fence);
    let letters = |world: &World| {
        world.events.take_now().iter().filter(|event| matches!(event, RouterEvent::CameBack { .. })).count()
    };
    assert_eq!((letters(&world), world.metrics.returned.get()), (0, 0));
    world.take(W1, &tell);
    assert_eq!((letters(&world), world.metrics.returned.get()), (1, 1));
    let back = world.out(W1).await;
    assert_eq!(back.iter().filter(|frame| frame.header.kind == Kind::Returned).count(), 2);
}

#[tokio::test]
async fn tells_from_clients_and_returned_messages_are_counted() {
    let mut world = World::new();
    let nowhere = message(Kind::Tell, at(ME, 2, 1), at(ME, 9, 9), None);
    let numbered = |sequence, header: Header| nowhere.with_header(Header { sequence, ..header });
    // A runtime identifies a message type by number, while the command line and HTTP use its name.
    world.take(W1, &numbered(0, Header { flow: 1, type_id: 7, ..nowhere.header }));
    world.take(W1, &numbered(1, Header { flow: 1, ..nowhere.header }));
    world.take(W1, &numbered(2, nowhere.header));
    world.take(W1, &numbered(3, Header { flow: 1, flags: flags::FENCE, ..nowhere.header }));
    assert_eq!(world.metrics.client_messages.get(), 1);
    let returned: Vec<_> = world.metrics.returned_for.all().collect();
    assert_eq!(returned, [(Reason::NoSuchActor, 3)], "a fence is not counted as a message");
    assert_eq!(world.metrics.returned.get(), 3);
}

/// The process that returned the ask must not get the failure too, because the same number identifies a different ask there.
#[tokio::test]
async fn a_returned_ask_fails_only_at_its_asker() {
    let mut world = World::new();
    let asker = at(ME, 2, 1);
    let target = at(FAR, 5, 1);
    let ask = message(Kind::Ask, asker, target, None);
    world.take(W1, &ask);
    let forwarder = at(ME, 2, 2);
    let forwarded = Frame::new(
        Header { from: forwarder, to: target, correlation: 8, ..Header::new(Kind::Ask) },
        &[Extension::ReplyTo { to: at(ME, 3, 1), correlation: 9 }],
        b"",
    );
    world.take(W1, &forwarded);
    world.peers.frames.lock().clear();
    let why = Why::not_run(Reason::NoSuchActor, "it has ended");
    for message in [ask, forwarded] {
        world.take_from_far(&Frame::read(back::returned(&message, &why).freeze()).unwrap());
    }
    assert_eq!(world.far().len(), 0);
    let seen = |frames: Vec<Frame>| -> Vec<_> {
        frames.iter().map(|frame| (frame.header.kind, frame.header.to, frame.header.correlation)).collect()
    };
    assert_eq!(seen(world.out(W1).await), [(Kind::Returned, asker, 7), (Kind::Returned, forwarder, 8)]);
    assert_eq!(seen(world.out(W2).await), [(Kind::Failure, at(ME, 3, 1), 9)]);
}

#[tokio::test]
async fn a_message_by_name_to_an_actor_of_the_senders_process_waits_for_the_controller() {
    let mut world = World::new();
    let known = NamePlace { place: at(ME, 2, 7), epoch: 3 };
    world.router.resolved(&"n".into(), known);
    world.take(W1, &message(Kind::Tell, at(ME, 2, 1), Direct::NONE, Some("n")));
    assert!(world.router.held_bytes() > 0);
    assert_eq!(world.missed().await, 1);
    world.router.resolved(&"n".into(), known);
    assert_eq!(world.out(W1).await[0].header.to, known.place);
}
