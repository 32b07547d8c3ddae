//! Wakes, lists and deletes the durable actors of a program that runs alone.

use super::LocalSystem;
use crate::{
    clock,
    data::message::Message,
    error::{Error, Result},
    runtime::{
        backend::SendOutcome,
        core::{
            MessageOrigin, ReplyHandle,
            envelope::AskPath,
            reply::{AskFacts, SlotOf},
            timers::Later,
            workflow::Builtin,
        },
        reference::RawRef,
        sending::Ask,
        system::SystemInner,
    },
};
use odeon_protocol::{
    Address, Direct,
    api::Page,
    control::Refusal,
    limits::{DELETE_WAIT, KEYS_PAGE_ENTRIES},
    workflow::{WorkflowRecord, WorkflowRequest, may_have_work, refusal_to_forget},
};
use std::{ops::Bound, sync::Arc, task::Waker, time::Duration};

/// The due index is checked at least this often, because the time of day may jump.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_micros(200);

impl LocalSystem {
    /// Sets the alarm for the next actor that is due, but not sooner than after `delay`.
    pub(super) fn schedule_wakes(&self, delay: Duration) {
        let (Some(due), Ok(system)) = (self.states.next_wake(), self.system()) else { return };
        let time = &system.clock;
        let now = system.clock.monotonic();
        let latest = if time.is_paused() { clock::NEVER } else { now + clock::nanos(CHECK_INTERVAL) };
        let at = time.monotonic_at(due).min(latest).max(now + clock::nanos(delay));
        let mut alarm = self.wake_alarm.lock();
        if alarm.is_none_or(|set| at < set) {
            *alarm = Some(at);
            drop(alarm);
            let me = self.me.clone();
            time.timers.arm(at, Later::new(move || me.upgrade().into_iter().for_each(|me| me.wake_due(at))));
        }
    }

    fn wake_due(&self, alarm: u64) {
        let Some(system) = self.system().ok().filter(|system| !system.is_stopping()) else { return };
        // An alarm that was replaced by an earlier one does nothing.
        if self.wake_alarm.lock().take_if(|set| *set == alarm).is_none() {
            return;
        }
        self.states.take_due(system.clock.now()).iter().for_each(|name| self.wake(&system, name));
        self.schedule_wakes(Duration::ZERO);
    }

    fn wake(&self, system: &Arc<SystemInner>, name: &Arc<str>) {
        // It is an ask that nothing waits for, because a failed tell would be returned to the program.
        let facts = AskFacts { asker: Direct::NONE, deadline: clock::NEVER, chain: None, message: Builtin::NAME };
        let asker = ReplyHandle::new(SlotOf::<Builtin>::new(facts, false, Waker::noop().clone()));
        let envelope = AskPath::to_any().envelope(Builtin(WorkflowRequest::Wake), asker, MessageOrigin::NOBODY);
        let starts = self.states.has_placeholder(name);
        let outcome = self.names.send(system, name, starts, envelope, true, None);
        // An actor without a state was deleted after it became due.
        if let SendOutcome::Refused(error, _) = outcome
            && self.states.contains(name)
        {
            tracing::warn!(actor = &**name, %error, "cannot wake an actor whose reminder or delivery is due; retrying");
            self.resume_tasks(system, name, true);
        }
    }

    /// Wakes an actor that has ended or could not start, if it has active tasks.
    pub(super) fn resume_tasks(&self, system: &SystemInner, name: &Arc<str>, has_start_failed: bool) {
        let delay = if has_start_failed { CHECK_INTERVAL } else { Duration::ZERO };
        if self.states.resume_tasks(name, odeon_cluster::workflow::after(system.clock.now(), delay)) {
            self.schedule_wakes(Duration::ZERO);
        }
    }

    pub(super) fn page_of_keys(&self, type_name: &str, after: Option<&str>) -> Page<String> {
        let prefix = format!("{type_name}/");
        let start = after.map_or(Bound::Included(&*prefix), Bound::Excluded);
        let mut names = self.states.names_from(start, &prefix, KEYS_PAGE_ENTRIES);
        names.extend(self.names.names_from(start, &prefix, KEYS_PAGE_ENTRIES));
        names.sort_unstable();
        names.dedup();
        let of_type = names.iter().take(KEYS_PAGE_ENTRIES).map_while(|name| name.strip_prefix(&prefix));
        let mut items: Vec<String> = of_type.map(str::to_owned).collect();
        let next = items.get(KEYS_PAGE_ENTRIES - 1).map(|last| format!("{prefix}{last}"));
        items.retain(|key| !self.states.has_placeholder(&format!("{prefix}{key}")));
        Page { next, ..Page::whole(items) }
    }

    /// Frees a dormant name and removes its state. It refuses to discard deliveries and tasks.
    pub(super) async fn forget_named(&self, name: Arc<str>) -> Result<bool, Refusal> {
        // A damaged file stays removable, because nothing else can remove it while the program runs.
        let state = self.states.read(name.clone()).await.ok().flatten();
        if state.is_some_and(|state| may_have_work(&state.0)) {
            return if self.names.is_held(&name) { Ok(false) } else { Err(refusal_to_forget(&name)) };
        }
        self.names.forget(name).await
    }

    pub(super) async fn delete_named(&self, name: Arc<str>) -> Result<bool> {
        let system = self.system()?;
        // The read also waits for an earlier deletion that is not on disk yet.
        let state = self.states.read(name.clone()).await?;
        if state.is_none() && self.names.find(&name).is_none() && !self.states.contains(&name) {
            return Ok(false);
        }
        if self.names.is_troupe(&name) {
            self.names.end(&name, false);
            return Ok(true);
        }
        // A dormant actor is woken only if it has deliveries or tasks to finish.
        let record = state.and_then(|state| WorkflowRecord::of_state(&state.0).ok().flatten());
        if record.is_none_or(|record| !record.has_unfinished_work()) && self.names.forget(name.clone()).await? {
            return Ok(true);
        }
        let to = RawRef::bound(&system, Address::named(name.clone(), false));
        let until = clock::fine() + clock::nanos(DELETE_WAIT);
        let ask = Ask::<(), _>::new(to, Builtin(WorkflowRequest::Delete), AskPath::to_any());
        match ask.timeout(DELETE_WAIT).await {
            Ok(_) | Err(Error::NoSuchActor(_)) => {}
            Err(Error::Deadline { may_have_run, .. }) => {
                let text = format!(
                    "{name} is still handling messages or finishing its deliveries and tasks, and is deleted after that"
                );
                return Err(Error::Deadline { text, may_have_run });
            }
            Err(error) => return Err(error),
        }
        while self.names.is_being_freed(&name) && clock::fine() < until {
            system.timers.sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    }
}
