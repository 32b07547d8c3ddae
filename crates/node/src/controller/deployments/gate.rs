//! Connects the [`BuildGate`](odeon_cluster::rollout::start::BuildGate) to the workers that no deployment has started.

use crate::{
    controller::{Controller, processes::with_remedy},
    deployments::schemas::WorkerReview,
    observe::events::{EventLog, event},
};
use odeon_cluster::rollout::{WorkerSchema, start::Verdict};
use odeon_protocol::{WorkerId, api::EventKind, control::FromAgent, deployment::ShapeSample};
use odeon_sys::clock::unix_now;
use std::time::Duration;
use tracing::{error, warn};

/// The number of the gate's request for a description. Those of a rollout begin at 1.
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
    pub(in crate::controller) fn review_process(&mut self, process: WorkerId) {
        let worker = self.processes.workers.get(&process).filter(|_| self.processes.gate.awaits_description(process));
        let Some(worker) = worker else { return };
        if !worker.durable.is_empty() || worker.types.iter().any(|info| self.parts.schemas.records().has(&info.name)) {
            return self.parts.router.control(process, &FromAgent::Describe { request: GATE_REQUEST });
        }
        self.processes.gate.release(process);
        self.offer_process(process);
    }

    pub(in crate::controller) fn on_described(&mut self, process: WorkerId, samples: Vec<ShapeSample>) {
        let worker = self.processes.workers.get(&process).filter(|_| self.processes.gate.awaits_description(process));
        let Some(worker) = worker else { return };
        if let Some(review) = self.processes.gate.described(process, WorkerSchema::new(samples, &worker.types)) {
            self.run_review(review, false);
        }
        self.offer_process(process);
    }

    fn run_review(&self, number: u64, is_retry: bool) {
        let Some(build) = self.processes.gate.schema(number) else { return };
        let (file, allow_data_loss) = (self.parts.schemas.clone(), self.parts.config.allow_data_loss);
        let review = WorkerReview { cluster: self.reporter.observer(), file, build, allow_data_loss };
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
