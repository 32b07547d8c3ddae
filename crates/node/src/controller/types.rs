//! The actor types that this host's workers run.

use crate::workers::{AdmissionError, Build};
use odeon_cluster::{Requirement, requirement};
use odeon_protocol::{
    DeadLetter, Reason, WorkerId,
    api::TypeRow,
    control::{Policy, Refusal, Spec, TypeInfo},
    erase::CollectTree,
    limits::TYPES_MAX,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

#[derive(Debug)]
struct KnownType {
    info: TypeInfo,
    workers: BTreeMap<WorkerId, Build>,
}

impl KnownType {
    /// Returns the workers of the newest build on this host, which get the new actors.
    fn newest(&self) -> impl Iterator<Item = WorkerId> {
        let newest = self.workers.values().max().copied();
        self.workers.iter().filter(move |(_, build)| Some(**build) == newest).map(|(worker, _)| *worker)
    }
}

/// Types by name.
#[derive(Debug, Default)]
pub(super) struct Types {
    known: BTreeMap<Arc<str>, KnownType>,
}

impl Types {
    /// Checks whether a worker with these types may be admitted.
    pub(super) fn check(types: &[TypeInfo]) -> Result<(), AdmissionError> {
        if types.len() > TYPES_MAX {
            return Err(AdmissionError::TooManyTypes(types.len()));
        }
        let mut seen = BTreeSet::new();
        for info in types {
            if !seen.insert(&info.name) {
                return Err(AdmissionError::DuplicateType(info.name.clone()));
            }
        }
        Ok(())
    }

    /// Learns the policies of a worker that takes no actors yet. Its `serve` may already create a troupe, which this host must keep.
    pub(super) fn declare(&mut self, types: &[TypeInfo]) {
        for info in types {
            let known = self.known.entry(info.name.as_str().into());
            known.or_insert_with(|| KnownType { info: info.clone(), workers: BTreeMap::new() });
        }
    }

    /// Registers the types of an admitted worker.
    pub(super) fn add(&mut self, worker: WorkerId, build: Build, types: &[TypeInfo]) {
        for info in types {
            let known = self.known.entry(info.name.as_str().into());
            let known = known.or_insert_with(|| KnownType { info: info.clone(), workers: BTreeMap::new() });
            if known.workers.values().all(|other| *other <= build) {
                known.info = info.clone();
            }
            known.workers.insert(worker, build);
        }
    }

    /// Removes a worker. Its types stay known, because it may restart.
    pub(super) fn remove(&mut self, worker: WorkerId) {
        for known in self.known.values_mut() {
            known.workers.remove(&worker);
        }
    }

    /// Returns the workers that start actors of the type. If there are several builds, only the newest counts.
    pub(super) fn workers(&self, type_name: &str) -> impl Iterator<Item = WorkerId> {
        self.known.get(type_name).into_iter().flat_map(KnownType::newest)
    }

    /// Returns the worker's types whose new actors are started by a newer build.
    pub(super) fn outdated(&self, worker: WorkerId) -> Vec<&str> {
        let is_outdated =
            |known: &KnownType| known.workers.contains_key(&worker) && known.newest().all(|of| of != worker);
        self.known.iter().filter(|(_, known)| is_outdated(known)).map(|(name, _)| &**name).collect()
    }

    /// Returns the policy that the type declares.
    pub(super) fn policy(&self, type_name: &str) -> Option<&Policy> {
        self.known.get(type_name).map(|known| &known.info.policy)
    }

    /// The names of the types that run now.
    pub(super) fn names(&self) -> BTreeSet<Arc<str>> {
        self.running().map(|(name, _)| name.clone()).collect_tree()
    }

    /// Whether these are the names of the types that run now.
    pub(super) fn are(&self, names: &BTreeSet<Arc<str>>) -> bool {
        self.running().map(|(name, _)| name).eq(names)
    }

    /// The types that run now.
    pub(super) fn infos(&self) -> Vec<TypeInfo> {
        self.running().map(|(_, known)| known.info.clone()).collect()
    }

    /// Returns the rows of `odeon types`.
    pub(super) fn rows(&self) -> Vec<TypeRow> {
        let rows = self.infos().into_iter().map(|info| TypeRow {
            type_name: info.name,
            takes: info.messages.into_iter().map(|message| message.name).collect(),
            requires: info.policy.requires,
        });
        rows.collect()
    }

    /// Returns the name of the message with this type id, if a current or former type on this host handles it.
    fn message_name(&self, type_id: u64) -> Option<&str> {
        let messages = self.known.values().flat_map(|known| &known.info.messages);
        messages.into_iter().find(|message| message.type_id == type_id).map(|message| &*message.name)
    }

    /// Returns the combined host requirement of the creation and the type.
    pub(super) fn requires_of(&self, spec: &Spec) -> Result<Requirement, Refusal> {
        let policy = self.policy_of(spec);
        policy.requires.parse::<Requirement>().map_err(|error| Refusal::new(Reason::Decode, error.to_string()))
    }

    /// Returns an actor's policy. The creation's policy replaces the type's, unless it contains only a requirement. In that case the
    /// requirement is added to the type's policy.
    pub(super) fn policy_of(&self, spec: &Spec) -> Policy {
        let declared = self.policy(&spec.type_name).cloned().unwrap_or_default();
        let Some(asked) = spec.policy.clone() else { return declared };
        if asked != (Policy { requires: asked.requires.clone(), ..Policy::default() }) {
            return asked;
        }
        Policy { requires: requirement::both(&declared.requires, &asked.requires), ..declared }
    }

    /// Returns whether the actor's policy is unknown, because the creation has none and the type has never run on this host.
    pub(super) fn lacks_policy(&self, spec: &Spec) -> bool {
        spec.policy.is_none() && self.policy(&spec.type_name).is_none()
    }

    pub(super) fn wants_troupe(&self, spec: &Spec) -> bool {
        spec.global_name.is_none() && self.policy_of(spec).troupe.is_some()
    }

    /// Adds the message's name to a dead letter, if a local worker knows the message type.
    pub(super) fn with_message_name(&self, letter: DeadLetter) -> DeadLetter {
        match letter.is_unnamed().then(|| self.message_name(letter.type_id)).flatten() {
            Some(name) => DeadLetter { message: name.to_owned(), ..letter },
            None => letter,
        }
    }

    fn running(&self) -> impl Iterator<Item = (&Arc<str>, &KnownType)> {
        self.known.iter().filter(|(_, known)| !known.workers.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::control::MessageInfo;

    fn info(name: &str, fingerprint: u64) -> TypeInfo {
        let message = MessageInfo { name: "m".into(), type_id: 1, fingerprint, reply: None };
        TypeInfo { name: name.into(), messages: vec![message], policy: Policy::default() }
    }

    #[test]
    fn a_worker_lists_each_type_once() {
        assert!(Types::check(&[info("a", 5), info("b", 6)]).is_ok());
        assert!(Types::check(&[info("c", 6), info("c", 6)]).unwrap_err().to_string().contains("twice"));
    }

    #[test]
    fn the_newer_build_starts_actors_regardless_of_registration_order() {
        let mut types = Types::default();
        let now = |types: &Types| types.workers("a").map(|worker| worker.0).collect::<Vec<_>>();
        types.add(WorkerId(1), (2, 7), &[info("a", 5)]);
        types.add(WorkerId(2), (1, 3), &[info("a", 5), info("b", 6)]);
        types.add(WorkerId(3), (2, 7), &[info("a", 5)]);
        assert_eq!((now(&types), types.outdated(WorkerId(2))), (vec![1, 3], vec!["a"]));
        assert!(types.outdated(WorkerId(1)).is_empty());
        [1, 3].into_iter().for_each(|worker| types.remove(WorkerId(worker)));
        assert_eq!((now(&types), types.outdated(WorkerId(2))), (vec![2], vec![]));
    }

    #[test]
    fn a_declared_type_has_a_policy_but_is_not_offered() {
        let mut types = Types::default();
        types.declare(&[info("a", 5)]);
        assert!(types.policy("a").is_some());
        assert!(types.names().is_empty() && types.workers("a").next().is_none());
    }

    #[test]
    fn a_type_is_offered_while_a_worker_runs_it() {
        let mut types = Types::default();
        types.add(WorkerId(1), (1, 1), &[info("a", 5)]);
        types.remove(WorkerId(1));
        assert!(types.names().is_empty() && types.are(&BTreeSet::new()));
        assert_eq!(types.workers("a").count(), 0);
    }
}
