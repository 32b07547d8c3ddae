//! The injected faults and their durations.

use crate::Random;
use std::time::Duration;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConventionFault {
    /// A host can neither receive nor send packets.
    Cut,
    /// A host receives no packets.
    Deaf,
    /// A host's outgoing packets are dropped.
    Mute,
    /// Two hosts cannot reach each other, but all others reach both.
    Split,
    /// A host's agent and workers are frozen while its clocks keep running.
    Freeze,
    /// Only the agent is frozen.
    FreezeAgent,
    /// Only the workers are frozen.
    FreezeWorkers,
    /// A machine is suspended, which also stops its monotonic clock.
    Suspend,
    /// An agent and its workers are killed without warning, and the agent is restarted.
    Kill,
    /// A worker is killed without warning.
    KillWorker,
    /// A machine loses power, and an arbitrary part of its unsynced writes.
    PowerCut,
    /// An agent is stopped gracefully and restarted.
    Stop,
    /// Many of a host's incoming and outgoing packets are lost.
    Lossy,
    /// A disk is slow.
    SlowDisk,
    /// A disk is full.
    FullDisk,
    /// A host's incoming and outgoing packets are delayed.
    Late,
    /// A machine loses its disk, and rejoins as a new host.
    LostDisk,
    /// One host's packets to another host are dropped.
    OneWaySplit,
    /// Every batch of frames to a host arrives twice. It stands in for a reconnection over QUIC, after which a partly received batch
    /// is sent again. Simulated connections only deliver whole batches.
    Repeat,
}

/// The faults that are injected at random times. The others belong to the message scenario.
pub static FAULTS: [ConventionFault; 17] = [
    ConventionFault::Cut,
    ConventionFault::Deaf,
    ConventionFault::Mute,
    ConventionFault::Split,
    ConventionFault::Freeze,
    ConventionFault::FreezeAgent,
    ConventionFault::FreezeWorkers,
    ConventionFault::Suspend,
    ConventionFault::Kill,
    ConventionFault::KillWorker,
    ConventionFault::PowerCut,
    ConventionFault::Stop,
    ConventionFault::Lossy,
    ConventionFault::SlowDisk,
    ConventionFault::FullDisk,
    ConventionFault::Late,
    ConventionFault::LostDisk,
];

/// Returns the faults that a seed can inject. Only odd seeds use the last two, which were added later, so that even
/// seeds still reproduce the failures that they found before.
pub(super) fn faults_of(seed: u64) -> &'static [ConventionFault] {
    if seed.is_multiple_of(2) { &FAULTS[..FAULTS.len() - 2] } else { &FAULTS }
}

/// The faults that never depose a leader.
pub(super) const LIGHT: [ConventionFault; 4] =
    [ConventionFault::Lossy, ConventionFault::SlowDisk, ConventionFault::FreezeWorkers, ConventionFault::KillWorker];

impl ConventionFault {
    /// Chooses a duration for runs with stable leaders. An outage is then long enough for the host to be declared dead.
    pub(super) fn lasts_long(self, random: &mut Random) -> Duration {
        match self {
            Self::Cut | Self::Mute | Self::Deaf | Self::Freeze | Self::FreezeAgent | Self::Suspend => {
                Duration::from_millis(25_000 + random.below(18_000))
            }
            _ => self.lasts(random),
        }
    }

    /// Returns whether the fault keeps the host from participating in the cluster.
    pub(super) const fn is_outage(self) -> bool {
        !matches!(
            self,
            Self::Lossy
                | Self::SlowDisk
                | Self::FullDisk
                | Self::Split
                | Self::OneWaySplit
                | Self::Repeat
                | Self::FreezeWorkers
                | Self::KillWorker
        )
    }

    /// Chooses a duration. It is usually about as long as a lease, and sometimes long enough for the agent to be
    /// declared dead.
    pub(super) fn lasts(self, random: &mut Random) -> Duration {
        let millis = match (self, random.below(100)) {
            (Self::Cut | Self::Freeze | Self::FreezeAgent | Self::Suspend | Self::Deaf, 0..4) => {
                31_000 + random.below(6_000)
            }
            (Self::Kill | Self::PowerCut | Self::Stop | Self::LostDisk, _) => 50 + random.below(6_000),
            (Self::Lossy | Self::SlowDisk | Self::FullDisk | Self::Late, _) => 2_000 + random.below(10_000),
            (_, 0..50) => 100 + random.below(2_900),
            _ => 2_000 + random.below(8_000),
        };
        Duration::from_millis(millis)
    }
}
