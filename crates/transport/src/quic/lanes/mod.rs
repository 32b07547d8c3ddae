//! Reliable delivery of frames between two agent incarnations (boots).
//!
//! Frames travel on *lanes*, which are a few long-lived streams in each direction. They are numbered and acknowledged. If a connection
//! breaks, they are retransmitted on the next one.
//!
//! ```text
//! stream 0   0x00, resume { session, the peer's session as known, received per lane }, then acknowledgements
//! stream 1…  0x01, lane, number of the first frame that follows, then frames, one after the other
//! ```
//!
//! The last lane carries large frames. It has its own connection and thread and keeps little data in flight, so that it does not delay the
//! other lanes. To preserve order, a large frame is sent only after the peer has received the earlier frames on the lane that it would
//! normally use. The frames that must follow it also use the lane of large frames until the peer has received it.
//!
//! Lanes outlive connections. There is one [`Lanes`] for each incarnation of each peer, and [`Lanes::attach`] adds each new connection for
//! ordinary or large frames to it. Each connection resumes and acknowledges the lanes that it carries. Both sides number frames by counting
//! them, so frames carry no sequence number. An acknowledgement means that the peer's [`Receive`] has accepted the frames.
//!
//! - **L-1.** Between two live incarnations, each frame is received exactly once and in order within its lane, regardless of connection
//!   failures, unless the sender abandons it.
//! - **L-2.** An abandoned frame is reported as either certainly not received or possibly received.
//! - **L-3.** A lane holds at most `LANE_QUEUE_BYTES` of unsent data and `LANE_KEPT_BYTES` of unacknowledged data. Including urgent frames,
//!   it holds at most `LANE_BYTES_MAX`.
//! - **L-4.** A malformed stream closes its connection with a specific reason. The frames that precede the malformed data are received.

#[cfg(feature = "simulation")]
pub(super) mod fuzz;
mod inbound;
mod large;
mod link;
mod outbound;
#[cfg(feature = "simulation")]
mod simulation;

use super::connection::{Connection, ConnectionClosed, ConnectionPurpose};
use crate::frame_io::FrameGate;
use bytes::{Bytes, BytesMut};
use inbound::Inbound;
use large::LargeOrders;
use odeon_protocol::{
    Boot, NodeId,
    limits::{LANES, LARGE_LANE},
};
use outbound::Outbound;
use parking_lot::Mutex;
use std::{
    fmt,
    future::poll_fn,
    ops::Range,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Poll, Waker},
};
use tokio::{sync::Notify, task::AbortHandle};

/// Receives the frames of a peer.
pub trait Receive: Send + Sync + 'static {
    /// Handles frames, in order within each lane. They count as received when this returns. It must not block or wait for the same lanes.
    fn frames(&self, from: NodeId, frames: Vec<BytesMut>);

    /// Called when the attached connection of this kind has closed and has not been replaced. Frames are kept for the next connection.
    fn detached(&self, from: NodeId, kind: ConnectionPurpose, why: ConnectionClosed);

    /// Returns the gate for large frames. None are read while it is closed.
    fn gate(&self) -> FrameGate {
        FrameGate::default()
    }
}

/// The lanes to one incarnation of one peer. Clones share the same lanes, which stop when the last clone is dropped.
#[derive(Clone)]
pub struct Lanes {
    shared: Arc<LanesInner>,
    /// Aborts the connections' tasks when the last handle is dropped.
    _guard: Arc<LanesGuard>,
}

pub(super) struct LanesInner {
    node: NodeId,
    boot: Boot,
    /// A random id of these lanes. It lets each side check that the other's counts refer to the same numbering.
    session: u64,
    receive: Arc<dyn Receive>,
    outbound: [Mutex<Outbound>; LANES],
    inbound: [Mutex<Inbound>; LANES],
    wakers: [Mutex<Vec<Waker>>; LANES],
    large: LargeOrders,
    /// The carrier of the ordinary lanes, and the carrier of the lane of large frames.
    carriers: [Carrier; 2],
    /// Notified when the peer acknowledges frames or frames are taken back.
    acknowledged: Notify,
}

/// The connection that carries some of the lanes.
#[derive(Default)]
struct Carrier {
    connected: AtomicBool,
    link: Mutex<LanesConnection>,
    acks: link::Acks,
}

#[derive(Default)]
struct LanesConnection {
    generation: u64,
    connection: Option<Connection>,
    task: Option<AbortHandle>,
}

struct LanesGuard(Arc<LanesInner>);

impl Drop for LanesGuard {
    fn drop(&mut self) {
        for carrier in &self.0.carriers {
            if let Some(task) = carrier.link.lock().task.take() {
                task.abort();
            }
        }
    }
}

/// The error for a full lane. It contains the refused frame.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the lane is full")]
pub struct SendError(pub Bytes);

/// Frames that the sender has abandoned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Undelivered {
    /// Frames that were never written to a connection, so the peer has not received them.
    pub unsent: Vec<Bytes>,
    /// Frames that were written to a connection but not acknowledged, so the peer may have received them.
    pub unknown: Vec<Bytes>,
}

impl Lanes {
    /// Creates unconnected lanes to an incarnation of a peer.
    #[must_use]
    pub fn new(node: NodeId, boot: Boot, receive: Arc<dyn Receive>) -> Self {
        let shared = Arc::new(LanesInner {
            node,
            boot,
            session: rand::random::<u64>().max(1),
            receive,
            outbound: std::array::from_fn(|lane| Mutex::new(large::outbound(lane))),
            inbound: Default::default(),
            wakers: Default::default(),
            large: LargeOrders::default(),
            carriers: Default::default(),
            acknowledged: Notify::new(),
        });
        Self { _guard: Arc::new(LanesGuard(shared.clone())), shared }
    }

    /// Returns the peer's node id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.shared.node
    }

    /// Returns the peer's incarnation.
    #[must_use]
    pub fn boot(&self) -> Boot {
        self.shared.boot
    }

    /// Resumes over this data or large-frame connection, in tasks on the current runtime. Closes any earlier connection of the same kind.
    /// The peer must be the same incarnation of the same node.
    pub fn attach(&self, connection: Connection) {
        let peer = connection.peer();
        debug_assert!(connection.kind() != ConnectionPurpose::Control, "control connections have no lanes");
        debug_assert_eq!((peer.node, peer.boot), (self.shared.node, self.shared.boot));
        link::attach(&self.shared, connection);
    }

    /// Returns the attached connection of this kind, if it is open.
    #[must_use]
    pub fn connection(&self, kind: ConnectionPurpose) -> Option<Connection> {
        self.shared.carrier(kind).link.lock().connection.clone().filter(Connection::is_open)
    }

    /// Returns whether a data connection is attached and both ends have agreed where to resume.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.shared.carrier(ConnectionPurpose::Data).is_connected()
    }

    /// Returns whether large frames are waiting and have no connection.
    #[must_use]
    pub fn wants_large(&self) -> bool {
        self.shared.large.may_have()
            && !self.shared.carrier(ConnectionPurpose::Large).is_connected()
            && self.shared.has_large()
    }

    /// Queues a whole frame. `order` is any number that is the same for all frames that must keep order.
    ///
    /// # Errors
    /// Fails if the lane is full. Urgent frames have a higher limit. See [`Self::room`].
    pub fn send(&self, order: u64, frame: Bytes) -> Result<(), SendError> {
        let shared = &self.shared;
        let writer = if shared.takes_large_lane(order, &frame) {
            shared.push_large(order, frame)
        } else {
            shared.outbound[lane_of(order)].lock().push(frame)
        };
        if let Some(writer) = writer.map_err(SendError)? {
            writer.wake();
        }
        Ok(())
    }

    /// Queues small frames with the same ordering key. Queues none and returns `false` if the lane is full or they must follow a large
    /// frame.
    #[must_use]
    pub fn send_run(&self, order: u64, run: &[BytesMut]) -> bool {
        if self.shared.takes_large_lane(order, &[]) {
            return false;
        }
        let Some(writer) = self.shared.outbound[lane_of(order)].lock().push_run(run) else { return false };
        writer.into_iter().for_each(Waker::wake);
        true
    }

    /// Waits until the lane for such a frame has room. Another sender may take it first, so send in a loop.
    pub async fn room(&self, order: u64, like: &[u8]) {
        let shared = &self.shared;
        let lane = if shared.takes_large_lane(order, like) { LARGE_LANE } else { lane_of(order) };
        poll_fn(|context| {
            // Lock the wakers first, so that no wake-up is lost between the check and the registration.
            let mut wakers = shared.wakers[lane].lock();
            if shared.outbound[lane].lock().has_room() {
                return Poll::Ready(());
            }
            if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
                wakers.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }

    /// Returns the number of unsent or unacknowledged bytes on all lanes.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.shared.outbound.iter().map(|lane| lane.lock().bytes()).sum()
    }

    /// Waits until the peer has received every frame. It has no timeout.
    pub async fn drained(&self) {
        loop {
            // Register before checking, so that an acknowledgement in between is not missed.
            let mut acknowledged = pin!(self.shared.acknowledged.notified());
            acknowledged.as_mut().enable();
            if self.queued() == 0 {
                return;
            }
            acknowledged.await;
        }
    }

    /// Takes back all unacknowledged frames. The lanes stay usable: the numbering continues, and a peer that reconnects skips the abandoned
    /// frames.
    #[must_use]
    pub fn give_up(&self) -> Undelivered {
        self.take(Outbound::give_up)
    }

    /// Takes back the unacknowledged frames for which `fits` returns `true`. All others stay queued, and are received exactly once.
    #[must_use]
    pub fn take_back(&self, fits: impl Fn(&[u8]) -> bool) -> Undelivered {
        self.take(|lane| lane.take_back(&fits))
    }

    fn take(&self, take: impl Fn(&mut Outbound) -> Undelivered) -> Undelivered {
        let mut all = Undelivered::default();
        for lane in 0..LANES {
            let taken = self.shared.take_out(lane, &take);
            all.unsent.extend(taken.unsent);
            all.unknown.extend(taken.unknown);
            self.shared.wake_room(lane);
        }
        self.shared.wake_large();
        self.shared.acknowledged.notify_waiters();
        all
    }
}

impl Carrier {
    fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Acquire)
    }
}

impl LanesInner {
    fn carrier(&self, kind: ConnectionPurpose) -> &Carrier {
        &self.carriers[usize::from(kind == ConnectionPurpose::Large)]
    }

    fn wake_room(&self, lane: usize) {
        let wakers = std::mem::take(&mut *self.wakers[lane].lock());
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Returns the lanes that a connection of this kind carries.
fn lanes_of(kind: ConnectionPurpose) -> Range<usize> {
    if kind == ConnectionPurpose::Large { LARGE_LANE..LANES } else { 0..LARGE_LANE }
}

/// Returns the lane for an ordering key, unless the frame is large. It mixes both halves of the key, because callers hash in different
/// ways.
#[must_use]
pub fn lane_of(order: u64) -> usize {
    ((order ^ (order >> 32)) % LARGE_LANE as u64) as usize
}

impl fmt::Debug for Lanes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lanes")
            .field("node", &self.shared.node)
            .field("boot", &self.shared.boot)
            .field("connected", &self.is_connected())
            .field("queued", &self.queued())
            .finish()
    }
}
