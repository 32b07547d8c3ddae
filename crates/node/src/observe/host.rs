//! Answers the queries that need this host's workers.

use crate::questions::WorkerQuestions;
use odeon_protocol::{
    Serial, WorkerId,
    activity::WorkerQuery,
    api::{ActorDetail, ActorRow, ListQuery, Page, TypeDetail},
    control::{FromAgent, ToAgent},
};
use odeon_router::RouterHandle;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// This is shorter than the wait for the host, so that one slow worker does not hide the others.
const WORKER_WAIT: Duration = Duration::from_millis(600);
/// A Python worker needs longer for its types, because pydantic generates their schemas.
pub(super) const DESCRIPTION_WAIT: Duration = Duration::from_secs(4);

/// A worker that is asked.
pub(crate) struct AskedWorker {
    pub(crate) process: WorkerId,
    /// The id that `odeon workers` shows.
    pub(crate) id: WorkerId,
}

/// Some workers of this host, and the means to ask them.
pub(crate) struct LocalWorkers {
    pub(crate) host: String,
    pub(crate) workers: Vec<AskedWorker>,
    pub(crate) router: RouterHandle,
    pub(crate) questions: WorkerQuestions,
}

impl LocalWorkers {
    /// Returns each worker's answer, or `None` if it gave none.
    pub(crate) async fn ask<T: DeserializeOwned>(&self, query: WorkerQuery) -> Vec<(&AskedWorker, Option<T>)> {
        let wait = if matches!(query, WorkerQuery::Types(_)) { DESCRIPTION_WAIT } else { WORKER_WAIT };
        let deadline = Instant::now() + wait;
        let json = json!(query).to_string();
        let mut answers = Vec::new();
        let send = |worker: &AskedWorker| {
            let (request, answer) = self.questions.open(worker.process);
            self.router.control(worker.process, &FromAgent::Query { request, json: json.clone() });
            answer
        };
        let asked: Vec<_> = self.workers.iter().map(|worker| (worker, send(worker))).collect();
        for (worker, answer) in asked {
            answers.push((worker, timeout_at(deadline, answer).await.ok()));
        }
        let parse = |answer| match answer {
            Some(Ok(ToAgent::QueryAnswer { json, .. })) => serde_json::from_str(&json).ok(),
            _ => None,
        };
        answers.into_iter().map(|(worker, answer)| (worker, parse(answer))).collect()
    }

    pub(crate) async fn actors(&self, query: ListQuery) -> Page<ActorRow> {
        let answers = self.ask::<Page<ActorRow>>(WorkerQuery::Actors(query.clone())).await;
        query.merge(answers.into_iter().map(|(worker, page)| match page {
            Some(page) => page.map(|row| ActorRow { host: self.host.clone(), worker: worker.id.to_string(), ..row }),
            None => Page { missing: vec![self.host.clone()], ..Page::whole(Vec::new()) },
        }))
    }

    /// Describes an actor. The result has no address if no worker has reported the actor.
    pub(crate) async fn inspect(&self, serial: Serial) -> ActorDetail {
        let mut notes = Vec::new();
        for (AskedWorker { id, .. }, answer) in self.ask::<Option<ActorDetail>>(WorkerQuery::Inspect(serial)).await {
            match answer {
                Some(Some(detail)) => {
                    return ActorDetail { host: Some(self.host.clone()), worker: Some(id.to_string()), ..detail };
                }
                Some(None) => {}
                None => notes.push(format!("worker {id} on {} did not respond", self.host)),
            }
        }
        ActorDetail { notes, ..ActorDetail::default() }
    }

    /// Has each type described by the worker that is listed with it. Returns `None` if one of them gives no answer.
    pub(crate) async fn describe(&self, types: &[(WorkerId, String)], name: Option<String>) -> Option<Vec<TypeDetail>> {
        let mut described = Vec::new();
        for (worker, details) in self.ask::<Vec<TypeDetail>>(WorkerQuery::Types(name)).await {
            let is_listed =
                |detail: &TypeDetail| types.iter().any(|(of, name)| *of == worker.process && *name == detail.type_name);
            described.extend(details?.into_iter().filter(is_listed));
        }
        Some(described)
    }
}
