//! Runs one test suite over every transport within a host: a Unix socket pair, shared memory and the in-process link.

mod large;

use bytes::BytesMut;
use large::{only_other_flows_overtake_a_large_frame, the_largest_frame_travels_whole};
use odeon_protocol::frame::{Class, Frame, Header, Kind};
use odeon_transport::{
    busy_poll,
    frame_io::{FrameGate, Inlet, Outbox, PushError, ReadError, read_frames, write_frames},
    lending::LendingRuntime,
    socket::Socket,
    unix,
};
use std::{
    io::{ErrorKind, Write},
    mem,
    net::{TcpListener, TcpStream},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, PermissionsExt},
    },
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

const LONG: Duration = Duration::from_secs(20);

fn unix_pair() -> (Socket, Socket) {
    let (ours, theirs) = unix::pair().unwrap();
    (ours.into(), unix::adopt(theirs).unwrap().into())
}

#[cfg(not(odeon_portable))]
fn shared_pair() -> (Socket, Socket) {
    use odeon_transport::shared::{MemoryOffer, SharedMemory};
    let (mut ours, mut theirs) = unix_pair();
    let offer = MemoryOffer::new().unwrap();
    let (memory, bell) = SharedMemory::accept(&offer.as_fd().try_clone_to_owned().unwrap()).unwrap();
    ours.share(memory);
    theirs.share(offer.taken(bell));
    (ours, theirs)
}

fn frame(correlation: u64, body: usize) -> Frame {
    Frame::new(Header { correlation, ..Header::new(Kind::Tell) }, &[], &vec![correlation as u8; body])
}

fn correlation(frame: &BytesMut) -> u64 {
    Header::read(frame).unwrap().0.correlation
}

/// Returns an inlet for a link that sends nothing in the other direction.
fn alone() -> Inlet {
    Inlet::new(Outbox::default(), FrameGate::default())
}

macro_rules! over {
    ($(#[$attribute:meta])? $module:ident, $pair:expr, [$($name:ident),*]) => {
        $(#[$attribute])?
        mod $module { use super::*; $(#[tokio::test] async fn $name() { super::$name($pair).await; })* }
    };
}
macro_rules! over_all {
    (first: [$($first:ident),*], frames: [$($frames:ident),*], threads: [$($threads:ident),*]) => {
        over!(over_unix, unix_pair(), [$($first,)* $($frames,)* $($threads),*]);
        over!(#[cfg(not(odeon_portable))] over_shared, shared_pair(), [$($frames,)* $($threads),*]);
        over!(over_memory, Socket::memory(), [$($first,)* $($frames),*]);
    };
}
over_all!(
    first: [the_first_frame_carries_descriptors, garbage_is_refused],
    frames: [
        frames_of_many_threads_arrive_whole_and_in_order,
        good_frames_before_garbage_are_delivered,
        truncated_frame_is_an_error,
        unsent_frames_are_returned_after_the_peer_disconnects,
        nothing_counts_as_sent_once_the_peer_is_seen_to_be_gone,
        closing_flushes_the_queue,
        only_other_flows_overtake_a_large_frame,
        the_largest_frame_travels_whole
    ],
    threads: [no_wake_is_lost_between_a_thread_and_a_router, blocking_reader_drains_the_link_after_its_guard_is_dropped]
);

/// A thread sends frames singly or in bursts, with pauses of about the polling window. A polling runtime echoes them.
async fn no_wake_is_lost_between_a_thread_and_a_router((left, right): (Socket, Socket)) {
    let there = Outbox::default();
    let back = Outbox::default();
    let router = LendingRuntime::start("test-router").unwrap();
    let echoing = router.handle().spawn(async move {
        let (reader, writer) = right.split().unwrap();
        let echo = |batch: Vec<BytesMut>| {
            busy_poll::runtime_worked();
            batch.iter().for_each(|frame| back.try_push_bytes(Class::Urgent, frame).unwrap());
        };
        let reading = async { read_frames(reader, alone(), echo).await.map(|()| back.close()) };
        let (read, written) = tokio::join!(reading, write_frames(&back, writer));
        (read.unwrap(), written.unwrap())
    });
    let (mut frames, writer) = left.split_blocking(alone()).unwrap();
    let _guard = frames.guard();
    let sending = there.clone();
    there.write_directly(&writer);
    let asking = tokio::task::spawn_blocking(move || {
        let mut sent = 0;
        let mut got = 0;
        for turn in 0..3000_u64 {
            for _ in 0..if turn % 500 == 0 { 400 } else { 1 } {
                let write = |out: &mut BytesMut| out.extend_from_slice(frame(sent, 4000).bytes());
                sending.try_push_quietly(Class::Urgent, write).unwrap();
                sent += 1;
            }
            sending.flush();
            while got < sent {
                let mut check =
                    |frame: &BytesMut| assert_eq!(correlation(frame), mem::replace(&mut got, correlation(frame) + 1));
                assert!(frames.read(|| {}, |batch| batch.iter().for_each(&mut check)).unwrap());
            }
            if turn % 10 == 0 {
                thread::park_timeout(busy_poll::WINDOW * (turn % 97) as u32 / 64);
            }
        }
        sending.close();
        assert!(!frames.read(|| {}, |_| panic!("no more frames are expected")).unwrap());
    });
    let all = async { tokio::join!(asking, echoing, write_frames(&there, writer)) };
    let (asked, echoed, written) = timeout(3 * LONG, all).await.unwrap();
    router.stop();
    assert!(asked.is_ok() && echoed.is_ok() && written.is_ok(), "{asked:?} {echoed:?} {written:?}");
}

async fn blocking_reader_drains_the_link_after_its_guard_is_dropped((left, right): (Socket, Socket)) {
    let (_reader, mut writer) = left.split().unwrap();
    let (mut frames, _writer) = right.split_blocking(alone()).unwrap();
    writer.write_all(frame(7, 9).bytes()).await.unwrap();
    drop(frames.guard());
    let mut got = Vec::new();
    while frames.read(|| {}, |batch| got.extend(batch.iter().map(correlation))).unwrap() {}
    assert_eq!(got, [7]);
    let more = timeout(LONG, writer.write_all(&vec![0; 8 << 20])).await.unwrap();
    assert_eq!(more.unwrap_err().kind(), ErrorKind::BrokenPipe);
}

async fn frames_of_many_threads_arrive_whole_and_in_order((left, right): (Socket, Socket)) {
    const THREADS: u64 = 4;
    const EACH: u64 = 5000;
    let outbox = Outbox::new(64 << 10);
    let (_, writer) = left.split().unwrap();
    let (reader, _) = right.split().unwrap();
    let mut senders = Vec::new();
    for sender in 0..THREADS {
        let outbox = outbox.clone();
        senders.push(tokio::spawn(async move {
            for number in 0..EACH {
                let body = (number % 97) as usize * 5;
                outbox.push_bytes(Class::Normal, frame(sender << 32 | number, body).bytes()).await.unwrap();
            }
        }));
    }
    let received = Arc::new(Mutex::new(vec![Vec::new(); THREADS as usize]));
    let into = received.clone();
    let reading = tokio::spawn(read_frames(reader, alone(), move |batch| {
        for frame in batch {
            let correlation = correlation(&frame);
            into.lock().unwrap()[(correlation >> 32) as usize].push(correlation & 0xffff_ffff);
        }
    }));
    let writing = {
        let outbox = outbox.clone();
        tokio::spawn(async move { write_frames(&outbox, writer).await })
    };
    for sender in senders {
        timeout(LONG, sender).await.unwrap().unwrap();
    }
    outbox.close();
    timeout(LONG, writing).await.unwrap().unwrap().unwrap();
    timeout(LONG, reading).await.unwrap().unwrap().unwrap();
    for numbers in received.lock().unwrap().iter() {
        assert!(numbers.iter().copied().eq(0..EACH));
    }
}

async fn the_first_frame_carries_descriptors((mut left, mut right): (Socket, Socket)) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let first = frame(1, 300_000);
    let sending = tokio::spawn({
        let first = first.bytes().clone();
        async move {
            left.send_first(&first, &[listener.as_fd()]).await.unwrap();
            left.send_first(frame(2, 10).bytes(), &[]).await.unwrap();
            left
        }
    });
    let (got, mut descriptors) = timeout(LONG, right.receive_first()).await.unwrap().unwrap();
    assert_eq!(got, first.bytes());
    assert_eq!(descriptors.len(), 1);
    let passed = TcpListener::from(descriptors.remove(0));
    TcpStream::connect(passed.local_addr().unwrap()).unwrap();
    let (second, none) = timeout(LONG, right.receive_first()).await.unwrap().unwrap();
    assert_eq!((correlation(&second), none.len()), (2, 0));
    drop(sending.await.unwrap());
    assert_eq!(right.receive_first().await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

async fn garbage_is_refused((left, mut right): (Socket, Socket)) {
    let (_reader, mut writer) = left.split().unwrap();
    writer.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
    let error = timeout(LONG, right.receive_first()).await.unwrap().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidData);
    assert!(error.to_string().contains("protocol version"), "{error}");
}

async fn good_frames_before_garbage_are_delivered((left, right): (Socket, Socket)) {
    let (_reader, mut writer) = left.split().unwrap();
    writer.write_all(frame(7, 9).bytes()).await.unwrap();
    writer.write_all(&[0xff; 40]).await.unwrap();
    let mut got = Vec::new();
    let end = timeout(
        LONG,
        read_frames(right.split().unwrap().0, alone(), |batch| got.extend(batch.iter().map(correlation))),
    )
    .await
    .unwrap();
    assert!(matches!(end, Err(ReadError::Frame(_))), "{end:?}");
    assert_eq!(got, [7]);
}

async fn truncated_frame_is_an_error((left, right): (Socket, Socket)) {
    let (reader, mut writer) = left.split().unwrap();
    let whole = frame(7, 100);
    writer.write_all(&whole.bytes()[..150]).await.unwrap();
    drop((reader, writer));
    let end = timeout(LONG, read_frames(right.split().unwrap().0, alone(), |_| panic!("no frame came"))).await.unwrap();
    assert!(matches!(end, Err(ReadError::Cut { bytes: 150 })), "{end:?}");
}

async fn unsent_frames_are_returned_after_the_peer_disconnects((left, right): (Socket, Socket)) {
    let outbox = Outbox::new(64 << 20);
    for number in 0..200 {
        outbox.try_push_bytes(Class::Normal, frame(number, 50_000).bytes()).unwrap();
    }
    let writing = {
        let outbox = outbox.clone();
        let (_, writer) = left.split().unwrap();
        tokio::spawn(async move { write_frames(&outbox, writer).await })
    };
    let mut got = 0;
    let (mut reader, other) = right.split().unwrap();
    let mut chunk = vec![0; 120_000];
    while got < 120_000 {
        got += tokio::io::AsyncReadExt::read(&mut reader, &mut chunk).await.unwrap();
    }
    drop((reader, other));
    timeout(LONG, writing).await.unwrap().unwrap().unwrap_err();
    assert_eq!(outbox.try_push_bytes(Class::Urgent, frame(0, 0).bytes()), Err(PushError::Closed));
    let unsent: Vec<_> = outbox.take_unsent().iter().map(correlation).collect();
    // Every frame that was not completely written is returned exactly once.
    assert!(unsent.len() > 50 && unsent[0] > 0, "{unsent:?}");
    assert!(unsent.iter().copied().eq(unsent[0]..200));
}

async fn nothing_counts_as_sent_once_the_peer_is_seen_to_be_gone((left, right): (Socket, Socket)) {
    let outbox = Outbox::default();
    let (reader, writer) = left.split().unwrap();
    drop(right);
    timeout(LONG, read_frames(reader, alone(), |_| panic!("no frame came"))).await.unwrap().unwrap();
    outbox.try_push_bytes(Class::Normal, frame(7, 10).bytes()).unwrap();
    timeout(LONG, write_frames(&outbox, writer)).await.unwrap().unwrap_err();
    assert_eq!(outbox.take_unsent().iter().map(correlation).collect::<Vec<_>>(), [7]);
}

async fn closing_flushes_the_queue((left, right): (Socket, Socket)) {
    let outbox = Outbox::default();
    (0..100).for_each(|number| outbox.try_push_bytes(Class::Normal, frame(number, 10).bytes()).unwrap());
    outbox.close();
    let mut got = Vec::new();
    let (written, read) = tokio::join!(
        write_frames(&outbox, left.split().unwrap().1),
        read_frames(right.split().unwrap().0, alone(), |batch| got.extend(batch.iter().map(correlation)))
    );
    written.unwrap();
    read.unwrap();
    assert!(got.into_iter().eq(0..100));
    assert!(outbox.take_unsent().is_empty());
}

#[tokio::test]
async fn queue_limit_holds_and_waiting_senders_make_progress() {
    let outbox = Outbox::new(1000);
    let mut pushed = 0u64;
    while outbox.try_push_bytes(Class::Normal, frame(pushed, 88).bytes()) == Ok(()) {
        pushed += 1;
    }
    assert_eq!((pushed, outbox.queued()), (5, 1000));
    assert_eq!(outbox.try_push_bytes(Class::Normal, frame(9, 0).bytes()), Err(PushError::Full));
    outbox.try_push_bytes(Class::Urgent, frame(5, 0).bytes()).unwrap();
    let waiting = tokio::spawn({
        let outbox = outbox.clone();
        async move { outbox.push_bytes(Class::Normal, frame(6, 0).bytes()).await }
    });
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    let (left, right) = Socket::memory();
    let (_keep, writer) = left.split().unwrap();
    let (reader, _other) = right.split().unwrap();
    let writing = tokio::spawn({
        let outbox = outbox.clone();
        async move { write_frames(&outbox, writer).await }
    });
    timeout(LONG, waiting).await.unwrap().unwrap().unwrap();
    outbox.close();
    let mut got = Vec::new();
    timeout(LONG, read_frames(reader, alone(), |batch| got.extend(batch.iter().map(correlation))))
        .await
        .unwrap()
        .unwrap();
    writing.await.unwrap().unwrap();
    assert!(got.into_iter().eq(0..=6));
}

#[tokio::test]
async fn a_backlog_reuses_its_buffers_and_frees_them_once_it_is_written() {
    let outbox = Outbox::default();
    let frame = frame(0, 64 << 10);
    let (stream, mut peer) = tokio::io::duplex(1024);
    let push = |frames| (0..frames).for_each(|_| outbox.try_push_bytes(Class::Normal, frame.bytes()).unwrap());
    let mut read = async |frames: usize| {
        timeout(LONG, peer.read_exact(&mut vec![0; frames * frame.bytes().len()])).await.unwrap().unwrap();
    };
    let has_large_buffer = || {
        let mut capacity = 0;
        outbox.try_push(Class::Normal, |buffer| capacity = buffer.capacity()).unwrap();
        capacity > 2 << 20
    };
    let writing = outbox.clone();
    tokio::spawn(async move { write_frames(&writing, stream).await });
    // The peer stays one batch behind.
    push(32);
    read(1).await;
    for _ in 0..3 {
        push(32);
        read(32).await;
        assert!(has_large_buffer());
    }
    read(31).await;
    // Two buffers take turns.
    for _ in 0..2 {
        assert!(!has_large_buffer());
        push(1);
        read(1).await;
    }
}

#[tokio::test]
async fn closing_frees_waiters() {
    let outbox = Outbox::new(1);
    outbox.try_push_bytes(Class::Normal, frame(1, 0).bytes()).unwrap();
    let waiting = tokio::spawn({
        let outbox = outbox.clone();
        async move { outbox.push_bytes(Class::Normal, frame(2, 0).bytes()).await }
    });
    tokio::task::yield_now().await;
    outbox.close();
    assert_eq!(timeout(LONG, waiting).await.unwrap().unwrap(), Err(PushError::Closed));
}

#[tokio::test]
async fn stale_socket_is_replaced_and_a_live_one_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("agent.sock");
    drop(unix::listen(&path).unwrap());
    assert!(path.metadata().unwrap().file_type().is_socket());
    let listener = unix::listen(&path).unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(unix::listen(&path).unwrap_err().kind(), ErrorKind::AddrInUse);
    // The second `listen` connected to check the socket, so ours is the second connection.
    let _ours = unix::connect(&path).await.unwrap();
    for _ in 0..2 {
        timeout(LONG, listener.accept()).await.unwrap().unwrap();
    }
    let long = directory.path().join("x".repeat(120));
    assert!(unix::listen(&long).unwrap_err().to_string().contains("is longer than"));
}

#[tokio::test]
async fn a_plain_file_in_the_way_is_not_removed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("precious");
    std::fs::File::create(&path).unwrap().write_all(b"data").unwrap();
    assert!(unix::listen(&path).is_err());
    assert_eq!(std::fs::read(&path).unwrap(), b"data");
}
