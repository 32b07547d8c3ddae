//! Tells the workers of a deployment about the grace period of a replaced version, and about its end.

use super::{Deployments, units::family_of};
use crate::controller::{Controller, Effects, inspector::Inspector, processes::ProcessTable};
use odeon_protocol::{WorkerId, activity::WorkerQuery};
use serde_json::Value;
use std::time::Duration;

/// Talks to the workers of the versions that a rollout replaces or offers.
pub(super) struct Grace<'a> {
    effects: &'a Effects,
    processes: &'a ProcessTable,
    inspector: &'a Inspector,
    deployments: &'a Deployments,
}

impl<'a> Grace<'a> {
    pub(super) fn of(controller: &'a Controller) -> Self {
        Self {
            effects: &controller.effects,
            processes: &controller.processes,
            inspector: &controller.inspector,
            deployments: &controller.deployments,
        }
    }

    /// Gives the time that is left to the processes of a retiring unit, and returns whether they may still have open requests.
    ///
    /// With `checks`, they are also asked for those, and their answer counts from the next call.
    pub(super) fn grant(&self, name: &str, unit: u32, processes: &[WorkerId], left: Duration, checks: bool) -> bool {
        let local = self.inspector.local_workers(self.processes, &|process| processes.contains(&process));
        let has_finished = async move {
            let answers = local.ask::<Value>(WorkerQuery::Finish { within_ms: left.as_millis() as u64, checks }).await;
            checks && answers.into_iter().all(|(_, is_open)| is_open.is_some_and(|is_open| is_open != true))
        };
        let deployment = name.to_owned();
        self.effects.begin(has_finished, move |controller, has_finished| {
            if has_finished {
                controller.deployments.note_finished(&deployment, unit);
            }
        });
        self.deployments.by_name.get(name).is_some_and(|deployment| !deployment.finished.contains(&unit))
    }

    /// Lets the offered version start the actors that it declares, now that an earlier version has none of them.
    pub(super) fn announce_stop(&self, name: &str) {
        let offered = self.deployments.by_name.get(name).and_then(|deployment| deployment.rollout.offered());
        let family = offered.map(|unit| family_of(&self.processes.units, unit)).unwrap_or_default();
        let local =
            self.inspector.local_workers(self.processes, &|process| family.iter().any(|of| of.1 == Some(process)));
        self.effects.begin(async move { drop(local.ask::<Value>(WorkerQuery::PredecessorStopped).await) }, |_, ()| {});
    }
}
