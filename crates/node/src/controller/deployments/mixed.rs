//! Keeps a worker from loading a state of which it would lose a value, while another version of its deployment runs too.

use super::GATE_REQUEST;
use crate::controller::Controller;
use odeon_cluster::{HostView, rollout::WorkerSchema, table::Pages};
use odeon_protocol::{
    NodeId, Reason, Serial, WorkerId,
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

impl Controller {
    /// Returns the hosts to which a durable actor must not move, because their version could lose its values.
    pub(in crate::controller) fn hosts_behind(&self, serial: Serial, hosts: &[HostView]) -> Option<Vec<NodeId>> {
        let record = self.records.get(&serial).filter(|record| record.is_durable(&self.processes.workers))?;
        let launch = &self.processes.units.get(&self.processes.workers.get(&record.worker)?.unit)?.launch;
        let version = launch.version.as_ref()?;
        let behind = self.parts.convention.directory(|directory| directory.hosts_behind(&launch.name, version, hosts));
        (!behind.is_empty()).then_some(behind)
    }

    pub(in crate::controller) fn load_check(&mut self, process: WorkerId, name: &str) -> LoadCheck {
        let Some(worker) = self.processes.workers.get_mut(&process) else { return LoadCheck::NotNeeded };
        let Some(launch) = self.processes.units.get(&worker.unit).map(|unit| &unit.launch) else {
            return LoadCheck::NotNeeded;
        };
        let is_needed = launch.version.as_ref().is_some_and(|version| {
            self.parts.convention.directory(|directory| directory.may_lose_values(&launch.name, version))
        });
        let Some((_, record)) = is_needed.then(|| self.records.of_name(name).next()).flatten() else {
            return LoadCheck::NotNeeded;
        };
        match &worker.description {
            Description::Known(schema) => LoadCheck::Needed(LossCheck {
                schema: schema.clone(),
                pages: self.parts.states.pages(name.into(), record.type_name.clone()),
                deployment: launch.name.clone(),
            }),
            Description::Requested => LoadCheck::AwaitsSchema,
            Description::Unknown => {
                worker.description = Description::Requested;
                self.parts.router.control(process, &FromAgent::Describe { request: GATE_REQUEST });
                LoadCheck::AwaitsSchema
            }
        }
    }
}
