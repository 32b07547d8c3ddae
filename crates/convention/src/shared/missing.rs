//! Since when each link between two hosts has been failing. `health::missing` keeps it current.

use odeon_protocol::NodeId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// The `(from, to)` pairs in which `from` cannot reach `to`, each with the time at which this agent learned of it.
#[derive(Debug, Default)]
pub(crate) struct MissingLinks(pub(crate) Mutex<BTreeMap<(NodeId, NodeId), Instant>>);

impl MissingLinks {
    /// Replaces the known pairs with `now`. Returns the added pairs and the removed pairs.
    pub(crate) fn see(&self, now: &BTreeSet<(NodeId, NodeId)>) -> [Vec<(NodeId, NodeId)>; 2] {
        let mut known = self.0.lock();
        let over = known.extract_if(.., |pair, _| !now.contains(pair)).map(|(pair, _)| pair).collect();
        let new: Vec<_> = now.iter().filter(|pair| !known.contains_key(pair)).copied().collect();
        known.extend(new.iter().map(|pair| (*pair, Instant::now())));
        [new, over]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pair_is_reported_once_when_it_fails_and_once_when_it_recovers() {
        let missing = MissingLinks::default();
        let pair = (NodeId(1), NodeId(2));
        assert_eq!(missing.see(&[pair].into()), [vec![pair], vec![]]);
        assert_eq!(missing.see(&[pair].into()), [vec![], vec![]]);
        assert_eq!(missing.see(&BTreeSet::new()), [vec![], vec![pair]]);
    }
}
