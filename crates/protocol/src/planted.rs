//! Deliberately injected bugs, which prove that the simulations detect them, and limits that are so small that simulations reach them.
//!
//! Like the hooks in [`crate::simulated`], they need the feature `simulation` and debug assertions.

/// A fault, named for what is done wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A message is reported settled when it arrives.
    SettleOnReceipt,
    /// What a lane received before is taken again after a reconnect.
    DedupeOff,
    /// A host sends on what is for an actor that has moved away.
    ForwardInsteadOfBounce,
    /// What waited for an older start of an agent is sent to the newer one.
    ResendToNewerBoot,
    /// What is outstanding is written off as soon as a loss is heard of, with no fence.
    NoFence,
    /// After a long cut answers are given up with the messages.
    AnswersGivenUp,
    /// A leader answers renewals without asking a majority whether it still leads.
    RenewWithoutQuorum,
    /// A new leader takes hosts that have not renewed with it for silent.
    LeadWithoutWaiting,
    /// Leases are counted on a clock that stands still while the machine is suspended.
    ClockStandsInSuspend,
    /// Named actors do not rest when their lease has run out.
    GateOff,
    /// A named actor is started before its claim is answered.
    ClaimAfterStart,
    /// A name that is granted again keeps its epoch.
    EpochNotRaised,
    /// Loading a state does not fence earlier instances.
    LoadShutsOutNobody,
    /// A save is answered by the first copy that has it.
    SavedByOne,
    /// A copy counts before it is filled.
    CopyCountsUnfilled,
    /// An actor that is saved `always` answers at once.
    AnswerBeforeSave,
    /// An actor moves or stops without a last save.
    NoLastSave,
    /// A fence ends before answers that wait for a save.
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
    /// An actor with an overfull outbox refuses the deliveries of all senders.
    FullOutboxRefusesAll,
    /// An actor that is being deleted refuses deliveries even if it waits for their sender.
    DeletionsWaitForEachOther,
    /// The receipts in doubt are not merged into one for each sender.
    EveryReceiptLingers,
    /// Only Raft confirms a leader and times elections, although it stops during each write.
    LeadershipWaitsForDisk,
}

/// Those of the path of a message.
pub const OF_MESSAGES: [Fault; 6] = [
    Fault::SettleOnReceipt,
    Fault::DedupeOff,
    Fault::ForwardInsteadOfBounce,
    Fault::ResendToNewerBoot,
    Fault::NoFence,
    Fault::AnswersGivenUp,
];

/// Those of leases, leaders and names.
pub const OF_LEASES: [Fault; 6] = [
    Fault::RenewWithoutQuorum,
    Fault::LeadWithoutWaiting,
    Fault::ClockStandsInSuspend,
    Fault::GateOff,
    Fault::ClaimAfterStart,
    Fault::EpochNotRaised,
];

/// Those of durable actors.
pub const OF_DURABLE_ACTORS: [Fault; 2] = [Fault::AnswerBeforeSave, Fault::NoLastSave];

/// Those of deactivated actors.
pub const OF_TIERS: [Fault; 2] = [Fault::EpochsNotReserved, Fault::ReloadsAnySave];

/// Those of deliveries.
pub const OF_WORKFLOWS: [Fault; 2] = [Fault::DeliverBeforeSave, Fault::ReleaseBeforeSave];

/// Those that stall deliveries.
pub const OF_PROGRESS: [Fault; 3] =
    [Fault::FullOutboxRefusesAll, Fault::DeletionsWaitForEachOther, Fault::EveryReceiptLingers];

/// Those of saved states.
pub const OF_STATES: [Fault; 3] = [Fault::LoadShutsOutNobody, Fault::SavedByOne, Fault::CopyCountsUnfilled];

/// Those that only an operator's actions reveal.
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

    /// Divides the limits of outboxes and receipts for everything that runs on this thread.
    pub fn divide_limits(divisor: usize) {
        DIVISOR.set(divisor);
    }

    /// Returns a limit, which is smaller in some simulations.
    #[must_use]
    pub fn scaled(limit: usize) -> usize {
        if cfg!(debug_assertions) { limit.div_ceil(DIVISOR.get()) } else { limit }
    }

    /// Builds a fault into everything that runs on this thread, instead of the one before.
    pub fn plant(fault: Option<Fault>) {
        crate::simulated::assert_enabled();
        PLANTED.set(fault);
    }

    /// Whether that fault is built in.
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

/// Whether that fault is built in.
#[cfg(not(feature = "simulation"))]
#[must_use]
pub const fn is(_: Fault) -> bool {
    false
}
