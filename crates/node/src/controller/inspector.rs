//! Asks this host's workers about their actors and types, and records the activity that they report.

use super::{Parts, processes::ProcessTable};
use crate::{
    observe::{
        events::{EventLog, event},
        host::{AskedWorker, LocalWorkers},
        metrics::Metrics,
        traces::Tracer,
    },
    questions::WorkerQuestions,
    workers::output::log_line,
    workflows::Workflows,
};
use odeon_protocol::{
    Reason, WorkerId,
    activity::{Activity, Work},
    api::{Event, EventKind, HandlerFailure, TypeDetail},
    control::{Refusal, TypeInfo},
    state::UnsavedStates,
};
use odeon_router::RouterHandle;
use odeon_sys::clock::unix_millis;
use std::sync::Arc;

/// See the module documentation.
pub(super) struct Inspector {
    host_name: String,
    router: RouterHandle,
    workflows: Workflows,
    metrics: Arc<Metrics>,
    event_log: EventLog,
    tracer: Tracer,
    pub(super) questions: WorkerQuestions,
}

impl Inspector {
    pub(super) fn new(parts: &Parts) -> Self {
        Self {
            host_name: parts.config.name.clone(),
            router: parts.router.clone(),
            workflows: parts.workflows.clone(),
            metrics: parts.metrics.clone(),
            event_log: parts.event_log.clone(),
            tracer: parts.tracer.clone(),
            questions: WorkerQuestions::default(),
        }
    }

    /// Returns a handle for querying the selected workers.
    pub(super) fn local_workers(&self, processes: &ProcessTable, is_asked: &dyn Fn(WorkerId) -> bool) -> LocalWorkers {
        let workers = processes.workers.iter().filter(|(process, worker)| worker.is_admitted() && is_asked(**process));
        let workers = workers.map(|(process, _)| AskedWorker { process: *process, id: processes.shown_id(*process) });
        LocalWorkers {
            host: self.host_name.clone(),
            workers: workers.collect(),
            router: self.router.clone(),
            questions: self.questions.clone(),
        }
    }

    /// Describes the type with this name, or all of this host's types.
    pub(super) fn describe_types(
        &self,
        processes: &ProcessTable,
        name: Option<String>,
    ) -> impl Future<Output = Result<Vec<TypeDetail>, Refusal>> + use<> {
        let mut infos = processes.types.infos();
        infos.retain(|info| name.as_ref().is_none_or(|name| *name == info.name));
        let with_worker = |info: &TypeInfo| Some((processes.types.workers(&info.name).next()?, info.name.clone()));
        let types: Vec<_> = infos.iter().filter_map(with_worker).collect();
        let local = self.local_workers(processes, &|process| types.iter().any(|(of, _)| *of == process));
        async move {
            let described = local.describe(&types, name).await;
            described.ok_or_else(|| Refusal::new(Reason::Deadline, "a worker did not describe its types in time"))
        }
    }

    /// Returns the recent failures of an actor on this host, including that of its last wake.
    pub(super) fn failures_of(&self, actor: &str) -> Vec<HandlerFailure> {
        let mut failures = self.metrics.activity.lock().failures_of(actor);
        if let Some((time, error)) = self.workflows.wake_errors().remove(actor) {
            failures.push(HandlerFailure {
                time,
                actor: actor.to_owned(),
                message: "start".to_owned(),
                error,
                panicked: false,
            });
        }
        failures
    }

    /// Handles a worker's periodic report, and returns the work in it.
    pub(super) fn take_activity(&self, processes: &ProcessTable, process: WorkerId, json: &str) -> Option<Work> {
        let mut report = serde_json::from_str::<Activity>(json).ok()?;
        let worker = processes.workers.get(&process)?;
        let work = std::mem::take(&mut report.work);
        for stuck in report.stuck.iter_mut().flatten() {
            stuck.host = self.host_name.clone();
            stuck.worker = processes.shown_id(process).to_string();
        }
        report.log.drain(..).for_each(|line| _ = log_line(&worker.name, &line));
        self.workflows.suspect(&report);
        self.report_lost_changes(&report.lost);
        report.spans.drain(..).for_each(|span| self.tracer.export(span));
        // One panic of each report is enough to date an incident.
        if let Some(panic) = report.failures.iter().find(|failure| failure.panicked) {
            let event = event(EventKind::ActorPanicked, &panic.actor, format!("panicked: {}", panic.error));
            self.event_log.record_once(Event { by: Some(panic.message.clone()), ..event });
        }
        let newly_stuck = self.metrics.activity.lock().add(process, report, unix_millis());
        for stuck in newly_stuck {
            self.event_log.record(event(EventKind::HandlerStuck, stuck.actor, stuck.running.to_string()));
        }
        (work.micros > 0).then_some(work)
    }

    /// Reports actors that have ended with changes that could not be saved.
    pub(super) fn report_lost_changes(&self, lost: &[UnsavedStates]) {
        for UnsavedStates { type_name, count, why, .. } in lost {
            let actors = if *count == 1 { "an actor has".to_owned() } else { format!("{count} actors have") };
            let host = &self.host_name;
            let detail = format!("{actors} stopped on {host} and lost the changes since the last save: {why}");
            tracing::error!(r#type = type_name, "{detail}");
            self.event_log.record_once(event(EventKind::ChangesLost, type_name, detail));
        }
    }
}
