//! Which workers belong to a version, and which ones from `--worker` it replaces.

use super::table::Replacement;
use crate::controller::{Controller, processes::WorkerUnit};
use odeon_cluster::rollout::{RolloutAction, RolloutEvent};
use odeon_protocol::WorkerId;
use std::collections::BTreeMap;
use tracing::info;

/// Whether a unit takes new actors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum Service {
    Staged,
    Offered,
    Retired,
}

/// Returns the units that run a unit's version: the unit itself, its siblings and the dedicated processes of its actors.
pub(super) fn family_of(units: &BTreeMap<u32, WorkerUnit>, id: u32) -> Vec<(u32, Option<WorkerId>)> {
    let Some(WorkerUnit { launch, .. }) = units.values().find(|unit| unit.first == id) else { return Vec::new() };
    let is_same = |unit: &WorkerUnit| (&unit.launch.name, &unit.launch.version) == (&launch.name, &launch.version);
    units
        .iter()
        .filter(|(_, unit)| unit.first == id || unit.dedicated && is_same(unit))
        .map(|(id, unit)| (*id, unit.worker))
        .collect()
}

/// Returns the first units of the offered workers from `--worker` that have one of these types.
pub(super) fn configured_with<'a>(
    units: &'a BTreeMap<u32, WorkerUnit>,
    types: &'a [String],
) -> impl Iterator<Item = (u32, &'a WorkerUnit)> {
    let overlaps = |unit: &WorkerUnit| {
        unit.is_offered() && unit.launch.version.is_none() && unit.types.iter().any(|own| types.contains(own))
    };
    units.iter().filter(move |(id, unit)| unit.first == **id && overlaps(unit)).map(|(id, unit)| (*id, unit))
}

impl Controller {
    /// Retires the workers from `--worker` whose types the offered version has, and restarts them if the deployment has failed.
    /// Returns whether it has retired any.
    pub(super) fn replace_configured_workers(&mut self, name: &str) -> bool {
        let replaced = match self.deployments.replacement(name, &self.processes) {
            Some(Replacement::Retire(replaced)) => replaced,
            Some(Replacement::Restart(launches)) => {
                launches.into_iter().for_each(|launch| _ = self.processes.start_unit(&self.parts.kit, launch, false));
                return false;
            }
            None => return false,
        };
        for (id, launch) in &replaced {
            info!(
                deployment = name,
                "the deployment replaces the worker {}. Remove its --worker setting",
                launch.program().display()
            );
            self.deployments.handle(name, RolloutEvent::Replaces(*id));
            self.carry_out(name, RolloutAction::Retire(*id));
        }
        !replaced.is_empty()
    }
}
