//! Refuses the asks that an overloaded actor cannot answer in time. `odeon_cluster::overload` makes the decision.

use super::{NextStep, RunningCell};
use crate::{clock, error::Error, runtime::core::envelope::MailboxEntry};
use odeon_cluster::overload::{Front, Shedder};
use odeon_protocol::{Reason, Time};
use std::{mem, sync::atomic::Ordering, time::Duration};

/// Bit of [`CellBody::checks`](crate::runtime::core::cell::CellBody::checks): the actor has a [`Shedder`].
pub(super) const SHEDS: u8 = 1;
/// This many entries at the end of the mailbox show the callers' timeout.
const NEWEST: usize = 8;

pub(super) fn deadline_of(entry: &mut MailboxEntry) -> Option<Time> {
    Some(Time::from_nanos(entry.envelope_mut()?.handle()?.slot()?.facts().deadline))
}

impl RunningCell<'_> {
    fn shedder<T>(&self, change: impl FnOnce(&mut Shedder) -> T) -> T {
        self.head.with_extra(|extra| change(extra.shedder.get_or_insert_default()))
    }

    /// Begins to measure the actor, because an ask has expired in its mailbox.
    pub(super) fn note_expired(&self) {
        self.body().checks |= SHEDS;
        self.shedder(|shedder| shedder.expired(Time::from_nanos(clock::fine())));
    }

    /// Runs between two messages. Returns `None` if the next one may be taken.
    #[cold]
    pub(super) fn shed(&self) -> Option<NextStep> {
        if self.body().checks & SHEDS == 0 {
            return None;
        }
        let now = Time::from_nanos(clock::fine());
        if !self.shedder(|shedder| shedder.ready(now)) {
            self.body().checks &= !SHEDS;
            self.head.with_extra(|extra| extra.shedder = None);
            return None;
        }
        let table = match self.peek() {
            Ok(next) => next?.table(),
            Err(turn) => return Some(NextStep::Stop(turn)),
        };
        if !self.front(table.type_id, now).is_some_and(|front| self.shedder(|shedder| shedder.refuses(front, now))) {
            self.shedder(|shedder| shedder.begin(table.type_id, now));
            return None;
        }
        let mut envelope = self.body().batch.pop_front()?.into_envelope()?;
        let text = format!("{} is overloaded, and could not have replied to {} in time", self.head.label(), table.name);
        self.head.system.counters.late.fetch_add(1, Ordering::Relaxed);
        self.head.system.activity.refused(self.head);
        envelope.handle().map(mem::take).unwrap_or_default().fail(Error::from_wire(Reason::Deadline, text, false));
        self.drop_unhandled(envelope);
        Some(NextStep::Go)
    }

    /// Describes the first entry of the batch, if it is an ask.
    fn front(&self, message: u64, now: Time) -> Option<Front> {
        let batch = &mut self.body().batch;
        let deadline = deadline_of(batch.iter_mut().next()?)?;
        let commit = self.head.always_saves().map(|_| self.head.system.commit_nanos.load(Ordering::Relaxed));
        let mut inbox = self.head.inbox.lock();
        let behind = batch.len() - 1 + inbox.queue.len() + inbox.waiters.as_ref().map_or(0, |waiters| waiters.len());
        let newest = batch.iter_mut().chain(inbox.queue.iter_mut()).rev().take(NEWEST).filter_map(deadline_of).min();
        let remaining = deadline.since(now);
        let newest_remaining = newest.unwrap_or(deadline).since(now);
        Some(Front { message, remaining, behind, newest_remaining, commit: commit.map(Duration::from_nanos) })
    }
}
