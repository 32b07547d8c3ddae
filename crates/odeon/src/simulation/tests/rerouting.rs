//! Late messages for an actor that has stopped.

use crate::{Worker, prelude::*, simulation::SimulatedWorker};
use bytes::BytesMut;
use odeon_protocol::{
    Boot, Direct, NodeId, Serial,
    control::{self, FromAgent, Policy, Start, WireCodec},
    frame::{Frame, Header, Kind, Splitter, flags},
};

#[message]
struct Work;

#[derive(Default)]
struct Retiring;

#[actor("test.retiring", on_stop = dormant)]
impl Retiring {
    fn started(&mut self, ctx: &mut Context<Self>) {
        if ctx.key() == Some("at once") {
            ctx.stop();
        }
    }

    fn work(&mut self, _: Work, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

fn process(block: u64) -> SimulatedWorker {
    let worker = Worker::new().register::<Retiring>();
    SimulatedWorker::new(NodeId(1), Boot(1), block, block + 1, &worker, tokio::runtime::Handle::current())
}

fn last_frame(process: &SimulatedWorker, kind: Kind) -> Frame {
    let mut splitter = Splitter::default();
    *splitter.buffer() = process.outgoing(usize::MAX);
    let all = std::iter::from_fn(|| splitter.next_frame().unwrap());
    all.map(|bytes| Frame::read(bytes.freeze()).unwrap()).filter(|frame| frame.header.kind == kind).last().unwrap()
}

/// Starts an instance and sends it two messages that were rerouted five times. Returns the count with which the second one comes back.
fn count_of_a_late_message(key: &str) -> u16 {
    let sender = process(1);
    let receiver = process(3);
    let receive = |frame: Frame| {
        receiver.take(vec![BytesMut::from(&frame.bytes()[..])]);
        receiver.run();
    };
    let to = Direct { node: NodeId(1), boot: Boot(1), serial: Serial::first_of(4) };
    let start = FromAgent::Start(Start {
        serial: to.serial,
        type_name: "test.retiring".into(),
        args: key.into(),
        codec: WireCodec::Key,
        global_name: Some(format!("test.retiring/{key}").into()),
        epoch: 1,
        parent: Direct::NONE,
        policy: Policy::default(),
        troupe: None,
    });
    receive(Frame::new(Header::new(Kind::Control), &[], &control::encode(&start)));
    for _ in 0..2 {
        sender.system().named::<Retiring>(key).try_tell(Work).unwrap();
        let tell = last_frame(&sender, Kind::Tell);
        receive(tell.with_header(Header { to, flags: tell.header.flags + 5 * flags::BOUNCED_LOW, ..tell.header }));
    }
    last_frame(&receiver, Kind::Returned).header.bounced()
}

#[tokio::test]
async fn only_an_instance_that_handled_nothing_uses_up_a_reroute() {
    assert_eq!(count_of_a_late_message("after a message"), 0);
    assert_eq!(count_of_a_late_message("at once"), 5);
}
