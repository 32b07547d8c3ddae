//! The queue of replies that wait for a commit, and of the barriers behind them (SV-3, SV-4). It has no lock or I/O.

use super::machine::{SaveMachine, Verdict, Version};
use crate::error::Error;
use std::mem;

/// Holds replies of type `R` and barriers (fences) of type `F` in the order of their arrival.
pub(super) struct OwedQueue<R, F> {
    waiting: Vec<Owed<R, F>>,
    /// The number of batches that were taken and are still being sent, outside the lock.
    batches: u32,
    /// Barriers that only wait for those batches.
    fences: Vec<F>,
}

enum Owed<R, F> {
    Reply { needs: Version, reply: R },
    Fence(F),
}

/// Replies that no longer wait, each with the error that replaces it, if any.
pub(super) type Batch<R> = Vec<(R, Option<Error>)>;

impl<R, F> OwedQueue<R, F> {
    pub(super) const fn new() -> Self {
        Self { waiting: Vec::new(), batches: 0, fences: Vec::new() }
    }

    pub(super) const fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn push(&mut self, needs: Version, reply: R) {
        self.waiting.push(Owed::Reply { needs, reply });
    }

    /// Queues a barrier behind all replies that have not left yet. Returns the barrier if there are none.
    pub(super) fn push_fence(&mut self, fence: F) -> Option<F> {
        if !self.waiting.is_empty() {
            self.waiting.push(Owed::Fence(fence));
        } else if self.batches > 0 {
            self.fences.push(fence);
        } else {
            return Some(fence);
        }
        None
    }

    /// Takes the replies that no longer wait. If there are any, call [`Self::batch_sent`] after sending them.
    pub(super) fn take_batch(&mut self, machine: &SaveMachine) -> Batch<R> {
        let mut batch = Vec::new();
        for owed in mem::take(&mut self.waiting) {
            match owed {
                Owed::Reply { needs, reply } => match machine.verdict(needs) {
                    Verdict::Wait => self.push(needs, reply),
                    Verdict::Send => batch.push((reply, None)),
                    Verdict::Fail(error) => batch.push((reply, Some(error))),
                },
                Owed::Fence(fence) if self.waiting.is_empty() => self.fences.push(fence),
                fence @ Owed::Fence(_) => self.waiting.push(fence),
            }
        }
        self.batches += u32::from(!batch.is_empty());
        batch
    }

    /// Returns the barriers that may complete now.
    pub(super) fn batch_sent(&mut self) -> Vec<F> {
        self.batches -= 1;
        if self.batches == 0 { mem::take(&mut self.fences) } else { Vec::new() }
    }
}
