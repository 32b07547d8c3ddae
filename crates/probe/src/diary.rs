//! The event logs of witnesses and claimants. Each actor has one file, with one line per event.
//!
//! The files are written to the folder that `PROBE_LOG` names. If it is unset, nothing is written. Each line is written with a single call
//! before the actor continues, so it survives a crash of the process. Timestamps come from a clock that all processes of the machine share
//! and that keeps running during suspend.

use rustix::time::{ClockId, clock_gettime};
use std::{
    fmt,
    fs::File,
    io::Write as _,
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering},
};

/// Nanoseconds since the machine started.
pub(crate) fn now() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    now.tv_sec.unsigned_abs() * 1_000_000_000 + now.tv_nsec.unsigned_abs()
}

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct Diary(Option<File>);

impl Diary {
    /// Creates a log. Its first line identifies the owner.
    pub(crate) fn begin(whose: &str, host: &str, global_name: Option<&str>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let pid = std::process::id();
        // Process ids are reused, so the name includes the time.
        let name = || format!("{whose}-{pid}-{}-{}", now(), NEXT.fetch_add(1, Ordering::Relaxed));
        let path = std::env::var_os("PROBE_LOG").map(|directory| PathBuf::from(directory).join(name()));
        let open = |path: PathBuf| File::options().append(true).create_new(true).open(path).ok();
        let diary = Self(path.and_then(open));
        match global_name {
            Some(global_name) => diary.note(format_args!("{whose} {host} {global_name} {pid}")),
            None => diary.note(format_args!("{whose} {host} {pid}")),
        }
        diary
    }

    /// Writes one line.
    pub(crate) fn note(&self, line: fmt::Arguments<'_>) {
        if let Some(mut file) = self.0.as_ref() {
            // Errors are ignored, because the reader detects a missing line by comparing the logs.
            let _ = file.write_all(format!("{line}\n").as_bytes());
        }
    }
}
