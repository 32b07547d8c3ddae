//! Sends the activity of a worker's handlers to the agent, and answers the agent's queries about actors and types.
//!
//! Work that takes time in proportion to the number of actors runs on a thread for blocking calls, so that it delays no message.

use super::Link;
use crate::runtime::{
    core::{
        activity::{inspect, stuck::BusyActors},
        current, grace, unsaved,
    },
    system::SystemInner,
};
use odeon_protocol::{
    activity::{Activity, JsonArgs, WorkerQuery},
    control::ToAgent,
    erase::boxed,
};
use serde_json::{Value, json};
use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};
use tokio::time::{MissedTickBehavior, interval, sleep};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A worker with very many actors spends at most one part in this many of its time on looking for stuck handlers.
const SCAN_SHARE: u32 = 100;

impl Link {
    /// Reports the activity and the stuck handlers. It never returns.
    pub(super) async fn report_activity(self: Arc<Self>) {
        tokio::join!(self.report_figures(), self.report_stuck());
    }

    async fn report_figures(&self) {
        let mut ticks = interval(REPORT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.send_figures();
        }
    }

    fn send_figures(&self) {
        let Some(system) = self.system() else { return };
        let is_movable = |serial| system.registry.get(serial).is_some_and(|cell| cell.head().is_movable());
        let activity = system.activity.report(system.scheduler.take_counts(), is_movable);
        if activity != Activity::default() && self.external.get().is_none() {
            self.observed.lock().has_run = true;
            self.say(&ToAgent::Activity(json!(activity).to_string()));
        }
    }

    async fn report_stuck(self: &Arc<Self>) {
        let mut pause = REPORT_INTERVAL;
        let mut actors = 0;
        let mut had_stuck = false;
        loop {
            sleep(pause).await;
            let Some(system) = self.system().filter(|_| self.external.get().is_none()) else { continue };
            // An idle worker is not scanned. A new actor may be stuck in `start`.
            let has_new_actors = std::mem::replace(&mut actors, system.registry.len()) != actors;
            if !self.observed.lock().take_is_due() && !has_new_actors {
                continue;
            }
            let link = self.clone();
            let began = Instant::now();
            let scan = system.tokio.clone().spawn_blocking(move || {
                let mut busy = link.observed.lock().busy.clone();
                let stuck = busy.scan(&system, began);
                link.observed.lock().busy = busy;
                stuck
            });
            let stuck = scan.await.unwrap_or_default();
            pause = REPORT_INTERVAL.max(began.elapsed() * if stuck.is_empty() { SCAN_SHARE } else { SCAN_SHARE / 4 });
            if std::mem::replace(&mut had_stuck, !stuck.is_empty()) || had_stuck {
                self.say(&ToAgent::Activity(json!(Activity { stuck: Some(stuck), ..Activity::default() }).to_string()));
            }
        }
    }

    /// Reports the actors whose saves fail, and those that have ended like that.
    pub(super) fn send_unsaved(&self) {
        let Some(system) = self.system() else { return };
        let lost = system.unsaved.take_lost();
        if !lost.is_empty() && self.is_worker.load(Ordering::Relaxed) {
            self.say(&ToAgent::Activity(json!(Activity { lost, ..Activity::default() }).to_string()));
        }
        let mut observed = self.observed.lock();
        let unsaved = system.unsaved.by_type(None);
        if std::mem::replace(&mut observed.had_unsaved, !unsaved.is_empty()) || observed.had_unsaved {
            self.say(&ToAgent::Unsaved(unsaved));
        }
    }

    /// Answers a query in the background.
    pub(super) fn answer_query(self: &Arc<Self>, request: u64, query: &str) {
        let (Some(system), link, query) = (self.system(), self.clone(), serde_json::from_str(query)) else { return };
        if let Ok(query @ (WorkerQuery::Finish { .. } | WorkerQuery::PredecessorStopped)) = query {
            // These have to take effect before the agent's next order.
            return self.say(&ToAgent::QueryAnswer { request, json: self.look_up(&system, query).to_string() });
        }
        if let Ok(WorkerQuery::Unsaved { only, discard, holds_replies }) = query {
            if let Some(discard) = discard {
                *system.unsaved.discard.lock() = discard;
            }
            holds_replies.into_iter().for_each(|holds| unsaved::hold_replies(&system, only, holds));
            return drop(system.tokio.clone().spawn(boxed(async move {
                let unsaved = unsaved::check(&system, only).await;
                link.send_unsaved();
                link.say(&ToAgent::QueryAnswer { request, json: json!(unsaved).to_string() });
            })));
        }
        drop(system.tokio.clone().spawn_blocking(move || {
            let answer = query.map_or(Value::Null, |query| link.look_up(&system, query));
            link.say(&ToAgent::QueryAnswer { request, json: answer.to_string() });
        }));
    }

    fn look_up(&self, system: &Arc<SystemInner>, query: WorkerQuery) -> Value {
        match query {
            WorkerQuery::Inspect(serial) => {
                let own = system.registry.get(serial).map(|cell| {
                    let busy_for = self.observed.lock().busy.busy_for(&cell, Instant::now());
                    inspect::detail(&cell, busy_for)
                });
                match self.external.get() {
                    Some(external) => json!(external.lock().detail(serial, own)),
                    None => json!(own),
                }
            }
            WorkerQuery::Actors(query) => match self.external.get() {
                Some(external) => json!(query.select(external.lock().rows())),
                None => json!(inspect::list(system, &query)),
            },
            WorkerQuery::Unsaved { only, .. } => json!(system.unsaved.by_type(only)),
            WorkerQuery::Finish { within_ms, checks } => {
                system.grace.set(Duration::from_millis(within_ms));
                json!(checks.then(|| grace::has_open_requests(system)))
            }
            WorkerQuery::PredecessorStopped => {
                system.predecessor_stopped.notify_waiters();
                Value::Null
            }
            WorkerQuery::ConvertArgs(JsonArgs { type_name, json }) => {
                let _here = current::enter_system(system);
                json!(
                    system
                        .kind(&type_name)
                        .map(|kind| kind.convert_args(json.as_bytes()).map_err(|error| error.text()))
                )
            }
            WorkerQuery::Types(name) => {
                let kinds =
                    system.kinds().into_iter().filter(|kind| name.as_ref().is_none_or(|name| name == kind.name));
                kinds.map(|kind| json!(kind.detail())).collect()
            }
        }
    }
}

/// The state of the reports, and of the search for stuck handlers.
#[derive(Default)]
pub(super) struct Observed {
    busy: BusyActors,
    /// Whether a handler has run since the last scan.
    has_run: bool,
    /// Whether the last report had actors whose saves fail.
    had_unsaved: bool,
}

impl Observed {
    fn take_is_due(&mut self) -> bool {
        std::mem::take(&mut self.has_run) || !self.busy.is_empty()
    }
}
