//! Finds the actors whose type a new version lacks. Nothing could reach their states after the rollout.

use super::plan::Plan;
use crate::{Directory, tiers::belongs_to_its_name};
use odeon_protocol::{control::TypeInfo, erase::CollectTree, rollout::Severity, state::StateSave};
use std::{collections::BTreeMap, sync::Arc};

/// The types that a deployment would lose, with the number of their actors and the first one's name.
#[derive(Debug)]
pub struct RemovedTypes<'a> {
    directory: &'a Directory,
    actors: BTreeMap<&'a str, (u64, Option<Arc<str>>)>,
}

impl<'a> RemovedTypes<'a> {
    /// Counts the actors that have a record in the name directory.
    #[must_use]
    pub fn new(directory: &'a Directory, deployment: &str, new: &[TypeInfo]) -> Self {
        let had = directory.deployments().get(deployment).into_iter().flat_map(|record| record.types.keys());
        let removed = had.filter(|had| new.iter().all(|info| info.name != **had));
        let mut this = Self { directory, actors: removed.map(|name| (&**name, (0, None))).collect_tree() };
        if !this.actors.is_empty() {
            directory.names().for_each(|record| this.count(&record.name, &record.declaration.type_name));
        }
        this
    }

    /// Returns whether the store has to be listed, because archived actors have no record.
    #[must_use]
    pub fn needs_states(&self) -> bool {
        !self.actors.is_empty() && self.directory.has_archive()
    }

    /// Counts a stored state if it belongs to an archived actor.
    pub fn check_state(&mut self, save: &StateSave) {
        if belongs_to_its_name(save) && self.directory.name(&save.name).is_none() {
            self.count(&save.name, &save.type_name);
        }
    }

    fn count(&mut self, name: &Arc<str>, type_name: &str) {
        if let Some((count, example)) = self.actors.get_mut(type_name) {
            *count += 1;
            example.get_or_insert_with(|| name.clone());
        }
    }

    /// Adds a refusal to the plan for each type that has actors.
    pub fn finish(self, plan: &mut Plan) {
        for (type_name, (count, example)) in self.actors {
            let Some(example) = example else { continue };
            let text = format!(
                "it lacks the type {type_name}, which global names still use ({count} in total, for example \
                 {example}). If the type was renamed, add `was = \"{type_name}\"`. Otherwise stop its actors and \
                 `odeon state forget` them"
            );
            plan.add(Severity::Incompatible, "the new version", text);
        }
    }
}
