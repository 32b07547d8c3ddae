//! Accepts the router's frames for other agents without ever blocking.
//!
//! If the lane to an agent is full, frames are buffered here and sent in order as the lane drains. This is rare, because each flow has a
//! window.
//!
//! - **LI-1.** Frames that must stay in order share one queue, and none of them bypasses it.
//! - **LI-2.** Replies never wait behind messages. Lanes accept more replies than messages, so replies are rarely buffered.
//! - **LI-3.** Messages for an agent are refused once [`HELD_BYTES`] and one frame are buffered for it. All other frames are refused at
//!   twice that amount, which means that the agent has stopped reading.

use bytes::{Bytes, BytesMut};
use odeon_convention::{ConventionHandle, Unsent};
use odeon_protocol::{
    NodeId, Reason,
    frame::{Kind, kind_of, order_of},
    limits::{HELD_BYTES, LARGE_FRAME_BYTES},
};
use odeon_router::PeerFrames;
use odeon_sys::task::boxed;
use odeon_transport::quic::{Undelivered, lane_of};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};
use tokio::runtime;

/// Buffers frames for other agents while their lanes are full. See the module documentation.
#[derive(Clone)]
pub(crate) struct Backlog {
    convention: ConventionHandle,
    runtime: runtime::Handle,
    waiting: Arc<Mutex<BacklogQueues>>,
}

/// The destination agent, whether the queue is for replies, and the lane.
type BacklogKey = (NodeId, bool, usize);

fn way_of(node: NodeId, frame: &[u8]) -> BacklogKey {
    let is_message = matches!(kind_of(frame), Some(Kind::Tell | Kind::Ask | Kind::Signal));
    (node, !is_message, lane_of(order_of(frame)))
}

/// The buffered frames. A key is present for as long as a task is draining its queue.
#[derive(Debug, Default)]
struct BacklogQueues(BTreeMap<BacklogKey, BacklogQueue>);

#[derive(Debug, Default)]
struct BacklogQueue {
    frames: VecDeque<Bytes>,
    bytes: usize,
}

impl BacklogQueues {
    /// Appends a frame, unless too much is buffered for that agent.
    fn push(&mut self, way: BacklogKey, frame: Bytes) -> Result<(), Reason> {
        let is_refused_first = matches!(kind_of(&frame), Some(Kind::Tell | Kind::Ask));
        let most = if is_refused_first { HELD_BYTES } else { 2 * HELD_BYTES };
        let of_agent = self.0.range((way.0, false, 0)..=(way.0, true, usize::MAX));
        if of_agent.map(|(_, queue)| queue.bytes).sum::<usize>() >= most {
            return Err(Reason::Full);
        }
        let queue = self.0.entry(way).or_default();
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        Ok(())
    }
}

impl Backlog {
    pub(crate) fn new(convention: ConventionHandle, runtime: runtime::Handle) -> Self {
        Self { convention, runtime, waiting: Arc::default() }
    }

    /// Sends the buffered frames until the queue is empty.
    async fn drain(self, way: BacklogKey) {
        loop {
            let next = self.waiting.lock().0.get(&way).and_then(|queue| queue.frames.front().cloned());
            // If `take_back` has emptied the queue in the meantime, the check below removes it and returns.
            if let Some(next) = next {
                self.convention.room(way.0, &next).await;
            }
            let mut all = self.waiting.lock();
            let Some(queue) = all.0.get_mut(&way) else { return };
            while let Some(frame) = queue.frames.pop_front() {
                queue.bytes -= frame.len();
                if let Err(Unsent::Full(frame)) = self.convention.send(way.0, frame) {
                    queue.bytes += frame.len();
                    queue.frames.push_front(frame);
                    break;
                }
            }
            if queue.frames.is_empty() {
                all.0.remove(&way);
                return;
            }
        }
    }
}

impl PeerFrames for Backlog {
    fn queued(&self) -> usize {
        let waiting: usize = self.waiting.lock().0.values().map(|queue| queue.bytes).sum();
        waiting + self.convention.queued()
    }

    fn send(&self, node: NodeId, frame: Bytes) -> Result<(), Reason> {
        let mut all = self.waiting.lock();
        let waits = !all.0.is_empty() && all.0.contains_key(&way_of(node, &frame));
        let frame = if waits {
            frame
        } else {
            match self.convention.send(node, frame) {
                Ok(()) => return Ok(()),
                // Large frames are not buffered, because they would delay the others.
                Err(Unsent::Full(frame)) if frame.len() <= LARGE_FRAME_BYTES => frame,
                Err(Unsent::Full(_)) => return Err(Reason::Full),
                Err(Unsent::NoSuchHost(_)) => return Err(Reason::Unreachable),
            }
        };
        let way = way_of(node, &frame);
        all.push(way, frame)?;
        if !waits {
            self.runtime.spawn(boxed(self.clone().drain(way)));
        }
        Ok(())
    }

    fn offer(&self, node: NodeId, frame: Bytes) -> bool {
        self.convention.send(node, frame).is_ok()
    }

    fn send_run(&self, node: NodeId, run: &[BytesMut]) -> bool {
        let all = self.waiting.lock();
        all.0.is_empty() && self.convention.send_run(node, run)
    }

    fn take_back(&self, node: NodeId, fits: &dyn Fn(&[u8]) -> bool) -> Undelivered {
        // Hold the lock across both steps. The frames here follow those in the lanes, and move there only under this lock.
        let mut all = self.waiting.lock();
        let mut back = self.convention.take_back(node, fits);
        for (_, queue) in all.0.range_mut((node, false, 0)..=(node, true, usize::MAX)) {
            let (taken, kept): (Vec<_>, Vec<_>) = queue.frames.drain(..).partition(|frame| fits(frame));
            queue.frames = kept.into();
            queue.bytes = queue.frames.iter().map(Bytes::len).sum();
            back.unsent.extend(taken);
        }
        back
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::frame::{Frame, Header};

    #[test]
    fn replies_are_accepted_while_messages_are_refused() {
        let frame = |kind, flow, bytes| {
            let header = Header { flow, ..Header::new(kind) };
            Frame::new(header, &[], &vec![0; bytes]).bytes().clone()
        };
        let mut all = BacklogQueues::default();
        let node = NodeId(1);
        let mut push = |frame: Bytes| all.push(way_of(node, &frame), frame);
        let pushed = (1..).take_while(|flow| push(frame(Kind::Tell, *flow, 1 << 20)).is_ok()).count();
        assert_eq!(pushed, HELD_BYTES >> 20);
        assert_eq!(push(frame(Kind::Ask, 1, 1)), Err(Reason::Full));
        for kind in [Kind::Reply, Kind::Failure, Kind::Settled, Kind::Returned, Kind::Signal] {
            assert_eq!(push(frame(kind, 1, 1)), Ok(()), "{kind:?}");
        }
        let behind_messages = all.0.iter().filter(|((_, answers, _), _)| !answers).flat_map(|(_, queue)| &queue.frames);
        assert!(behind_messages.into_iter().all(|frame| kind_of(frame).is_some_and(|kind| kind != Kind::Reply)));
        assert!(all.push((NodeId(2), false, 0), frame(Kind::Tell, 1, 1)).is_ok());
    }
}
