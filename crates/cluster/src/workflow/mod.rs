//! The rules of durable workflows. They change an actor's [`WorkflowRecord`], which is saved in the same write as its fields.
//!
//! | module | job |
//! |---|---|
//! | [`outbox`] | the sender's side of a delivery: when to send, to repeat, to give up and to release |
//! | [`receipts`] | the receiver's side: recognizing repeats and keeping the order |
//! | [`overflow`] | keeps the entries of a large record as rows of a table |
//! | [`deletion`] | the beginning and the cancellation of a deletion |
//! | [`reminders`] | schedules, retries and expiry |
//! | [`tasks`] | the attempts and outcomes of durable tasks |
//! | [`crashes`] | backoff for work that crashes its process |
//! | [`replies`] | idempotency keys and their retention |
//! | [`placeholder`] | what is stored for an actor whose messages were all refused or undone |
//! | [`wakes`] | how often a dormant actor with overdue work is woken |
//! | [`clock`] | which time a host uses if its own clock is wrong |
//!
//! ```text
//! sender                                        receiver
//!   commit: the change and the delivery
//!   Deliver ──────────────────────────────────▶ commit: the effect and the receipt
//!           ◀────────────────────────────────── Delivered
//!   commit: the answer
//!   Release ──────────────────────────────────▶ commit: the removal of the receipt
//!           ◀────────────────────────────────── Done
//!   commit: the removal of the delivery
//! ```
//!
//! The last three commits are not urgent, so they usually share a save that happens anyway.
//!
//! - **WF-1.** A delivery is sent only after it is committed, and is repeated until it is answered.
//! - **WF-2.** A receipt is committed together with the delivery's effect, and a delivery with a receipt never runs again.
//! - **WF-3.** A receipt is released only after the sender has committed the answer, so no instance of the sender repeats the delivery. If an
//!   earlier attempt may still arrive, the receipt stays for [`DELIVERY_LINGERS`](odeon_protocol::limits::DELIVERY_LINGERS).
//! - **WF-4.** The deliveries from one sender to one receiver take effect in order.
//! - **WF-5.** A reminder is removed or advanced in the same commit as the effect of its handler.
//! - **WF-6.** An actor is deleted only when it has no outbox, receipts or tasks. A returned delivery cancels the deletion. So does
//!   the delivery of a blocked sender while the actor is blocked too, because the two may be waiting for each other.
//! - **WF-7.** An actor with an overfull outbox still takes the deliveries of senders that are at least as full. Every cycle has such a
//!   pair, so it cannot deadlock. Senders outside the cycle are less full, and have to wait if their deliveries would enlarge the outbox.
//! - **WF-8.** Late work that may have crashed its process commits a note before each attempt, so that the next instance backs off.
//! - **WF-9.** Each attempt of a task begins only after the record that announces it is committed.
//! - **WF-10.** A task is removed in the same commit as the effect of the handler for its outcome.
//! - **WF-11.** A delivery in the backlog is sent only after its move to the record is committed. So a stored backlog is never in doubt.
//! - **WF-12.** A rejected delivery leaves the record only for the `returned` hook, or at an operator's request.
//! - **WF-13.** The crash of a worker counts as a task's attempt only if no other suspected task was running in that worker.
//! - **WF-14.** Until a message has succeeded, the keys and receipts of the failed ones are stored as a placeholder, which ends with them.
//! - **WF-15.** An idempotency key is kept for its whole retention. A key whose row cannot be read never counts as new.

pub mod clock;
pub mod crashes;
pub mod deletion;
pub mod outbox;
pub mod overflow;
pub mod placeholder;
pub mod receipts;
pub mod reminders;
pub mod replies;
pub mod setback;
pub mod tasks;
#[cfg(test)]
mod tests;
pub mod wakes;

pub use odeon_protocol::workflow::*;

use std::time::Duration;

/// Converts a duration to milliseconds, rounding up so that nothing happens early.
#[must_use]
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// Returns the time after a duration. It is never the maximum, because that stands for "no due time".
#[must_use]
pub fn after(time: UnixMillis, duration: Duration) -> UnixMillis {
    time.saturating_add(millis(duration)).min(LATEST)
}

/// The latest time that every store can index.
const LATEST: UnixMillis = i64::MAX.unsigned_abs();

/// Returns the delay that starts at `first` and doubles with each further failure.
fn backoff(first: Duration, failures: u32, max: Duration) -> Duration {
    first.saturating_mul(1 << failures.saturating_sub(1).min(30)).min(max)
}

/// Returns the first keys whose entries may change together. Each changed entry takes room in the next save.
fn take_for_one_save<'a, V: Entry>(all: &'a Entries<V>, keys: impl Iterator<Item = &'a V::Key>) -> Vec<V::Key> {
    const BYTES: usize = 64 << 10;
    let mut bytes = 0;
    let fits = |key: &&V::Key| {
        let before = bytes;
        bytes += all[*key].size(key);
        before < BYTES
    };
    keys.take_while(fits).cloned().collect()
}
