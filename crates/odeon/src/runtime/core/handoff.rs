//! Stops an actor so that the next instance of its global name can take over.
//!
//! 1. The actor keeps taking messages while it has pending replies or tasks, for at most [`MOVE_OWED_WAIT`]. In a deployment,
//!    deferred replies, streams, pipes and durable tasks have until the end of the [grace period](super::grace). It also keeps taking
//!    messages while its saves fail, unless an operator has accepted the loss.
//! 2. It handles the mailbox entries that only concern this instance: returned messages, child exits and piped outputs. The rest of the mailbox is left
//!    for the next instance. It then begins a save, and returns to step 1 if its state cannot be serialized or is too large.
//! 3. The `stopping` hook runs, tasks that started after the order to move are awaited, and the state is saved.
//! 4. The actor waits briefly for the messages that it has sent to arrive, so that messages of the next instance do not overtake them.

use super::{
    cell::{self, AnyCell, Head},
    saves::wake_after,
};
use crate::clock;
use odeon_protocol::limits::MOVE_OWED_WAIT;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::task;

/// A bit of [`Head::signals`] and of the checks between messages. It orders the actor to hand its name over to the next instance.
pub(crate) const HANDS_OFF: u8 = 32;

/// Like [`HANDS_OFF`], but the actor declines unless it [is free](Head::is_free).
pub(crate) const HANDS_OFF_IF_FREE: u8 = 128;
/// How often the actor checks the things it waits for, both while it takes messages and while its name is unavailable.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long the actor waits for its sent messages to be handled. Their receiver may be moving too, and wait for this actor in turn.
const SENT_WAIT: Duration = Duration::from_millis(150);
/// How long messages wait for the last pipes. It is below the default timeout of an ask.
const OUTPUTS_WAIT: Duration = Duration::from_secs(3);

/// The state of an actor that was ordered to hand over.
pub(crate) struct Handoff {
    /// When it stops waiting for replies and tasks.
    until: u64,
    /// When it stops waiting for its pipes in step 2.
    outputs_until: Option<u64>,
    /// When it is woken next.
    looks_at: u64,
    /// The tasks that were running when the order arrived. A task that outlasts the wait is assumed to run indefinitely.
    tasks: BTreeSet<task::Id>,
}

/// Orders the actor to hand over.
pub(crate) fn order(cell: &Arc<dyn AnyCell>) {
    cell.head().with_extra(|extra| {
        let until = clock::fine() + clock::nanos(MOVE_OWED_WAIT);
        let tasks = extra.tasks.iter().map(|task| task.id());
        extra.handoff.get_or_insert_with(|| {
            Box::new(Handoff { until, looks_at: 0, outputs_until: None, tasks: tasks.collect() })
        });
    });
    cell::signal(cell, HANDS_OFF);
}

/// Returns whether the actor keeps running for now. If so, it is woken later to check again.
pub(crate) fn waits(cell: &Arc<dyn AnyCell>) -> bool {
    let head = cell.head();
    let now = clock::fine();
    let is_unsaved = head.saves.as_ref().is_some_and(|saves| saves.is_failing())
        && !head.system.unsaved.discard.lock().covers(head.serial);
    let has_running_task = head.saves.as_ref().is_some_and(|saves| saves.workflow.has_running_task());
    let in_grace = head.system.grace.moves_until().map(|until| now < until && !head.system.is_stopping());
    let waits = head.with_extra(|extra| {
        let Some(is_early) = extra.handoff.as_ref().map(|handoff| now < handoff.until) else { return false };
        is_unsaved
            || is_early && extra.is_occupied()
            || in_grace == Some(true) && extra.has_open_requests()
            || in_grace.unwrap_or(is_early) && has_running_task
    });
    if waits {
        check_later(cell);
    }
    waits
}

/// Returns whether an actor that takes no more messages still handles the outputs of its pipes.
pub(crate) fn takes_outputs(head: &Head) -> bool {
    let now = clock::fine();
    let is_in_time =
        |handoff: &mut Handoff| now < *handoff.outputs_until.get_or_insert(now + clock::nanos(OUTPUTS_WAIT));
    head.with_extra(|extra| extra.handoff.as_deref_mut().is_some_and(is_in_time))
}

/// Returns whether such an actor waits for a pipe. If so, it is woken later to check again.
pub(crate) fn awaits_pipes(cell: &Arc<dyn AnyCell>) -> bool {
    let waits = takes_outputs(cell.head()) && cell.head().with_extra(|extra| extra.pipes > 0);
    if waits {
        check_later(cell);
    }
    waits
}

fn check_later(cell: &Arc<dyn AnyCell>) {
    let now = clock::fine();
    let wakes = cell.head().with_extra(|extra| {
        // Alarms may ring a little early.
        let handoff =
            extra.handoff.as_mut().filter(|handoff| handoff.looks_at <= now + clock::nanos(POLL_INTERVAL / 2));
        handoff.map(|handoff| handoff.looks_at = now + clock::nanos(POLL_INTERVAL)).is_some()
    });
    if wakes {
        wake_after(cell, POLL_INTERVAL, HANDS_OFF);
    }
}

impl Head {
    /// Returns whether the actor has no timers, tasks, children or deferred replies, and no save that fails.
    pub(crate) fn is_free(&self) -> bool {
        let has_nothing = self.extra.lock().as_ref().is_none_or(|extra| extra.has_nothing());
        has_nothing && self.saves.as_ref().is_none_or(|saves| !saves.is_failing() && !saves.workflow.has_active_task())
    }

    /// Returns whether the actor has a name and would lose nothing by a move now.
    pub(crate) fn is_movable(&self) -> bool {
        let keeps_all = self.kind.durable().map_or(self.kind.options.stateless, |policy| !policy.has_unsaved_fields);
        self.identity.is_some() && keeps_all && self.is_free()
    }

    /// Returns whether the actor has a name and is being handed off to another process.
    pub(crate) fn is_moving_away(&self) -> bool {
        self.identity.is_some() && self.with_extra(|extra| extra.handoff.is_some())
    }

    /// Lets a move that is in progress abort the newest task, instead of waiting for it while no messages are handled.
    pub(crate) fn exempt_newest_task(&self) {
        self.with_extra(|extra| {
            let newest = extra.tasks.last().map(|task| task.id());
            extra.handoff.iter_mut().for_each(|handoff| handoff.tasks.extend(newest));
        });
    }

    /// Waits for the tasks that were spawned after the order.
    pub(crate) async fn await_new_tasks(&self) {
        let any_runs = || {
            self.with_extra(|extra| {
                let is_old = |id| extra.handoff.as_ref().is_some_and(|handoff| handoff.tasks.contains(&id));
                extra.tasks.iter().any(|task| !task.is_finished() && !is_old(task.id()))
            })
        };
        self.wait_while(MOVE_OWED_WAIT, any_runs).await;
    }

    /// Waits until the messages that the actor has sent to other processes are handled.
    pub(crate) async fn await_sent(&self) {
        self.wait_while(SENT_WAIT, || self.system.backend().has_outstanding(self.serial)).await;
    }

    /// Uses the system's own timers, because simulations control them.
    pub(crate) async fn wait_while(&self, most: Duration, holds: impl Fn() -> bool) {
        let until = clock::fine() + clock::nanos(most);
        while holds() && clock::fine() < until {
            self.system.timers.sleep(FAST_POLL_INTERVAL).await;
        }
    }
}
