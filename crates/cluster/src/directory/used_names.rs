//! Remembers which names have lost their record, so that the directory can tell when it grants a name for the first time.
//!
//! The first holder of a name has no earlier instance to fence, so its load needs no write. The set keeps only a short hash of each name,
//! which bounds its size. A false match costs an ordinary load.

use odeon_protocol::hash::fnv1a;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, sync::Arc};

/// Clones share the set until one of them changes it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct UsedNames(Arc<BTreeSet<u16>>);

/// The hashes are stored, so this function must not change.
const fn hash_of(name: &str) -> u16 {
    let hash = fnv1a(name);
    (hash ^ hash >> 16 ^ hash >> 32 ^ hash >> 48) as u16
}

impl UsedNames {
    pub(super) fn add(&mut self, name: &str) {
        if !self.may_have(name) {
            Arc::make_mut(&mut self.0).insert(hash_of(name));
        }
    }

    pub(super) fn may_have(&self, name: &str) -> bool {
        self.0.contains(&hash_of(name))
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        directory::{Answer, Command, Directory, Draft},
        states::ReplicaCommand,
        testing::{claim, founded, named},
    };

    fn is_first(directory: &mut Directory, request: u64, name: &str, follows: u64) -> bool {
        match directory.apply(&claim(request, name, 1, follows)).answer {
            Answer::Granted { is_first, .. } => is_first,
            other => panic!("{name}: {other:?}"),
        }
    }

    #[test]
    fn only_the_first_grant_of_a_name_is_first_also_after_a_snapshot() {
        let mut directory = founded();
        assert!((1..).zip(["again", "freed", "dormant"]).all(|(request, name)| is_first(
            &mut directory,
            request,
            name,
            0
        )));
        directory.apply(&Command::Released { name: named("freed"), epoch: 2, dormant: false });
        directory.apply(&Command::Released { name: named("dormant"), epoch: 3, dormant: true });
        directory
            .apply(&Command::Replicas(ReplicaCommand::ReserveEpoch { name: named("imported"), declaration: None }));
        let mut draft = Draft::default();
        directory.parts().for_each(|part| draft.take(&part.encode()).unwrap());
        let mut directory = draft.finish().unwrap();
        for (request, (name, follows)) in (4..).zip([("again", 1), ("freed", 0), ("dormant", 0), ("imported", 0)]) {
            assert!(!is_first(&mut directory, request, name, follows), "{name}");
        }
        assert!(is_first(&mut directory, 9, "new", 0));
    }
}
