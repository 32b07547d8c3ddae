//! Deliberately injected bugs, which prove that the simulations detect them, and limits that are so small that simulations reach them.
//!
//! Like the hooks in [`crate::simulated`], they need the feature `simulation` and debug assertions.

/// An injected bug, named after the wrong behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A message is reported settled when it arrives.
    SettleOnReceipt,
    /// After a reconnection, a lane accepts frames that it has already received.
    DedupeOff,
    /// A host forwards the messages for an actor that has moved away.
    ForwardInsteadOfBounce,
    /// Messages that waited for an older incarnation of an agent are sent to the newer one.
    ResendToNewerBoot,
    /// Outstanding messages are reported as lost as soon as a loss is known, without a barrier.
    NoFence,
    /// After a long partition, replies are dropped together with the messages.
    AnswersGivenUp,
    /// A seed forms a cluster without the promises of the others.
    FormWithoutPromises,
    /// A seed that has promised itself to some hosts makes a promise to others.
    PromiseTwice,
    /// A leader renews leases without confirming with a quorum that it still leads.
    RenewWithoutQuorum,
    /// A new leader immediately treats hosts that have not renewed with it as unresponsive.
    LeadWithoutWaiting,
    /// A leader grants the names of a silent host again before that host has paused its actors.
    RegrantBeforePause,
    /// Leases are measured with a clock that stops while the machine is suspended.
    ClockStandsInSuspend,
    /// Named actors do not pause when their lease has expired.
    GateOff,
    /// A named actor is started before its claim is answered.
    ClaimAfterStart,
    /// A name that is granted again keeps its epoch.
    EpochNotRaised,
    /// Loading a state does not fence earlier instances.
    LoadShutsOutNobody,
    /// A save is acknowledged as soon as one replica has it.
    SavedByOne,
    /// A replica counts toward quorums before it is filled.
    CopyCountsUnfilled,
    /// A durable actor replies without waiting for the save.
    AnswerBeforeSave,
    /// A durable actor tells and publishes without waiting for the save.
    SendBeforeSave,
    /// An actor moves or stops without a last save.
    NoLastSave,
    /// A barrier completes before the replies that wait for a save.
    FenceBeforeSave,
    /// A host leaves without waiting for its replica to move.
    LeaveWithoutHandover,
    /// A former replica erases its data when it joins the replica set again.
    JoiningReplicaErases,
    /// A complete replica never fetches the saves that it missed.
    NoCatchUp,
    /// A replica trusts an old copy of its disk.
    OldDiskIsTrusted,
    /// The plan of a deployment does not look for renamed fields.
    NoRenameCheck,
    /// A grant does not reserve the epochs that its reactivations use.
    EpochsNotReserved,
    /// A reactivation accepts any save that the local replica has.
    ReloadsAnySave,
    /// A delivery is sent before the sender's state is committed.
    DeliverBeforeSave,
    /// A receipt is released before the sender has committed the receiver's answer.
    ReleaseBeforeSave,
    /// A task starts before the state that contains it is committed.
    TaskBeforeSave,
    /// An actor with an overfull outbox refuses the deliveries of all senders.
    FullOutboxRefusesAll,
    /// An actor that is being deleted refuses deliveries even if it waits for their sender.
    DeletionsWaitForEachOther,
    /// The receipts in doubt are not merged into one for each sender.
    EveryReceiptLingers,
    /// Only Raft confirms a leader and times elections, although it stops during each write.
    LeadershipWaitsForDisk,
    /// An instance starts with a state that has not been saved again under its epoch.
    LoadWithoutWriteBack,
    /// A table's new tree is installed before its pages are committed.
    RootBeforePages,
    /// A flush starts before the result of the previous one is committed.
    FlushBeforeRoot,
    /// The retry of a flush uses the save id of the failed attempt.
    FlushReusesId,
    /// A flush also drops the buffered rows that have changed since it began.
    FlushDropsByKey,
    /// A table's first pages are written before its id is committed.
    PagesBeforeTableId,
    /// A sweep trusts a state that may not be committed.
    SweepWithoutWriteBack,
    /// A sweep deletes the pages of an import that is still running.
    SweepDuringImport,
}

/// The faults in the path of a message.
pub const OF_MESSAGES: [Fault; 6] = [
    Fault::SettleOnReceipt,
    Fault::DedupeOff,
    Fault::ForwardInsteadOfBounce,
    Fault::ResendToNewerBoot,
    Fault::NoFence,
    Fault::AnswersGivenUp,
];

/// The faults in leases, leaders and names.
pub const OF_LEASES: [Fault; 7] = [
    Fault::RenewWithoutQuorum,
    Fault::LeadWithoutWaiting,
    Fault::RegrantBeforePause,
    Fault::ClockStandsInSuspend,
    Fault::GateOff,
    Fault::ClaimAfterStart,
    Fault::EpochNotRaised,
];

/// The faults in durable actors.
pub const OF_DURABLE_ACTORS: [Fault; 3] = [Fault::AnswerBeforeSave, Fault::SendBeforeSave, Fault::NoLastSave];

/// The faults in deactivated actors.
pub const OF_TIERS: [Fault; 2] = [Fault::EpochsNotReserved, Fault::ReloadsAnySave];

/// The faults in deliveries and tasks.
pub const OF_WORKFLOWS: [Fault; 3] = [Fault::DeliverBeforeSave, Fault::ReleaseBeforeSave, Fault::TaskBeforeSave];

/// The faults that stall deliveries.
pub const OF_PROGRESS: [Fault; 3] =
    [Fault::FullOutboxRefusesAll, Fault::DeletionsWaitForEachOther, Fault::EveryReceiptLingers];

/// The faults in the state store.
pub const OF_STATES: [Fault; 3] = [Fault::LoadShutsOutNobody, Fault::SavedByOne, Fault::CopyCountsUnfilled];

/// The faults that damage tables.
pub const OF_TABLES: [Fault; 8] = [
    Fault::LoadWithoutWriteBack,
    Fault::RootBeforePages,
    Fault::FlushBeforeRoot,
    Fault::FlushReusesId,
    Fault::FlushDropsByKey,
    Fault::PagesBeforeTableId,
    Fault::SweepWithoutWriteBack,
    Fault::SweepDuringImport,
];

/// The faults that only an operator's actions reveal.
pub const OF_OPERATIONS: [Fault; 4] =
    [Fault::LeaveWithoutHandover, Fault::JoiningReplicaErases, Fault::NoCatchUp, Fault::OldDiskIsTrusted];

#[cfg(feature = "simulation")]
mod chosen {
    use super::Fault;
    use std::cell::Cell;

    thread_local! {
        static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
        static DIVISOR: Cell<usize> = const { Cell::new(1) };
    }

    /// Divides the limits of outboxes, receipts and tables for everything that runs on this thread.
    pub fn divide_limits(divisor: usize) {
        DIVISOR.set(divisor);
    }

    /// Returns a limit, which is smaller in some simulations.
    #[must_use]
    pub fn scaled(limit: usize) -> usize {
        if cfg!(debug_assertions) { limit.div_ceil(DIVISOR.get()) } else { limit }
    }

    /// Injects a fault into everything that runs on this thread, and removes the previous one.
    pub fn plant(fault: Option<Fault>) {
        crate::simulated::assert_enabled();
        PLANTED.set(fault);
    }

    /// Returns whether this fault is injected.
    #[must_use]
    pub fn is(fault: Fault) -> bool {
        cfg!(debug_assertions) && PLANTED.get() == Some(fault)
    }
}

#[cfg(feature = "simulation")]
pub use chosen::{divide_limits, is, plant, scaled};

/// Returns a limit, which is smaller in some simulations.
#[cfg(not(feature = "simulation"))]
#[must_use]
pub const fn scaled(limit: usize) -> usize {
    limit
}

/// Returns whether this fault is injected.
#[cfg(not(feature = "simulation"))]
#[must_use]
pub const fn is(_: Fault) -> bool {
    false
}
