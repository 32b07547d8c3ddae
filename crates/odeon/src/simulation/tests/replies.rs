//! Replies, and the unhandled messages of an actor that stops.

use crate::{
    Worker,
    prelude::*,
    runtime::core::{Envelope, MessageOrigin},
    simulation::SimulatedWorker,
};
use bytes::BytesMut;
use odeon_protocol::{
    Boot, Direct, NodeId, Serial,
    control::{FromAgent, Policy, Start, WireCodec, encode},
    frame::{Codec, Extension, Frame, Header, Kind, Splitter, flags},
};
use tokio::{runtime::Handle, task::yield_now, time::sleep};

#[message]
struct Halt;

#[message]
struct Rest;

#[message]
struct Note;

#[message(reply = u32)]
struct Double {
    number: u32,
}

#[message(reply = u32)]
struct Relay;

#[message]
struct Number(u32);

#[message]
struct Pass(u32);

#[derive(Default)]
struct Named;

#[actor("test.named")]
impl Named {
    async fn start(_: String) -> odeon::Result<Self> {
        Ok(Self)
    }

    async fn halt(&mut self, _: Halt, ctx: &mut Context<Self>) {
        ctx.stop();
        ctx.named::<Self>("key").try_tell(Note).unwrap();
        ctx.me().try_tell(Note).unwrap();
    }

    /// Stops the actor, but keeps the handler running for a moment.
    async fn rest(&mut self, _: Rest, ctx: &mut Context<Self>) {
        ctx.stop();
        sleep(Duration::from_millis(1)).await;
    }

    async fn note(&mut self, _: Note, _: &mut Context<Self>) {}

    fn number(&mut self, _: Number) {}

    async fn double(&mut self, message: Double) -> u32 {
        2 * message.number
    }

    fn pass(&mut self, pass: Pass, ctx: &mut Context<Self>) -> Forwarded {
        ctx.forward(&ctx.named::<Self>("far"), Number(pass.0))
    }

    fn relay(&mut self, _: Relay, ctx: &mut Context<Self>) -> Forwarded {
        ctx.forward(&ctx.named::<Self>("key"), Double { number: 21 })
    }
}

/// Returns a process with one named actor and, at the next serial, one anonymous actor.
fn with_named() -> (SimulatedWorker, Direct) {
    let worker = Worker::new().register::<Named>();
    let process = SimulatedWorker::new(NodeId(1), Boot(1), 1, 2, &worker, Handle::current());
    let start = |number: u64, global_name: Option<&str>, epoch| {
        let start = Start {
            serial: Serial(Serial::first_of(2).0 + number),
            type_name: "test.named".into(),
            args: b"key".to_vec(),
            codec: WireCodec::Key,
            global_name: global_name.map(Into::into),
            epoch,
            parent: Direct::NONE,
            policy: Policy::default(),
            troupe: None,
        };
        let start = Frame::new(Header::new(Kind::Control), &[], &encode(&FromAgent::Start(start)));
        BytesMut::from(&start.bytes()[..])
    };
    process.take(vec![start(0, Some("test.named/key"), 1), start(1, None, 0)]);
    process.run();
    (process, Direct { node: NodeId(1), boot: Boot(1), serial: Serial::first_of(2) })
}

/// Returns the frames of the given kind that the process has sent.
fn sent(process: &SimulatedWorker, kind: Kind) -> Vec<Frame> {
    let mut splitter = Splitter::default();
    *splitter.buffer() = process.outgoing(usize::MAX);
    let frames = std::iter::from_fn(|| splitter.next_frame().unwrap());
    frames.map(|bytes| Frame::read(bytes.freeze()).unwrap()).filter(|frame| frame.header.kind == kind).collect()
}

/// A local message behaves like a message from another process that was sent in the same way.
#[tokio::test]
async fn unhandled_messages_of_a_stopping_actor_keep_their_starts_flag() {
    let (process, _) = with_named();
    process.system().named::<Named>("key").try_tell(Halt).unwrap();
    process.run();
    let left = sent(&process, Kind::Tell);
    let starts: Vec<_> = left.iter().map(|frame| (frame.to_name(), frame.header.has(flags::STARTS))).collect();
    assert_eq!(starts, [(Some("test.named/key"), true), (Some("test.named/key"), false)]);
}

#[tokio::test]
async fn forwarded_messages_do_not_overtake_the_unhandled_ones_of_a_stopping_actor() {
    for _ in 0..20 {
        let (process, _) = with_named();
        let named = process.system().named::<Named>("key");
        let forward = |number| {
            let envelope = Envelope::tell::<Named, _>(Number(number), MessageOrigin::of(None, true));
            assert!(named.raw().push(envelope, true, None).is_ok());
        };
        named.try_tell(Rest).unwrap();
        process.run();
        (0..1000).for_each(forward);
        sleep(Duration::from_millis(5)).await;
        std::thread::scope(|scope| {
            scope.spawn(|| (1000..2000).for_each(forward));
            process.run();
        });
        // No agent settles the first messages, so the last ones leave their backlog only when the link closes.
        process.system().inner.backend().closed();
        let numbers = sent(&process, Kind::Tell).into_iter().map(|frame| postcard::from_bytes(&frame.body()));
        assert!(numbers.map(Result::<u32, _>::unwrap).eq(0..2000));
    }
}

#[tokio::test]
async fn forwarded_messages_wait_for_those_at_the_former_address_of_a_name() {
    let (process, _) = with_named();
    let receive = |frame: Frame| process.take(vec![BytesMut::from(&frame.bytes()[..])]);
    let place = |node| Direct { node: NodeId(node), boot: Boot(1), serial: Serial(1) };
    let move_to = |node| {
        let resolved = FromAgent::Resolved { name: "test.named/far".into(), place: place(node), epoch: node };
        receive(Frame::new(Header::new(Kind::Control), &[], &encode(&resolved)));
    };
    let named = process.system().named::<Named>("far");
    let forward = |number| {
        let envelope = Envelope::tell::<Named, _>(Number(number), MessageOrigin::of(None, true));
        assert!(named.raw().push(envelope, true, None).is_ok());
    };
    move_to(2);
    forward(0);
    let first = sent(&process, Kind::Tell).remove(0).header;
    move_to(3);
    (1..4).for_each(forward);
    yield_now().await;
    assert!(sent(&process, Kind::Tell).is_empty() && named.try_tell(Number(4)).is_err());

    let reason = Extension::Reason { reason: odeon_protocol::Reason::Full, text: "" };
    receive(Frame::new(Header { kind: Kind::Returned, to: first.from, from: first.to, ..first }, &[reason], &[0]));
    assert!(named.try_tell(Number(4)).is_err(), "a tell stays behind the backlog");
    yield_now().await;
    named.try_tell(Number(4)).unwrap();
    let later = sent(&process, Kind::Tell);
    let later = later.iter().map(|frame| (frame.header.to, postcard::from_bytes::<u32>(&frame.body()).unwrap()));
    assert!(later.eq((1..5).map(|number| (place(3), number))));
}

/// The sender is then notified of the loss if the forwarding process crashes.
#[tokio::test]
async fn a_message_is_not_settled_while_its_forwarded_message_is_in_a_backlog() {
    let (process, to) = with_named();
    let sender = SimulatedWorker::new(NodeId(1), Boot(1), 3, 4, &Worker::new(), Handle::current());
    let receive = |frame: Frame| {
        process.take(vec![BytesMut::from(&frame.bytes()[..])]);
        process.run();
    };
    let move_and_pass = |node| {
        let place = Direct { node: NodeId(node), boot: Boot(1), serial: Serial(1) };
        let resolved = FromAgent::Resolved { name: "test.named/far".into(), place, epoch: node };
        receive(Frame::new(Header::new(Kind::Control), &[], &encode(&resolved)));
        sender.system().named::<Named>("key").try_tell(Pass(0)).unwrap();
        let tell = sent(&sender, Kind::Tell).remove(0);
        receive(tell.with_header(Header { to, ..tell.header }));
    };
    let count_reports = || {
        process.report();
        sent(&process, Kind::Settled).len()
    };
    move_and_pass(2);
    let first = sent(&process, Kind::Tell).remove(0).header;
    count_reports();
    move_and_pass(3);
    yield_now().await;
    assert_eq!(count_reports(), 0);

    let reason = Extension::Reason { reason: odeon_protocol::Reason::Full, text: "" };
    receive(Frame::new(Header { kind: Kind::Returned, to: first.from, from: first.to, ..first }, &[reason], &[0]));
    yield_now().await;
    assert_eq!(count_reports(), 1);
}

/// The next instance replies to the ask. An HTTP client cannot read another codec, and does not wait beyond its original deadline.
#[tokio::test]
async fn an_unhandled_ask_of_a_stopping_actor_keeps_its_codec_and_deadline() {
    let (process, to) = with_named();
    process.system().named::<Named>("key").try_tell(Rest).unwrap();
    process.run();
    let header = Header { codec: Codec::Json, correlation: 5, remaining_ms: 60_000, ..Header::new(Kind::Ask) };
    let header = Header { from: Direct { node: NodeId(2), ..to }, to, ..header };
    let extensions = [Extension::Message("Double"), Extension::To("test.named/key")];
    let ask = Frame::new(header, &extensions, br#"{"number":21}"#);
    process.take(vec![BytesMut::from(&ask.bytes()[..])]);
    let back = loop {
        process.run();
        match sent(&process, Kind::Returned).pop() {
            Some(back) => break back,
            None => yield_now().await,
        }
    };
    let Header { codec, correlation, remaining_ms, .. } = back.header;
    assert_eq!((codec, correlation, &back.body()[..]), (Codec::Json, 5, &br#"{"number":21}"#[..]));
    assert!((1..=60_000).contains(&remaining_ms), "{remaining_ms} ms are left");
}

/// Agents use the epoch to recognize and reject replies from a former holder of a name.
#[tokio::test]
async fn a_reply_from_a_named_actor_carries_its_epoch_however_it_was_asked() {
    let (process, to) = with_named();
    let from = Direct { node: NodeId(2), ..to };
    let client = Header { codec: Codec::Json, from, to, correlation: 5, ..Header::new(Kind::Ask) };
    let behind = Direct { serial: Serial(to.serial.0 + 1), ..to };
    let elsewhere = Direct { node: NodeId(3), ..to };
    let double = || Extension::Message("Double");
    let forwarded = [double(), Extension::ReplyTo { to: elsewhere, correlation: 9 }];
    let asks = [
        Frame::new(client, &[double()], br#"{"number":21}"#),
        Frame::new(Header { flow: 16, ..client }, &forwarded, br#"{"number":21}"#),
        Frame::new(Header { correlation: 6, to: behind, ..client }, &[Extension::Message("Relay")], b"null"),
    ];
    process.take(asks.map(|ask| BytesMut::from(&ask.bytes()[..])).into());
    process.run();
    let mut answers: Vec<_> = sent(&process, Kind::Reply).iter().map(|answer| answer.header).collect();
    answers.sort_by_key(|answer| answer.correlation);
    let said: Vec<_> = answers.iter().map(|answer| (answer.to, answer.correlation, answer.from_epoch)).collect();
    assert_eq!(said, [(from, 5, 1), (from, 6, 1), (elsewhere, 9, 1)]);
}
