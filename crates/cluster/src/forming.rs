//! Decides when seeds without data form a new cluster.
//!
//! Each seed repeatedly asks all seed addresses for their status, and acts on one survey before it begins the next. If any of them
//! belongs to a cluster, it joins that one. Otherwise it follows [`decide`].
//!
//! - **FO-1.** A seed promises only after exactly the expected number of distinct seeds have answered, all without data. The promise lists
//!   their keys, and is on disk before any other seed sees it.
//! - **FO-2.** The seed with the lowest key is the founder. It forms the cluster when every seed shows the same promise.
//! - **FO-3.** A seed that loses its disk gets a new key, so the others have to promise again. They do so only for the same hosts. Any two
//!   founders therefore need each other's promise, and the one that has formed a cluster makes no further promise.

use odeon_protocol::{
    NodeId,
    erase::CollectTree,
    planted::{self, Fault},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The seeds that form a cluster together, with their names, in the order of their ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise(Vec<(NodeId, String)>);

impl Promise {
    /// Returns whether this host is one of the seeds. It may have been renamed or have lost its key, but not both.
    #[must_use]
    pub fn includes(&self, node: NodeId, name: &str) -> bool {
        self.0.iter().any(|seed| seed.0 == node || seed.1 == name)
    }

    /// Returns the names of the seeds.
    #[must_use]
    pub fn names(&self) -> Vec<&str> {
        self.0.iter().map(|(_, name)| &**name).collect()
    }

    fn has_the_hosts_of(&self, other: &Self) -> bool {
        self.0.len() == other.0.len() && other.0.iter().all(|(node, name)| self.includes(*node, name))
    }
}

/// The status of a seed without data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The hash of its key.
    pub node: NodeId,
    /// Its host name.
    pub name: String,
    /// The number of seeds that it expects, including itself.
    pub expects: usize,
    /// The promise on its disk.
    pub promise: Option<Promise>,
}

/// What a seed does after a survey.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Store this promise in place of any earlier one.
    Promise(Promise),
    /// Form the cluster.
    Form,
}

/// Why a seed has to wait.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The first number of seeds have answered, and the second is expected.
    #[error("no seed offers a cluster to join, and only {0} of the {1} seeds in --expect are ready to form one")]
    TooFew(usize, usize),
    /// The first number of seeds have answered, and the second is expected.
    #[error(
        "{0} seeds have answered including this host, but --expect is {1}. Set it to the number of hosts in --join"
    )]
    TooMany(usize, usize),
    /// This seed expects another number of seeds.
    #[error("the seed {0} has --expect {1}. Use the same number on every seed")]
    OtherExpectation(String, usize),
    /// Two seeds have this name.
    #[error("two seeds have the name {0}. Give each its own --name")]
    SameName(String),
    /// The seed is bound by this promise.
    #[error(
        "this host has promised to form a cluster of {}. Start those hosts. If they have never formed it, remove this host's data \
         directory instead",
        .0.names().join(", ")
    )]
    Promised(Promise),
    /// This seed has not made the same promise.
    #[error("the seed {0} has not agreed to form the cluster yet. If this lasts, its log has the cause")]
    NoPromise(String),
    /// This seed is the founder.
    #[error("all seeds have agreed, and {0} is about to form the cluster")]
    Founder(String),
}

/// Returns the next step of a seed. `answers` may include the seed itself, and one seed several times.
///
/// # Errors
/// Returns why the seed has to wait.
pub fn decide(me: &Seed, answers: &[Seed]) -> Result<Step, Obstacle> {
    let seeds: BTreeMap<_, _> = answers.iter().chain([me]).map(|seed| (seed.node, seed)).collect_tree();
    let find = |is_wanted: &dyn Fn(&Seed) -> bool| seeds.values().find(|seed| is_wanted(seed));
    if let Some(other) = find(&|seed| seed.expects != me.expects) {
        return Err(Obstacle::OtherExpectation(other.name.clone(), other.expects));
    }
    if let Some(twin) = find(&|seed| seeds.values().filter(|other| other.name == seed.name).count() > 1) {
        return Err(Obstacle::SameName(twin.name.clone()));
    }
    if seeds.len() != me.expects {
        let obstacle = if seeds.len() < me.expects { Obstacle::TooFew } else { Obstacle::TooMany };
        return Err(obstacle(seeds.len(), me.expects));
    }
    let promise = Promise(seeds.values().map(|seed| (seed.node, seed.name.clone())).collect());
    match &me.promise {
        Some(made) if *made == promise => {}
        Some(made) if !made.has_the_hosts_of(&promise) && !planted::is(Fault::PromiseTwice) => {
            return Err(Obstacle::Promised(made.clone()));
        }
        _ => return Ok(Step::Promise(promise)),
    }
    let undecided = find(&|seed| seed.promise != me.promise && !planted::is(Fault::FormWithoutPromises));
    match (undecided, find(&|seed| seed.node < me.node)) {
        (Some(seed), _) => Err(Obstacle::NoPromise(seed.name.clone())),
        (None, Some(founder)) => Err(Obstacle::Founder(founder.name.clone())),
        (None, None) => Ok(Step::Form),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seed(node: u64, name: &str) -> Seed {
        Seed { node: NodeId(node), name: name.to_owned(), expects: 3, promise: None }
    }

    fn agreed() -> [Seed; 3] {
        let seeds = [seed(1, "a"), seed(2, "b"), seed(3, "c")];
        let Ok(Step::Promise(promise)) = decide(&seeds[0], &seeds) else { panic!("all seeds have answered") };
        seeds.map(|seed| Seed { promise: Some(promise.clone()), ..seed })
    }

    #[test]
    fn each_wrong_set_of_seeds_is_explained() {
        let obstacle = |answers: &[Seed]| decide(&seed(1, "a"), answers).unwrap_err();
        assert_eq!(obstacle(&[seed(1, "a"), seed(2, "b"), seed(2, "b")]), Obstacle::TooFew(2, 3));
        assert_eq!(obstacle(&[seed(2, "b"), seed(3, "c"), seed(4, "d")]), Obstacle::TooMany(4, 3));
        assert_eq!(obstacle(&[seed(2, "b"), seed(3, "b")]), Obstacle::SameName("b".into()));
        assert_eq!(obstacle(&[Seed { expects: 2, ..seed(2, "b") }]), Obstacle::OtherExpectation("b".into(), 2));
    }

    #[test]
    fn only_the_founder_forms_and_only_with_every_promise() {
        let [a, b, _] = agreed();
        assert_eq!(decide(&a, &agreed()), Ok(Step::Form));
        assert_eq!(decide(&b, &agreed()), Err(Obstacle::Founder("a".into())));
        assert_eq!(decide(&a, &[b, seed(3, "c")]), Err(Obstacle::NoPromise("c".into())));
    }

    #[test]
    fn a_promise_is_replaced_only_for_the_same_hosts() {
        let [a, b, _] = agreed();
        for wiped_or_renamed in [seed(9, "c"), seed(3, "d")] {
            assert!(matches!(decide(&a, &[b.clone(), wiped_or_renamed]), Ok(Step::Promise(_))));
        }
        assert!(matches!(decide(&a, &[b, seed(9, "d")]), Err(Obstacle::Promised(_))));
    }
}
