//! Kills what the workers of this host's previous agent have left running.
//!
//! An agent kills a worker's process group when the worker exits. If the agent itself is killed, the kernel ends only the workers, and their
//! forked children keep the listening sockets. These children are recognized by a variable that they have inherited.

use odeon_protocol::NodeId;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal},
};
use std::{fs, os::fd::OwnedFd};

/// The variable that has the id of a worker's host.
pub(super) const HOST_VARIABLE: &str = "ODEON_HOST_ID";
const EXIT_WAIT: Timespec = Timespec { tv_sec: 2, tv_nsec: 0 };

/// Blocks until the processes have exited, so that their ports are free.
pub(super) fn kill_leftovers(host: NodeId) {
    let mark = format!("{HOST_VARIABLE}={host}");
    let pids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    for killed in Vec::from_iter(pids.filter_map(|pid| kill_if_left_over(pid, &mark))) {
        // A process that hangs in the kernel must not keep the workers from starting.
        _ = poll(&mut [PollFd::new(&killed, PollFlags::IN)], Some(&EXIT_WAIT));
    }
}

fn kill_if_left_over(pid: i32, mark: &str) -> Option<OwnedFd> {
    // This comes before the checks, so that the signal cannot reach a later process with the same id.
    let process = pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
    let (group, session) = group_and_session(pid)?;
    let own = group_and_session(std::process::id().cast_signed());
    // A daemon has left its worker on purpose, by starting its own session.
    if group == session || Some((group, session)) == own || group_and_session(group).is_some() {
        return None;
    }
    fs::read(format!("/proc/{pid}/environ")).ok()?.split(|byte| *byte == 0).find(|entry| *entry == mark.as_bytes())?;
    pidfd_send_signal(&process, Signal::KILL).ok()?;
    tracing::warn!(pid, "killed a process that a worker of the previous agent had left running");
    Some(process)
}

/// Returns `None` if the process has exited.
fn group_and_session(pid: i32) -> Option<(i32, i32)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The state, the parent, the group and the session follow the name, which may contain any character.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    fields.next().filter(|state| *state != "Z")?;
    Some((fields.nth(1)?.parse().ok()?, fields.next()?.parse().ok()?))
}
