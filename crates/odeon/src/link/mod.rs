//! The link between a process and its host's agent. All communication with other processes goes through it.
//!
//! | module | purpose |
//! |---|---|
//! | `flow` | flow control: send windows and receive ledgers, without I/O |
//! | `names` | the cache of where global names are, without I/O |
//! | `handshake` | the first frame in each direction |
//! | `system` | starts the system after the handshake |
//! | `thread` | the link's own thread, which writes frames and sends delayed reports |
//! | `sending` | outgoing messages |
//! | `backlog` | forwarded messages that wait for their flow |
//! | `reading` | the thread that reads the link and runs the first ready actors |
//! | `receiving` | incoming flows and their settlement reports |
//! | `incoming` | dispatches incoming frames |
//! | `stopped` | remembers stopped actors, so that late messages for them can be rerouted again |
//! | `large` | processes large incoming frames on a separate thread |
//! | `shapes` | maps fingerprints to schemas, for this build and for other builds |
//! | `asks` | pending asks to other processes |
//! | `chain` | the wire format of the chain of actors that wait for an ask |
//! | `control` | requests to the agent, and control messages from it |
//! | `topics` | publications and subscriptions |
//! | `counts` | counts messages by outcome, and reports the counts to the agent |
//! | `activity` | reports the figures of handlers, and answers queries about actors |
//! | `external` | the actors that an attached worker runs in other processes |
//! | `pause_ack` | notifies the agent that named actors are paused |
//! | `backend` | implements [`crate::runtime::backend::Backend`] on top of these modules |
//!
//! # Locking
//!
//! Locks are held for a few instructions and never across a wait. A thread never holds two locks of the same kind. Wakers are collected
//! under a lock and woken after it is released.
//!
//! The exception is the `writing` lock of each shard. It is held while a message is serialized, and it is taken before all other locks
//! when a receiver is lost. The lock `taking` of the backlogs is held around that.

mod activity;
pub(crate) mod asks;
pub(crate) mod backend;
mod backlog;
mod chain;
mod control;
mod counts;
pub(crate) mod external;
pub(crate) mod flow;
pub(crate) mod handshake;
mod incoming;
mod large;
mod names;
mod pause_ack;
mod reading;
mod receiving;
mod sending;
mod shapes;
mod stopped;
mod system;
pub(crate) mod thread;
pub(crate) mod topics;

pub(crate) use system::system_of;

use crate::{
    error::{Error, Result},
    runtime::{
        core::{
            scheduler,
            spin::{SpinGuard, SpinLock},
        },
        system::SystemInner,
    },
};
use asks::PendingAsks;
use bytes::BytesMut;
use control::ControlRequests;
use counts::CountsChange;
use flow::{FlowKey, News, Sending, SentEnd};
use names::NameCache;
use odeon_protocol::{
    Direct, Reason, Serial,
    control::ToAgent,
    frame::{self, Class, Extension, HEADER_BYTES, Header, Kind},
    limits::{BODY_BYTES_MAX, EXTENSION_BYTES_MAX, LARGE_FRAME_BYTES},
    simulated::RandomState,
};
use odeon_transport::frame_io::{FrameGate, Inlet, Outbox, PushError, memory, share};
use parking_lot::{Mutex, RecursiveRwLock, RwLock};
use receiving::Receiving;
use std::{
    collections::HashSet,
    fmt,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::Waker,
};
use tokio::sync::{Notify, watch};

/// The number of tables of outgoing flows. Senders are spread over the tables to reduce lock contention.
const SHARDS: u32 = 16;

/// A frame with a larger body counts as large and is sent in chunks.
const SMALL_BODY_BYTES_MAX: usize = LARGE_FRAME_BYTES - HEADER_BYTES;

/// The link's thread is notified as soon as a batch of outgoing frames exceeds this many bytes.
const GATHERED_BYTES: usize = 16 << 10;

/// The state of the link to the agent.
#[derive(Clone, Debug)]
pub(crate) enum LinkState {
    /// The link is working.
    Up,
    /// The agent has asked this process to stop gracefully.
    Stop,
    /// The link is lost, for the given reason.
    Lost(String),
}

/// The outgoing flows of a subset of the senders.
#[repr(align(128))]
struct FlowShard {
    flows: SpinLock<Sending<FlowKey>>,
    /// Read-locked from when a message gets its sequence number until it is queued. This keeps a barrier from being queued in between,
    /// which would cause the message to be reported as lost.
    writing: RecursiveRwLock<()>,
}

impl FlowShard {
    fn new(first: u32) -> Self {
        Self { flows: SpinLock::new(Sending::new(first, SHARDS)), writing: RecursiveRwLock::default() }
    }

    fn lock(&self) -> SpinGuard<'_, Sending<FlowKey>> {
        self.flows.lock()
    }
}

/// A process's link to its agent.
pub(crate) struct Link {
    /// The address of the process itself. It is the sender of messages that no actor sends.
    me: Direct,
    outbox: Outbox,
    sending: Vec<FlowShard>,
    backlogs: backlog::Backlogs,
    names: RwLock<NameCache>,
    asks: PendingAsks,
    receiving: Receiving,
    large: large::LargeReader,
    requests: ControlRequests,
    shapes: shapes::LinkShapes,
    system: OnceLock<Weak<SystemInner>>,
    /// Wakes the link's thread to send the pending settlement reports.
    reports: Notify,
    /// Stops the reader after a protocol error.
    broken: Notify,
    state: watch::Sender<LinkState>,
    /// Held while a stopping actor's messages are returned, so that later messages are not returned ahead of them.
    leaving: Mutex<stopped::RecentlyStopped>,
    /// Anonymous children that have a record at the agent and are being stopped, because the run of the parent that created them has
    /// ended. Their exits are not delivered to the parent. Some of these children are in this process.
    disowned: Mutex<HashSet<(Serial, Direct), RandomState>>,
    rest: pause_ack::PauseAck,
    counting: CountsChange,
    observed: Mutex<activity::Observed>,
    /// It is set if this is an attached worker.
    pub(crate) external: OnceLock<Mutex<external::ExternalActors>>,
    /// Whether this is a worker. It reports its activity, and seals its link when it stops.
    is_worker: AtomicBool,
    /// Whether the agent was asked to report changes of hosts.
    watches_hosts: AtomicBool,
    /// Whether a thread writes the queued frames.
    has_thread: AtomicBool,
    /// Whether the process reconnects after this link is lost.
    is_followed: AtomicBool,
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("me", &self.me).field("state", &*self.state.borrow()).finish_non_exhaustive()
    }
}

impl Link {
    pub(crate) fn new(me: Direct) -> Arc<Self> {
        Arc::new(Self {
            me,
            outbox: Outbox::default(),
            sending: (0..SHARDS).map(FlowShard::new).collect(),
            backlogs: backlog::Backlogs::default(),
            names: RwLock::default(),
            asks: PendingAsks::default(),
            receiving: Receiving::default(),
            large: large::LargeReader::default(),
            requests: ControlRequests::default(),
            shapes: shapes::LinkShapes::default(),
            system: OnceLock::new(),
            reports: Notify::new(),
            broken: Notify::new(),
            state: watch::Sender::new(LinkState::Up),
            leaving: Mutex::default(),
            disowned: Mutex::default(),
            rest: pause_ack::PauseAck::default(),
            counting: CountsChange::default(),
            observed: Mutex::default(),
            external: OnceLock::new(),
            is_worker: AtomicBool::new(false),
            watches_hosts: AtomicBool::new(false),
            has_thread: AtomicBool::new(false),
            is_followed: AtomicBool::new(false),
        })
    }

    /// Binds the link to the system that receives its incoming frames.
    pub(crate) fn bind(&self, system: &Arc<SystemInner>) {
        // This cannot fail, because a link completes only one handshake.
        let _ = self.system.set(Arc::downgrade(system));
        self.gather_frames_of(system);
    }

    /// Records that the process reconnects if this link is lost, so its subscriptions to hosts and dead letters stay open.
    pub(crate) fn expect_another(&self) {
        self.is_followed.store(true, Ordering::Relaxed);
    }

    /// Returns an inlet that reassembles incoming chunks into frames.
    pub(crate) fn inlet(&self) -> Inlet {
        Inlet::new(self.outbox.clone(), FrameGate::default())
    }

    /// Takes up to about `limit` bytes of queued frames, for links that have no writer thread.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn take_outgoing(&self, limit: usize) -> BytesMut {
        self.outbox.take_queued(limit)
    }

    /// Returns whether any settlement reports are waiting to be sent in a batch.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn has_reports(&self) -> bool {
        self.receiving.is_dirty()
    }

    /// Sends the pending settlement reports.
    pub(crate) fn report(&self) {
        self.receiving.report();
    }

    /// Returns whether any flow is waiting for a barrier.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn is_fencing(&self) -> bool {
        self.sending.iter().any(|shard| shard.lock().is_fencing())
    }

    /// Subscribes to the state of the link.
    pub(crate) fn watch(&self) -> watch::Receiver<LinkState> {
        self.state.subscribe()
    }

    /// Returns a description of each open flow.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn open_flows(&self) -> Vec<String> {
        let sent = self.sending.iter().flat_map(|shard| shard.lock().described());
        sent.chain(self.receiving.described()).collect()
    }

    /// Returns the number of outgoing flows, backlogs, incoming flows and incoming asks without a reply. It is zero once everything is settled.
    pub(crate) fn flows(&self) -> usize {
        self.sending.iter().map(|shard| shard.lock().len()).sum::<usize>() + self.backlogs.len() + self.receiving.len()
    }

    fn system(&self) -> Option<Arc<SystemInner>> {
        self.system.get().and_then(Weak::upgrade)
    }

    fn shard_of_flow(&self, flow: u32) -> &FlowShard {
        &self.sending[(flow % SHARDS) as usize]
    }

    fn shard_of_sender(&self, from: Serial) -> &FlowShard {
        &self.sending[(from.0 % u64::from(SHARDS)) as usize]
    }

    /// Records the outcome of `count` messages of a flow, starting at sequence number `first`.
    ///
    /// Returns how many of them were still outstanding. Messages that belong to no flow (flow 0) always count as outstanding.
    fn settle(&self, flow: u32, first: u32, count: u32, end: SentEnd) -> u32 {
        if flow == 0 {
            return count;
        }
        let News { ended, woken, lost, fence } = self.shard_of_flow(flow).lock().end(flow, first, count, end);
        woken.into_iter().for_each(Waker::wake);
        fence.into_iter().for_each(|fence| self.send_fence(&fence));
        if let Some((key, numbers)) = lost {
            self.report_lost(flow, &key, &numbers);
        }
        ended
    }

    /// Queues a frame that is exempt from backpressure: a reply, a report, a returned message or a control message.
    ///
    /// The number of such frames is bounded by the traffic that they respond to.
    fn push(&self, header: &Header, extensions: &[Extension<'_>], body: &[u8]) {
        if body.len() > SMALL_BODY_BYTES_MAX {
            let mut bytes = memory_for(body.len());
            frame::write(&mut bytes, header, extensions, body);
            // The error is ignored for the same reason as below.
            let _ = self.outbox.try_push_large(Class::Urgent, share(bytes));
            return;
        }
        // This only fails if the link is closed. In that case `lose` notifies all waiters.
        let _ = self.queue(Class::Urgent, |buffer| {
            frame::write(buffer, header, extensions, body);
        });
    }

    /// Queues a frame. A runner, or the thread that reads the link, batches its frames and writes them itself.
    fn queue(&self, class: Class, write: impl FnOnce(&mut BytesMut)) -> Result<(), PushError> {
        if !scheduler::gathers_for(self.id()) {
            return self.outbox.try_push(class, write);
        }
        if self.outbox.try_push_quietly(class, write)? > GATHERED_BYTES {
            self.outbox.flush();
        } else {
            scheduler::flush_later();
        }
        Ok(())
    }

    /// Returns an id that distinguishes this link from other links of the process.
    fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Makes the runners of `system` batch their outgoing frames.
    fn gather_frames_of(&self, system: &SystemInner) {
        let outbox = self.outbox.clone();
        system.scheduler.set_outgoing(self.id(), move || outbox.flush());
    }

    pub(crate) fn say(&self, message: &ToAgent) {
        self.say_encoded(&odeon_protocol::control::encode(message));
    }

    fn say_encoded(&self, message: &[u8]) {
        self.push(&Header { class: Class::Urgent, ..Header::new(Kind::Control) }, &[], message);
    }

    /// Like [`Link::say`], but the message stays behind all earlier frames, including large ones.
    fn say_in_order(&self, message: &ToAgent) {
        let header = Header { class: Class::Bulk, ..Header::new(Kind::Control) };
        self.push(&header, &[], &odeon_protocol::control::encode(message));
    }

    fn report_soon(&self) {
        self.reports.notify_one();
    }

    #[cold]
    fn gone(&self) -> Error {
        let text = match &*self.state.borrow() {
            LinkState::Lost(text) => text.clone(),
            LinkState::Up | LinkState::Stop => "the connection to the agent is closed".to_owned(),
        };
        Error::new(Reason::Unreachable, text)
    }

    #[inline]
    fn check(&self) -> Result {
        if self.outbox.is_closed() { Err(self.gone()) } else { Ok(()) }
    }

    /// Handles the loss of the link, and notifies everything that is waiting for another process.
    fn lose(&self, why: &str) {
        self.outbox.close();
        self.fail_asks(why);
        self.mark_lost(why);
        self.requests.lose();
        self.system().inspect(|system| system.close_inboxes());
        match self.system() {
            Some(system) if self.is_followed.load(Ordering::Relaxed) => system.hosts.cut_off(),
            Some(system) => {
                system.letters.close();
                system.hosts.close();
                system.topics.close();
            }
            None => {}
        }
        for shard in &self.sending {
            let woken = shard.lock().lose();
            woken.into_iter().for_each(Waker::wake);
        }
        self.receiving.lose();
        self.forget_large();
    }

    /// Call this before [`Self::mark_lost`], because the loss may stop the system, which would end the asks as timed out.
    fn fail_asks(&self, why: &str) {
        let lost = Error::from_wire(Reason::Unreachable, why, true);
        self.asks.take_where(|_| true).into_iter().for_each(|ask| ask.slot.fail(lost.clone()));
    }

    /// Sets the state of the link to lost. If it is already lost, the first reason is kept.
    fn mark_lost(&self, why: &str) {
        self.state.send_if_modified(|state| {
            let first = !matches!(state, LinkState::Lost(_));
            if first {
                *state = LinkState::Lost(why.to_owned());
            }
            first
        });
    }

    /// Closes the link because the agent has refused this process, or has sent something that cannot be parsed.
    fn close_with_error(&self, why: &str) {
        tracing::error!("closing the connection to the agent: {why}");
        self.fail_asks(why);
        self.mark_lost(why);
        self.outbox.close();
        self.broken.notify_one();
    }
}

/// Allocates a buffer for a large frame with a body of the given size.
fn memory_for(body_bytes: usize) -> BytesMut {
    memory(HEADER_BYTES + EXTENSION_BYTES_MAX + body_bytes)
}

/// Rejects a body that is too large for a frame, because the agent would close the link of a process that sent it.
fn check_size(what: &str, bytes: usize, may_have_run: bool) -> Result {
    if bytes <= BODY_BYTES_MAX {
        return Ok(());
    }
    let text = format!("{what} is {bytes} bytes, but the limit is {BODY_BYTES_MAX}");
    Err(Error::from_wire(Reason::TooBig, text, may_have_run))
}
