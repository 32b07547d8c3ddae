//! Carries the batches, acknowledgements and resume messages of lanes over simulated connections.

use super::{
    LanesInner, lanes_of,
    link::{ACK_AFTER, RESUME_WITHIN, Resume, garbage, resume},
};
use crate::quic::{connection::ConnectionPurpose, simulated::ConnectionEnd};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use odeon_protocol::{frame::Splitter, limits::LANES};
use std::{
    future::{pending, poll_fn},
    io,
    sync::{Arc, atomic::Ordering},
    task::Poll,
};
use tokio::time::{Instant, sleep_until, timeout};

/// The stream for the resume message and the acknowledgements.
const ACK_STREAM: usize = LANES;

fn cut(batch: &[u8]) -> io::Result<Vec<BytesMut>> {
    let mut splitter = Splitter::default();
    let mut frames = Vec::new();
    *splitter.buffer() = BytesMut::from(batch);
    while let Some(frame) = splitter.next_frame().map_err(io::Error::other)? {
        frames.push(frame);
    }
    Ok(frames)
}

/// Carries frames over a connection until it ends, as [`super::link`] does over QUIC's streams.
pub(super) async fn carry(
    shared: &Arc<LanesInner>,
    end: &ConnectionEnd,
    kind: ConnectionPurpose,
    generation: u64,
) -> io::Result<()> {
    end.carry(ACK_STREAM, resume(shared, lanes_of(kind).start).write());
    let late = |_| garbage("the peer did not send its resume position");
    let (peer, early) = timeout(RESUME_WITHIN, receive_resume(end)).await.map_err(late)??;
    let mut firsts = shared.resume(peer, lanes_of(kind))?;
    let carrier = shared.carrier(kind);
    if carrier.link.lock().generation != generation {
        return Ok(());
    }
    carrier.connected.store(true, Ordering::Release);
    let mut acknowledge = None;
    let take = |(stream, piece): (usize, Bytes), acknowledge: &mut Option<Instant>| match stream {
        ACK_STREAM => apply_acks(shared, kind, &piece),
        lane => {
            acknowledge.get_or_insert_with(|| Instant::now() + ACK_AFTER);
            let mut piece = &piece[..];
            let first = piece.get_u64_le();
            shared.take(peer.session(), lane, first, cut(piece)?);
            Ok(())
        }
    };
    early.into_iter().try_for_each(|piece| take(piece, &mut acknowledge))?;
    loop {
        let due = async {
            match acknowledge {
                Some(at) => sleep_until(at).await,
                None => pending().await,
            }
        };
        tokio::select! {
            piece = end.carried() => take(piece?, &mut acknowledge)?,
            (lane, batch) = next_batch(shared, kind) => {
                shared.wake_room(lane);
                let mut piece = BytesMut::with_capacity(8 + batch.len());
                piece.put_u64_le(firsts[lane]);
                piece.extend_from_slice(&batch);
                firsts[lane] += cut(&batch)?.len() as u64;
                end.carry(lane, piece.freeze());
            }
            () = due => {
                acknowledge = None;
                let mut message = BytesMut::new();
                lanes_of(kind).for_each(|lane| message.put_u64_le(shared.inbound[lane].lock().received()));
                end.carry(ACK_STREAM, message.freeze());
            }
        }
    }
}

/// Returns the peer's resume message, and the lane data that arrived before it.
async fn receive_resume(end: &ConnectionEnd) -> io::Result<(Resume, Vec<(usize, Bytes)>)> {
    let mut early = Vec::new();
    loop {
        match end.carried().await? {
            (ACK_STREAM, message) => return Ok((Resume::read(&message[1..]), early)),
            piece => early.push(piece),
        }
    }
}

fn apply_acks(shared: &LanesInner, kind: ConnectionPurpose, mut counts: &[u8]) -> io::Result<()> {
    for lane in lanes_of(kind) {
        shared.acknowledge(lane, counts.get_u64_le()).map_err(garbage)?;
    }
    shared.wake_large();
    shared.acknowledged.notify_waiters();
    Ok(())
}

/// Waits for the next batch on any lane that a connection of this kind carries.
async fn next_batch(shared: &LanesInner, kind: ConnectionPurpose) -> (usize, Bytes) {
    poll_fn(|context| {
        let batch =
            lanes_of(kind).find_map(|lane| Some((lane, shared.take_batch_if_responsive(lane, context.waker())?)));
        batch.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}
