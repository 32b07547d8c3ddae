//! Decides which frames use the lane of large frames, when they may be sent, and how much data may be in flight.

use super::{
    LanesInner, Undelivered, lane_of,
    outbound::{ExcessiveAck, LanePosition, Outbound},
};
use bytes::Bytes;
use odeon_protocol::limits::{CHUNK_BYTES, LARGE_FRAME_BYTES, LARGE_LANE};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    task::Waker,
    time::Duration,
};
use tokio::sync::Notify;

/// The number of bytes of large frames that may be in flight. It bounds the delay that they cause in the network's queues.
const IN_FLIGHT_BYTES: u64 = 16 * CHUNK_BYTES as u64;
/// On a path with high latency, the window grows to allow this throughput.
const BYTES_PER_SECOND: u64 = 128 << 20;
/// When more ordering keys than this are recorded, those without frames in the lane are removed.
const ORDERS_KEPT: usize = 1024;

/// The ordering keys that have frames in the lane of large frames.
#[derive(Debug, Default)]
pub(super) struct LargeOrders {
    /// Whether there may be any such keys. It can be read without a lock.
    busy: AtomicBool,
    /// For each ordering key, the number that follows its last frame.
    orders: Mutex<HashMap<u64, u64>>,
}

pub(super) fn outbound(lane: usize) -> Outbound {
    if lane == LARGE_LANE { Outbound::of_large() } else { Outbound::default() }
}

impl LargeOrders {
    /// Returns whether there may be large frames that the peer has not received.
    pub(super) fn may_have(&self) -> bool {
        self.busy.load(Ordering::Acquire)
    }
}

impl LanesInner {
    /// Returns whether there are large frames that the peer has not received.
    pub(super) fn has_large(&self) -> bool {
        self.outbound[LARGE_LANE].lock().bytes() > 0
    }

    /// Returns whether a frame uses the lane of large frames, because it is large or must not overtake a large frame.
    pub(super) fn takes_large_lane(&self, order: u64, frame: &[u8]) -> bool {
        if frame.len() > LARGE_FRAME_BYTES {
            return true;
        }
        if !self.large.may_have() {
            return false;
        }
        let mut orders = self.large.orders.lock();
        let lane = self.outbound[LARGE_LANE].lock();
        if lane.bytes() == 0 {
            orders.clear();
            self.large.busy.store(false, Ordering::Release);
            return false;
        }
        orders.get(&order).is_some_and(|end| *end > lane.outstanding_from())
    }

    /// Queues a frame for which [`LanesInner::takes_large_lane`] returned `true`.
    pub(super) fn push_large(&self, order: u64, frame: Bytes) -> Result<Option<Waker>, Bytes> {
        let mut orders = self.large.orders.lock();
        let lane = lane_of(order);
        let number = self.outbound[lane].lock().end();
        let mut large = self.outbound[LARGE_LANE].lock();
        let writer = large.push_large(frame, LanePosition { lane, number })?;
        if orders.len() > ORDERS_KEPT {
            let outstanding = large.outstanding_from();
            orders.retain(|_, end| *end > outstanding);
        }
        orders.insert(order, large.end());
        self.large.busy.store(true, Ordering::Release);
        Ok(writer)
    }

    /// Returns a lane's next batch for the current connection. If there is none, it registers the writer for a wake-up.
    pub(super) fn take_batch(&self, lane: usize, writer: &Waker) -> Option<Bytes> {
        if lane == LARGE_LANE {
            let after = {
                let mut large = self.outbound[lane].lock();
                // Register before checking the other lane, so that no wake-up is lost.
                large.wait(writer);
                large.next_after()
            };
            if let Some(LanePosition { lane, number }) = after
                && self.outbound[lane].lock().outstanding_from() < number
            {
                return None;
            }
        }
        self.outbound[lane].lock().take(writer)
    }

    /// Works like [`Self::take_batch`], but holds frames back from a silent peer, so that they can go to other hosts if it is gone. The
    /// lane of large frames is exempt, because one frame may take long.
    pub(super) fn take_batch_if_responsive(&self, lane: usize, writer: &Waker) -> Option<Bytes> {
        if lane != LARGE_LANE {
            let mut outbound = self.outbound[lane].lock();
            if outbound.is_silent() {
                outbound.wait(writer);
                return None;
            }
        }
        self.take_batch(lane, writer)
    }

    /// Records that the peer has received all frames of the lane before `received`.
    pub(super) fn acknowledge(&self, lane: usize, received: u64) -> Result<(), ExcessiveAck> {
        let writer = {
            let mut outbound = self.outbound[lane].lock();
            let was_silent = outbound.is_silent();
            outbound.acknowledge(received)?;
            if was_silent { outbound.writer() } else { None }
        };
        writer.into_iter().for_each(Waker::wake);
        self.wake_room(lane);
        Ok(())
    }

    /// Takes frames out of a lane. Numbers that were never sent are reused, so large frames must stop waiting for numbers beyond the lane's
    /// new end.
    pub(super) fn take_out(&self, lane: usize, take: impl Fn(&mut Outbound) -> Undelivered) -> Undelivered {
        // Holding the lock prevents a large frame from being queued behind an outdated frame number.
        let _orders = self.large.orders.lock();
        let mut outbound = self.outbound[lane].lock();
        let taken = take(&mut outbound);
        if lane != LARGE_LANE {
            self.outbound[LARGE_LANE].lock().follow_at_most(LanePosition { lane, number: outbound.end() });
        }
        taken
    }

    /// Wakes the writer of large frames, which may be waiting for frames that have now been acknowledged or taken back.
    pub(super) fn wake_large(&self) {
        if self.large.may_have()
            && let Some(writer) = { self.outbound[LARGE_LANE].lock().writer() }
        {
            writer.wake();
        }
    }
}

/// How many bytes of the lane of large frames the peer has read on one connection.
#[derive(Debug, Default)]
pub(super) struct LargeProgress {
    taken: AtomicU64,
    acknowledged: Notify,
}

impl LargeProgress {
    /// Records the total number of bytes that the peer has read from the lane.
    pub(super) fn taken(&self, bytes: u64) {
        self.taken.fetch_max(bytes, Ordering::AcqRel);
        self.acknowledged.notify_one();
    }

    /// Waits until the window has room for more than the `sent` bytes. `rtt` is the shortest round-trip time so far.
    pub(super) async fn room(&self, sent: u64, rtt: Duration) {
        let far = u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX).saturating_mul(BYTES_PER_SECOND / 1_000_000);
        while sent.saturating_sub(self.taken.load(Ordering::Acquire)) >= IN_FLIGHT_BYTES.saturating_add(far) {
            self.acknowledged.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quic::{ConnectionClosed, ConnectionPurpose, Lanes, Receive};
    use bytes::BytesMut;
    use odeon_protocol::{
        Boot, NodeId,
        frame::{self, Frame, Header},
    };
    use std::sync::Arc;

    struct Ignore;

    impl Receive for Ignore {
        fn frames(&self, _: NodeId, _: Vec<BytesMut>) {}
        fn detached(&self, _: NodeId, _: ConnectionPurpose, _: ConnectionClosed) {}
    }

    #[test]
    fn large_frame_does_not_wait_for_frames_that_were_taken_back() {
        let lanes = Lanes::new(NodeId(1), Boot(1), Arc::new(Ignore));
        let frame = |correlation, bytes| {
            let header = Header { correlation, ..Header::new(frame::Kind::Tell) };
            Frame::new(header, &[], &vec![0; bytes]).bytes().clone()
        };
        let taken = |lane| lanes.shared.take_batch(lane, Waker::noop()).is_some();
        (0..10).for_each(|number| lanes.send(7, frame(number, 10)).unwrap());
        lanes.send(7, frame(10, LARGE_FRAME_BYTES)).unwrap();
        assert!(!taken(LARGE_LANE), "it would overtake the others");
        let small = lanes.take_back(|frame| frame.len() < LARGE_FRAME_BYTES);
        assert_eq!(small.unsent.len(), 10);
        assert!(taken(LARGE_LANE) && !taken(lane_of(7)));
    }
}
