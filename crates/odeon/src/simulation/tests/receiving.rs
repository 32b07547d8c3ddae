//! Returned asks and fences that reach a process.

use crate::{Worker, prelude::*, simulation::SimulatedWorker};
use bytes::BytesMut;
use odeon_protocol::{
    Address, Boot, Direct, NodeId, Reason,
    frame::{Codec, Extension, Frame, Header, Kind, Splitter, flags, set_to},
};
use tokio::{runtime::Handle, task::yield_now};

#[message]
struct Note;

#[message(reply = u32)]
struct Count;

#[derive(Default)]
struct Taker;

#[actor("test.taker")]
impl Taker {
    async fn note(&mut self, _: Note, _: &mut Context<Self>) {}

    async fn count(&mut self, _: Count) -> u32 {
        0
    }
}

fn process(block: u64) -> SimulatedWorker {
    let worker = Worker::new().register::<Taker>();
    SimulatedWorker::new(NodeId(1), Boot(1), block, block + 1, &worker, Handle::current())
}

fn frames(process: &SimulatedWorker, kind: Kind) -> Vec<Frame> {
    let mut splitter = Splitter::default();
    *splitter.buffer() = process.outgoing(usize::MAX);
    let all = std::iter::from_fn(|| splitter.next_frame().unwrap());
    all.map(|bytes| Frame::read(bytes.freeze()).unwrap()).filter(|frame| frame.header.kind == kind).collect()
}

/// All processes count their correlation ids from the same value, so ids of different processes collide.
#[tokio::test]
async fn a_returned_forwarded_ask_fails_no_ask_of_the_forwarder() {
    let process = process(1);
    let asking = tokio::spawn(process.system().named::<Taker>("key").ask(Count).into_future());
    yield_now().await;
    let ask = frames(&process, Kind::Ask).remove(0);
    let Header { from, correlation, .. } = ask.header;
    let elsewhere = Direct { node: NodeId(2), ..from };
    let back = Header { from: elsewhere, to: from, correlation, ..Header::new(Kind::Returned) };
    let reason = Extension::Reason { reason: Reason::ActorStopped, text: "it has stopped" };
    let back = Frame::new(back, &[reason, Extension::ReplyTo { to: elsewhere, correlation }], b"");
    let reply = Header { from: elsewhere, to: from, correlation, codec: Codec::Json, ..Header::new(Kind::Reply) };
    let brought = [back, Frame::new(reply, &[], b"7")].map(|frame| BytesMut::from(&frame.bytes()[..]));
    process.take(brought.into());
    assert_eq!(asking.await.unwrap().unwrap(), 7);
}

/// Otherwise the sender would get an error that the name has no holder.
#[tokio::test]
async fn a_message_after_a_fence_still_starts_its_actor() {
    let sending = process(1);
    let receiving = process(3);
    let name = sending.system().named::<Taker>("key");
    name.try_tell(Note).unwrap();
    let system = receiving.system().clone();
    let created = tokio::spawn(async move { system.create::<Taker>(()).await });
    while !created.is_finished() {
        receiving.run();
        yield_now().await;
    }
    let taker = created.await.unwrap().unwrap();
    let Address::Direct(place) = taker.address() else { panic!("{taker:?}") };
    let tells = frames(&sending, Kind::Tell);
    let [tell] = &tells[..] else { panic!("{tells:?}") };
    let number = tell.header.sequence;
    let fence = Header { flags: flags::FENCE, type_id: 0, fingerprint: 0, ..tell.header };
    let fence = Frame::new(fence, &[Extension::To("test.taker/key")], &[]);
    let tell = tell.with_header(Header { sequence: number + 1, ..tell.header });
    let brought = [fence, tell].map(|frame| {
        let mut bytes = BytesMut::from(&frame.bytes()[..]);
        set_to(&mut bytes, place, 0);
        bytes
    });
    receiving.take(brought.into());
    taker.kill();
    receiving.run();
    let back = frames(&receiving, Kind::Returned);
    let starts: Vec<_> = back.iter().map(|frame| (frame.header.sequence, frame.header.has(flags::STARTS))).collect();
    assert!(starts.contains(&(number + 1, true)), "{starts:?}");
}
