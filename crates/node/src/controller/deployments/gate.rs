//! Connects the [`BuildGate`](odeon_cluster::rollout::start::BuildGate) to the workers that no deployment has started.

use super::Description;
use crate::{
    controller::{Controller, processes::with_remedy},
    deployments::{schemas::WorkerReview, trials::StateTrials},
    observe::events::{EventLog, event},
};
use odeon_cluster::rollout::{WorkerSchema, start::Verdict};
use odeon_protocol::{WorkerId, api::EventKind, control::FromAgent, deployment::WorkerDescription};
use odeon_sys::clock::unix_now;
use std::{sync::Arc, time::Duration};
use tracing::{error, warn};

/// The number of a request for a description outside a review. Those of a rollout begin at 1.
pub(in crate::controller) const GATE_REQUEST: u64 = 0;
/// The delay before a postponed review is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(500);

fn report_verdict(log: &EventLog, host: &str, Verdict { refused, accepted }: &Verdict) {
    for why in refused.values() {
        error!("a worker's build is refused: {}", with_remedy(why));
        log.record_once(event(EventKind::BuildRefused, host, why));
    }
    for problem in accepted.problems(unix_now()) {
        warn!("a worker's build changes stored data: {problem}");
        log.record(event(EventKind::SchemaChanged, host, problem));
    }
}

impl Controller {
    /// Begins the review of a process that has listed its durable types.
    pub(in crate::controller) fn review_process(&self, process: WorkerId) {
        if self.processes.gate.awaits_description(process) {
            self.parts.router.control(process, &FromAgent::Describe { request: GATE_REQUEST });
        }
    }

    pub(in crate::controller) fn on_described(&mut self, process: WorkerId, description: WorkerDescription) {
        let Some(worker) = self.processes.workers.get_mut(&process) else { return };
        let schema = WorkerSchema::new(description);
        if !self.processes.gate.awaits_description(process) {
            worker.description = Description::Known(Arc::new(schema));
            return;
        }
        let review = self.processes.gate.described(process, schema, &self.parts.schemas.records());
        if let Some(review) = review {
            self.run_review(review, false);
        }
        self.offer_process(process);
    }

    pub(in crate::controller) fn trials_by(&self, worker: Option<WorkerId>) -> StateTrials {
        StateTrials { router: self.parts.router.clone(), questions: self.deployments.questions.clone(), worker }
    }

    fn run_review(&self, number: u64, is_retry: bool) {
        let Some(build) = self.processes.gate.schema(number) else { return };
        let file = self.parts.schemas.clone();
        let allow_data_loss = self.parts.config.allow_data_loss;
        let trials = self.trials_by(self.processes.gate.process_of(number));
        let review = WorkerReview { cluster: self.reporter.observer(), file, build, trials, allow_data_loss };
        self.begin(self.parts.stop.clone().run_until_cancelled_owned(review.run()), move |controller, result| {
            let refused = match result.filter(|_| controller.processes.gate.schema(number).is_some()) {
                None => return,
                Some(Ok(verdict)) => {
                    report_verdict(&controller.parts.event_log, &controller.parts.config.name, &verdict);
                    controller.parts.schemas.add(verdict.accepted);
                    Some(verdict.refused)
                }
                Some(Err(why)) => {
                    if !is_retry {
                        warn!("the stored states cannot be reviewed yet, so durable actors wait: {why}");
                    }
                    controller.later(RETRY_DELAY, move |controller| controller.run_review(number, true));
                    None
                }
            };
            let processes = controller.processes.gate.reviewed(number, refused);
            processes.into_iter().for_each(|process| controller.offer_process(process));
        });
    }
}
