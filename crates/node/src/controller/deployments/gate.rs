//! Connects the [`BuildGate`](odeon_cluster::rollout::start::BuildGate) to the workers that no deployment has started.

use super::{Description, reviews::Reviews};
use crate::controller::Controller;
use odeon_cluster::rollout::WorkerSchema;
use odeon_protocol::{WorkerId, deployment::WorkerDescription};
use std::sync::Arc;

/// The number of a request for a description outside a review. Those of a rollout begin at 1.
pub(in crate::controller) const GATE_REQUEST: u64 = 0;

impl Controller {
    pub(in crate::controller) fn on_described(&mut self, process: WorkerId, description: WorkerDescription) {
        let Some(worker) = self.processes.workers.get_mut(&process) else { return };
        let schema = WorkerSchema::new(description);
        if !self.processes.gate.awaits_description(process) {
            worker.description = Description::Known(Arc::new(schema));
            return;
        }
        let review = self.processes.gate.described(process, schema, &self.parts.schemas.records());
        if let Some(review) = review {
            Reviews::of(self).review_build(review, false);
        }
        self.offer_process(process);
    }
}
