//! A queue of timers, ordered by deadline. It has no clock or lock, because [`Timers`](super::timers::Timers) provides those.
//!
//! The design is optimized for ask timeouts. There are millions of them, their deadlines are in creation order, and nearly all asks get
//! their reply long before the deadline. Timers that are armed in deadline order therefore go into a FIFO queue, and only the others need
//! a heap. Each insertion removes obsolete entries from the front of the queue. Obsolete entries behind a live one are removed once they
//! make up half of all entries.

use std::{
    cmp::Ordering,
    collections::{BinaryHeap, VecDeque},
    mem,
    sync::Arc,
};

/// The minimum number of entries for a sweep, which removes all obsolete entries.
pub(super) const SWEEP_FROM: usize = 1024;

/// An action that runs at a deadline, unless it is obsolete by then.
pub(crate) trait Expire: Send + Sync {
    /// Runs when the deadline is reached.
    fn expire(self: Arc<Self>);
    /// Returns whether the action is obsolete.
    fn is_over(&self) -> bool;
}

struct Due {
    at: u64,
    what: Arc<dyn Expire>,
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        self.at == other.at
    }
}
impl Eq for Due {}
impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Due {
    fn cmp(&self, other: &Self) -> Ordering {
        // The order is reversed, because the heap yields the greatest entry first and the earliest is needed.
        other.at.cmp(&self.at)
    }
}

/// See the module documentation. It never drops an entry itself, because that could drop a user's value while a lock is held.
#[derive(Default)]
pub(super) struct Deadlines {
    in_order: VecDeque<Due>,
    others: BinaryHeap<Due>,
    /// The number of entries that remained after the last sweep.
    swept_to: usize,
}

impl Deadlines {
    /// Adds an entry. Returns the first entry of the queue if that entry is obsolete.
    #[inline]
    pub(super) fn add(&mut self, at: u64, what: Arc<dyn Expire>) -> Option<Arc<dyn Expire>> {
        let over = self.in_order.pop_front_if(|due| due.what.is_over());
        // A distant deadline at the end would keep all earlier ones out of the queue.
        if let Some(later) = self.in_order.pop_back_if(|last| last.at > at) {
            self.others.push(later);
        }
        match self.in_order.back() {
            Some(last) if last.at > at => self.others.push(Due { at, what }),
            _ => self.in_order.push_back(Due { at, what }),
        }
        over.map(|due| due.what)
    }

    pub(super) fn len(&self) -> usize {
        self.in_order.len() + self.others.len()
    }

    /// Returns whether enough entries were added since the last [`Deadlines::sweep`] to make another one worthwhile.
    #[inline]
    pub(super) fn wants_sweep(&self) -> bool {
        self.len() >= SWEEP_FROM.max(2 * self.swept_to)
    }

    /// Removes all obsolete entries.
    #[cold]
    pub(super) fn sweep(&mut self) -> Vec<Arc<dyn Expire>> {
        let mut in_order = Vec::from(mem::take(&mut self.in_order));
        let mut others = mem::take(&mut self.others).into_vec();
        let is_over = |due: &mut Due| due.what.is_over();
        let over = in_order.extract_if(.., is_over).chain(others.extract_if(.., is_over)).map(|due| due.what).collect();
        self.in_order = in_order.into();
        self.others = others.into();
        self.swept_to = self.len();
        over
    }

    /// Removes the due entries, earliest first, and the obsolete ones before the next live entry. Returns when that entry is due.
    pub(super) fn take_due(&mut self, now: u64, due: &mut Vec<Arc<dyn Expire>>) -> Option<u64> {
        loop {
            // The greater entry is the earlier one, and `None` is less than any entry.
            let is_queued = self.in_order.front() >= self.others.peek();
            let first = if is_queued { self.in_order.front() } else { self.others.peek() }?;
            if first.at > now && !first.what.is_over() {
                return Some(first.at);
            }
            let first = if is_queued { self.in_order.pop_front() } else { self.others.pop() };
            due.extend(first.map(|first| first.what));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use proptest::prelude::*;
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    /// Records its deadline when it expires.
    struct Noted {
        at: u64,
        is_over: AtomicBool,
        expired: Arc<Mutex<Vec<u64>>>,
    }

    impl Expire for Noted {
        fn expire(self: Arc<Self>) {
            if !self.is_over() {
                self.expired.lock().push(self.at);
            }
        }

        fn is_over(&self) -> bool {
            self.is_over.load(Relaxed)
        }
    }

    fn noted(at: u64, expired: &Arc<Mutex<Vec<u64>>>) -> Arc<Noted> {
        Arc::new(Noted { at, is_over: AtomicBool::new(false), expired: expired.clone() })
    }

    proptest! {
        #[test]
        #[cfg_attr(miri, ignore = "no unsafe code, and many cases")]
        fn deadlines_expire_in_order_and_no_live_one_is_lost(
            armed in prop::collection::vec((0..100_u64, any::<bool>(), any::<bool>()), 0..60),
            now in 0..100_u64,
        ) {
            let mut deadlines = Deadlines::default();
            let expired = Arc::default();
            let mut live = Vec::new();
            for (at, ends, sweeps) in armed {
                let entry = noted(at, &expired);
                prop_assert!(deadlines.add(at, entry.clone()).is_none_or(|taken| taken.is_over()));
                entry.is_over.store(ends, Relaxed);
                live.extend((!ends).then_some(at));
                prop_assert!(!sweeps || deadlines.sweep().iter().all(|taken| taken.is_over()));
            }
            live.sort_unstable();
            let later = live.split_off(live.partition_point(|at| *at <= now));
            let mut due = Vec::new();
            prop_assert_eq!(deadlines.take_due(now, &mut due), later.first().copied());
            due.into_iter().for_each(Expire::expire);
            prop_assert_eq!(&*expired.lock(), &live);
        }
    }

    #[test]
    fn deadlines_of_answered_asks_do_not_accumulate_behind_a_distant_one() {
        let mut deadlines = Deadlines::default();
        let expired = Arc::default();
        deadlines.add(1_000_000, noted(1_000_000, &expired));
        for at in 0..100 {
            let ask = noted(at, &expired);
            deadlines.add(at, ask.clone());
            ask.is_over.store(true, Relaxed);
            assert_eq!(deadlines.len(), 2);
        }
    }
}
