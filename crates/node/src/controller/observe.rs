//! Dispatches the operators' requests for lists, and the queries that [`crate::observe`] sends to each host.

use super::{Controller, admin::AdminReply, reports::OwnHost};
use crate::host_query::HostQuery;
use odeon_protocol::{
    Direct, Reason, WorkerId,
    activity::{ConvertedArgs, WorkerQuery},
    api::{ActorDetail, ListKind, ListQuery, TroupeRow, TypeRow},
    control::Refusal,
    limits::{ACTORS_LISTED_MAX, PAGE_ENTRIES_MAX},
};
use odeon_sys::clock::{now, unix_millis};
use serde_json::json;

impl Controller {
    /// Handles a worker's periodic report.
    pub(super) fn on_activity(&mut self, process: WorkerId, json: &str) {
        if let Some(work) = self.inspector.take_activity(&self.processes, process, json) {
            self.rebalancing.load.add(process, work, now());
        }
    }

    /// Answers with a page of a list.
    pub(super) fn list(&mut self, list: ListKind, query: ListQuery, reply: AdminReply) {
        if let Err(why) = query.check(list) {
            return reply(Err(Refusal::new(Reason::Protocol, why)));
        }
        let observer = self.reporter.observer();
        let is_page = query.limit.is_some_and(|limit| limit <= PAGE_ENTRIES_MAX);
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
            HostQuery::ReplaceMember(swap) => reply(Ok(json!(self.swap_member(swap)))),
            HostQuery::Work => reply(Ok(json!(self.rebalancing.load.reported_work(now())))),
            HostQuery::TakeWork(offer) => reply(Ok(json!(self.rebalancing.load.accept(&offer, now())))),
            HostQuery::Problems => reply(Ok(json!(self.reporter.own_problems(&self.processes)))),
            HostQuery::WakeErrors => reply(Ok(json!(self.parts.workflows.wake_errors()))),
            HostQuery::Troupes => reply(Ok(json!(self.troupes.rows()))),
            HostQuery::Types => reply(Ok(json!(self.processes.types.rows()))),
            HostQuery::Deactivated(mut places) => {
                places.retain(|place| self.here.contains(*place) && self.processes.deactivated.contains(place.serial));
                reply(Ok(json!(places)));
            }
            HostQuery::Actors(query) => self.select_own_actors(query, reply),
            HostQuery::AttachedActors => {
                let attached = self.processes.attached();
                let local = self.inspector.local_workers(&self.processes, &|process| attached.contains(&process));
                let query = ListQuery { limit: Some(ACTORS_LISTED_MAX), ..ListQuery::default() };
                self.answer(reply, async move { Ok(local.actors(query).await.items) });
            }
            HostQuery::DescribeTypes(name) => self.answer(reply, self.inspector.describe_types(&self.processes, name)),
            HostQuery::ConvertArgs(args) => {
                let chosen = self.processes.pick_worker(&args.type_name, None, &self.records);
                let local = self.inspector.local_workers(&self.processes, &|process| Some(process) == chosen);
                self.answer(reply, async move {
                    let answer = local.ask::<ConvertedArgs>(WorkerQuery::ConvertArgs(args)).await.pop();
                    Ok(answer.and_then(|(_, converted)| converted))
                });
            }
            HostQuery::Inspect { actor, place } => self.inspect_own(&actor, place, reply),
        }
    }

    fn select_own_actors(&self, query: ListQuery, reply: AdminReply) {
        let local = self.inspector.local_workers(&self.processes, &|_| true);
        self.answer(reply, async move { Ok(local.actors(query).await) });
    }

    fn inspect_own(&self, actor: &str, place: Option<Direct>, reply: AdminReply) {
        let last_failures = self.inspector.failures_of(actor);
        let Some(place) = place.filter(|place| self.here.contains(*place)) else {
            return reply(Ok(json!(ActorDetail { last_failures, ..ActorDetail::default() })));
        };
        // An actor that a worker has created by itself has no record, so all workers are asked.
        let known = self.records.get(&place.serial).map(|record| record.worker);
        let local =
            self.inspector.local_workers(&self.processes, &|process| known.is_none_or(|known| known == process));
        self.answer(reply, async move { Ok(ActorDetail { last_failures, ..local.inspect(place.serial).await }) });
    }
}
