//! How many replicas a write and a read need.

use odeon_protocol::{
    NodeId,
    planted::{self, Fault},
    state::StateCopies,
};

/// Returns the smallest number that is more than half of `count`.
#[must_use]
pub const fn majority(count: usize) -> usize {
    count / 2 + 1
}

/// Returns how many of `count` intact replicas have every committed save between them.
///
/// This is a majority, except in a set of two. There both replicas acknowledge every save, so either one is enough.
#[must_use]
pub const fn sources_needed(count: usize) -> usize {
    count + 1 - majority(count)
}

/// Returns whether the replicas that answered are a quorum. `answer_of` says of each such replica whether it is complete.
///
/// There is no quorum before the first set is complete, because a move could then finish without reading what that set had accepted.
#[must_use]
pub fn is_agreed(copies: &StateCopies, answer_of: impl Fn(NodeId) -> Option<bool>) -> bool {
    if planted::is(Fault::SavedByOne) {
        return copies.now.iter().chain(&copies.next).any(|node| answer_of(*node).is_some());
    }
    let complete = copies.now.iter().filter(|node| answer_of(**node) == Some(true)).count();
    let new = copies.next.iter().filter(|node| answer_of(**node).is_some()).count();
    complete >= majority(copies.now.len()) && (copies.next.is_empty() || new >= majority(copies.next.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{copies, node};

    fn agreed(copies: &StateCopies, answered: &[(u64, bool)]) -> bool {
        is_agreed(copies, |of| answered.iter().find(|(host, _)| node(*host) == of).map(|(_, is_complete)| *is_complete))
    }

    #[test]
    fn a_quorum_is_a_majority_of_each_set() {
        let three = copies(&[1, 2, 3], &[]);
        assert!(!agreed(&three, &[(1, true)]) && agreed(&three, &[(1, true), (3, true)]));
        assert!(!agreed(&three, &[(1, true), (3, false)]), "an incomplete replica does not count");
        let moving = copies(&[1, 2, 3], &[1, 4, 5]);
        assert!(!agreed(&moving, &[(1, true), (2, true)]) && !agreed(&moving, &[(1, true), (4, false), (5, false)]));
        assert!(agreed(&moving, &[(1, true), (2, true), (5, false)]));
        assert!(!agreed(&copies(&[], &[1]), &[(1, false)]) && !agreed(&copies(&[], &[]), &[]));
        assert!(!agreed(&copies(&[1, 2], &[]), &[(1, true)]), "both replicas of a pair acknowledge");
    }

    #[test]
    fn the_sources_overlap_every_quorum() {
        assert_eq!([0, 1, 2, 3, 5].map(sources_needed), [0, 1, 1, 2, 3]);
    }
}
