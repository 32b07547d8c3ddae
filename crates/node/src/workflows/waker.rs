//! While this agent leads, it wakes the actors that the store's due index lists.
//!
//! A wake only starts the actor. The actor itself decides what is due, so a needless or repeated wake does no harm. Two loops read the index:
//!
//! - One follows the present, and wakes each entry once when it becomes due.
//! - The other repeatedly passes over the entries that are still there a while later. It finds the backlog after an outage, the actors whose
//!   wake has failed, and those that have crashed just before their work was due. It also wakes the actors with active tasks
//!   that are not running.
//!
//! After the clocks were set back, a third loop wakes the actors whose retries are now too far ahead.
//!
//! Each has its own limit of wakes in flight, so a backlog does not delay the reminders that become due meanwhile.

use super::Workflows;
use odeon_cluster::{
    directory::NameState,
    tiers::belongs_to_its_name,
    workflow::{
        DueEntry, MUST_RUN, UnixMillis, WorkflowRecord, WorkflowRequest, after, millis, setback,
        wakes::{DuePage, WakeBackoff},
    },
};
use odeon_protocol::{
    Failure, Reason,
    limits::{CLOCK_SKEW_MAX, WORK_STUCK},
    state::StateSave,
};
use odeon_sys::task::boxed;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{task::JoinSet, time::sleep};

const IN_FLIGHT_MAX: usize = 512;
const WAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Entries that are due within this time of each other are read together.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// An entry that is saved meanwhile belongs to a running actor, which does not depend on the index.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// An entry is overdue after this long. It is also the pause between two passes over such entries.
const OVERDUE_AFTER: Duration = Duration::from_secs(2);

pub(super) async fn run(workflows: &Workflows) {
    // The first loop has woken everything before this time.
    let woken_until = AtomicU64::new(0);
    tokio::join!(
        wake_on_time(workflows, &woken_until),
        wake_overdue(workflows, &woken_until),
        wake_after_setbacks(workflows)
    );
}

fn is_on_duty(Workflows { convention, states, clock, .. }: &Workflows) -> bool {
    convention.voters_if_leading().is_some()
        && clock.lock().is_checked
        && !states.is_unused()
        && !states.awaits_import()
}

async fn wake_on_time(workflows: &Workflows, woken_until: &AtomicU64) {
    let mut wakes = Wakes::new(workflows);
    let mut after = None::<DueEntry>;
    loop {
        if !is_on_duty(workflows) {
            after = None;
            sleep(POLL_INTERVAL_MAX / 4).await;
            continue;
        }
        let now = workflows.now();
        // A position in the future remains after the clock was set back.
        let from = after.take().filter(|(due, _)| *due <= now);
        let from = after.insert(from.unwrap_or_else(|| (now.saturating_sub(millis(OVERDUE_AFTER)), "".into()))).clone();
        woken_until.store(from.0, Ordering::Relaxed);
        let Some(DuePage { entries, has_more, next }) = wakes.read(Some(from), now).await else {
            sleep(POLL_INTERVAL_MAX).await;
            continue;
        };
        for entry in entries {
            wakes.begin(entry.1.clone()).await;
            after = Some(entry);
        }
        if !has_more {
            after = after.max(Some((now, "".into())));
            let until_next = next.map(|next| Duration::from_millis(next.saturating_sub(workflows.now())));
            sleep(until_next.unwrap_or(POLL_INTERVAL_MAX).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        }
    }
}

/// An actor whose last wake has failed is woken in any case, because only a wake clears that error.
fn is_running(workflows: &Workflows, name: &str) -> bool {
    workflows.convention.directory(|directory| directory.name(name).is_some_and(|of| of.state == NameState::Live))
        && !workflows.watchlist.lock().wake_errors().contains_key(name)
}

async fn wake_overdue(workflows: &Workflows, woken_until: &AtomicU64) {
    let mut wakes = Wakes::new(workflows);
    let mut backoff = WakeBackoff::default();
    loop {
        let mut after = None;
        let mut oldest = None;
        let until = woken_until.load(Ordering::Relaxed).min(workflows.now().saturating_sub(millis(OVERDUE_AFTER)));
        while is_on_duty(workflows)
            && let Some(DuePage { entries, has_more, .. }) = wakes.read(after.take(), until).await
        {
            oldest = oldest.or(entries.iter().map(|(due, _)| *due).find(|due| *due != MUST_RUN));
            workflows.oldest_due.store(oldest.unwrap_or(UnixMillis::MAX), Ordering::Relaxed);
            workflows.publish_overdue();
            for entry in entries {
                if entry.0 == MUST_RUN && is_running(workflows, &entry.1) {
                    after = Some(entry);
                    continue;
                }
                if workflows.now().saturating_sub(entry.0) >= millis(WORK_STUCK - 2 * OVERDUE_AFTER) {
                    workflows.watchlist.lock().suspect(&entry.1, workflows.now());
                }
                if backoff.allows(&entry, workflows.now()) {
                    wakes.begin(entry.1.clone()).await;
                }
                after = Some(entry);
            }
            if !has_more {
                backoff.end_pass();
                break;
            }
        }
        if !is_on_duty(workflows) {
            workflows.oldest_due.store(UnixMillis::MAX, Ordering::Relaxed);
        }
        sleep(OVERDUE_AFTER).await;
    }
}

async fn wake_after_setbacks(workflows: &Workflows) {
    let mut wakes = Wakes::new(workflows);
    // By how much the clock was behind the latest time when a pass last found nothing to do.
    let mut covered = 0;
    loop {
        let now = workflows.now();
        let latest = workflows.latest_time();
        let setback = latest.saturating_sub(now);
        covered = setback.min(covered);
        if !is_on_duty(workflows) {
            covered = 0;
        } else if setback > after(covered, CLOCK_SKEW_MAX) && wakes.advance_retries(now, latest).await == Some(0) {
            covered = setback;
        }
        sleep(OVERDUE_AFTER).await;
    }
}

/// The wakes that one loop has in flight.
struct Wakes<'a> {
    workflows: &'a Workflows,
    tasks: JoinSet<()>,
}

impl<'a> Wakes<'a> {
    fn new(workflows: &'a Workflows) -> Self {
        Self { workflows, tasks: JoinSet::new() }
    }

    async fn read(&self, after: Option<DueEntry>, until: UnixMillis) -> Option<DuePage> {
        let page = self.workflows.states.due_page(after, until).await;
        page.inspect_err(|why| tracing::debug!(%why, "cannot read the due index")).ok()
    }

    /// Wakes the actors whose retries a later clock has set, and returns their number. Returns `None` if the store has failed.
    async fn advance_retries(&mut self, now: UnixMillis, latest: UnixMillis) -> Option<u64> {
        let until = after(latest, setback::RETRY_AHEAD_MAX + CLOCK_SKEW_MAX);
        let mut position: DueEntry = (after(now, CLOCK_SKEW_MAX), "".into());
        let mut count = 0;
        loop {
            let DuePage { entries, has_more, .. } = self.read(Some(position.clone()), until).await?;
            for entry in entries {
                let state = self.workflows.states.read(entry.1.clone()).await.ok()?.and_then(|save| save.state);
                if state.and_then(|state| setback::due_at(&state.0, now)).is_some_and(|due| due <= now) {
                    self.begin(entry.1.clone()).await;
                    count += 1;
                }
                position = entry;
            }
            if !has_more {
                return Some(count);
            }
        }
    }

    /// Waits for room, and begins to wake an actor.
    async fn begin(&mut self, name: Arc<str>) {
        while self.tasks.try_join_next().is_some() {}
        if self.tasks.len() >= IN_FLIGHT_MAX {
            self.tasks.join_next().await;
        }
        let workflows = self.workflows.clone();
        self.tasks.spawn(boxed(async move {
            // A crash is reported as a failing worker, and the actor's saved state has the better explanation.
            let failure = wake(&workflows, &name).await.err().filter(|failure| failure.reason != Reason::WorkerLost);
            let error = failure.map(|failure| WorkflowRecord::shorten(&failure.text));
            if workflows.watchlist.lock().woken(&name, error.clone(), workflows.now()) {
                tracing::warn!(actor = %name, error, "cannot wake an actor whose reminder or delivery is due; retrying");
            }
        }));
    }
}

async fn wake(workflows: &Workflows, name: &Arc<str>) -> Result<(), Failure> {
    workflows.metrics.actors_woken.add(1);
    match workflows.ask(name, false, &WorkflowRequest::Wake, WAKE_TIMEOUT).await {
        // Either the actor has been deleted, or its name was lost in a recovery or belongs to an adopted database.
        Err(failure) if failure.reason == Reason::NoSuchActor => match workflows.states.read(name.clone()).await? {
            Some(save) if save.due().is_some() && belongs_to_its_name(&save) => {
                workflows.ask(name, true, &WorkflowRequest::Wake, WAKE_TIMEOUT).await
            }
            Some(save) if save.due().is_some() => Err(failure),
            _ => Ok(()),
        },
        // The placeholder of a new actor is due until its first message has succeeded, but nobody waits for that wake.
        Err(failure) => match workflows.states.read(name.clone()).await {
            Ok(save) if !save.as_ref().is_some_and(StateSave::has_actor) => Ok(()),
            _ => Err(failure),
        },
        Ok(()) => Ok(()),
    }
}
