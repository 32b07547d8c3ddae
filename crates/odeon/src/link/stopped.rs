//! Decides whether a message that arrives after its actor has stopped uses up one of its reroutes.
//!
//! Agents reroute a message only a few times, because an actor that stops before it handles anything would otherwise be restarted for
//! ever. An instance that has handled a message is not in such a loop. Without this distinction, an actor that stops after every message
//! would lose a distant sender's messages whenever nearer senders reach a few instances in a row first.

use odeon_protocol::{
    Serial,
    frame::{Frame, Header, flags},
};
use std::collections::VecDeque;

/// The number of instances that are remembered. A message arrives within a round trip of the stop.
const REMEMBERED_MAX: usize = 1024;

/// The most recent named actors that have stopped after handling at least one message.
#[derive(Default)]
pub(super) struct RecentlyStopped(VecDeque<Serial>);

impl RecentlyStopped {
    pub(super) fn add(&mut self, serial: Serial) {
        if self.0.len() == REMEMBERED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(serial);
    }

    /// Returns a copy of a late message with its reroute count reset, if it has a count and its receiver is one of these actors.
    pub(super) fn with_count_reset(&self, message: &Frame) -> Option<Frame> {
        let header = message.header;
        (header.bounced() > 0 && self.0.contains(&header.to.serial)).then(|| {
            message.with_header(Header { flags: header.flags - header.bounced() * flags::BOUNCED_LOW, ..header })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{prelude::*, simulation::SimulatedWorker};
    use bytes::BytesMut;
    use odeon_protocol::{
        Boot, Direct, NodeId,
        control::{self, FromAgent, Policy, Start, WireCodec},
        frame::{Kind, Splitter},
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
        let worker = odeon::Worker::new().register::<Retiring>();
        SimulatedWorker::new((NodeId(1), Boot(1)), (block, block + 1), &worker, tokio::runtime::Handle::current())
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

    #[test]
    fn the_oldest_instance_is_forgotten() {
        let mut stopped = RecentlyStopped::default();
        (0..=REMEMBERED_MAX as u64).for_each(|serial| stopped.add(Serial(serial)));
        assert_eq!((stopped.0.len(), stopped.0.front()), (REMEMBERED_MAX, Some(&Serial(1))));
    }
}
