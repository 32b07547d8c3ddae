//! Decides which workers take the new actors of each type, and explains why a type has no worker.

use super::{ProcessTable, Service, UnitState, WorkerProcess, WorkerUnit};
use crate::{controller::records::Records, workers::Build};
use odeon_cluster::{capability::Map, rollout::start::Admission};
use odeon_protocol::{Direct, Reason, WorkerId, control::Refusal, erase::CollectTree};
use tracing::warn;

/// Adds the advice for the operator to the reason why a build is refused.
pub(in crate::controller) fn with_remedy(why: &str) -> String {
    format!(
        "{why}. No state was changed. Start a corrected build or the previous one, or accept the loss by restarting the \
         agent with --allow-data-loss or ODEON_ALLOW_DATA_LOSS=1"
    )
}

impl ProcessTable {
    /// Makes these processes available for the types that the gate admits. Returns `false` if one has yet to describe its types.
    pub(super) fn offer_types(&mut self, processes: &[WorkerId]) -> bool {
        // Siblings take actors together (SI-1).
        if processes.iter().any(|id| self.gate.awaits_description(*id)) {
            return false;
        }
        for (id, worker) in processes.iter().filter_map(|id| Some((*id, self.workers.get(id)?))) {
            let build = self.units.get(&worker.unit).map_or_else(Build::default, |unit| unit.build);
            let mut types = worker.types.clone();
            types.retain(|info| self.gate.admission(id, &info.name) == Admission::Open);
            self.types.remove(id);
            self.types.add(id, build, &types);
        }
        self.warn_of_outdated();
        true
    }

    /// Warns about workers whose new actors are now started by a newer build.
    fn warn_of_outdated(&mut self) {
        for unit in self.units.values_mut() {
            let types = unit.worker.map(|worker| self.types.outdated(worker).join(", ")).unwrap_or_default();
            let why = (!types.is_empty())
                .then(|| format!("a newer build on this host starts the new actors of these types: {types}"));
            if why != unit.outdated {
                why.iter().for_each(|why| warn!(worker = unit.launch.name.clone(), pid = unit.pid, "{why}"));
                unit.outdated = why;
            }
        }
    }

    /// Of the workers that run the type, returns the one with the fewest members of `troupe`, and then with the fewest actors.
    pub(in crate::controller) fn pick_worker(
        &self,
        type_name: &str,
        troupe: Option<Direct>,
        records: &Records,
    ) -> Option<WorkerId> {
        let members = |id| troupe.map(|troupe| records.members_on(troupe, id));
        self.workers_for(type_name)
            .min_by_key(|id| (members(*id), self.workers.get(id).map_or(u64::MAX, |worker| worker.actors)))
    }

    fn workers_for(&self, type_name: &str) -> impl Iterator<Item = WorkerId> {
        self.types.workers(type_name).filter(|id| self.workers.get(id).is_some_and(WorkerProcess::takes_actors))
    }

    /// Returns whether a worker could run the type now.
    pub(in crate::controller) fn runs_type(&self, type_name: &str) -> bool {
        self.workers_for(type_name).next().is_some()
    }

    pub(in crate::controller) fn attached_runs_type(&self, type_name: &str) -> bool {
        self.workers_for(type_name).any(|id| self.workers.get(&id).is_some_and(|worker| worker.is_attached))
    }

    /// Returns the process, the type and the admission of everything that the gate holds back.
    pub(in crate::controller) fn withheld(&self) -> impl Iterator<Item = (WorkerId, &str, Admission<'_>)> {
        let workers = self.workers.iter().filter(|(_, worker)| !worker.dedicated && worker.takes_actors());
        let types = workers.flat_map(|(process, worker)| worker.types.iter().map(|info| (*process, &*info.name)));
        types
            .map(|(process, name)| (process, name, self.gate.admission(process, name)))
            .filter(|(.., admission)| *admission != Admission::Open)
    }

    /// Returns why the first of the selected types of this host's processes is refused.
    pub(in crate::controller) fn refused_build(&self, is_selected: impl Fn(WorkerId, &str) -> bool) -> Option<String> {
        self.withheld().find_map(|(process, name, admission)| match admission {
            Admission::Refused(why) if is_selected(process, name) => Some(with_remedy(why)),
            _ => None,
        })
    }

    /// Returns why a host with a refused build is not ready.
    pub(in crate::controller) fn awaited_build(&self) -> Option<String> {
        self.refused_build(|_, _| true).map(|why| format!("the build of a worker is refused: {why}"))
    }

    /// Returns whether a worker that runs the type is expected to start or restart soon.
    pub(in crate::controller) fn awaits_type(&self, type_name: &str) -> bool {
        let is_refused = |process| matches!(self.gate.admission(process, type_name), Admission::Refused(_));
        self.units.values().any(|unit| unit.brings(type_name) && !unit.worker.is_some_and(is_refused))
            || self.reviews_type(type_name)
    }

    /// Returns whether a worker will run the type if it passes its review.
    pub(in crate::controller) fn reviews_type(&self, type_name: &str) -> bool {
        self.withheld().any(|(_, name, admission)| name == type_name && admission == Admission::Pending)
    }

    /// Checks that an actor may get its state. It must hold the name, and its build must not have been refused since it was placed.
    pub(in crate::controller) fn check_load(
        &self,
        records: &Records,
        process: WorkerId,
        name: &str,
        epoch: u64,
    ) -> Result<(), Refusal> {
        records.check_holder(process, name, epoch)?;
        match records.of_name(name).next().map(|(_, record)| self.gate.admission(process, &record.type_name)) {
            Some(Admission::Refused(why)) => Err(Refusal::new(Reason::StartFailed, with_remedy(why))),
            _ => Ok(()),
        }
    }

    /// Returns what the agent is waiting for before it is ready: a configured worker, then the `deployment`, and then a review.
    pub(super) fn awaited(&self, deployment: Option<&str>) -> Option<String> {
        let is_missing =
            |unit: &&WorkerUnit| unit.is_offered() && matches!(unit.state, UnitState::Starting | UnitState::Waiting);
        let worker = self.units.values().find(is_missing).map(|unit| match &unit.why {
            Some(why) => format!("worker {}: {why}", unit.launch.program().display()),
            None => format!("worker {} (starting)", unit.launch.program().display()),
        });
        worker.or_else(|| deployment.map(str::to_owned)).or_else(|| {
            let (_, type_name, _) = self.withheld().next()?;
            self.awaited_build().or_else(|| Some(format!("the review of the stored states of {type_name}")))
        })
    }

    /// Returns the capabilities that the workers declare, and those that were `found` for the interpreters.
    pub(in crate::controller) fn declared_capabilities(&self, found: Map) -> Map {
        let is_staged = |id| self.units.get(&id).is_some_and(|unit| unit.service == Service::Staged);
        let admitted = self.workers.values().filter(|worker| worker.is_admitted() && !is_staged(worker.unit));
        admitted.flat_map(|worker| worker.capabilities.clone()).chain(found).collect_tree()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::{PROCESS, UNIT, add_worker, record, table};
    use odeon_cluster::rollout::WorkerSchema;
    use odeon_protocol::Serial;

    #[test]
    fn a_new_actor_goes_to_the_least_loaded_worker_that_is_not_stopping() {
        let mut table = table();
        let other = WorkerId(9);
        let records = Records::default();
        add_worker(&mut table, 4, other, &["a"]);
        table.workers.get_mut(&PROCESS).unwrap().actors = 5;
        assert_eq!(table.pick_worker("a", None, &records), Some(other));
        table.workers.get_mut(&other).unwrap().stopping = true;
        assert_eq!(table.pick_worker("a", None, &records), Some(PROCESS));
        assert_eq!(table.pick_worker("b", None, &records), None);
    }

    #[test]
    fn a_refused_type_gets_no_actors_and_no_states() {
        let mut table = table();
        let mut records = Records::default();
        records.insert(Serial(1), record(Some("a/key")));
        table.gate.hold(PROCESS);
        assert!(!table.offer_types(&[PROCESS]) && table.reviews_type("a"));
        assert_eq!(table.check_load(&records, PROCESS, "a/key", 0), Ok(()));

        let review = table.gate.described(PROCESS, WorkerSchema::default(), &Default::default()).unwrap();
        table.gate.reviewed(review, Some([("a".to_owned(), "a field was renamed".to_owned())].into()));
        assert!(table.offer_types(&[PROCESS]));
        assert!(!table.runs_type("a") && !table.awaits_type("a"));
        assert_eq!(table.check_load(&records, PROCESS, "a/key", 0).unwrap_err().reason, Reason::StartFailed);
        assert!(table.awaited(None).unwrap().contains("a field was renamed"));
    }

    #[test]
    fn a_missing_worker_is_reported_before_a_deployment() {
        let mut table = table();
        assert_eq!((table.awaited(None), table.awaited(Some("poll"))), (None, Some("poll".to_owned())));
        table.units.get_mut(&UNIT).unwrap().state = UnitState::Starting;
        assert!(table.awaited(Some("poll")).unwrap().ends_with("(starting)"));
    }
}
