//! What remains of the feature levels of releases before 0.2.0. Their Raft logs, snapshots and member records have a level.

use serde::{Deserialize, Serialize};

/// The revision of the name directory's format, or the one that an agent writes. Releases before 0.2.0 called it the feature level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revision(pub u16);

impl Revision {
    /// The revision that a cluster begins with. A directory that has never raised it stores 0.
    pub const FIRST: Self = Self(1);
    /// The highest level that a release has had. Every agent records it as its own, so no check of a revision refuses an agent.
    ///
    /// A name directory with this revision may have tables in its state store.
    pub const CURRENT: Self = Self(12);
}
