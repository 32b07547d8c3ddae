//! The injected faults, and the phases in which they can affect messages.

use std::time::Duration;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinksFault {
    /// All packets between two hosts are dropped.
    Cut,
    /// All packets in one direction are dropped.
    OneWayCut,
    /// Some packets between two hosts are lost.
    Loss,
    /// The connection between two agents closes.
    Close,
    /// An agent is frozen for a while.
    PauseAgent,
    /// A worker is frozen for a while.
    PauseWorker,
    /// A worker's process is killed.
    KillWorker,
    /// A host is killed with all its processes, and restarts.
    KillHost,
    /// A receiver becomes slow.
    Slow,
    /// A receiver with a global name stops. The next message starts it on any host.
    Stop,
}

/// All faults.
pub const FAULTS: [LinksFault; 10] = [
    LinksFault::Cut,
    LinksFault::OneWayCut,
    LinksFault::Loss,
    LinksFault::Close,
    LinksFault::PauseAgent,
    LinksFault::PauseWorker,
    LinksFault::KillWorker,
    LinksFault::KillHost,
    LinksFault::Slow,
    LinksFault::Stop,
];

/// The situation in which a fault is injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultPhase {
    /// Messages are outstanding.
    Flowing,
    /// A sender waits for room in its window, or for a reply.
    WindowFull,
    /// Messages wait for a name to be found or started.
    Unplaced,
    /// A receiver is stopping or has just stopped.
    Stopping,
    /// Two hosts have no connection.
    Unconnected,
    /// A sender waits to learn which messages were lost.
    Fencing,
    /// A large message is in flight, and may have partly arrived.
    Large,
}

/// All phases.
pub const PHASES: [FaultPhase; 7] = [
    FaultPhase::Flowing,
    FaultPhase::WindowFull,
    FaultPhase::Unplaced,
    FaultPhase::Stopping,
    FaultPhase::Unconnected,
    FaultPhase::Fencing,
    FaultPhase::Large,
];

/// Chooses the duration of a cut. It is usually short, and sometimes longer than all timeouts.
pub(super) fn cut(random: &mut crate::Random) -> Duration {
    let (from, to) = match random.below(10) {
        0..=4 => (50, 1_000),
        5..=7 => (1_000, 9_000),
        8 => (9_000, 20_000),
        _ => (20_000, 60_000),
    };
    Duration::from_millis(from + random.below(to - from))
}
