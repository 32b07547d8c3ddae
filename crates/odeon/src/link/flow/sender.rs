//! The sending side of flows: sequence numbers, windows and barriers.

use super::{
    CurrentRoute, FlowNumbers, FlowRoute, Lane, SendStep,
    doubts::{FlowsInDoubt, SlotSet, ids_from},
    waiting::WaitingWakers,
};
use odeon_protocol::{
    Counts, Direct, Reason,
    fast_hash::FastHash,
    frame::{FLOW_ORDER_BITS, FLOW_ORDER_MASK},
    limits::{FLOW_FIRST_WINDOW, FLOW_LARGE_BYTES, FLOW_WINDOW, FLOWS_BYTES, FLOWS_MAX},
    ring::Ring,
};
use std::{
    collections::{HashMap, hash_map::Entry},
    mem,
    sync::Arc,
    task::Waker,
};

/// The size that is assumed for a message, unless [`Sending::weigh`] records a larger one.
const SMALL_BYTES: u64 = 128;

/// The route of a barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    /// To a location of the receiver. If the location is lost, its agent forwards or returns the messages that still arrive for it.
    Place(Direct),
    /// By name only, because the local agent has taken back the messages that were in flight to the lost location.
    Agent,
}

/// A barrier that must be sent. See the documentation of the `flow` module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FlowFence<K> {
    pub(crate) key: K,
    pub(crate) numbers: FlowNumbers,
}

/// The outcome of messages, from the sender's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SentEnd {
    /// The receiver has reported them as settled, or has replied.
    Settled,
    /// They were returned.
    Returned {
        /// The reason for the return.
        reason: Reason,
        /// Whether they may have been handled, because it was not a receiver that returned them.
        doubtful: bool,
    },
    /// They are lost, and their outcome will never be reported.
    Unsettled,
    /// A barrier found that the name belongs to a troupe. The agent reports each lost message itself.
    Spared,
    /// They could not be queued, so they do not count as accepted.
    Undone,
}

impl SentEnd {
    /// Returns whether the messages may still be on their way to the receiver.
    const fn may_still_arrive(self) -> bool {
        matches!(self, Self::Unsettled | Self::Returned { doubtful: true, .. })
    }
}

/// The effects of a report, which the caller has to act on.
#[derive(Debug)]
pub(crate) struct News<K> {
    /// How many of the reported messages were still outstanding.
    pub(crate) ended: u32,
    /// Senders to wake after all locks are released.
    pub(crate) woken: Vec<Waker>,
    /// The key of the flow and the sequence numbers of messages that are now known to be lost.
    pub(crate) lost: Option<(K, Vec<u32>)>,
    /// A barrier to send now.
    pub(crate) fence: Option<FlowFence<K>>,
}

impl<K> Default for News<K> {
    fn default() -> Self {
        Self { ended: 0, woken: Vec::new(), lost: None, fence: None }
    }
}

/// The barrier that a flow is waiting for.
#[derive(Debug)]
struct Fencing {
    number: u32,
    /// The routes of the barriers to send after this one, starting with the last element.
    then: Vec<Via>,
}

/// The sending side of one flow.
#[derive(Debug)]
pub(super) struct SenderFlow<K> {
    key: K,
    /// All messages with a lower sequence number are settled or returned.
    pub(super) base: u32,
    pub(super) next: u32,
    done: Ring,
    /// How many messages may be outstanding.
    window: u32,
    /// Whether the window has grown since waiting senders were last woken.
    has_grown: bool,
    /// Whether the flow has messages that are not small. It then keeps the initial window, which bounds its outstanding bytes.
    is_heavy: bool,
    /// Whether a message has an outcome although it may still arrive (FL-8).
    is_in_doubt: bool,
    /// The earlier flows that were in doubt when this one opened.
    follows: SlotSet,
    /// The approximate number of outstanding bytes.
    bytes: u64,
    route: FlowRoute,
    opened: u64,
    fencing: Option<Box<Fencing>>,
    waiting: WaitingWakers,
    /// The sequence number and size of each outstanding large message.
    large: Vec<(u32, usize)>,
    /// Senders that are waiting to send a large message.
    waiting_large: WaitingWakers,
}

impl<K> SenderFlow<K> {
    const fn span(&self) -> u32 {
        self.next.wrapping_sub(self.base)
    }

    /// Returns the number of outstanding messages, excluding the barrier.
    const fn outstanding(&self) -> u32 {
        self.span() - self.done.count() - self.fencing.is_some() as u32
    }

    const fn is_outstanding(&self, number: u32) -> bool {
        number.wrapping_sub(self.base) < self.span() && !self.done.has(number)
    }

    /// Returns the route of the next message, or `None` if the flow has to finish its outstanding messages first (FL-4).
    #[inline]
    fn next_route(&self, now: CurrentRoute) -> Option<FlowRoute> {
        match self.route {
            _ if self.fencing.is_some() => None,
            // The route is unchanged, or the name got its first location, to which the agent has sent its buffered messages.
            FlowRoute::Agent if now.since <= self.opened => Some(FlowRoute::Agent),
            FlowRoute::Agent if now.before <= self.opened && now.route != FlowRoute::Agent => Some(now.route),
            // The name has since moved again or has no location. Messages to the first location may be on their way back.
            FlowRoute::Agent => None,
            FlowRoute::Place(..) => (self.route == now.route).then_some(now.route),
        }
    }

    /// Takes the barrier if it is no longer outstanding.
    fn take_ended_fence(&mut self) -> Option<Box<Fencing>> {
        let number = self.fencing.as_ref()?.number;
        if self.is_outstanding(number) { None } else { self.fencing.take() }
    }

    /// Marks a range of sequence numbers as done. Returns how many messages in the range were outstanding.
    fn settle(&mut self, first: u32, count: u32) -> u32 {
        let fence = self.fencing.as_ref().map(|fencing| fencing.number);
        let mut ended = 0;
        for number in 0..count.min(Ring::BITS) {
            let number = first.wrapping_add(number);
            if self.is_outstanding(number) {
                self.done.set(number);
                ended += u32::from(fence != Some(number));
            }
        }
        if !self.large.is_empty() {
            let large = mem::take(&mut self.large);
            self.large = large.into_iter().filter(|(number, _)| self.is_outstanding(*number)).collect();
        }
        while self.base != self.next && self.done.has(self.base) {
            self.done.clear(self.base);
            self.base = self.base.wrapping_add(1);
        }
        ended
    }

    /// Allocates a sequence number for a barrier, which supersedes any earlier barrier.
    fn fence(&mut self, then: Vec<Via>) -> u32 {
        let before = self.fencing.as_ref().map(|fencing| fencing.number);
        let number = match before {
            Some(before) if self.span() == self.numbers() => {
                self.done.clear(before);
                before
            }
            _ => {
                self.done.make_room_for(self.span() + 1, self.next.wrapping_sub(1));
                self.next = self.next.wrapping_add(1);
                before.inspect(|before| self.done.set(*before));
                self.next.wrapping_sub(1)
            }
        };
        self.fencing = Some(Box::new(Fencing { number, then }));
        number
    }

    /// Returns the maximum span of sequence numbers. It is smaller with the initial window, so that the flow's rings need not grow.
    const fn numbers(&self) -> u32 {
        if self.window == FLOW_FIRST_WINDOW && self.span() <= Ring::NARROW_BITS {
            Ring::NARROW_BITS
        } else {
            Ring::BITS
        }
    }

    /// Takes all waiting senders, of both small and large messages.
    fn take_waiting(&mut self) -> Vec<Waker> {
        let mut all = self.waiting.take_all();
        all.append(&mut self.waiting_large.take_all());
        all
    }

    /// Starts a series of barriers, and returns the header fields of the first one. It takes the last route in `ways`.
    fn fence_numbers(&mut self, id: u32, mut ways: Vec<Via>) -> Option<FlowNumbers> {
        let route = match ways.pop()? {
            Via::Place(place) => FlowRoute::Place(place, 0),
            Via::Agent => FlowRoute::Agent,
        };
        let sequence = self.fence(ways);
        let wide = self.window > FLOW_FIRST_WINDOW;
        Some(FlowNumbers { flow: id, sequence, opens: false, route, report: true, wide, within_first: false })
    }
}

/// The sending side of many flows. The key `K` identifies the sender and the receiver.
#[derive(Debug)]
pub(crate) struct Sending<K> {
    pub(super) ids: HashMap<K, u32, FastHash>,
    pub(super) flows: HashMap<u32, SenderFlow<K>, FastHash>,
    /// For each sender and receiver with extra lanes, the ordering id and the number of extra lanes. Usually empty.
    orders: HashMap<K, (u32, u32), FastHash>,
    doubts: FlowsInDoubt<K>,
    /// The number of flows to each name. This avoids scanning thousands of flows to find out whether a name has any.
    named: HashMap<Arc<str>, u32>,
    /// The most recently used flow. It is cached because consecutive messages usually belong to the same flow.
    last: Option<(K, u32)>,
    next_id: u32,
    /// The increment between flow ids, which lets several tables share one id space.
    stride: u32,
    limit: usize,
    /// The approximate number of outstanding bytes in all flows.
    bytes: u64,
    /// All counts except `outstanding`, which is computed from the flows.
    counts: Counts,
}

impl<K: Lane> Sending<K> {
    /// Creates a table that assigns the ids `first`, `first + stride` and so on. It never assigns 0.
    pub(crate) fn new(first: u32, stride: u32) -> Self {
        Self {
            ids: HashMap::default(),
            flows: HashMap::default(),
            orders: HashMap::default(),
            doubts: FlowsInDoubt::new(),
            named: HashMap::new(),
            last: None,
            next_id: first,
            stride,
            limit: FLOWS_MAX / stride.max(1) as usize,
            bytes: 0,
            counts: Counts::default(),
        }
    }

    /// Tries to allocate a sequence number for one message.
    pub(crate) fn send(&mut self, key: &K, now: CurrentRoute) -> SendStep {
        self.number(key, now, FLOW_WINDOW)
    }

    /// Tries to allocate a sequence number for a message that must not wait. It uses only the initial window, so that the message can be
    /// sent whatever its size.
    pub(crate) fn send_at_once(&mut self, key: &K, now: CurrentRoute) -> SendStep {
        self.number(key, now, FLOW_FIRST_WINDOW)
    }

    /// Returns whether any sender uses more than lane 0.
    pub(crate) fn has_lanes(&self) -> bool {
        !self.orders.is_empty()
    }

    /// Returns whether a lane of a flow has to finish its outstanding messages before the route changes. `first` is the key of lane 0.
    #[inline(never)]
    pub(crate) fn is_rerouting(&self, first: &K, now: CurrentRoute) -> bool {
        let is_behind = |id| {
            let flow = self.flows.get(&id);
            flow.is_some_and(|flow| flow.next_route(now).is_none() && flow.key.first() == *first)
        };
        match self.orders.get(first) {
            Some((order, _)) => ids_from(*order).any(is_behind),
            None => self.ids.get(first).copied().is_some_and(is_behind),
        }
    }

    /// Returns how much of a window may be used while `bytes` are outstanding in all flows together.
    ///
    /// Without this limit, thousands of flows that are each within their own window could fill the agents' queues. The result is at least
    /// 1, so that a flow is never blocked by other flows alone.
    fn share(window: u32, bytes: u64) -> u32 {
        if bytes <= FLOWS_BYTES {
            return window;
        }
        let excess = bytes / (FLOWS_BYTES / 16);
        u32::try_from(u64::from(window) * 256 / (excess * excess)).unwrap_or(window).max(1)
    }

    fn number(&mut self, key: &K, now: CurrentRoute, most: u32) -> SendStep {
        let id = match &self.last {
            Some((last, id)) if last == key => *id,
            _ => {
                let known = self.ids.get(key).copied();
                let Some(id) = known.or_else(|| self.open(key, now)) else { return SendStep::TooMany };
                self.last = Some((key.clone(), id));
                id
            }
        };
        let Some(flow) = self.flows.get_mut(&id) else { return SendStep::TooMany };
        let Some(route) = flow.next_route(now) else { return SendStep::Wait };
        flow.route = route;
        // Messages that must not wait have their own limit, so the shared byte limit does not apply to them.
        let window = if most < FLOW_WINDOW { flow.window } else { Self::share(flow.window, self.bytes) };
        if flow.span() >= window.min(most) {
            return SendStep::Wait;
        }
        let sequence = flow.next;
        flow.done.make_room_for(flow.span() + 1, sequence.wrapping_sub(1));
        flow.next = sequence.wrapping_add(1);
        flow.bytes += SMALL_BYTES;
        self.bytes += SMALL_BYTES;
        self.counts.accepted += 1;
        SendStep::Go(FlowNumbers {
            flow: id,
            sequence,
            opens: sequence == 0,
            route: flow.route,
            report: flow.span() == window / 2 || flow.span() == window,
            wide: flow.window > FLOW_FIRST_WINDOW,
            within_first: flow.span() <= FLOW_FIRST_WINDOW,
        })
    }

    #[inline(never)]
    fn open(&mut self, key: &K, now: CurrentRoute) -> Option<u32> {
        if self.flows.len() >= self.limit {
            return None;
        }
        let is_alone = key.lane() == 0 && self.orders.is_empty() && self.doubts.is_empty();
        let (id, follows) = if is_alone { (self.new_order(), SlotSet::default()) } else { self.id_in_order(key)? };
        let flow = SenderFlow {
            key: key.clone(),
            base: 0,
            next: 0,
            done: Ring::default(),
            window: FLOW_FIRST_WINDOW,
            has_grown: false,
            is_heavy: false,
            is_in_doubt: false,
            follows,
            bytes: 0,
            route: now.route,
            opened: now.version,
            fencing: None,
            waiting: WaitingWakers::default(),
            large: Vec::new(),
            waiting_large: WaitingWakers::default(),
        };
        self.flows.insert(id, flow);
        self.ids.insert(key.clone(), id);
        if let Some(name) = key.name() {
            *self.named.entry(name.clone()).or_default() += 1;
        }
        Some(id)
    }

    /// Allocates the id of a new flow, and returns it with the flows in doubt that it follows. The flow shares the ordering id of those
    /// flows and of its open lanes.
    fn id_in_order(&mut self, key: &K) -> Option<(u32, SlotSet)> {
        let doubt = self.doubts.get(key);
        let (preferred, follows) = match doubt {
            Some(doubt) => (doubt.next_id(), doubt.flows),
            None => {
                let order = self.order_of(key).unwrap_or_else(|| self.new_order());
                (order | key.lane() << FLOW_ORDER_BITS, SlotSet::default())
            }
        };
        let mut free = ids_from(preferred).filter(|id| !self.flows.contains_key(id));
        let unused = free.clone().find(|id| !follows.has(*id));
        let id = unused.or_else(|| free.next())?;
        if doubt.is_some() {
            self.doubts.opened(key, id);
        }
        if key.lane() > 0 {
            self.orders.entry(key.first()).or_insert((id & FLOW_ORDER_MASK, 0)).1 += 1;
        }
        Some((id, follows))
    }

    /// Returns the ordering id that the lanes of a flow share, or `None` if no lane is open.
    pub(crate) fn order_of(&self, key: &K) -> Option<u32> {
        let first = key.first();
        self.orders.get(&first).map(|(order, _)| *order).or_else(|| self.ids.get(&first).map(|id| id & FLOW_ORDER_MASK))
    }

    fn new_order(&mut self) -> u32 {
        let mut order = self.next_id;
        while order == 0 || self.flows.contains_key(&order) || self.orders.values().any(|(used, _)| *used == order) {
            order = order.wrapping_add(self.stride) & FLOW_ORDER_MASK;
        }
        self.next_id = order.wrapping_add(self.stride) & FLOW_ORDER_MASK;
        order
    }

    /// Registers a waiting sender after [`SendStep::Wait`].
    ///
    /// Returns `None` if the flow has closed in the meantime, in which case the caller should retry. Otherwise returns the expired
    /// wakers, which the caller must wake.
    pub(crate) fn wait(&mut self, key: &K, waker: &Waker, now: u64) -> Option<Vec<Waker>> {
        let flow = self.ids.get(key).and_then(|id| self.flows.get_mut(id))?;
        Some(flow.waiting.add(waker, now))
    }

    /// Reserves room for a large message that already has a sequence number. Returns whether it may be sent.
    ///
    /// Outstanding large messages may total at most [`FLOW_LARGE_BYTES`], but a single one is always allowed.
    pub(crate) fn takes_large(&mut self, id: u32, number: u32, bytes: usize) -> bool {
        let Some(flow) = self.flows.get_mut(&id) else { return false };
        let outstanding: usize = flow.large.iter().map(|(_, bytes)| bytes).sum();
        let takes = flow.large.is_empty() || outstanding + bytes <= FLOW_LARGE_BYTES;
        if takes {
            flow.large.push((number, bytes));
        }
        takes
    }

    /// Like [`Sending::wait`], for a sender whose large message [`Sending::takes_large`] has refused.
    pub(crate) fn wait_large(&mut self, key: &K, waker: &Waker, now: u64) -> Option<Vec<Waker>> {
        let flow = self.ids.get(key).and_then(|id| self.flows.get_mut(id)).filter(|flow| !flow.large.is_empty())?;
        Some(flow.waiting_large.add(waker, now))
    }

    /// Records the outcome of `count` messages, starting at sequence number `first`. Messages that already have an outcome are ignored.
    pub(crate) fn end(&mut self, id: u32, first: u32, count: u32, end: SentEnd) -> News<K> {
        let Some(flow) = self.flows.get_mut(&id) else { return News::default() };
        let large = flow.large.len();
        let base = flow.base;
        let had_fence = flow.fencing.is_some();
        let before = flow.outstanding();
        let ended = flow.settle(first, count);
        if ended > 0 {
            // Use the average size, because the flow does not track the size of each message.
            let freed = flow.bytes * u64::from(ended) / u64::from(before.max(ended));
            flow.bytes -= freed;
            self.bytes -= freed;
            flow.is_in_doubt |= end.may_still_arrive();
            if !flow.follows.is_empty() && end == SentEnd::Settled {
                self.doubts.remove(&flow.key, mem::take(&mut flow.follows));
            }
        }
        count_ends(&mut self.counts, end, u64::from(ended));
        let mut news = News { ended, ..News::default() };
        let freed = if flow.large.len() < large { flow.waiting_large.take_all() } else { Vec::new() };
        // A flow with a direct route did not go to a troupe, because the name had a different holder at that time.
        let is_spared = end == SentEnd::Spared && flow.route == FlowRoute::Agent;
        if let Some(mut fencing) = flow.take_ended_fence().filter(|_| !is_spared) {
            if fencing.then.is_empty() && end.may_still_arrive() && flow.key.name().is_some() {
                // The barrier was lost with a host, which may have returned earlier messages for the name's next holder.
                fencing.then.push(Via::Agent);
            }
            if flow.outstanding() > 0 && !fencing.then.is_empty() {
                // Put the completed barrier back, so that the next one can reuse its number if no other number is free.
                let then = fencing.then.clone();
                flow.fencing = Some(fencing);
                let key = flow.key.clone();
                news.fence = flow.fence_numbers(id, then).map(|numbers| FlowFence { key, numbers });
                news.woken = freed;
                return news;
            }
            if flow.outstanding() > 0 {
                let numbers = (0..flow.span()).map(|number| flow.base.wrapping_add(number));
                let lost = numbers.filter(|number| flow.is_outstanding(*number)).collect();
                news.lost = Some((flow.key.clone(), lost));
                count_ends(&mut self.counts, SentEnd::Unsettled, u64::from(flow.outstanding()));
            }
            news.woken = self.forget(id);
            news.woken.extend(freed);
            return news;
        }
        if flow.outstanding() == 0 {
            news.woken = self.forget(id);
        } else if flow.fencing.is_none() && (flow.base != base || had_fence || mem::take(&mut flow.has_grown)) {
            // Wake senders only if the window really has more room. A sender whose message is too large for the remaining room gives its
            // number back, and that must not wake another sender with the same problem.
            let room = flow.window.saturating_sub(flow.span()) as usize;
            news.woken = flow.waiting.take(room);
        }
        news.woken.extend(freed);
        news
    }

    /// Records the actual size of the message that was last sent in a flow.
    pub(crate) fn weigh(&mut self, id: u32, bytes: usize) {
        if let Some(flow) = self.flows.get_mut(&id) {
            let more = (bytes as u64).saturating_sub(SMALL_BYTES);
            flow.bytes += more;
            self.bytes += more;
        }
    }

    /// Limits a flow to the initial window from now on, because it carries a message that is not small.
    pub(crate) fn narrow(&mut self, id: u32) {
        if let Some(flow) = self.flows.get_mut(&id) {
            flow.window = FLOW_FIRST_WINDOW;
            flow.is_heavy = true;
        }
    }

    /// Grows a flow to the wide window, if it is eligible, after a report of its receiver.
    pub(crate) fn widen(&mut self, id: u32) {
        if let Some(flow) = self.flows.get_mut(&id).filter(|flow| flow.key.stays() && !flow.is_heavy) {
            flow.has_grown |= flow.window < FLOW_WINDOW;
            flow.window = FLOW_WINDOW;
        }
    }

    fn forget(&mut self, id: u32) -> Vec<Waker> {
        let Some(mut flow) = self.flows.remove(&id) else { return Vec::new() };
        self.bytes -= flow.bytes;
        self.last.take_if(|(_, last)| *last == id);
        self.ids.remove(&flow.key);
        if flow.is_in_doubt {
            self.doubts.add(&flow.key, id);
        }
        if flow.key.lane() > 0 {
            let first = flow.key.first();
            if let Some((_, beside)) = self.orders.get_mut(&first) {
                *beside -= 1;
                if *beside == 0 {
                    self.orders.remove(&first);
                }
            }
        }
        if let Some(name) = flow.key.name()
            && let Entry::Occupied(mut flows) = self.named.entry(name.clone())
        {
            *flows.get_mut() -= 1;
            if *flows.get() == 0 {
                flows.remove();
            }
        }
        if self.flows.is_empty() {
            // Release the memory that a burst of flows has allocated.
            self.flows.shrink_to(64);
            self.ids.shrink_to(64);
            self.named.shrink_to(64);
        }
        flow.take_waiting()
    }

    /// Returns the number of open flows.
    pub(crate) fn len(&self) -> usize {
        self.flows.len()
    }

    /// Returns a description of each open flow.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn described(&self) -> Vec<String>
    where
        K: std::fmt::Debug,
    {
        self.flows.values().map(|flow| format!("{flow:?}")).collect()
    }

    /// Returns the number of outstanding messages in all flows.
    pub(crate) fn outstanding(&self) -> u64 {
        self.flows.values().map(|flow| u64::from(flow.outstanding())).sum()
    }

    /// Returns the counts of sent messages by outcome.
    pub(crate) fn counts(&self) -> Counts {
        Counts { outstanding: self.outstanding(), ..self.counts.clone() }
    }

    /// Starts barriers after receivers were lost, because their messages might otherwise never be reported.
    ///
    /// `fits` returns the routes to check for each flow. If there are several, they are used one after the other, starting with the last.
    /// Returns the barriers that the caller must send now.
    pub(crate) fn fence_where(&mut self, fits: impl Fn(&K, FlowRoute) -> Vec<Via>) -> Vec<FlowFence<K>> {
        let fence = |(id, flow): (&u32, &mut SenderFlow<K>)| {
            let numbers = flow.fence_numbers(*id, fits(&flow.key, flow.route))?;
            Some(FlowFence { key: flow.key.clone(), numbers })
        };
        self.flows.iter_mut().filter_map(fence).collect()
    }

    /// Returns whether any flow is waiting for a barrier.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn is_fencing(&self) -> bool {
        self.flows.values().any(|flow| flow.fencing.is_some())
    }

    /// Returns whether a flow whose key matches the predicate has outstanding messages.
    pub(crate) fn has_flow(&self, is: impl Fn(&K) -> bool) -> bool {
        self.ids.keys().any(is)
    }

    /// Returns whether messages to this name are outstanding.
    pub(crate) fn has_flow_to(&self, name: &str) -> bool {
        self.named.contains_key(name)
    }

    /// Registers `waker` if any lane of a flow has outstanding messages. `first` is the key of lane 0.
    ///
    /// Returns `None` if nothing is outstanding. Otherwise returns the expired wakers, which the caller must wake.
    pub(crate) fn wait_for_all(&mut self, first: &K, waker: Option<&Waker>, now: u64) -> Option<Vec<Waker>> {
        let flow = match self.ids.get(first) {
            Some(id) => self.flows.get_mut(id),
            None if self.orders.contains_key(first) => self.flows.values_mut().find(|flow| flow.key.first() == *first),
            None => None,
        };
        flow.map(|flow| waker.map(|waker| flow.waiting.add(waker, now)).unwrap_or_default())
    }

    /// Removes all flows after the link is lost, and counts their outstanding messages as unsettled. Returns the senders to wake.
    pub(crate) fn lose(&mut self) -> Vec<Waker> {
        let outstanding = self.outstanding();
        count_ends(&mut self.counts, SentEnd::Unsettled, outstanding);
        self.last = None;
        self.bytes = 0;
        self.ids.clear();
        self.orders.clear();
        self.doubts = FlowsInDoubt::new();
        self.named.clear();
        let flows = mem::take(&mut self.flows).into_values();
        flows.flat_map(|mut flow| flow.take_waiting()).collect()
    }
}

fn count_ends(counts: &mut Counts, end: SentEnd, ended: u64) {
    match end {
        SentEnd::Settled => counts.settled += ended,
        SentEnd::Unsettled => counts.unsettled += ended,
        SentEnd::Undone => counts.accepted -= ended,
        SentEnd::Returned { reason, doubtful } if ended > 0 => {
            counts.add_returned(reason, ended);
            counts.doubtful += if doubtful { ended } else { 0 };
        }
        SentEnd::Returned { .. } | SentEnd::Spared => {}
    }
}
