//! What the router reports to the controller.

use super::PacedRequest;
use bytes::Bytes;
use odeon_protocol::{Direct, NodeId, WorkerId, frame::Frame};
use std::sync::Arc;

/// An event that the router cannot handle by itself.
#[derive(Debug)]
#[expect(missing_docs, reason = "the documentation of each variant explains its fields")]
pub enum RouterEvent {
    /// A process sent a control message to its agent.
    Control { process: WorkerId, body: Bytes, waits: Option<PacedRequest> },
    /// Frames are held for a name. The controller replies to the router with `resolved` or `missing`.
    Missed {
        name: Arc<str>,
        /// Whether to start the actor if the name has no holder.
        starts: bool,
        /// Whether the cached address of the name turned out to be wrong.
        stale: bool,
    },
    /// Frames are held for a troupe's members. The controller replies with `troupe` or `troupe_missing`.
    TroupeMissed { troupe: Direct },
    /// Every member of a troupe has a message in flight. The controller replies with `troupe`.
    TroupeBusy { troupe: Direct },
    /// A signal that stops all members of a troupe.
    TroupeSignal {
        troupe: Direct,
        /// The signal, encoded.
        body: Bytes,
    },
    /// A message is being returned to its sender, which may no longer exist. This is reported only while there is a dead-letter listener.
    CameBack {
        /// The frame of kind `Returned`.
        frame: Box<Frame>,
        /// The number of returned messages since the previous event that were not reported.
        missed: u64,
    },
    /// Replies to another agent are being dropped because its queue is full. This is reported once for each of its incarnations.
    AnswersDropped { node: NodeId },
    /// A supervised worker does not read its link. The controller kills it, which closes the link.
    NotReading { process: WorkerId, why: String },
    /// A process's link has closed, and all its frames have been processed.
    Closed { process: WorkerId, why: Option<String> },
    /// A process was lost, together with its blocks of serials.
    Lost { process: WorkerId, blocks: Vec<u64> },
}
