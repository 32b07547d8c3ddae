//! Large frames travel in chunks, which the receiver credits.

use super::{LONG, alone};
use bytes::BytesMut;
use odeon_protocol::{
    frame::{Class, Frame, HEADER_BYTES, Header, Kind, kind_of},
    limits::{BODY_BYTES_MAX, CHUNK_BYTES, CHUNKS_AHEAD, LARGE_FRAME_BYTES, LARGE_QUEUE_BYTES},
};
use odeon_transport::{
    frame_io::{FrameGate, Inlet, Outbox, PushError, read_frames, write_frames},
    socket::Socket,
};
use tokio::time::timeout;

/// Returns a message of a flow.
fn message(flow: u32, sequence: u32, body: usize) -> Frame {
    Frame::new(Header { flow, sequence, ..Header::new(Kind::Tell) }, &[], &vec![sequence as u8; body])
}

fn numbers(frame: &BytesMut) -> (u32, u32) {
    let header = Header::read(frame).unwrap().0;
    (header.flow, header.sequence)
}

/// Sends the frames of `there` over the link, returns credits in the other direction, and collects `wanted` frames.
async fn carry((left, right): (Socket, Socket), there: &Outbox, gate: FrameGate, wanted: usize) -> Vec<BytesMut> {
    let back = Outbox::default();
    let (reader, writer) = left.split().unwrap();
    let (far_reader, far_writer) = right.split().unwrap();
    let tasks = [
        tokio::spawn({
            let there = there.clone();
            async move { drop(write_frames(&there, writer).await) }
        }),
        tokio::spawn({
            let back = back.clone();
            async move { drop(write_frames(&back, far_writer).await) }
        }),
        tokio::spawn({
            let inlet = Inlet::new(there.clone(), FrameGate::default());
            async move { drop(read_frames(reader, inlet, |_| panic!("only credits are expected")).await) }
        }),
    ];
    let (send, mut receive) = tokio::sync::mpsc::channel(wanted.max(1));
    let reading = tokio::spawn(read_frames(far_reader, Inlet::new(back, gate), move |batch| {
        batch.into_iter().for_each(|frame| send.try_send(frame).unwrap());
    }));
    let mut got = Vec::new();
    while got.len() < wanted {
        got.push(timeout(LONG, receive.recv()).await.unwrap().unwrap());
    }
    tasks.iter().for_each(|task| task.abort());
    reading.abort();
    got
}

/// Simulates a peer that credits more chunks than were sent.
fn credit(inlet: &mut Inlet) {
    let credit = Header { correlation: u64::MAX, ..Header::new(Kind::Credit) };
    inlet.take(&mut vec![BytesMut::from(&Frame::new(credit, &[], b"").bytes()[..])]).unwrap();
}

pub(super) async fn only_other_flows_overtake_a_large_frame(sockets: (Socket, Socket)) {
    let outbox = Outbox::default();
    outbox.try_push_bytes(Class::Normal, message(1, 0, 10).bytes()).unwrap();
    outbox.try_push_bytes(Class::Normal, message(1, 1, LARGE_FRAME_BYTES).bytes()).unwrap();
    for sequence in 0..10 {
        outbox.try_push_bytes(Class::Normal, message(1, 2 + sequence, 10).bytes()).unwrap();
        outbox.try_push_bytes(Class::Normal, message(2, sequence, 10).bytes()).unwrap();
    }
    let bulk = Header { class: Class::Bulk, flow: 3, ..Header::new(Kind::Control) };
    outbox.try_push_bytes(Class::Urgent, Frame::new(bulk, &[], b"last").bytes()).unwrap();
    let got = carry(sockets, &outbox, FrameGate::default(), 23).await;
    let order: Vec<_> = got.iter().map(numbers).collect();
    let expected =
        [(1, 0)].into_iter().chain((0..10).map(|number| (2, number))).chain((1..12).map(|number| (1, number)));
    assert!(order.iter().copied().eq(expected.chain([(3, 0)])), "{order:?}");
    assert_eq!(got[11], message(1, 1, LARGE_FRAME_BYTES).bytes());
    assert_eq!(outbox.queued(), 0);
}

pub(super) async fn the_largest_frame_travels_whole(sockets: (Socket, Socket)) {
    let outbox = Outbox::default();
    let frame = message(1, 7, BODY_BYTES_MAX);
    outbox.try_push_large(Class::Normal, frame.bytes().clone()).unwrap();
    assert_eq!(outbox.try_push_large(Class::Normal, frame.bytes().clone()), Err(PushError::Full));
    assert_eq!(outbox.try_push_bytes(Class::Normal, message(2, 0, 0).bytes()), Ok(()));
    let got = carry(sockets, &outbox, FrameGate::default(), 2).await;
    assert_eq!(numbers(&got[0]), (2, 0));
    assert!(got[1] == frame.bytes());
    // The first three chunks are smaller. The last credits may still be in flight.
    let (left, credited) = outbox.large();
    let chunks = 3 + (frame.bytes().len() - 7 * CHUNK_BYTES).div_ceil(LARGE_FRAME_BYTES - HEADER_BYTES) as u64;
    assert!(left == 0 && credited <= chunks && credited + u64::from(CHUNKS_AHEAD) >= chunks, "{credited} of {chunks}");
}

#[tokio::test]
async fn chunks_in_flight_are_limited_by_credits() {
    let outbox = Outbox::default();
    outbox.try_push_large(Class::Normal, message(1, 0, 20 * CHUNK_BYTES).bytes().clone()).unwrap();
    let mut inlet = Inlet::new(outbox.clone(), FrameGate::default());
    let mut chunks = 0;
    let take = |limit| {
        let mut splitter = odeon_protocol::frame::Splitter::default();
        *splitter.buffer() = outbox.take_queued(limit);
        std::iter::from_fn(|| splitter.next_frame().unwrap())
            .inspect(|frame| assert_eq!(kind_of(frame), Some(Kind::Chunk)))
            .count() as u32
    };
    for _ in 0..10 {
        chunks += take(usize::MAX);
    }
    assert_eq!(chunks, CHUNKS_AHEAD);
    // An excessive credit counts only for the chunks that were sent.
    credit(&mut inlet);
    for _ in 0..10 {
        chunks += take(usize::MAX);
    }
    assert_eq!(chunks, 2 * CHUNKS_AHEAD);
}

#[test]
fn chunks_grow_until_another_frame_needs_the_link() {
    let outbox = Outbox::default();
    outbox.try_push_large(Class::Normal, message(1, 0, 100 * CHUNK_BYTES).bytes().clone()).unwrap();
    let mut inlet = Inlet::new(outbox.clone(), FrameGate::default());
    let mut next_kib = |_| {
        credit(&mut inlet);
        outbox.take_queued(usize::MAX).len() >> 10
    };
    assert_eq!(std::array::from_fn(&mut next_kib), [16, 32, 64, 128, 128]);
    outbox.try_push_bytes(Class::Normal, message(2, 0, 0).bytes()).unwrap();
    assert_eq!(std::array::from_fn(&mut next_kib), [16, 32]);
}

#[test]
fn large_frames_of_any_kind_cross_in_both_directions_at_once() {
    let tell = Header { flow: 1, ..Header::new(Kind::Tell) };
    let control = Header::new(Kind::Control);
    for headers in [[tell, tell], [tell, control], [control, control]] {
        let sent = headers.map(|header| Frame::new(header, &[], &vec![7; 20 * CHUNK_BYTES]).bytes().clone());
        let (outboxes, mut received) = <([Outbox; 2], [Vec<BytesMut>; 2])>::default();
        let mut inlets = outboxes.clone().map(|outbox| Inlet::new(outbox, FrameGate::default()));
        (0..2).for_each(|side| outboxes[side].try_push_large(Class::Urgent, sent[side].clone()).unwrap());
        for side in [0, 1].repeat(50) {
            let mut splitter = odeon_protocol::frame::Splitter::default();
            *splitter.buffer() = outboxes[side].take_queued(usize::MAX);
            let mut frames = std::iter::from_fn(|| splitter.next_frame().unwrap()).collect();
            inlets[1 - side].take(&mut frames).unwrap();
            received[side].append(&mut frames);
        }
        assert!((0..2).all(|side| received[side] == [&sent[side]]), "{:?}", headers.map(|header| header.kind));
    }
}

#[test]
fn a_credit_inside_a_chunk_counts() {
    let outbox = Outbox::default();
    let credit = Frame::new(Header { correlation: 3, ..Header::new(Kind::Credit) }, &[], b"");
    let mut frames = vec![BytesMut::from(&Frame::new(Header::new(Kind::Chunk), &[], credit.bytes()).bytes()[..])];
    Inlet::new(outbox.clone(), FrameGate::default()).take(&mut frames).unwrap();
    assert_eq!((frames.len(), outbox.large()), (0, (0, 3)));
}

#[tokio::test]
async fn closed_gate_holds_back_only_large_frames() {
    let outbox = Outbox::default();
    let gate = FrameGate::default();
    gate.set(false);
    outbox.try_push_large(Class::Normal, message(1, 0, 20 * CHUNK_BYTES).bytes().clone()).unwrap();
    outbox.try_push_bytes(Class::Normal, message(2, 0, 10).bytes()).unwrap();
    let watching = tokio::spawn({
        let outbox = outbox.clone();
        let gate = gate.clone();
        async move {
            let left = 20 * CHUNK_BYTES + 112 - CHUNKS_AHEAD as usize * CHUNK_BYTES;
            timeout(LONG, async {
                while outbox.queued() > left {
                    tokio::task::yield_now().await;
                }
            })
            .await
            .unwrap();
            assert_eq!(outbox.large(), (left, 0));
            gate.set(true);
        }
    });
    let got = carry(Socket::memory(), &outbox, gate, 2).await;
    watching.await.unwrap();
    assert_eq!(got.iter().map(numbers).collect::<Vec<_>>(), [(2, 0), (1, 0)]);
}

#[tokio::test]
async fn partly_written_large_frame_counts_as_unsent() {
    let outbox = Outbox::default();
    let sizes = [10, LARGE_FRAME_BYTES, 2 * LARGE_FRAME_BYTES, 10];
    for (sequence, size) in sizes.into_iter().enumerate() {
        outbox.try_push_bytes(Class::Normal, message(1, sequence as u32, size).bytes()).unwrap();
    }
    let mut inlet = Inlet::new(outbox.clone(), FrameGate::default());
    while outbox.large().0 > 2 * LARGE_FRAME_BYTES {
        let _ = outbox.take_queued(usize::MAX);
        credit(&mut inlet);
    }
    outbox.abandon();
    assert_eq!(outbox.take_unsent().iter().map(numbers).collect::<Vec<_>>(), [(1, 2), (1, 3)]);
}

#[test]
fn chunks_with_invalid_frames_are_refused() {
    let chunk = |body: &[u8]| BytesMut::from(&Frame::new(Header::new(Kind::Chunk), &[], body).bytes()[..]);
    let mut inlet = alone();
    let mut frames = vec![BytesMut::from(&message(1, 0, 1).bytes()[..]), chunk(&[0xff; 50]), chunk(b"")];
    inlet.take(&mut frames).unwrap_err();
    assert_eq!(frames.iter().map(numbers).collect::<Vec<_>>(), [(1, 0)]);
    // A frame may be split anywhere, and is delivered only when it is complete.
    let mut inlet = alone();
    let whole = message(1, 0, LARGE_FRAME_BYTES);
    let mut frames = whole.bytes().chunks(997).map(chunk).collect::<Vec<_>>();
    let last = frames.pop().unwrap();
    inlet.take(&mut frames).unwrap();
    assert_eq!((frames.len(), inlet.begun()), (0, whole.bytes().len() / 997 * 997));
    let mut frames = vec![last];
    inlet.take(&mut frames).unwrap();
    assert!(frames == [whole.bytes()] && inlet.begun() == 0);
}

#[tokio::test]
async fn waiting_senders_of_large_frames_make_progress() {
    let outbox = Outbox::default();
    outbox.try_push_large(Class::Normal, message(0, 0, LARGE_QUEUE_BYTES).bytes().clone()).unwrap();
    let waiting: Vec<_> = (1..4)
        .map(|flow| {
            let outbox = outbox.clone();
            tokio::spawn(
                async move { outbox.push_bytes(Class::Normal, message(flow, 0, LARGE_FRAME_BYTES).bytes()).await },
            )
        })
        .collect();
    tokio::task::yield_now().await;
    let got = carry(Socket::memory(), &outbox, FrameGate::default(), 4).await;
    assert_eq!(got.len(), 4);
    for waiting in waiting {
        timeout(LONG, waiting).await.unwrap().unwrap().unwrap();
    }
}
