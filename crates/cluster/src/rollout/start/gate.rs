//! Tracks the reviews of one host's worker processes. Processes whose types have the same schemas share a review, so siblings take
//! actors together, and a worker that has crashed is not reviewed again.

use super::records::{SchemaRecords, digest_of};
use crate::rollout::WorkerSchema;
use odeon_protocol::{WorkerId, control::encode, hash::fnv1a_from};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Whether a process may run the actors of one type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission<'a> {
    /// It may.
    Open,
    /// Its review has not finished.
    Pending,
    /// It may not, for this reason.
    Refused(&'a str),
}

#[derive(Debug)]
enum Stage {
    Reviewing,
    /// The store cannot be listed. Actors are placed, so that their callers get the store's error.
    Postponed,
    /// These types are refused.
    Decided(BTreeMap<String, String>),
}

#[derive(Debug)]
struct Build {
    /// Identifies the schemas, as long as further processes may share the review.
    digest: Option<u64>,
    schema: Arc<WorkerSchema>,
    /// The types that are durable, or that differ from their records.
    held: BTreeSet<String>,
    stage: Stage,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct BuildGate {
    /// The number of each process's review, once it has described its types. Other processes need no review.
    processes: BTreeMap<WorkerId, Option<u64>>,
    reviews: BTreeMap<u64, Build>,
    last_review: u64,
}

impl BuildGate {
    /// Holds a process back until it has described its types.
    pub fn hold(&mut self, process: WorkerId) {
        self.processes.insert(process, None);
    }

    /// Forgets a process that has ended or that needs no review.
    pub fn release(&mut self, process: WorkerId) {
        self.processes.remove(&process);
    }

    /// Returns whether a process has yet to describe its types.
    #[must_use]
    pub fn awaits_description(&self, process: WorkerId) -> bool {
        self.processes.get(&process) == Some(&None)
    }

    /// Takes the types of a process. Returns the number of a review that has to begin.
    pub fn described(&mut self, process: WorkerId, schema: WorkerSchema, records: &SchemaRecords) -> Option<u64> {
        let digests: Vec<_> = schema.types.iter().map(|(name, of)| (name, digest_of(of))).collect();
        let digest = Some(fnv1a_from(0, &encode(&digests)));
        // A refused build is reviewed again, because the operator may have deleted the affected states.
        let is_shared = |build: &Build| {
            build.digest == digest && !matches!(&build.stage, Stage::Decided(refused) if !refused.is_empty())
        };
        let shared = self.reviews.iter().find(|(_, build)| is_shared(build)).map(|(review, _)| *review);
        if shared.is_none() {
            self.outdate();
            self.last_review += 1;
            let differs = |name, of| records.0.get(name).is_some_and(|record| record.digest != digest_of(of));
            let held = schema.types.iter().filter(|(name, of)| of.state.is_some() || differs(*name, *of));
            let held = held.map(|(name, _)| name.clone()).collect();
            self.reviews
                .insert(self.last_review, Build { digest, schema: schema.into(), held, stage: Stage::Reviewing });
        }
        self.processes.insert(process, shared.or(Some(self.last_review)));
        shared.is_none().then_some(self.last_review)
    }

    /// Makes the next processes need new reviews, because another build may change the states from now on.
    pub fn outdate(&mut self) {
        let decided = self.reviews.values_mut().filter(|build| matches!(build.stage, Stage::Decided(_)));
        decided.for_each(|build| build.digest = None);
        self.reviews.retain(|review, _| self.processes.values().any(|used| *used == Some(*review)));
    }

    /// Returns the types under review, unless the review was forgotten.
    #[must_use]
    pub fn schema(&self, review: u64) -> Option<Arc<WorkerSchema>> {
        self.reviews.get(&review).map(|build| build.schema.clone())
    }

    /// Returns a process to which a review applies.
    #[must_use]
    pub fn process_of(&self, review: u64) -> Option<WorkerId> {
        self.processes.iter().find(|(_, of)| **of == Some(review)).map(|(process, _)| *process)
    }

    /// Takes the refused types, or `None` if the store could not be listed. Returns the processes to which that applies.
    pub fn reviewed(&mut self, review: u64, refused: Option<BTreeMap<String, String>>) -> Vec<WorkerId> {
        self.reviews.entry(review).and_modify(|build| build.stage = refused.map_or(Stage::Postponed, Stage::Decided));
        self.processes.iter().filter(|(_, of)| **of == Some(review)).map(|(process, _)| *process).collect()
    }

    /// Returns whether a process may run a type.
    #[must_use]
    pub fn admission(&self, process: WorkerId, type_name: &str) -> Admission<'_> {
        match self.build_of(process) {
            None if self.awaits_description(process) => Admission::Pending,
            Some(Build { stage: Stage::Reviewing, held, .. }) if held.contains(type_name) => Admission::Pending,
            Some(Build { stage: Stage::Decided(refused), .. }) => {
                refused.get(type_name).map_or(Admission::Open, |why| Admission::Refused(why))
            }
            _ => Admission::Open,
        }
    }

    /// Returns whether the actors of a process have to wait for the verdict before they get their states. Even a new actor waits,
    /// because its first save would make the build look as if it had run before (ST-4).
    #[must_use]
    pub fn is_undecided(&self, process: WorkerId) -> bool {
        self.awaits_description(process)
            || self.build_of(process).is_some_and(|build| !matches!(build.stage, Stage::Decided(_)))
    }

    fn build_of(&self, process: WorkerId) -> Option<&Build> {
        self.reviews.get(self.processes.get(&process)?.as_ref()?)
    }
}
