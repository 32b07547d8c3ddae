//! Checks the data directory: free space, the permissions of its keys, and write latency.
//!
//! - **DD-1.** The check uses the disk at most half of the time and stops after a second, so that it does not starve other writers such as
//!   a voter.
//! - **DD-2.** A hung disk blocks only one thread, however often it is checked.
//! - **DD-3.** The check writes only one new file, and removes it afterwards.

use super::{DiskReport, WriteTimes};
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::Mutex, task::spawn_blocking, time::timeout};

/// The number of synced writes, and the time limit for all of them, including pauses.
const WRITES: usize = 100;
const WRITING: Duration = Duration::from_secs(1);
const WRITE_BYTES: usize = 4096;
/// A disk that has not responded within this time is considered hung.
const HANGS: Duration = Duration::from_secs(5);
/// The name of the temporary file.
const WRITTEN: &str = "doctor.tmp";
/// The files of a data directory that hold keys.
const SECRET: [&str; 2] = ["identity.json", "directory.redb"];

/// A lock that allows only one check of a data directory at a time. It is held until the disk responds. Each data directory has its own.
pub type DiskTurn = Arc<Mutex<()>>;

/// Checks a data directory. The check writes a temporary file there and removes it.
pub async fn disk(path: PathBuf, turn: DiskTurn) -> DiskReport {
    within(HANGS, path, turn).await
}

async fn within(hangs: Duration, path: PathBuf, turn: DiskTurn) -> DiskReport {
    let looks_at = path.clone();
    let looked = timeout(hangs, async move {
        let turn = turn.lock_owned().await;
        let looked = spawn_blocking(move || {
            let _turn = turn;
            look(&looks_at)
        });
        looked.await.map_err(io::Error::other)?
    });
    let failed = match looked.await {
        Ok(Ok(disk)) => return disk,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("the disk did not respond within {hangs:?}"),
    };
    DiskReport { path, failed: Some(failed), ..DiskReport::default() }
}

fn look(path: &Path) -> io::Result<DiskReport> {
    let about = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(about.f_frsize);
    Ok(DiskReport {
        path: path.to_owned(),
        bytes: bytes(about.f_blocks),
        free_bytes: bytes(about.f_bavail),
        is_in_memory: is_in_memory(path),
        exposed: exposed(path),
        writes: Some(time_writes(path)?),
        failed: None,
    })
}

/// Returns whether the file system is tmpfs or ramfs.
fn is_in_memory(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|about| matches!(about.f_type as u32, 0x0102_1994 | 0x8584_58f6))
}

/// Returns the key files that other users can read. There are none if other users cannot enter the data directory.
fn exposed(path: &Path) -> Vec<String> {
    let open = |path: &Path, bits: u32| fs::metadata(path).is_ok_and(|about| about.permissions().mode() & bits != 0);
    if !open(path, 0o011) {
        return Vec::new();
    }
    SECRET.into_iter().filter(|name| open(&path.join(name), 0o044)).map(str::to_owned).collect()
}

/// Measures the latency of small writes, each followed by an fsync.
fn time_writes(directory: &Path) -> io::Result<WriteTimes> {
    let path = directory.join(WRITTEN);
    // An agent that was killed may have left it.
    let _ = fs::remove_file(&path);
    let written = write(&path);
    let _ = fs::remove_file(&path);
    Ok(sum_up(written?))
}

fn write(path: &Path) -> io::Result<Vec<Duration>> {
    let mut file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(path)?;
    let begun = Instant::now();
    let mut took = Vec::with_capacity(WRITES);
    while took.len() < WRITES && begun.elapsed() < WRITING {
        let before = Instant::now();
        file.write_all(&[0; WRITE_BYTES])?;
        file.sync_data()?;
        took.push(before.elapsed());
        pause(before.elapsed());
    }
    Ok(took)
}

#[expect(clippy::disallowed_methods, reason = "runs on a blocking thread")]
fn pause(time: Duration) {
    std::thread::sleep(time.min(WRITING));
}

fn sum_up(mut took: Vec<Duration>) -> WriteTimes {
    took.sort_unstable();
    let percentile = |of_hundred: usize| {
        let at = (took.len() * of_hundred).div_ceil(100).saturating_sub(1);
        took.get(at).map_or(0, |took| took.as_micros() as u64)
    };
    WriteTimes { count: took.len(), median_us: percentile(50), p99_us: percentile(99) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_write_test_leaves_the_directory_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let disk = look(dir.path()).unwrap();
        let writes = disk.writes.unwrap();
        assert!(writes.count > 0 && writes.p99_us > 0 && writes.median_us <= writes.p99_us, "{disk:?}");
        assert!(disk.free_bytes <= disk.bytes && disk.bytes > 0, "{disk:?}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn the_write_test_does_not_follow_a_symlink() {
        let dir = tempfile::tempdir().unwrap();
        let precious = dir.path().join("precious");
        fs::write(&precious, "kept").unwrap();
        std::os::unix::fs::symlink(&precious, dir.path().join(WRITTEN)).unwrap();
        assert!(look(dir.path()).unwrap().writes.is_some());
        assert_eq!(fs::read_to_string(&precious).unwrap(), "kept");
        // An entry that cannot be removed is not touched either.
        fs::create_dir(dir.path().join(WRITTEN)).unwrap();
        assert_eq!(look(dir.path()).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    }

    #[tokio::test]
    async fn an_unwritable_directory_reports_the_cause() {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk(dir.path().join("nowhere"), DiskTurn::default()).await;
        assert!(disk.writes.is_none() && disk.failed.is_some_and(|why| why.contains("No such file")));
    }

    #[tokio::test]
    async fn a_hung_disk_times_out_and_is_not_checked_twice_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let turn = DiskTurn::default();
        let _hanging = turn.clone().lock_owned().await;
        let disk = within(Duration::from_millis(20), dir.path().to_owned(), turn).await;
        assert_eq!(disk.failed.as_deref(), Some("the disk did not respond within 20ms"));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_system_in_memory_is_recognized() {
        assert_eq!(["/dev/shm", "/proc"].map(|path| is_in_memory(Path::new(path))), [true, false]);
    }

    #[test]
    fn percentiles() {
        let millis = |took: &[u64]| took.iter().copied().map(Duration::from_millis).collect();
        assert_eq!(sum_up(Vec::new()), WriteTimes::default());
        assert_eq!(sum_up(millis(&[3, 1, 2])), WriteTimes { count: 3, median_us: 2000, p99_us: 3000 });
        let hundred: Vec<u64> = (1..=100).collect();
        assert_eq!(sum_up(millis(&hundred)), WriteTimes { count: 100, median_us: 50_000, p99_us: 99_000 });
    }

    #[test]
    fn a_key_is_exposed_if_others_can_read_both_its_directory_and_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let mode = |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        let key = dir.path().join(SECRET[0]);
        fs::write(&key, "key").unwrap();
        for (of_directory, of_file, expected) in
            [(0o755, 0o644, true), (0o700, 0o644, false), (0o755, 0o600, false), (0o710, 0o640, true)]
        {
            mode(dir.path(), of_directory);
            mode(&key, of_file);
            assert_eq!(!exposed(dir.path()).is_empty(), expected, "{of_directory:o} {of_file:o}");
        }
    }
}
