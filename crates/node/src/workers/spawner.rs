//! Starts processes from one thread that lives as long as the agent.
//!
//! With `PR_SET_PDEATHSIG`, the kernel terminates a child when the *thread* that started it exits, so that thread must be the agent's
//! longest-lived one. As a second safeguard, the child notices that its socket has closed.

#![expect(unsafe_code, reason = "pre_exec and the registration of a pidfd; each says why it is sound")]

use super::{
    WorkerLaunch,
    leftovers::{HOST_VARIABLE, kill_leftovers},
    output::Tail,
    process::{SpawnSimulated, WatchedProcess},
};
use command_fds::{CommandFdExt, FdMapping};
use odeon_protocol::NodeId;
use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Resource, Rlimit, Signal, WaitId, WaitIdOptions, getpid, getppid, pidfd_open,
    set_parent_process_death_signal, setrlimit, waitid,
};
use std::{
    io::{self, PipeReader},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{net::UnixStream, process::CommandExt},
    },
    path::{Path, PathBuf},
    process::{Child, Stdio},
    sync::mpsc,
    thread,
};
use tokio::{io::unix::AsyncFd, sync::oneshot};

/// The descriptor of a worker's socket to its agent. It is passed in `ODEON_WORKER_FD`.
const SOCKET_FD: i32 = 3;

/// The variables that hold the agent's Postgres credentials or point to them. Workers do not inherit them.
const POSTGRES_CREDENTIALS: [&str; 6] =
    ["PGPASSWORD", "PGPASSFILE", "PGSERVICE", "PGSERVICEFILE", "PGSSLCERT", "PGSSLKEY"];

/// A process that was started.
#[derive(Debug)]
pub(super) struct SpawnedProcess {
    pub(super) child: Child,
    /// Readable once the process has ended.
    pub(super) pidfd: OwnedFd,
    /// The agent's end of its socket.
    pub(super) socket: UnixStream,
    /// Its standard output and standard error.
    pub(super) output: PipeReader,
}

/// A process to be started.
#[derive(Debug)]
pub(crate) struct Job {
    launch: WorkerLaunch,
    reply: oneshot::Sender<io::Result<SpawnedProcess>>,
}

/// Starts real or simulated processes.
#[derive(Clone, Debug)]
pub(crate) enum Spawner {
    /// The spawner thread, which exits when the last sender is dropped.
    Thread(mpsc::SyncSender<Job>),
    /// A simulation.
    #[cfg_attr(not(any(test, feature = "simulation")), expect(dead_code, reason = "only simulations create it"))]
    Simulated(SpawnSimulated),
}

impl Spawner {
    /// Starts the thread. `data` is the agent's data directory, which is passed to workers in `ODEON_DATA`.
    pub(crate) fn start(data: PathBuf, host: NodeId) -> io::Result<Self> {
        let (jobs, queue) = mpsc::sync_channel::<Job>(1024);
        thread::Builder::new().name("odeon-spawner".to_owned()).spawn(move || {
            kill_leftovers(host);
            for job in queue {
                // If the receiver is gone, the agent is stopping, and the process exits when its socket closes.
                let _ = job.reply.send(spawn(&job.launch, &data, host));
            }
        })?;
        Ok(Self::Thread(jobs))
    }

    /// Starts a worker's executable. Its output is logged under its name, and the last lines are kept in `tail`.
    pub(super) async fn start_process(&self, launch: &WorkerLaunch, tail: &Tail) -> io::Result<WatchedProcess> {
        let jobs = match self {
            Self::Thread(jobs) => jobs,
            Self::Simulated(spawn) => return Ok(WatchedProcess::simulated(spawn.0(&launch.command))),
        };
        let (reply, answer) = oneshot::channel();
        let gone = |_| io::Error::other("the agent is stopping");
        jobs.try_send(Job { launch: launch.clone(), reply }).map_err(|_| io::ErrorKind::WouldBlock)?;
        WatchedProcess::new(answer.await.map_err(gone)??, &launch.name, tail)
    }
}

/// Registers a pidfd with the current runtime.
pub(super) fn watch(pidfd: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` returns the same open descriptor for its whole lifetime, and closes it only when dropped.
    unsafe { AsyncFd::register(pidfd) }.map_err(io::Error::from)
}

/// Opens a descriptor for a child, and checks that the kernel can wait on it. Without that, the child would seem to have exited.
fn open_pidfd(pid: Pid) -> io::Result<OwnedFd> {
    let pidfd = pidfd_open(pid, PidfdFlags::empty()).map_err(|error| explain_missing("pidfd_open", error))?;
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    match waitid(WaitId::PidFd(pidfd.as_fd()), options) {
        // The child has exited and was reaped already, which its watcher reports.
        Ok(_) | Err(Errno::CHILD) => Ok(pidfd),
        Err(error) => Err(explain_missing("waitid(P_PIDFD)", error)),
    }
}

fn explain_missing(call: &str, error: Errno) -> io::Error {
    if ![Errno::NOSYS, Errno::INVAL, Errno::PERM].contains(&error) {
        return error.into();
    }
    let text = format!(
        "{call} is not available ({error}). Workers need Linux 5.4 or later, and a sandbox that allows this call"
    );
    io::Error::new(io::ErrorKind::Unsupported, text)
}

fn spawn(launch: &WorkerLaunch, data: &Path, host: NodeId) -> io::Result<SpawnedProcess> {
    let (socket, theirs) = UnixStream::pair()?;
    let (output, writer) = io::pipe()?;
    let parent = getpid();
    let mut command = launch.to_command();
    // This comes first, so that a deployment can set credentials of its own.
    for variable in POSTGRES_CREDENTIALS {
        command.env_remove(variable);
    }
    if let Some(version) = &launch.version {
        command.envs(&version.settings.env);
    }
    let memory = launch.version.as_ref().map(|version| version.settings.memory).filter(|bytes| *bytes > 0);
    command
        .env("ODEON_WORKER_FD", "3")
        .env("ODEON_DATA", data)
        .env(HOST_VARIABLE, host.to_string())
        .env_remove("ODEON_TOKEN")
        .env_remove("ODEON_STATE")
        .env_remove("NOTIFY_SOCKET")
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        // Ctrl-C at a terminal is for the agent, which then stops its workers in order.
        .process_group(0)
        .fd_mappings(vec![FdMapping { parent_fd: theirs.into(), child_fd: SOCKET_FD }])
        .map_err(io::Error::other)?;
    let die_with_parent = move || {
        if memory.is_some() {
            setrlimit(Resource::Data, Rlimit { current: memory, maximum: memory })?;
        }
        set_parent_process_death_signal(Some(Signal::KILL))?;
        // If the parent exited before the call above, the signal would never be sent.
        if getppid() == Some(parent) { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    };
    // SAFETY: the closure makes three system calls and allocates nothing.
    unsafe { command.pre_exec(die_with_parent) };
    let mut child = command.spawn()?;
    // Make the OOM killer prefer a worker, which is restarted, to the agent, whose death stops all workers. This may not be permitted.
    let _ = std::fs::write(format!("/proc/{}/oom_score_adj", child.id()), "500");
    let pidfd = Pid::from_raw(child.id().cast_signed()).ok_or(io::ErrorKind::NotFound.into()).and_then(open_pidfd);
    match pidfd {
        Ok(pidfd) => Ok(SpawnedProcess { child, pidfd, socket, output }),
        Err(error) => {
            child.kill()?;
            child.wait()?;
            Err(error)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_system_call_is_blamed_on_the_kernel() {
        for error in [Errno::NOSYS, Errno::INVAL, Errno::PERM] {
            assert!(explain_missing("pidfd_open", error).to_string().contains("Linux 5.4"));
        }
        assert_eq!(explain_missing("pidfd_open", Errno::MFILE).raw_os_error(), Some(Errno::MFILE.raw_os_error()));
    }
}
