//! What remains of the feature levels of releases before 0.2.0. Their Raft logs, snapshots and member records have a level.

/// The highest level that a release has had. Every agent records it as its own, so no check of a level refuses an agent.
///
/// A name directory with this level may have tables in its state store.
pub const LAST_LEVEL: u16 = 12;
