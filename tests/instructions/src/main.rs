//! `odeon-instructions PATH COUNT` sends `COUNT` messages along a path, on one thread.
//!
//! It uses the shipped runtime and link. A simulated process has no threads or sockets, so every run is identical.

use odeon::{Worker, prelude::*, simulation::SimulatedWorker};
use odeon_protocol::{
    Boot, NodeId,
    frame::{Kind, Splitter, kind_of},
};
use std::{hint::black_box, task::Waker};

/// Messages between two turns of the receiver.
const BURST: u64 = 100;

#[message]
struct Item {
    words: [u64; 8],
}

#[message(reply = u64)]
struct Ping {
    number: u64,
}

#[derive(Default)]
struct Echo {
    seen: u64,
}

#[actor("instructions.echo")]
impl Echo {
    fn item(&mut self, item: Item) {
        self.seen += item.words[0];
    }

    fn ping(&mut self, ping: Ping) -> u64 {
        ping.number
    }
}

#[message]
struct AskOften {
    count: u64,
    whom: ActorRef<Echo>,
}

#[derive(Default)]
struct Asker;

#[actor("instructions.asker")]
impl Asker {
    async fn ask_often(&mut self, asks: AskOften) -> odeon::Result {
        for number in 0..asks.count {
            assert_eq!(asks.whom.ask(Ping { number }).await?, number);
        }
        Ok(())
    }
}

fn process(block: u64, tokio: &tokio::runtime::Runtime) -> SimulatedWorker {
    let worker = Worker::new().register::<Echo>().register::<Asker>();
    SimulatedWorker::new(NodeId(1), Boot(1), block, block + 1, &worker, tokio.handle().clone())
}

/// Creates an actor in the process. The creation waits only for the actor's first turn.
fn create<A: odeon::Actor<Args = ()>>(process: &SimulatedWorker) -> ActorRef<A> {
    let mut creating = Box::pin(process.system().create::<A>(()).into_future());
    loop {
        process.run();
        if let std::task::Poll::Ready(created) = creating.as_mut().poll(&mut std::task::Context::from_waker(Waker::noop())) {
            return created.expect("nothing is in its way");
        }
    }
}

fn tell(process: &SimulatedWorker, whom: &ActorRef<Echo>, count: u64) {
    for _ in 0..count / BURST {
        for _ in 0..BURST {
            whom.try_tell(black_box(Item { words: [1; 8] })).expect("there is room");
        }
        process.run();
    }
}

/// Delivers the frames that one process has sent to the other, apart from the control messages for its agent.
fn carry(from: &SimulatedWorker, to: &SimulatedWorker) {
    let mut splitter = Splitter::default();
    *splitter.buffer() = from.outgoing(usize::MAX);
    let frames = std::iter::from_fn(|| splitter.next_frame().expect("whole frames"));
    to.take(frames.filter(|frame| kind_of(frame) != Some(Kind::Control)).collect());
}

/// Creates an echo actor in one process, and returns the other process's reference to it.
fn remote_echo(sending: &SimulatedWorker, receiving: &SimulatedWorker) -> ActorRef<Echo> {
    let address = serde_json::to_string(&create::<Echo>(receiving)).expect("an address is a text");
    sending.system().bind(&serde_json::from_str::<ActorRef<Echo>>(&address).expect("as written"))
}

fn ask_remotely(sending: &SimulatedWorker, receiving: &SimulatedWorker, count: u64) {
    let whom = remote_echo(sending, receiving);
    for _ in 0..BURST {
        create::<Asker>(sending).try_tell(AskOften { count: count / BURST, whom: whom.clone() }).expect("there is room");
    }
    while sending.run() > 0 {
        carry(sending, receiving);
        receiving.run();
        carry(receiving, sending);
    }
    assert_eq!(sending.counts().settled, count);
}

fn tell_remotely(sending: &SimulatedWorker, receiving: &SimulatedWorker, count: u64) {
    let whom = remote_echo(sending, receiving);
    for _ in 0..count / BURST {
        for _ in 0..BURST {
            whom.try_tell(black_box(Item { words: [1; 8] })).expect("there is room");
        }
        carry(sending, receiving);
        receiving.run();
        receiving.report();
        carry(receiving, sending);
    }
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let path = arguments.next().expect("a path");
    let count = arguments.next().expect("a count");
    let count = count.parse().expect("a number");
    let tokio = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let process = process(1, &tokio);
    match &*path {
        "tell" => tell(&process, &create(&process), count),
        "ask" => {
            let asker = create::<Asker>(&process);
            let whom = create(&process);
            asker.try_tell(AskOften { count, whom }).expect("there is room");
            process.run();
        }
        "remote" => tell_remotely(&process, &self::process(3, &tokio), count),
        "remote-ask" => ask_remotely(&process, &self::process(3, &tokio), count),
        other => panic!("there is no path {other}: tell, ask, remote, remote-ask"),
    }
}
