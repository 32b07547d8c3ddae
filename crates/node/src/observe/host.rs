//! Answers the queries that need this host's workers.

use crate::questions::WorkerQuestions;
use odeon_protocol::{
    Serial, WorkerId,
    activity::WorkerQuery,
    api::{ActorDetail, ActorRow, ListQuery, MessageDetail, Page, TypeDetail},
    control::{FromAgent, ToAgent, TypeInfo},
    shape::{
        Shape,
        json_schema::{FieldNotes, example, schema},
    },
};
use odeon_router::RouterHandle;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// This is shorter than the wait for the host, so that one slow worker does not hide the others.
const WORKER_WAIT: Duration = Duration::from_millis(600);

/// A worker that is asked.
pub(crate) struct AskedWorker {
    pub(crate) process: WorkerId,
    /// The id that `odeon workers` shows.
    pub(crate) id: WorkerId,
    /// Whether its build answers queries.
    pub(crate) answers: bool,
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
        let (json, deadline, mut answers) = (json!(query).to_string(), Instant::now() + WORKER_WAIT, Vec::new());
        let send = |worker: &AskedWorker| {
            let (request, answer) = self.questions.open(worker.process);
            self.router.control(worker.process, &FromAgent::Query { request, json: json.clone() });
            answer
        };
        let asked: Vec<_> = self.workers.iter().map(|worker| (worker, worker.answers.then(|| send(worker)))).collect();
        for (worker, answer) in asked {
            answers
                .push((worker, if let Some(answer) = answer { timeout_at(deadline, answer).await.ok() } else { None }));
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
        for (AskedWorker { id, answers, .. }, answer) in
            self.ask::<Option<ActorDetail>>(WorkerQuery::Inspect(serial)).await
        {
            match answer {
                Some(Some(detail)) => {
                    return ActorDetail { host: Some(self.host.clone()), worker: Some(id.to_string()), ..detail };
                }
                Some(None) => {}
                None if *answers => notes.push(format!("worker {id} on {} did not respond", self.host)),
                None => notes.push(format!(
                    "worker {id} on {} reports no details. Rebuild it with this version of Odeon",
                    self.host
                )),
            }
        }
        ActorDetail { notes, ..ActorDetail::default() }
    }

    /// Replaces each outline by its worker's own description, which has the doc comments and the exact JSON names.
    pub(crate) async fn describe(
        &self,
        mut outlines: Vec<(WorkerId, TypeDetail)>,
        name: Option<String>,
    ) -> Vec<TypeDetail> {
        for (worker, details) in self.ask::<Vec<TypeDetail>>(WorkerQuery::Types(name)).await {
            for detail in details.unwrap_or_default() {
                let is_same = |(of, outline): &&mut (WorkerId, TypeDetail)| {
                    *of == worker.process && outline.type_name == detail.type_name
                };
                if let Some((_, outline)) = outlines.iter_mut().find(is_same) {
                    *outline = detail;
                }
            }
        }
        outlines.into_iter().map(|(_, detail)| detail).collect()
    }
}

/// Describes a type from the schemas that the agent knows. This is all that is known about the types of an older worker.
pub(crate) fn outline(info: &TypeInfo, durable: bool, shape_of: impl Fn(u64) -> Option<Vec<u8>>) -> TypeDetail {
    let schema_of = |fingerprint| -> Value {
        let shape = shape_of(fingerprint).and_then(|bytes| Shape::read(&bytes));
        schema(&shape.unwrap_or(Shape::Opaque(fingerprint)), &FieldNotes::new())
    };
    let messages = info.messages.iter().map(|message| {
        let (schema, reply) =
            (schema_of(message.fingerprint), message.reply.map_or(json!({ "type": "null" }), schema_of));
        MessageDetail {
            name: message.name.clone(),
            example: example(&schema),
            schema,
            reply,
            ..MessageDetail::default()
        }
    });
    let (type_name, requires) = (info.name.clone(), info.policy.requires.clone());
    TypeDetail { type_name, requires, durable, args: json!({}), messages: messages.collect() }
}
