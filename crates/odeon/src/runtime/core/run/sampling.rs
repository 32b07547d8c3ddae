//! Times the handler of a sampled message.

use super::{NextStep, RunningCell};
use crate::{
    clock,
    runtime::core::{
        activity::{Resumes, Sample, WorkSample},
        envelope::{Envelope, MessageOrigin, MessageTable},
        scratch::{Parked, PollStep},
    },
};
use std::{sync::atomic::Ordering, task::Context};

impl RunningCell<'_> {
    /// Counts and handles a message for which the fast counter did not suffice, and times it if it is due.
    ///
    /// # Safety
    /// As for [`Self::start_handler`].
    #[cold]
    #[inline(never)]
    pub(super) unsafe fn handle_sampled(&mut self, place: *mut Envelope, table: &'static MessageTable) -> NextStep {
        let head = self.head;
        let log = &self.head.system.activity;
        let sample = self.begin_sample(table);
        // Inspections find the handler of a blocking actor only here, because its thread has no seat.
        if let (Some(sample), None) = (sample, self.seat) {
            log.keep_unfinished(head.serial, sample);
        }
        let is_remote = matches!(self.current().origin, MessageOrigin::Remote(_));
        // SAFETY: guaranteed by the caller.
        let step = unsafe { self.start_handler(place) };
        if let Some(Sample { began, weight, .. }) = sample {
            log.record_work(head, WorkSample { nanos: clock::fine().saturating_sub(began), is_remote, weight });
        }
        match (sample, &step) {
            (None, _) => {}
            (Some(sample), PollStep::Parked) => {
                log.keep_unfinished(head.serial, sample);
                self.body().sampled = Some(Resumes::FIRST);
            }
            (Some(_), _) if self.seat.is_none() => self.end_sample(),
            (Some(sample), _) => log.finished(head, sample),
        }
        self.after(step)
    }

    fn begin_sample(&self, table: &'static MessageTable) -> Option<Sample> {
        let head = self.head;
        if let Some(seat) = self.seat {
            seat.beats.store(seat.beats.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        }
        let weight = if head.kind.options.blocking {
            // Its threads cannot share a countdown, so each message is timed.
            head.system.activity.count_unseated(head, table);
            1
        } else {
            self.counters.count_slowly(table.key, (head.kind.name, table.name), clock::fine)?
        };
        head.inbox.lock().time_next_message();
        Some(Sample { message: table.name, began: clock::fine(), weight })
    }

    /// Resumes the sampled handler, and records `weight` times its time as work.
    #[cold]
    #[inline(never)]
    pub(super) fn poll_timed(&self, parked: Parked, weight: u64) -> Result<PollStep, Parked> {
        let log = &self.head.system.activity;
        let began = clock::fine();
        let polled = parked.poll(&mut Context::from_waker(self.waker));
        let nanos = clock::fine().saturating_sub(began).saturating_mul(weight);
        log.resumed(self.head, nanos.saturating_mul(log.weight_of_unfinished(self.head.serial)));
        polled
    }

    /// Records the sample of a handler that has finished after an await.
    #[cold]
    pub(super) fn end_sample(&self) {
        self.body().sampled = None;
        let log = &self.head.system.activity;
        if let Some(sample) = log.take_unfinished(self.head.serial) {
            log.finished(self.head, sample);
        }
    }
}
