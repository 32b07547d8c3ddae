//! The reasons for which rebalancing leaves out a host that could run the actors.

use crate::{HostView, Liveness};

/// Why a host gets no actors for now. Each reason ends without an operator, except for a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    /// It is suspected, or has not been heard from.
    #[error("it does not respond")]
    Unresponsive,
    /// See [`HostView::is_disk_full`].
    #[error("its disk is full")]
    DiskFull,
    /// See [`HostView::is_unsteady`].
    #[error("it has recently stalled or missed probes")]
    Unsteady,
    /// See RB-4.
    #[error("a move to it has failed. The next try is in {seconds} s")]
    FailedMove {
        /// The time for which it is still avoided, rounded up.
        seconds: u64,
    },
    /// It was asked for its work, and has not answered in time.
    #[error("it has not reported its work")]
    WorkUnknown,
}

impl Exclusion {
    /// Returns the reason that follows from the host's status. Such a host has no share, so it also gives no actors away.
    #[must_use]
    pub const fn of(host: &HostView) -> Option<Self> {
        match host {
            HostView { is_disk_full: true, .. } => Some(Self::DiskFull),
            HostView { liveness: Liveness::Up, is_unsteady: false, .. } => None,
            HostView { liveness: Liveness::Up, .. } => Some(Self::Unsteady),
            _ => Some(Self::Unresponsive),
        }
    }
}
