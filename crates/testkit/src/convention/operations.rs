//! What an operator does to a cluster.

/// One action of an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// A new host joins.
    Join,
    /// `odeon leave`.
    Leave,
    /// `odeon evict` of a running host.
    Evict,
    /// `odeon leave`, and the host is killed before its replica has moved.
    InterruptedLeave,
    /// A host is destroyed, evicted, and replaced by a new one.
    Replace,
    /// A host loses its power, and starts again after more saves.
    Restart,
    /// A replica's disk is full, or fails its syncs, for a while.
    BreakDisk,
    /// A replica's files are removed.
    WipeDisk,
    /// An old copy of a replica's files is put back.
    RestoreOldDisk,
    /// Every host but one is destroyed, and that one is recovered.
    Recover,
    /// A backup is taken under load, every host is destroyed, and the backup is restored.
    BackUpAndRestore,
}

/// Every action, repeated as often as it should be chosen.
pub static OPERATIONS: [Operation; 18] = {
    use Operation::*;
    [
        Join,
        Join,
        Join,
        Join,
        Join,
        Leave,
        Leave,
        Evict,
        InterruptedLeave,
        Replace,
        Restart,
        Restart,
        BreakDisk,
        WipeDisk,
        RestoreOldDisk,
        RestoreOldDisk,
        Recover,
        BackUpAndRestore,
    ]
};
