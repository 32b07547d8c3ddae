//! Keeps a worker from loading a state of which it would lose a value, while another version of its deployment runs too.

use super::GATE_REQUEST;
use crate::controller::{Parts, Records, processes::ProcessTable};
use odeon_cluster::{rollout::WorkerSchema, table::Pages};
use odeon_protocol::{
    Reason, WorkerId,
    control::{FromAgent, Refusal},
};
use std::sync::Arc;

/// The schema of a deployed worker. It is requested when a check first needs it.
#[derive(Debug, Default)]
pub(in crate::controller) enum Description {
    #[default]
    Unknown,
    Requested,
    Known(Arc<WorkerSchema>),
}

/// How the state of one actor is checked before its worker gets it.
pub(in crate::controller) enum LoadCheck {
    NotNeeded,
    AwaitsSchema,
    Needed(LossCheck),
}

/// Checks one actor's state and rows against the schema of its worker.
pub(in crate::controller) struct LossCheck {
    schema: Arc<WorkerSchema>,
    pages: Pages,
    deployment: String,
}

impl LossCheck {
    pub(in crate::controller) async fn run(&self, state: &[u8]) -> Result<(), Refusal> {
        let Self { schema, pages, deployment } = self;
        let loss = match schema.loss_in(&pages.type_name, state) {
            Some(loss) => Some(loss),
            None => schema.loss_in_rows(pages, state).await?,
        };
        let Some(loss) = loss else { return Ok(()) };
        let text = format!(
            "the version of {deployment} on this host would lose a value that another version has saved: {loss}. The actor \
             can start on hosts whose version keeps that value. See `odeon deployments {deployment}`"
        );
        Err(Refusal::new(Reason::StartFailed, text))
    }
}

impl LoadCheck {
    pub(in crate::controller) fn of(
        parts: &Parts,
        processes: &mut ProcessTable,
        records: &Records,
        process: WorkerId,
        name: &str,
    ) -> Self {
        let Some(worker) = processes.workers.get_mut(&process) else { return Self::NotNeeded };
        let Some(launch) = processes.units.get(&worker.unit).map(|unit| &unit.launch) else {
            return Self::NotNeeded;
        };
        let is_needed = launch.version.as_ref().is_some_and(|version| {
            parts.convention.directory(|directory| directory.may_lose_values(&launch.name, version))
        });
        let Some((_, record)) = is_needed.then(|| records.of_name(name).next()).flatten() else {
            return Self::NotNeeded;
        };
        match &worker.description {
            Description::Known(schema) => Self::Needed(LossCheck {
                schema: schema.clone(),
                pages: parts.states.pages(name.into(), record.type_name.clone()),
                deployment: launch.name.clone(),
            }),
            Description::Requested => Self::AwaitsSchema,
            Description::Unknown => {
                worker.description = Description::Requested;
                parts.router.control(process, &FromAgent::Describe { request: GATE_REQUEST });
                Self::AwaitsSchema
            }
        }
    }
}
