//! An agent's self-check for `odeon doctor`. It collects only facts, which the command evaluates when it displays them.

mod disk;

pub use disk::{DiskTurn, disk};
use odeon_convention::ConventionHandle;
pub use odeon_convention::{
    CertificateReport, ClockReport, DialBack, DiskReport, DoctorFacts, HostReport, Silence, SocketReport, WriteTimes,
};
use rustix::process::{Resource, getrlimit};
use std::path::PathBuf;

/// Runs all checks. This takes at most about 7 s.
pub async fn gather(convention: ConventionHandle, data: PathBuf, turn: DiskTurn) -> DoctorFacts {
    let (facts, disk) = tokio::join!(convention.examine(), disk(data, turn));
    DoctorFacts { disk: Some(disk), open_files: open_files(), ..facts }
}

/// Returns this process's limit on open files, or `None` if there is no limit.
#[must_use]
pub fn open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}
