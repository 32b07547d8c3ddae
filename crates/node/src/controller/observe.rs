//! Connects [`crate::observe`] to the controller, which knows this host's workers and sees its events.

use super::{Controller, admin::AdminReply, lists::actor_rows, reports::OwnHost};
use crate::{
    host_query::HostQuery,
    observe::{
        events::event,
        host::{AskedWorker, LocalWorkers, outline},
    },
    questions::WorkerQuestions,
};

use odeon_protocol::{
    Direct, Reason, WorkerId,
    activity::Activity,
    api::{ActorDetail, Event, EventKind, HandlerFailure, ListKind, ListQuery, TroupeRow, TypeRow},
    control::Refusal,
    limits::PAGE_ENTRIES_MAX,
};
use odeon_sys::clock::unix_millis;
use serde_json::json;

/// The controller's part of the state of observation.
#[derive(Default)]
pub(super) struct Observing {
    pub(super) questions: WorkerQuestions,
}

impl Controller {
    /// Answers with a page of a list.
    pub(super) fn list(&mut self, list: ListKind, query: ListQuery, reply: AdminReply) {
        if let Err(why) = query.check(list) {
            return reply(Err(Refusal::new(Reason::Protocol, why)));
        }
        let observer = self.reporter.observer();
        let is_page = query.limit.is_some_and(|limit| limit <= PAGE_ENTRIES_MAX) && observer.all_hosts_answer();
        match list {
            ListKind::Hosts => reply(Ok(json!(
                query.select(self.reporter.host_rows(OwnHost::new(&self.processes, self.capabilities.effective())))
            ))),
            ListKind::Troupes => reply(Ok(json!(query.select(self.troupes.rows())))),
            ListKind::Types => reply(Ok(json!(query.select(self.processes.types.rows())))),
            ListKind::AllTroupes => self.answer(reply, observer.union::<TroupeRow>(HostQuery::Troupes, query)),
            ListKind::AllTypes => self.answer(reply, observer.union::<TypeRow>(HostQuery::Types, query)),
            ListKind::Names if is_page => self.answer(reply, observer.page_of_names(query)),
            ListKind::Names => self.answer(reply, async move { Ok(query.select(observer.all_names().await?)) }),
            ListKind::Actors if is_page => self.answer(reply, observer.actors(query)),
            ListKind::Actors => {
                let all = self.all_actors();
                // Without any parameter, the actors keep their order by host and worker.
                let select = move |all| if query == ListQuery::default() { all } else { query.merge([all]) };
                self.answer(reply, async move { Ok(select(all.await)) });
            }
        }
    }

    /// Answers this host's part of a question.
    pub(super) fn answer_query(&mut self, query: &str, reply: AdminReply) {
        let Ok(query) = serde_json::from_str(query) else {
            return reply(Err(Refusal::new(Reason::Protocol, "this agent does not know the query")));
        };
        match query {
            HostQuery::Stats => reply(Ok(json!(self.parts.metrics.activity.lock().stats(unix_millis())))),
            HostQuery::Logs(query) => {
                reply(Ok(json!(self.parts.config.recent_log.select(&query, &self.parts.config.name))))
            }
            HostQuery::Events(query) => reply(Ok(json!(self.parts.event_log.select(&query)))),
            HostQuery::Schemas(types) => reply(Ok(json!(self.parts.schemas.records().of_types(&types)))),
            HostQuery::Stop(stop) => self.check_stop(stop, reply),
            HostQuery::Problems => reply(Ok(json!(self.reporter.own_problems(&self.processes)))),
            HostQuery::WakeErrors => reply(Ok(json!(self.parts.workflows.wake_errors()))),
            HostQuery::Troupes => reply(Ok(json!(self.troupes.rows()))),
            HostQuery::Types => reply(Ok(json!(self.processes.types.rows()))),
            HostQuery::Deactivated(mut places) => {
                places.retain(|place| self.here.contains(*place) && self.processes.deactivated.contains(place.serial));
                reply(Ok(json!(places)));
            }
            HostQuery::Actors(query) => self.select_own_actors(query, reply),
            HostQuery::DescribeTypes(name) => self.describe_own_types(name, reply),
            HostQuery::Inspect { actor, place } => self.inspect_own(&actor, place, reply),
        }
    }

    pub(super) fn local_workers(&self, is_asked: impl Fn(WorkerId) -> bool) -> LocalWorkers {
        let workers =
            self.processes.workers.iter().filter(|(process, worker)| worker.is_admitted() && is_asked(**process));
        let workers = workers.map(|(process, worker)| AskedWorker {
            process: *process,
            id: self.processes.shown_id(*process),
            answers: worker.reports_activity,
        });
        LocalWorkers {
            host: self.parts.config.name.clone(),
            workers: workers.collect(),
            router: self.parts.router.clone(),
            questions: self.observing.questions.clone(),
        }
    }

    fn select_own_actors(&mut self, query: ListQuery, reply: AdminReply) {
        let local = self.local_workers(|_| true);
        if local.workers.iter().all(|worker| worker.answers) {
            return self.answer(reply, async move { Ok(local.actors(query).await) });
        }
        // An older worker can only list all of its actors.
        let (all, agent) = (self.list_actors(), (self.here.node, self.here.boot));
        self.answer(
            reply,
            async move { Ok(query.select(actor_rows(agent, &local.host, all.await.unwrap_or_default()))) },
        );
    }

    fn describe_own_types(&self, name: Option<String>, reply: AdminReply) {
        let mut infos = self.processes.types.infos();
        infos.retain(|info| name.as_ref().is_none_or(|name| *name == info.name));
        let outlines = infos.iter().filter_map(|info| {
            let process = self.processes.types.workers(&info.name).next()?;
            let durable = self.processes.workers.get(&process)?.durable.contains(&info.name);
            Some((process, outline(info, durable, |fingerprint| self.shapes.get(fingerprint))))
        });
        let outlines: Vec<_> = outlines.collect();
        let local = self.local_workers(|process| outlines.iter().any(|(of, _)| *of == process));
        self.answer(reply, async move { Ok(local.describe(outlines, name).await) });
    }

    fn inspect_own(&self, actor: &str, place: Option<Direct>, reply: AdminReply) {
        let mut last_failures = self.parts.metrics.activity.lock().failures_of(actor);
        if let Some((time, error)) = self.parts.workflows.wake_errors().remove(actor) {
            last_failures.push(HandlerFailure {
                time,
                actor: actor.to_owned(),
                message: "start".to_owned(),
                error,
                panicked: false,
            });
        }
        let Some(place) = place.filter(|place| self.here.contains(*place)) else {
            return reply(Ok(json!(ActorDetail { last_failures, ..ActorDetail::default() })));
        };
        // An actor that a worker has created by itself has no record, so all workers are asked.
        let known = self.records.get(&place.serial).map(|record| record.worker);
        let local = self.local_workers(|process| known.is_none_or(|known| known == process));
        self.answer(reply, async move { Ok(ActorDetail { last_failures, ..local.inspect(place.serial).await }) });
    }

    pub(super) fn on_activity(&self, process: WorkerId, json: &str) {
        let (Ok(mut report), true) =
            (serde_json::from_str::<Activity>(json), self.processes.workers.contains_key(&process))
        else {
            return;
        };
        for stuck in report.stuck.iter_mut().flatten() {
            (stuck.host, stuck.worker) = (self.parts.config.name.clone(), self.processes.shown_id(process).to_string());
        }
        self.parts.workflows.suspect(&report);
        self.report_lost_changes(&report.lost);
        report.spans.drain(..).for_each(|span| self.parts.tracer.export(span));
        // One panic of each report is enough to date an incident.
        if let Some(panic) = report.failures.iter().find(|failure| failure.panicked) {
            let event = event(EventKind::ActorPanicked, &panic.actor, format!("panicked: {}", panic.error));
            self.parts.event_log.record_once(Event { by: Some(panic.message.clone()), ..event });
        }
        let warnings = serde_json::from_str(json).unwrap_or_default();
        self.parts.metrics.activity.lock().add_warnings(process, &warnings);
        let newly_stuck = self.parts.metrics.activity.lock().add(process, report, unix_millis());
        for stuck in newly_stuck {
            self.parts.event_log.record(event(EventKind::HandlerStuck, stuck.actor, stuck.running.to_string()));
        }
    }
}
