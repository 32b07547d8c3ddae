//! Copies a publication to the local processes and the other hosts that subscribe to its topic.
//!
//! A copy that finds its queue full is dropped, so that a slow subscriber delays nobody. The subscriber detects the gap.

use super::{FrameOrigin, Router};
use bytes::BytesMut;
use odeon_protocol::{
    frame::{self, Class},
    limits::{LARGE_FRAME_BYTES, PUBLICATIONS_QUEUED_BYTES},
};
use odeon_transport::frame_io::share;

impl Router {
    #[inline(never)]
    pub(super) fn publish(&self, origin: FrameOrigin, frame: BytesMut) {
        let frame = share(frame);
        // An urgent frame would be exempt from the limits of the queues.
        let is_valid = frame.len() <= LARGE_FRAME_BYTES && !frame::is_urgent(&frame);
        let Some(topic) = frame::extensions_of(&frame).to_name().filter(|_| is_valid) else {
            return self.metrics.refused.add(1);
        };
        let has_room = !self.budget.is_spent();
        let mut dropped = 0;
        for process in self.topics.processes(topic).filter_map(|id| self.processes.get(&id)) {
            let fits = has_room && process.outbox.queued() < PUBLICATIONS_QUEUED_BYTES;
            dropped += u64::from(!fits || process.outbox.try_push_bytes(Class::Normal, &frame).is_err());
        }
        if !matches!(origin, FrameOrigin::Peer(_)) {
            self.metrics.publications.add(1);
            for host in self.topics.hosts(topic) {
                let is_sent = has_room && self.peers.offer(host, frame.clone());
                self.metrics.frames_to_peers.add(is_sent.into());
                dropped += u64::from(!is_sent);
            }
        }
        self.metrics.publications_dropped.add(dropped);
    }
}
