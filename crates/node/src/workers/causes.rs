//! Finds the real cause of a worker that does not start or that crashes.

use super::WorkerLaunch;
use crate::builds::interpreter;
use odeon_protocol::{ExitCause, simulated};
use rustix::fs::{StatVfsMountFlags, statvfs};
use std::{fs::File, io, path::Path};

/// An allocation that fails aborts a Rust program, and a stack that cannot grow is a segmentation fault.
const SIGNALS_OF_LOW_MEMORY: [i32; 2] = [6, 11];

/// Explains why the system refused to run the executable.
pub(super) fn of_spawn(path: &Path, error: &io::Error) -> String {
    let is_noexec = || statvfs(path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::NOEXEC));
    match (error.kind(), File::open(path)) {
        (io::ErrorKind::NotFound, Ok(_)) if path.parent() == Some(Path::new("")) => {
            format!("a name without `/` is looked up in PATH, and it is not there. Write ./{}", path.display())
        }
        (io::ErrorKind::NotFound, Ok(file)) => match interpreter(&file) {
            Some(loader) => format!(
                "its dynamic loader {loader} does not exist on this host. Build it for this host's C library, or link \
                 it statically"
            ),
            None => "the interpreter that it names does not exist on this host".to_owned(),
        },
        (io::ErrorKind::NotFound, Err(_)) => "there is no such file. Specify the path of an executable".to_owned(),
        (io::ErrorKind::PermissionDenied, _) if is_noexec() => {
            "its file system is mounted with `noexec`. Remount it with `exec`, or use a directory on another one"
                .to_owned()
        }
        (io::ErrorKind::PermissionDenied, _) => "the file is not executable. Run `chmod +x` on it".to_owned(),
        _ => format!("it cannot be started: {error}"),
    }
}

/// Returns the advice to append if the memory limit is the likely cause of a process's end. `has_oom_kill` is set if the kernel has
/// killed some process for lack of memory while this one ran.
pub(super) fn of_end(launch: &WorkerLaunch, cause: &ExitCause, has_started: bool, has_oom_kill: bool) -> String {
    if has_oom_kill && matches!(cause, ExitCause::WorkerKilled { signal: 9 }) {
        return ". It has probably run out of memory, because the kernel's OOM killer has been active. Raise the memory \
                limit of the host or its container"
            .to_owned();
    }
    let limit = launch.version.as_ref().map_or(0, |version| version.settings.memory);
    let is_signal = matches!(cause, ExitCause::WorkerKilled { signal } if SIGNALS_OF_LOW_MEMORY.contains(signal));
    if limit == 0 || has_started && !is_signal {
        return String::new();
    }
    let size = if limit < 1 << 20 { format!("{} KiB", limit >> 10) } else { format!("{} MiB", limit >> 20) };
    format!(
        ". It has {} run out of memory, because --memory limits it to {size}",
        if is_signal { "probably" } else { "possibly" }
    )
}

/// Returns how many processes the kernel has killed for lack of memory since the machine started.
pub(super) fn oom_kills() -> Option<u64> {
    // A simulated run must not depend on the real machine.
    let counters = simulated::wall_time().is_none().then(|| std::fs::read_to_string("/proc/vmstat"))?.ok()?;
    counters.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::PermissionsExt, process::Command};

    #[test]
    fn the_error_for_a_bare_file_name_in_the_current_directory_has_advice() {
        let cause = of_spawn(Path::new("Cargo.toml"), &io::ErrorKind::NotFound.into());
        assert!(cause.ends_with("Write ./Cargo.toml"), "{cause}");
    }

    #[test]
    fn a_missing_dynamic_loader_is_named() {
        let loader = interpreter(&File::open("/bin/sh").unwrap()).unwrap();
        let mut bytes = fs::read("/bin/sh").unwrap();
        let at = bytes.windows(loader.len()).position(|window| window == loader.as_bytes()).unwrap();
        bytes[at + 1] = b'X';
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("worker");
        fs::write(&path, bytes).and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o700))).unwrap();
        // Another test may fork while the file is open for writing, which makes it busy for a moment.
        let spawn = || Command::new(&path).spawn().unwrap_err();
        let error = std::iter::repeat_with(spawn)
            .take(10_000)
            .find(|error| error.kind() != io::ErrorKind::ExecutableFileBusy)
            .unwrap();
        assert!(of_spawn(&path, &error).contains(&format!("dynamic loader /X{} does not exist", &loader[2..])));
        assert!(of_spawn(&folder.path().join("none"), &error).contains("no such file"));
    }
}
