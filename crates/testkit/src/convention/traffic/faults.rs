//! The faults of the message scenario, and the phases in which they can affect messages.

use crate::{Random, convention::ConventionFault};
use std::time::Duration;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrafficFault {
    /// A fault of a host or of the network, which lasts for a while.
    Cluster(ConventionFault),
    /// The data connections between two agents close.
    Close,
    /// An agent is killed and restarts at once. The other agents notice immediately that their data connections are gone.
    Restart,
    /// One of a host's two workers is frozen for a while.
    FreezeOneWorker,
    /// One of a host's two workers is killed.
    KillOneWorker,
    /// A receiver becomes slow.
    SlowReceiver,
    /// A named receiver stops. The next message starts it again.
    StopReceiver,
    /// A named receiver moves to a host.
    MoveReceiver,
}

/// All faults of the message scenario.
pub const TRAFFIC_FAULTS: [TrafficFault; 14] = [
    TrafficFault::Cluster(ConventionFault::Cut),
    TrafficFault::Cluster(ConventionFault::Split),
    TrafficFault::Cluster(ConventionFault::OneWaySplit),
    TrafficFault::Cluster(ConventionFault::Lossy),
    TrafficFault::Cluster(ConventionFault::Repeat),
    TrafficFault::Cluster(ConventionFault::FreezeAgent),
    TrafficFault::Cluster(ConventionFault::Kill),
    TrafficFault::Close,
    TrafficFault::Restart,
    TrafficFault::FreezeOneWorker,
    TrafficFault::KillOneWorker,
    TrafficFault::SlowReceiver,
    TrafficFault::StopReceiver,
    TrafficFault::MoveReceiver,
];

/// The situation in which a fault is injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultPhase {
    /// Messages are outstanding.
    Flowing,
    /// A sender waits for room in its window.
    WindowFull,
    /// Messages wait for a name to be found or started.
    Unplaced,
    /// A receiver is stopping.
    Stopping,
    /// Two hosts have no data connection.
    Unconnected,
    /// A sender waits to learn which messages were lost.
    Fencing,
    /// A large message has partly arrived.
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

/// A fault and a phase in which it was injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimedFault {
    /// The fault.
    pub fault: TrafficFault,
    /// The phase.
    pub phase: FaultPhase,
}

/// Chooses the duration of a fault. A cut is usually short, and sometimes longer than all timeouts.
pub(in crate::convention) fn duration_of(fault: ConventionFault, random: &mut Random) -> Duration {
    if !matches!(fault, ConventionFault::Cut | ConventionFault::Split | ConventionFault::OneWaySplit) {
        return fault.lasts(random);
    }
    let millis = match random.below(10) {
        0..4 => 50 + random.below(950),
        4..7 => 1_000 + random.below(8_000),
        7..9 => 9_000 + random.below(11_000),
        _ => 20_000 + random.below(40_000),
    };
    Duration::from_millis(millis)
}
