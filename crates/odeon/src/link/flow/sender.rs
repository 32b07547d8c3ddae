//! The sender's side of flows.

use super::{CurrentRoute, FlowNumbers, FlowRoute, Lane, SendStep, waiting::WaitingWakers};
use odeon_protocol::{
    Counts, Direct, Reason,
    fast_hash::FastHash,
    frame::FLOW_ORDER_BITS,
    limits::{FLOW_FIRST_WINDOW, FLOW_LARGE_BYTES, FLOW_WINDOW, FLOWS_BYTES, FLOWS_MAX},
    ring::Ring,
};
use std::{
    collections::{HashMap, hash_map::Entry},
    mem,
    sync::Arc,
    task::Waker,
};

/// What a message counts for, unless [`Sending::weigh`] says that it is larger.
const SMALL_BYTES: u64 = 128;

/// Which way a fence takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    /// To the place that is lost: its agent sends on or back what still comes for it.
    Place(Direct),
    /// By the name alone: this agent has taken back what was on its way to that place.
    Agent,
}

/// A fence to be sent: see the module's head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FlowFence<K> {
    pub(crate) key: K,
    pub(crate) numbers: FlowNumbers,
}

/// How messages ended for their sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SentEnd {
    /// Their receiver says so, or has answered.
    Settled,
    /// They came back.
    Returned {
        /// Why.
        reason: Reason,
        /// Whether it is unknown if they were handled: no receiver gave them back.
        doubtful: bool,
    },
    /// Nobody will say what became of them.
    Unsettled,
    /// A fence found the name with a troupe: the agent says of each message whether it is lost.
    Spared,
    /// They were not queued: they were never accepted.
    Undone,
}

/// What a report has changed.
#[derive(Debug)]
pub(crate) struct News<K> {
    /// How many of its messages were outstanding.
    pub(crate) ended: u32,
    /// To be woken, outside any lock.
    pub(crate) woken: Vec<Waker>,
    /// These messages of that flow are lost: nobody will ever tell what became of them.
    pub(crate) lost: Option<(K, Vec<u32>)>,
    /// To be sent now.
    pub(crate) fence: Option<FlowFence<K>>,
}

impl<K> Default for News<K> {
    fn default() -> Self {
        Self { ended: 0, woken: Vec::new(), lost: None, fence: None }
    }
}

/// The fence that a flow waits for.
#[derive(Debug)]
struct Fencing {
    number: u32,
    /// Which ways others go once this one has ended, the last first.
    then: Vec<Via>,
}

/// The sender's side of one flow.
#[derive(Debug)]
pub(super) struct SenderFlow<K> {
    key: K,
    /// Everything below is settled or came back.
    pub(super) base: u32,
    pub(super) next: u32,
    done: Ring,
    /// How many messages may be outstanding.
    window: u32,
    /// The window has grown, and waiting senders were not woken for it yet.
    has_grown: bool,
    /// It has messages that are not small: it keeps to the first window, so that its bytes are bounded.
    is_heavy: bool,
    /// About the bytes that are outstanding.
    bytes: u64,
    route: FlowRoute,
    opened: u64,
    fencing: Option<Box<Fencing>>,
    waiting: WaitingWakers,
    /// The numbers and bytes of large messages that are outstanding.
    large: Vec<(u32, usize)>,
    /// Who wants to send one.
    waiting_large: WaitingWakers,
}

impl<K> SenderFlow<K> {
    const fn span(&self) -> u32 {
        self.next.wrapping_sub(self.base)
    }

    /// Messages outstanding; the fence is none.
    const fn outstanding(&self) -> u32 {
        self.span() - self.done.count() - self.fencing.is_some() as u32
    }

    const fn is_outstanding(&self, number: u32) -> bool {
        number.wrapping_sub(self.base) < self.span() && !self.done.has(number)
    }

    /// The fence, if it has ended.
    fn take_ended_fence(&mut self) -> Option<Box<Fencing>> {
        let number = self.fencing.as_ref()?.number;
        if self.is_outstanding(number) { None } else { self.fencing.take() }
    }

    /// So many messages of these have ended now.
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

    /// The next number for a fence; an earlier one counts no more.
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

    /// How far its numbers may lie apart: builds that know one window only tell no more apart than that needs.
    const fn numbers(&self) -> u32 {
        if self.window == FLOW_FIRST_WINDOW && self.span() <= Ring::NARROW_BITS {
            Ring::NARROW_BITS
        } else {
            Ring::BITS
        }
    }

    /// All waiting senders, of small and large messages.
    fn take_waiting(&mut self) -> Vec<Waker> {
        let mut all = self.waiting.take_all();
        all.append(&mut self.waiting_large.take_all());
        all
    }

    /// The numbers of the first of several fences; the last way goes first.
    fn fence_numbers(&mut self, id: u32, mut ways: Vec<Via>) -> Option<FlowNumbers> {
        let route = match ways.pop()? {
            Via::Place(place) => FlowRoute::Place(place, 0),
            Via::Agent => FlowRoute::Agent,
        };
        let (sequence, wide) = (self.fence(ways), self.window > FLOW_FIRST_WINDOW);
        Some(FlowNumbers { flow: id, sequence, opens: false, route, report: true, wide, within_first: false })
    }
}

/// The sender's side of many flows. `K` says who sends to whom.
#[derive(Debug)]
pub(crate) struct Sending<K> {
    pub(super) ids: HashMap<K, u32, FastHash>,
    pub(super) flows: HashMap<u32, SenderFlow<K>, FastHash>,
    /// The order of flows beside one another, and how many they are besides the first; seldom any.
    orders: HashMap<K, (u32, u32), FastHash>,
    /// How many flows go to each name: thousands may be open when it is asked whether one does.
    named: HashMap<Arc<str>, u32>,
    /// The flow that was used last: most messages follow another one of theirs.
    last: Option<(K, u32)>,
    next_id: u32,
    /// Added to get the next flow's id, so that several tables share the numbers.
    stride: u32,
    limit: usize,
    /// Those of all flows.
    bytes: u64,
    /// All but `outstanding`, which the flows know.
    counts: Counts,
}

impl<K: Lane> Sending<K> {
    /// A table that gives out the ids `first`, `first + stride`, …; 0 is never given.
    pub(crate) fn new(first: u32, stride: u32) -> Self {
        Self {
            ids: HashMap::default(),
            flows: HashMap::default(),
            orders: HashMap::default(),
            named: HashMap::new(),
            last: None,
            next_id: first,
            stride,
            limit: FLOWS_MAX / stride.max(1) as usize,
            bytes: 0,
            counts: Counts::default(),
        }
    }

    /// Asks to send one message.
    pub(crate) fn send(&mut self, key: &K, now: CurrentRoute) -> SendStep {
        self.number(key, now, FLOW_WINDOW)
    }

    /// Asks to send one that must not wait: within the first window, so that it goes whatever its size.
    pub(crate) fn send_at_once(&mut self, key: &K, now: CurrentRoute) -> SendStep {
        self.number(key, now, FLOW_FIRST_WINDOW)
    }

    /// How much of a window may be used with so many bytes outstanding in all flows: thousands of receivers, none of which is
    /// behind by itself, are not to fill the queues of the agents. It never is nothing, so that nobody waits for others.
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
        if flow.fencing.is_some() {
            return SendStep::Wait;
        }
        match flow.route {
            // The agent has sent what it held to the first place that it named since.
            FlowRoute::Agent if now.since <= flow.opened => {}
            FlowRoute::Agent if now.before <= flow.opened && now.route != FlowRoute::Agent => flow.route = now.route,
            // There was a second one since, or none: what went to the first may be on its way back.
            FlowRoute::Agent => return SendStep::Wait,
            FlowRoute::Place(..) if flow.route != now.route => return SendStep::Wait,
            FlowRoute::Place(..) => {}
        }
        // What must not wait has its own bound.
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
        let id = self.order(key) | key.lane() << FLOW_ORDER_BITS;
        let flow = SenderFlow {
            key: key.clone(),
            base: 0,
            next: 0,
            done: Ring::default(),
            window: FLOW_FIRST_WINDOW,
            has_grown: false,
            is_heavy: false,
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

    /// The order of a flow to be opened: that of those beside it, or a new one.
    fn order(&mut self, key: &K) -> u32 {
        if key.lane() > 0 || !self.orders.is_empty() {
            let order = self.order_of(key).unwrap_or_else(|| self.new_order());
            if key.lane() > 0 {
                self.orders.entry(key.first()).or_insert((order, 0)).1 += 1;
            }
            return order;
        }
        self.new_order()
    }

    /// The order of a flow and those beside it, if any is open.
    pub(crate) fn order_of(&self, key: &K) -> Option<u32> {
        let first = key.first();
        self.orders.get(&first).map(|(order, _)| *order).or_else(|| self.ids.get(&first).copied())
    }

    fn new_order(&mut self) -> u32 {
        const MASK: u32 = (1 << FLOW_ORDER_BITS) - 1;
        let mut order = self.next_id;
        while order == 0 || self.flows.contains_key(&order) || self.orders.values().any(|(used, _)| *used == order) {
            order = order.wrapping_add(self.stride) & MASK;
        }
        self.next_id = order.wrapping_add(self.stride) & MASK;
        order
    }

    /// Registers a sender after [`SendStep::Wait`]. Nothing if there is room by now: try again. Else the wakers of those that have waited
    /// for too long.
    pub(crate) fn wait(&mut self, key: &K, waker: &Waker, now: u64) -> Option<Vec<Waker>> {
        let flow = self.ids.get(key).and_then(|id| self.flows.get_mut(id))?;
        Some(flow.waiting.add(waker, now))
    }

    /// Whether a large message with a number of the flow may go. At most [`FLOW_LARGE_BYTES`] of them, or one, are
    /// outstanding.
    pub(crate) fn takes_large(&mut self, id: u32, number: u32, bytes: usize) -> bool {
        let Some(flow) = self.flows.get_mut(&id) else { return false };
        let outstanding: usize = flow.large.iter().map(|(_, bytes)| bytes).sum();
        let takes = flow.large.is_empty() || outstanding + bytes <= FLOW_LARGE_BYTES;
        if takes {
            flow.large.push((number, bytes));
        }
        takes
    }

    /// As [`Sending::wait`], for who wants to send a large message after [`Sending::takes_large`] refused one.
    pub(crate) fn wait_large(&mut self, key: &K, waker: &Waker, now: u64) -> Option<Vec<Waker>> {
        let flow = self.ids.get(key).and_then(|id| self.flows.get_mut(id)).filter(|flow| !flow.large.is_empty())?;
        Some(flow.waiting_large.add(waker, now))
    }

    /// `count` messages of a flow, from number `first` on, have ended. Those that had ended before are not counted again.
    pub(crate) fn end(&mut self, id: u32, (first, count): (u32, u32), end: SentEnd) -> News<K> {
        let Some(flow) = self.flows.get_mut(&id) else { return News::default() };
        let (large, base, had_fence) = (flow.large.len(), flow.base, flow.fencing.is_some());
        let before = flow.outstanding();
        let ended = flow.settle(first, count);
        if ended > 0 {
            // Their average size: the flow does not know that of each.
            let freed = flow.bytes * u64::from(ended) / u64::from(before.max(ended));
            flow.bytes -= freed;
            self.bytes -= freed;
        }
        count_ends(&mut self.counts, end, u64::from(ended));
        let mut news = News { ended, ..News::default() };
        let freed = if flow.large.len() < large { flow.waiting_large.take_all() } else { Vec::new() };
        // What went to a place went to no troupe: the name's holder was another one then.
        let is_spared = end == SentEnd::Spared && flow.route == FlowRoute::Agent;
        if let Some(fencing) = flow.take_ended_fence().filter(|_| !is_spared) {
            if flow.outstanding() > 0 && !fencing.then.is_empty() {
                // Taken up again, so that the next one finds room.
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
            // Only then is there more room: who found too little for a larger message gives its number back, and would wake
            // another one of them for it.
            let room = flow.window.saturating_sub(flow.span()) as usize;
            news.woken = flow.waiting.take(room);
        }
        news.woken.extend(freed);
        news
    }

    /// The message that was sent last in that flow has so many bytes.
    pub(crate) fn weigh(&mut self, id: u32, bytes: usize) {
        if let Some(flow) = self.flows.get_mut(&id) {
            let more = (bytes as u64).saturating_sub(SMALL_BYTES);
            flow.bytes += more;
            self.bytes += more;
        }
    }

    /// A message that is not small goes in that flow, which keeps to the first window from now on.
    pub(crate) fn narrow(&mut self, id: u32) {
        if let Some(flow) = self.flows.get_mut(&id) {
            (flow.window, flow.is_heavy) = (FLOW_FIRST_WINDOW, true);
        }
    }

    /// The receiver of a flow can take the full window.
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
            // A burst of flows leaves no memory behind.
            self.flows.shrink_to(64);
            self.ids.shrink_to(64);
            self.named.shrink_to(64);
        }
        flow.take_waiting()
    }

    /// How many flows are open.
    pub(crate) fn len(&self) -> usize {
        self.flows.len()
    }

    /// The open flows, in words.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn described(&self) -> Vec<String>
    where
        K: std::fmt::Debug,
    {
        self.flows.values().map(|flow| format!("{flow:?}")).collect()
    }

    /// Messages outstanding in all flows.
    pub(crate) fn outstanding(&self) -> u64 {
        self.flows.values().map(|flow| u64::from(flow.outstanding())).sum()
    }

    /// What was sent, by how it ended.
    pub(crate) fn counts(&self) -> Counts {
        Counts { outstanding: self.outstanding(), ..self.counts.clone() }
    }

    /// Receivers are gone, and their messages may never be reported. Sends a fence in each flow that `fits` names ways for; if there are
    /// several ways, one after the other, the last first.
    pub(crate) fn fence_where(&mut self, fits: impl Fn(&K, FlowRoute) -> Vec<Via>) -> Vec<FlowFence<K>> {
        let fence = |(id, flow): (&u32, &mut SenderFlow<K>)| {
            let numbers = flow.fence_numbers(*id, fits(&flow.key, flow.route))?;
            Some(FlowFence { key: flow.key.clone(), numbers })
        };
        self.flows.iter_mut().filter_map(fence).collect()
    }

    /// Whether any flow waits for a fence.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn is_fencing(&self) -> bool {
        self.flows.values().any(|flow| flow.fencing.is_some())
    }

    /// Whether messages of such a flow are outstanding.
    pub(crate) fn has_flow(&self, is: impl Fn(&K) -> bool) -> bool {
        self.ids.keys().any(is)
    }

    /// Whether messages to that name are outstanding.
    pub(crate) fn has_flow_to(&self, name: &str) -> bool {
        self.named.contains_key(name)
    }

    /// Whether anything is outstanding in a flow or one beside it, of which this is the first; if so, whoever waits is woken
    /// after. Nothing if there is not; else whom to wake, as they have waited for long.
    pub(crate) fn wait_for_all(&mut self, first: &K, waker: Option<&Waker>, now: u64) -> Option<Vec<Waker>> {
        let flow = match self.ids.get(first) {
            Some(id) => self.flows.get_mut(id),
            None if self.orders.contains_key(first) => self.flows.values_mut().find(|flow| flow.key.first() == *first),
            None => None,
        };
        flow.map(|flow| waker.map(|waker| flow.waiting.add(waker, now)).unwrap_or_default())
    }

    /// Forgets everything: the link is lost, and nobody will say what became of what is outstanding. Returns whom to wake.
    pub(crate) fn lose(&mut self) -> Vec<Waker> {
        let outstanding = self.outstanding();
        count_ends(&mut self.counts, SentEnd::Unsettled, outstanding);
        (self.last, self.bytes) = (None, 0);
        self.ids.clear();
        self.orders.clear();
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
