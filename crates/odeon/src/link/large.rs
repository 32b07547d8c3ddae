//! Processes large incoming frames on a separate thread, so that they do not block the reading of the link.
//!
//! An *order* is a group of frames that must stay in sequence, such as the frames from one sender to one receiver.
//!
//! - **LG-1.** The frames of one order are processed in the order of their arrival. Frames that follow a large frame wait for it.
//! - **LG-2.** Orders are served round-robin, one frame at a time.
//! - **LG-3.** A frame whose schema is being looked up also waits here, and its order is skipped until the lookup has finished.

use super::{Link, incoming::LastReceiver};
use crate::runtime::core::condvar::Condvar;
use crate::runtime::{core::current, system::SystemInner};
use odeon_protocol::{
    frame::{Frame, is_bulk, order_of},
    limits::LARGE_FRAME_BYTES,
};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

/// The thread exits after it has been idle for this long.
const IDLE: Duration = Duration::from_secs(1);

/// The frames that are waiting to be processed.
#[derive(Default)]
pub(super) struct LargeReader {
    /// Whether any frame is waiting. This can be checked without taking the lock.
    busy: AtomicBool,
    waiting: Mutex<LargeQueue>,
    more: Condvar,
}

#[derive(Default)]
struct LargeQueue {
    orders: HashMap<u64, VecDeque<Frame>>,
    /// The round-robin queue of orders. It excludes the order whose frame is being processed.
    turns: VecDeque<u64>,
    /// Orders whose next frame is waiting for its schema.
    stalled: Vec<u64>,
    /// The order of the most recently queued frame.
    last: u64,
    has_thread: bool,
}

impl LargeQueue {
    fn put(&mut self, order: u64, frame: &Frame) {
        self.last = order;
        let queue = self.orders.entry(order).or_insert_with(|| {
            self.turns.push_back(order);
            VecDeque::new()
        });
        queue.push_back(frame.clone());
    }
}

impl Link {
    /// Queues a frame if it is large, needs a schema lookup, or must stay behind a queued frame. Returns whether it was queued.
    pub(super) fn queue_if_slow(&self, system: &SystemInner, frame: &Frame) -> bool {
        let takes_long = self.seeks_shape(system, &frame.header) || frame.bytes().len() > LARGE_FRAME_BYTES;
        if !takes_long && !self.large.busy.load(Ordering::Acquire) {
            return false;
        }
        let order = order_of(frame.bytes());
        let mut waiting = self.large.waiting.lock();
        if takes_long || waiting.orders.contains_key(&order) {
            waiting.put(order, frame);
        } else if is_bulk(frame.bytes()) && !waiting.orders.is_empty() {
            let last = waiting.last;
            waiting.put(last, frame);
        } else {
            return false;
        }
        self.large.busy.store(true, Ordering::Release);
        self.large.more.notify_one();
        true
    }

    /// Starts the thread if frames are waiting and it is not running yet.
    pub(super) fn start_reading_large(self: &Arc<Self>) {
        if !self.large.busy.load(Ordering::Acquire)
            || std::mem::replace(&mut self.large.waiting.lock().has_thread, true)
        {
            return;
        }
        let link = self.clone();
        let started = thread::Builder::new().name("odeon-large".to_owned()).spawn(move || link.read_until_idle());
        if let Err(error) = started {
            tracing::warn!(%error, "failed to start a thread for large messages; using the link's thread instead");
            self.large.waiting.lock().has_thread = false;
            while self.read_next_large() {}
        }
    }

    fn read_until_idle(self: Arc<Self>) {
        loop {
            while self.read_next_large() {}
            let mut waiting = self.large.waiting.lock();
            if waiting.turns.is_empty() && self.large.more.wait_for(&mut waiting, IDLE) && waiting.turns.is_empty() {
                waiting.has_thread = false;
                return;
            }
        }
    }

    /// Processes the next frame. Returns `false` if no order is ready.
    pub(crate) fn read_next_large(self: &Arc<Self>) -> bool {
        let Some(system) = self.system() else { return false };
        let (order, frame) = {
            let mut waiting = self.large.waiting.lock();
            let Some(order) = waiting.turns.pop_front() else { return false };
            let next = waiting.orders.get(&order).and_then(VecDeque::front);
            if next.is_some_and(|next| self.shapes.is_requested(next.header.fingerprint)) {
                waiting.stalled.push(order);
                return true;
            }
            let Some(frame) = waiting.orders.get_mut(&order).and_then(VecDeque::pop_front) else { return true };
            (order, frame)
        };
        {
            let _here = current::enter_system(&system);
            self.take(&system, &frame, &mut LastReceiver::default());
            self.counting.changed();
        }
        let mut waiting = self.large.waiting.lock();
        if waiting.orders.get(&order).is_some_and(|queue| !queue.is_empty()) {
            waiting.turns.push_back(order);
        } else {
            waiting.orders.remove(&order);
        }
        self.large.busy.store(!waiting.orders.is_empty(), Ordering::Release);
        true
    }

    /// Resumes the stalled orders after a schema lookup has finished.
    pub(super) fn resume_stalled(&self) {
        let LargeQueue { turns, stalled, .. } = &mut *self.large.waiting.lock();
        turns.extend(stalled.drain(..));
        self.large.more.notify_one();
    }

    /// Discards all waiting frames, because the link is lost.
    pub(super) fn forget_large(&self) {
        let mut waiting = self.large.waiting.lock();
        waiting.orders.clear();
        waiting.turns.clear();
        waiting.stalled.clear();
        self.large.busy.store(false, Ordering::Release);
    }
}
