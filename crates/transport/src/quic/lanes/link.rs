//! Runs lanes over one connection. It resumes them, and then runs one task per stream and direction until the connection closes.

use super::{
    super::connection::{CloseCode, Connection, ConnectionClosed, ConnectionInner, ConnectionPurpose},
    LanesInner, lanes_of,
    large::LargeProgress,
};
use crate::frame_io::memory;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use odeon_protocol::{
    erase::boxed,
    frame::Splitter,
    limits::{CHUNK_BYTES, LANES, LARGE_LANE},
};
use std::{
    future::poll_fn,
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::Poll,
    time::Duration,
};
use tokio::{io::AsyncReadExt, sync::Notify, task::JoinSet, time::timeout};

/// The first byte of a stream gives its kind.
const RESUME_STREAM: u8 = 0;
const LANE_STREAM: u8 = 1;
const RESUME_BYTES: usize = 8 + 8 + LANES * 8;
const ACK_BYTES: usize = 1 + 8;
/// Replaces the lane in an acknowledgement whose number counts the bytes read from the lane of large frames.
const LARGE_READ: u8 = 0xff;
/// An acknowledgement is sent immediately after this many received bytes.
const ACK_AFTER_BYTES: usize = 256 << 10;
/// The same threshold for large frames. It must suit their small window.
const ACK_LARGE_AFTER_BYTES: usize = 4 * CHUNK_BYTES;
/// Below the threshold, an acknowledgement is delayed by this long, so that a busy link sends few of them.
pub(super) const ACK_AFTER: Duration = Duration::from_millis(20);
/// The number of bytes to request in one read.
const READ_BYTES: usize = 128 << 10;
/// The time limit for the peer's resume message.
pub(super) const RESUME_WITHIN: Duration = Duration::from_secs(5);
/// The maximum number of batches in one write to a stream.
const BATCHES: usize = 16;

/// The signals from the readers to the task that writes acknowledgements.
#[derive(Debug, Default)]
pub(super) struct Acks {
    unacked: AtomicUsize,
    some: Notify,
    many: Notify,
}

/// The state that the tasks of one connection share.
#[derive(Clone)]
struct ConnectionState {
    shared: Arc<LanesInner>,
    connection: quinn::Connection,
    kind: ConnectionPurpose,
    /// How many bytes of the lane of large frames the peer has read on this connection. `read` is the same count for this end.
    progress: Arc<LargeProgress>,
    read: Arc<AtomicU64>,
}

/// The first message of each end, which gives the positions at which to resume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Resume {
    session: u64,
    /// The session that the counts refer to, or 0 for none.
    known: u64,
    received: [u64; LANES],
}

impl Resume {
    #[cfg(feature = "simulation")]
    pub(super) const BYTES: usize = RESUME_BYTES;

    #[cfg(feature = "simulation")]
    pub(super) fn session(&self) -> u64 {
        self.session
    }

    pub(super) fn write(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(1 + RESUME_BYTES);
        bytes.put_u8(RESUME_STREAM);
        bytes.put_u64_le(self.session);
        bytes.put_u64_le(self.known);
        self.received.iter().for_each(|count| bytes.put_u64_le(*count));
        bytes.freeze()
    }

    pub(super) fn read(mut bytes: &[u8]) -> Self {
        let session = bytes.get_u64_le();
        let known = bytes.get_u64_le();
        Self { session, known, received: std::array::from_fn(|_| bytes.get_u64_le()) }
    }
}

/// Replaces the previous connection of the same kind.
pub(super) fn attach(shared: &Arc<LanesInner>, connection: Connection) {
    let carrier = shared.carrier(connection.kind());
    let mut link = carrier.link.lock();
    if let Some(before) = link.task.take() {
        before.abort();
    }
    if let Some(before) = link.connection.replace(connection.clone()) {
        before.close(CloseCode::Duplicate, "replaced by another connection");
    }
    link.generation += 1;
    carrier.connected.store(false, Ordering::Release);
    // The tasks must not keep the lanes alive. The guard aborts them when the last handle is dropped.
    link.task = Some(tokio::spawn(boxed(run(shared.clone(), connection, link.generation))).abort_handle());
}

async fn run(shared: Arc<LanesInner>, connection: Connection, generation: u64) {
    // Dropping the set with this task aborts all other tasks of the connection.
    let mut tasks = JoinSet::new();
    let outcome = carry(&shared, &connection, generation, &mut tasks).await;
    if let Err(why) = outcome {
        let code = if why.kind() == io::ErrorKind::InvalidData { CloseCode::Garbage } else { CloseCode::Done };
        if connection.is_open() {
            tracing::warn!(node = %shared.node, kind = %connection.kind(), %why, "closing a failed connection");
        }
        connection.close(code, &why.to_string());
    }
    tasks.shutdown().await;
    let why: ConnectionClosed = connection.closed().await;
    let kind: ConnectionPurpose = connection.kind();
    {
        let carrier = shared.carrier(kind);
        let mut link = carrier.link.lock();
        if link.generation != generation {
            return;
        }
        link.connection = None;
        link.task = None;
        carrier.connected.store(false, Ordering::Release);
    }
    shared.receive.detached(shared.node, kind, why);
}

/// Carries frames until the connection ends or either side breaks the protocol.
async fn carry(
    shared: &Arc<LanesInner>,
    connection: &Connection,
    generation: u64,
    tasks: &mut JoinSet<io::Result<()>>,
) -> io::Result<()> {
    let kind = connection.kind();
    let inner = match connection.inner() {
        ConnectionInner::Quic(inner) => inner.clone(),
        #[cfg(feature = "simulation")]
        ConnectionInner::Simulated(end) => return super::simulation::carry(shared, &end.0, kind, generation).await,
    };
    let mut acks_out = inner.open_uni().await?;
    // Acknowledgements have priority, so that busy lanes do not delay them.
    let _ = acks_out.set_priority(10);
    acks_out.write_chunk(resume(shared, lanes_of(kind).start).write()).await?;
    let late = |_| garbage("timed out waiting for the peer's resume position");
    let (acks_in, early, peer) = timeout(RESUME_WITHIN, find_resume(&inner)).await.map_err(late)??;
    let firsts = shared.resume(peer, lanes_of(kind))?;
    if shared.carrier(kind).link.lock().generation != generation {
        return Ok(());
    }
    let (progress, read) = Default::default();
    let state = ConnectionState { shared: shared.clone(), connection: inner, kind, progress, read };
    for lane in lanes_of(kind) {
        tasks.spawn(boxed(write_lane(state.clone(), lane, firsts[lane])));
    }
    tasks.spawn(boxed(read_acks(state.clone(), acks_in)));
    tasks.spawn(boxed(write_acks(state.clone(), acks_out)));
    tasks.spawn(boxed(accept_lanes(state, peer.session, early)));
    shared.carrier(kind).connected.store(true, Ordering::Release);
    // The connection closes as soon as any task finishes.
    match tasks.join_next().await {
        Some(Ok(outcome)) => outcome,
        Some(Err(error)) => Err(io::Error::other(error)),
        None => Ok(()),
    }
}

/// Returns this end's resume message. `lane` is any lane that the connection carries.
pub(super) fn resume(shared: &LanesInner, lane: usize) -> Resume {
    let received = std::array::from_fn(|lane| shared.inbound[lane].lock().received());
    Resume { session: shared.session, known: shared.inbound[lane].lock().session(), received }
}

impl LanesInner {
    /// Applies the peer's resume message to these lanes, and returns the number of the first frame to send on each.
    pub(super) fn resume(&self, peer: Resume, lanes: Range<usize>) -> io::Result<[u64; LANES]> {
        let mut firsts = [0; LANES];
        for lane in lanes {
            self.inbound[lane].lock().begin(peer.session);
            let received = (peer.known == self.session).then_some(peer.received[lane]);
            firsts[lane] = self.outbound[lane].lock().resume(received).map_err(garbage)?;
            self.wake_room(lane);
        }
        self.wake_large();
        self.acknowledged.notify_waiters();
        Ok(firsts)
    }
}

type Early = Vec<quinn::RecvStream>;

/// Finds the peer's resume stream. Streams may arrive in any order, so it also returns the lane streams that arrived earlier.
async fn find_resume(connection: &quinn::Connection) -> io::Result<(quinn::RecvStream, Early, Resume)> {
    let mut early = Vec::new();
    loop {
        if early.len() > LANES {
            return Err(garbage("more data streams than there are lanes"));
        }
        let mut stream = connection.accept_uni().await?;
        match stream.read_u8().await? {
            RESUME_STREAM => {
                let mut bytes = [0; RESUME_BYTES];
                read_exact(&mut stream, &mut bytes).await?;
                return Ok((stream, early, Resume::read(&bytes)));
            }
            LANE_STREAM => early.push(stream),
            kind => return Err(garbage(format!("a data stream of unknown kind {kind}"))),
        }
    }
}

/// Accepts the peer's lanes and reads each in its own task, until one of them finishes.
async fn accept_lanes(state: ConnectionState, session: u64, early: Early) -> io::Result<()> {
    let opened = Arc::<[AtomicBool; LANES]>::default();
    let mut readers = JoinSet::new();
    for stream in early {
        readers.spawn(open_lane(state.clone(), session, opened.clone(), stream));
    }
    loop {
        // Accepting reads nothing from a stream, so it is cancel safe.
        let stream = tokio::select! {
            biased;
            Some(ended) = readers.join_next() => return ended.map_err(io::Error::other)?,
            stream = state.connection.accept_uni() => stream?,
        };
        if readers.len() == LANES {
            return Err(garbage("more data streams than there are lanes"));
        }
        let state = state.clone();
        let opened = opened.clone();
        readers.spawn(async move {
            let mut stream = stream;
            match stream.read_u8().await? {
                LANE_STREAM => open_lane(state, session, opened, stream).await,
                kind => Err(garbage(format!("a data stream of unknown kind {kind}"))),
            }
        });
    }
}

async fn open_lane(
    state: ConnectionState,
    session: u64,
    opened: Arc<[AtomicBool; LANES]>,
    mut stream: quinn::RecvStream,
) -> io::Result<()> {
    let lane = usize::from(stream.read_u8().await?);
    let first = stream.read_u64_le().await?;
    let opened = opened.get(lane).filter(|_| lanes_of(state.kind).contains(&lane));
    let opened = opened.ok_or_else(|| no_lane(lane, state.kind))?;
    if opened.swap(true, Ordering::AcqRel) {
        return Err(garbage(format!("lane {lane} was opened twice")));
    }
    read_lane(state, session, lane, first, stream).await
}

async fn read_lane(
    state: ConnectionState,
    session: u64,
    lane: usize,
    mut next: u64,
    mut stream: quinn::RecvStream,
) -> io::Result<()> {
    let ConnectionState { shared, kind, .. } = &state;
    let acks = &shared.carrier(*kind).acks;
    let gate = (*kind == ConnectionPurpose::Large).then(|| shared.receive.gate());
    let mut splitter = Splitter::with_memory(memory);
    loop {
        if let Some(gate) = &gate {
            gate.opened().await;
            if splitter.buffer().is_empty() {
                // Release the buffer, so that only the previous frames own its memory.
                *splitter.buffer() = BytesMut::new();
            }
        }
        splitter.buffer().reserve(READ_BYTES);
        let count = stream.read_buf(splitter.buffer()).await?;
        if count == 0 {
            return Err(garbage(format!("lane {lane} ended")));
        }
        if gate.is_some() {
            state.read.fetch_add(count as u64, Ordering::AcqRel);
            acks.received(count, ACK_LARGE_AFTER_BYTES);
        }
        let mut frames = Vec::new();
        let mut bytes = 0;
        let fault = loop {
            match splitter.next_frame() {
                Ok(Some(frame)) => {
                    bytes += frame.len();
                    frames.push(frame);
                }
                Ok(None) => break None,
                Err(error) => break Some(error),
            }
        };
        if !frames.is_empty() {
            let count = frames.len() as u64;
            shared.take(session, lane, next, frames);
            next = next.saturating_add(count);
            if gate.is_none() {
                acks.received(bytes, ACK_AFTER_BYTES);
            }
        }
        if let Some(error) = fault {
            return Err(garbage(error));
        }
    }
}

impl LanesInner {
    /// Delivers frames. It holds the lane's lock, because a reader of an older connection may still be running.
    pub(super) fn take(&self, session: u64, lane: usize, first: u64, frames: Vec<BytesMut>) {
        let mut inbound = self.inbound[lane].lock();
        let fresh = inbound.fresh(session, first, frames);
        if !fresh.is_empty() {
            self.receive.frames(self.node, fresh);
        }
    }
}

async fn write_lane(state: ConnectionState, lane: usize, first: u64) -> io::Result<()> {
    let mut stream = state.connection.open_uni().await?;
    let mut head = BytesMut::with_capacity(10);
    head.put_u8(LANE_STREAM);
    head.put_u8(lane as u8);
    head.put_u64_le(first);
    stream.write_chunk(head.freeze()).await?;
    if lane == LARGE_LANE {
        return write_large(&state, stream).await;
    }
    let shared = &state.shared;
    let mut batches = Vec::with_capacity(BATCHES);
    loop {
        poll_fn(|context| {
            while batches.len() < BATCHES
                && let Some(batch) = shared.take_batch_if_responsive(lane, context.waker())
            {
                batches.push(batch);
            }
            if batches.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
        shared.wake_room(lane);
        stream.write_all_chunks(&mut batches).await?;
        batches.clear();
    }
}

/// Writes the lane of large frames in pieces, at the pace at which the peer reads.
async fn write_large(state: &ConnectionState, mut stream: quinn::SendStream) -> io::Result<()> {
    let ConnectionState { shared, connection, progress, .. } = state;
    let mut sent = 0;
    let mut rtt = connection.rtt();
    loop {
        let mut batch =
            poll_fn(|context| shared.take_batch(LARGE_LANE, context.waker()).map_or(Poll::Pending, Poll::Ready)).await;
        shared.wake_room(LARGE_LANE);
        while !batch.is_empty() {
            rtt = rtt.min(connection.rtt());
            progress.room(sent, rtt).await;
            let piece = batch.split_to(batch.len().min(CHUNK_BYTES));
            sent += piece.len() as u64;
            stream.write_chunk(piece).await?;
        }
    }
}

impl Acks {
    fn received(&self, bytes: usize, many: usize) {
        let unacked = self.unacked.fetch_add(bytes, Ordering::AcqRel) + bytes;
        self.some.notify_one();
        if unacked >= many {
            self.many.notify_one();
        }
    }
}

async fn write_acks(state: ConnectionState, mut stream: quinn::SendStream) -> io::Result<()> {
    let ConnectionState { shared, kind, read, .. } = state;
    let acks = &shared.carrier(kind).acks;
    let many = if kind == ConnectionPurpose::Large { ACK_LARGE_AFTER_BYTES } else { ACK_AFTER_BYTES };
    let mut acked = [0; LANES];
    let mut acked_read = 0;
    loop {
        acks.some.notified().await;
        if acks.unacked.load(Ordering::Acquire) < many {
            // A timeout is not a failure. It means that the delayed acknowledgement is due.
            let _ = timeout(ACK_AFTER, acks.many.notified()).await;
        }
        acks.unacked.store(0, Ordering::Release);
        let mut bytes = BytesMut::with_capacity((LANES + 1) * ACK_BYTES);
        for lane in lanes_of(kind) {
            let received = shared.inbound[lane].lock().received();
            if std::mem::replace(&mut acked[lane], received) != received {
                bytes.put_u8(lane as u8);
                bytes.put_u64_le(received);
            }
        }
        let read = read.load(Ordering::Acquire);
        if std::mem::replace(&mut acked_read, read) != read {
            bytes.put_u8(LARGE_READ);
            bytes.put_u64_le(read);
        }
        if !bytes.is_empty() {
            stream.write_chunk(bytes.freeze()).await?;
        }
    }
}

async fn read_acks(state: ConnectionState, mut stream: quinn::RecvStream) -> io::Result<()> {
    let ConnectionState { shared, kind, progress, .. } = state;
    let mut bytes = [0; ACK_BYTES];
    loop {
        read_exact(&mut stream, &mut bytes).await?;
        let lane = usize::from(bytes[0]);
        let mut count = &bytes[1..];
        if bytes[0] == LARGE_READ {
            progress.taken(count.get_u64_le());
            continue;
        }
        if !lanes_of(kind).contains(&lane) {
            return Err(no_lane(lane, kind));
        }
        shared.acknowledge(lane, count.get_u64_le()).map_err(garbage)?;
        shared.wake_large();
        shared.acknowledged.notify_waiters();
    }
}

async fn read_exact(stream: &mut quinn::RecvStream, bytes: &mut [u8]) -> io::Result<()> {
    stream.read_exact(bytes).await.map_err(|error| match error {
        quinn::ReadExactError::FinishedEarly(_) => garbage("the acknowledgement stream ended"),
        quinn::ReadExactError::ReadError(error) => error.into(),
    })
}

fn no_lane(lane: usize, kind: ConnectionPurpose) -> io::Error {
    garbage(format!("a {kind} connection has no lane {lane}"))
}

/// Returns an error whose kind marks it as a protocol violation by the peer.
pub(super) fn garbage(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_vector_of_resume() {
        let resume = Resume { session: 1, known: 2, received: std::array::from_fn(|lane| 3 + lane as u64) };
        let bytes = resume.write();
        let numbers: Vec<u64> = bytes[1..].chunks(8).map(|mut chunk| chunk.get_u64_le()).collect();
        assert_eq!((bytes[0], numbers), (0, vec![1, 2, 3, 4, 5, 6, 7]));
        assert_eq!(Resume::read(&bytes[1..]), resume);
    }
}
