//! The router's connection to other agents.

use bytes::{Bytes, BytesMut};
use odeon_protocol::{NodeId, Reason};
use odeon_transport::quic::Undelivered;

/// The router's interface for sending frames to other agents.
pub trait PeerFrames: Send + Sync + 'static {
    /// Queues a frame. Fails with [`Reason::Full`] if too much is queued for that agent, and with [`Reason::Unreachable`] if the host is
    /// unknown. Never blocks and never calls back into the router.
    fn send(&self, node: NodeId, frame: Bytes) -> Result<(), Reason>;

    /// Queues a frame that may be lost, unless its lane is full. Returns whether it was queued.
    fn offer(&self, node: NodeId, frame: Bytes) -> bool {
        self.send(node, frame).is_ok()
    }

    /// Queues either all of these small frames of one flow or none of them. Never blocks and never calls back into the router.
    fn send_run(&self, node: NodeId, run: &[BytesMut]) -> bool;

    /// Returns the number of bytes that are queued for other agents.
    fn queued(&self) -> usize;

    /// Removes and returns the unacknowledged frames for `node` that match `fits`. Never blocks and never calls back into the router.
    fn take_back(&self, node: NodeId, fits: &dyn Fn(&[u8]) -> bool) -> Undelivered;
}
