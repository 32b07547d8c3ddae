//! Samples the use of this host's processors, memory and data directory.

use crate::observe::metrics::Metrics;
use odeon_convention::ConventionHandle;
use odeon_protocol::{api::HostResources, simulated};
use odeon_sys::{reserve, task::run_blocking};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);

/// The ticks of all processors since the machine started: the idle ones, and all.
type Ticks = (u64, u64);

/// Keeps [`Metrics::resources`] current and the [`reserve`] complete, and announces a full disk. A hung disk blocks only one thread.
pub(crate) async fn sample(data: PathBuf, metrics: Arc<Metrics>, convention: ConventionHandle) {
    let mut earlier = None;
    // A simulated run must not depend on the real machine.
    while simulated::wall_time().is_none() {
        let data = data.clone();
        let sample = move || {
            // Some file systems cannot reserve space.
            drop(reserve::replenish(&data));
            read(&data, earlier)
        };
        let Some((resources, ticks)) = run_blocking(sample).await else { return };
        convention.set_disk_full(resources.disk_free_bytes.is_some_and(reserve::is_full));
        *metrics.resources.lock() = resources;
        earlier = ticks;
        sleep(INTERVAL).await;
    }
}

fn text_of(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn read(data: &Path, earlier: Option<Ticks>) -> (HostResources, Option<Ticks>) {
    let ticks = ticks(&text_of("/proc/stat"));
    let memory = memory(text_of);
    let disk = rustix::fs::statvfs(data).ok();
    let idle = |(now, earlier): (Ticks, Ticks)| {
        (100 * now.0.saturating_sub(earlier.0)).checked_div(now.1.checked_sub(earlier.1)?)
    };
    let resources = HostResources {
        cpu_percent: ticks.zip(earlier).and_then(idle).map(|idle| 100 - idle.min(100)),
        memory_bytes: memory.map(|(all, _)| all),
        memory_free_bytes: memory.map(|(_, free)| free),
        disk_bytes: disk.as_ref().map(|disk| disk.f_blocks.saturating_mul(disk.f_frsize)),
        disk_free_bytes: disk.map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)),
    };
    (resources, ticks)
}

fn ticks(stat: &str) -> Option<Ticks> {
    let counts: Vec<u64> = stat.split_whitespace().skip(1).take(8).map_while(|count| count.parse().ok()).collect();
    Some((counts.get(3)? + counts.get(4)?, counts.iter().sum()))
}

/// Returns the size and the available part of the memory, within the limit of the agent's control group.
fn memory(text_of: impl Fn(&str) -> String) -> Option<(u64, u64)> {
    let info = text_of("/proc/meminfo");
    let groups = text_of("/proc/self/cgroup");
    let all = value_of(&info, "MemTotal:")? << 10;
    let free = value_of(&info, "MemAvailable:")? << 10;
    let group_of = |marker: &str| groups.lines().find_map(|line| Some(line.split_once(marker)?.1)).unwrap_or_default();
    let limit_in = |folder: String, [limit, used, cached]: [&str; 3]| {
        let file = |name| text_of(&format!("{folder}/memory.{name}"));
        let used = file(used).trim().parse::<u64>().ok()?.saturating_sub(value_of(&file("stat"), cached).unwrap_or(0));
        Some((file(limit).trim().parse::<u64>().ok()?, used))
    };
    let version_1 = ["limit_in_bytes", "usage_in_bytes", "total_inactive_file"];
    let limited = limit_in(format!("/sys/fs/cgroup{}", group_of("0::")), ["max", "current", "inactive_file"])
        .or_else(|| limit_in(format!("/sys/fs/cgroup/memory{}", group_of(":memory:")), version_1))
        // A container of version 1 sees the path of its group on the machine, but has only that group mounted.
        .or_else(|| limit_in("/sys/fs/cgroup/memory".to_owned(), version_1));
    Some(limited.map_or((all, free), |(limit, used)| (all.min(limit), free.min(limit.saturating_sub(used)))))
}

fn value_of(text: &str, key: &str) -> Option<u64> {
    text.split_whitespace().skip_while(|word| *word != key).nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_a_container_is_its_limit() {
        let with_limit = |limit: &'static str| {
            memory(|path| match path {
                "/proc/meminfo" => "MemTotal: 8 kB\nMemFree: 1 kB\nMemAvailable: 4 kB\n".into(),
                "/proc/self/cgroup" => "0::/odeon\n".into(),
                "/sys/fs/cgroup/odeon/memory.max" => limit.into(),
                "/sys/fs/cgroup/odeon/memory.current" => "900\n".into(),
                _ => "anon 700\ninactive_file 200\n".into(),
            })
        };
        assert_eq!(["max\n", "1000\n"].map(with_limit), [Some((8192, 4096)), Some((1000, 300))]);
        assert_eq!(ticks("cpu  1 2 3 40 5 0 0 9 7 7\ncpu0 1"), Some((45, 60)));
    }

    #[test]
    fn the_limit_of_a_control_group_of_version_1_is_found() {
        for folder in ["/sys/fs/cgroup/memory/docker/7", "/sys/fs/cgroup/memory"] {
            let text_of = |path: &str| match path.strip_prefix(folder).unwrap_or(path) {
                "/proc/meminfo" => "MemTotal: 8 kB\nMemAvailable: 4 kB\n",
                "/proc/self/cgroup" => "5:cpu:/other\n4:memory:/docker/7\n0::/\n",
                "/memory.limit_in_bytes" => "1000\n",
                "/memory.usage_in_bytes" => "900\n",
                "/memory.stat" => "inactive_file 1\ntotal_inactive_file 200\n",
                _ => "",
            };
            assert_eq!(memory(|path| text_of(path).to_owned()), Some((1000, 300)), "{folder}");
        }
    }
}
