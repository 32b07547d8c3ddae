//! Checks that a run of tells has the same effects as the individual tells.

use super::*;

const FLOW: u32 = 16;
type Circumstance = (&'static str, fn(&mut World));

fn tell(from: Direct, to: Direct, sequence: u32) -> Frame {
    let frame = message(Kind::Tell, from, to, Some("n"));
    frame.with_header(Header { flow: FLOW, sequence, from_epoch: 4, ..frame.header })
}

const CIRCUMSTANCES: [Circumstance; 10] = [
    ("all is well", |_| {}),
    ("the lane is full", |world| *world.peers.full.lock() = true),
    ("the receiver's link is closed", |world| world.outboxes[1].close()),
    ("the receiver's process is lost", |world| world.router.lost(W2, Vec::new())),
    ("the receiver is yet to start", |world| world.router.table.hold(at(ME, 3, 9).serial)),
    ("others wait for the name", |world| world.take(W1, &tell(at(ME, 2, 5), Direct::NONE, 0))),
    ("the agent is full", |world| world.router.budget.look(Time::ZERO, AGENT_BYTES_MAX, 0)),
    ("the lease has run out", |world| world.router.names_until = Some(Time::ZERO)),
    ("the other host is dead", |world| world.router.table.host_dead(FAR, Boot(10))),
    ("an earlier one has bounced", |world| {
        world.router.table.hold(at(ME, 3, 9).serial);
        world.take_from_far(&tell(at(FAR, 2, 1), at(ME, 3, 9), 0));
        world.router.resolved(&"n".into(), NamePlace { place: at(NodeId(3), 2, 2), epoch: 5 });
        world.router.table.release(at(ME, 3, 9).serial);
    }),
];

/// Routes the batches. Returns everything that was sent and counted, and the number of runs that went to the other host.
async fn outcome(prepare: fn(&mut World), is_far: bool, batches: Vec<Vec<BytesMut>>) -> (String, usize) {
    let mut world = World::new();
    prepare(&mut world);
    for batch in batches {
        if is_far { world.router.take_from_peer(FAR, batch) } else { world.router.take(W1, batch).unwrap() }
    }
    let RouterMetrics { frames_from_processes, frames_from_peers, frames_to_peers, client_messages, .. } =
        &*world.metrics;
    let counts = [frames_from_processes, frames_from_peers, frames_to_peers, client_messages].map(|count| count.get());
    let sent = (world.out(W1).await, world.out(W2).await, world.far());
    (format!("{counts:?} {:?} {sent:?}", world.router.waiting()), *world.peers.runs.lock())
}

#[tokio::test]
async fn a_run_of_tells_has_the_same_effects_as_individual_tells() {
    let senders = [(false, at(ME, 2, 1)), (false, at(ME, 3, 1)), (true, at(FAR, 2, 1)), (true, at(NodeId(3), 2, 1))];
    let receivers = [at(ME, 3, 9), at(FAR, 3, 9), at(ME, 9, 9), at(NOWHERE, 2, 2), Direct::NONE];
    let odd_ones: [fn(Header) -> Header; 7] = [
        |header| header,
        |header| Header { flags: flags::FENCE, ..header },
        |header| Header { flags: flags::TROUPE, ..header },
        |header| Header { kind: Kind::Ask, correlation: header.sequence.into(), ..header },
        |header| Header { type_id: 7, ..header },
        |header| Header { to: at(ME, 2, 8), ..header },
        |header| Header { from: Direct { boot: Boot(9), ..header.from }, ..header },
    ];
    let ways = senders.iter().flat_map(|sender| receivers.map(|to| (*sender, to)));
    let mut runs = 0;
    for ((is_far, from), to) in ways {
        for ((name, prepare), odd) in CIRCUMSTANCES.iter().flat_map(|when| odd_ones.map(|odd| (when, odd))) {
            let frames = (1..9).map(|sequence| tell(from, to, sequence)).map(|frame| {
                let header = if (4..7).contains(&frame.header.sequence) { odd(frame.header) } else { frame.header };
                BytesMut::from(&frame.with_header(header).bytes()[..])
            });
            let together = outcome(*prepare, is_far, vec![frames.clone().collect()]).await;
            let apart = outcome(*prepare, is_far, frames.map(|frame| vec![frame]).collect()).await;
            assert_eq!(together.0, apart.0, "from {from} to {to} when {name}");
            runs += together.1;
        }
    }
    assert!(runs > 20, "only {runs} runs");
}
