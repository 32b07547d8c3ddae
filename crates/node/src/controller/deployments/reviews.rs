//! Runs the reviews of deployed versions and of other workers' builds in the background.

use super::{Deployments, succession::Succession};
use crate::{
    controller::{
        Controller, Effects, Parts, Records,
        inspector::Inspector,
        processes::{ProcessTable, with_remedy},
        reports::Reporter,
        unsaved::StopChecks,
    },
    deployments::{
        review::{Review, ReviewError},
        schemas::WorkerReview,
        trials::StateTrials,
    },
    observe::events::{EventLog, event},
};
use odeon_cluster::rollout::{RolloutDuty, RolloutEvent, start::Verdict};
use odeon_protocol::{WorkerId, activity::Discard, api::EventKind, control::TypeInfo, erase::CollectTree};
use odeon_router::RouterHandle;
use odeon_sys::clock::unix_now;
use std::time::Duration;
use tracing::{error, warn};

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

impl Deployments {
    /// Returns a handle with which a worker tries to load states.
    pub(in crate::controller) fn trials_by(&self, router: &RouterHandle, worker: Option<WorkerId>) -> StateTrials {
        StateTrials { router: router.clone(), questions: self.questions.clone(), worker }
    }
}

/// Gathers the inputs of a review and starts it.
pub(super) struct Reviews<'a> {
    parts: &'a Parts,
    effects: &'a Effects,
    records: &'a Records,
    deployments: &'a Deployments,
    inspector: &'a Inspector,
    reporter: &'a Reporter,
    processes: &'a mut ProcessTable,
}

impl<'a> Reviews<'a> {
    pub(super) fn of(controller: &'a mut Controller) -> Self {
        Self {
            parts: &controller.parts,
            effects: &controller.effects,
            records: &controller.records,
            deployments: &controller.deployments,
            inspector: &controller.inspector,
            reporter: &controller.reporter,
            processes: &mut controller.processes,
        }
    }

    pub(super) fn review_version(&mut self, name: String, id: u32) {
        let Some(duty) =
            self.deployments.by_name.get(&name).and_then(|deployment| deployment.rollout.duty().rollout.clone())
        else {
            return;
        };
        let attempt = duty.attempt;
        let review = self.review_of(&name, id, duty);
        self.effects.begin(async move { review?.run().await }, move |controller, reviewed| {
            let Some(unit) = controller.processes.units.get_mut(&id) else { return };
            unit.schema = reviewed.as_ref().ok().cloned();
            // The worker has reported which types are durable before it described them.
            let types = reviewed.and_then(|_| {
                let worker = unit
                    .worker
                    .and_then(|worker| controller.processes.workers.get(&worker))
                    .ok_or(ReviewError::WorkerExited)?;
                let is_movable =
                    |info: &TypeInfo| info.policy.troupe.is_some() || worker.keeps_or_has_no_state(&info.name);
                Ok(worker.types.iter().map(|info| (info.name.clone(), is_movable(info))).collect_tree())
            });
            let types = types.map_err(|error| error.to_string());
            controller.deployments.handle(&name, RolloutEvent::Checked(id, attempt, types));
            controller.reconcile_deployments();
        });
    }

    fn review_of(&mut self, name: &str, id: u32, duty: RolloutDuty) -> Result<Review, ReviewError> {
        let deployment = self.deployments.by_name.get(name).ok_or(ReviewError::WorkerExited)?;
        let mut succession = Succession::of(self.processes, id, deployment.rollout.offered())?;
        succession.note_anonymous(self.records, duty.terms.is_rollback);
        let Succession { new, old, processes, notes } = succession;
        Ok(Review {
            convention: self.parts.convention.clone(),
            router: self.parts.router.clone(),
            states: self.parts.states.clone(),
            questions: self.deployments.questions.clone(),
            schemas: self.parts.schemas.clone(),
            state: deployment.review.clone(),
            name: name.to_owned(),
            duty,
            outdated: deployment.rollout.needs_rebuilding().map(|(number, _)| number),
            new,
            old,
            notes,
            // A `--worker` may still have the permission of an earlier command.
            unsaved: StopChecks {
                effects: self.effects,
                records: self.records,
                inspector: self.inspector,
                processes: self.processes,
            }
            .check_workers(&processes, None, Some(Discard::Nothing)),
            discards_unsaved: self
                .parts
                .convention
                .directory(|directory| self.deployments.is_discarding(directory, name)),
        })
    }

    pub(super) fn review_build(&self, number: u64, is_retry: bool) {
        let Some(build) = self.processes.gate.schema(number) else { return };
        let file = self.parts.schemas.clone();
        let allow_data_loss = self.parts.config.allow_data_loss;
        let trials = self.deployments.trials_by(&self.parts.router, self.processes.gate.process_of(number));
        let review = WorkerReview { cluster: self.reporter.observer(), file, build, trials, allow_data_loss };
        self.effects.begin(
            self.parts.stop.clone().run_until_cancelled_owned(review.run()),
            move |controller, result| {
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
                        controller
                            .effects
                            .later(RETRY_DELAY, move |controller| Reviews::of(controller).review_build(number, true));
                        None
                    }
                };
                let processes = controller.processes.gate.reviewed(number, refused);
                processes.into_iter().for_each(|process| controller.offer_process(process));
            },
        );
    }
}
