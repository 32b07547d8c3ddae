//! The lifecycle of one worker process, which is either a child process of the agent or simulated.

use super::{
    output::{self, Tail},
    spawner::{self, SpawnedProcess},
};
use crate::config::WorkerCommand;
use odeon_protocol::ExitCause;
use odeon_sys::task::boxed;
use odeon_transport::socket::Socket;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, pidfd_send_signal, waitid};
use std::{
    fmt, io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::{fs::MetadataExt, net::UnixStream, process::ExitStatusExt},
    },
    process::ExitStatus,
    sync::Arc,
    time::Duration,
};
use tokio::{io::unix::AsyncFd, net, sync::watch, task::JoinHandle, time};
use tokio_util::sync::CancellationToken;

/// How long to wait for the rest of a process's output after it has exited.
const OUTPUT_WAIT: Duration = Duration::from_millis(200);
/// `SIGKILL`.
const KILLED: i32 = 9;

/// A worker process of a simulation.
#[derive(Debug)]
pub struct SimulatedProcess {
    /// The process id.
    pub pid: u32,
    /// The agent's end of its socket.
    pub socket: Socket,
    /// Cancelled when the agent kills it.
    pub kill: CancellationToken,
    /// The cause of its exit, once it has exited.
    pub ended: watch::Receiver<Option<ExitCause>>,
}

/// A function that starts simulated worker processes.
#[derive(Clone)]
pub struct SpawnSimulated(pub Arc<dyn Fn(&WorkerCommand) -> SimulatedProcess + Send + Sync>);

impl fmt::Debug for SpawnSimulated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Spawn")
    }
}

/// A monitored process. Dropping it kills the process.
pub(super) struct WatchedProcess {
    body: ProcessBody,
    socket: Option<Unopened>,
}

enum ProcessBody {
    Child(ChildProcess),
    Simulated { pid: u32, kill: CancellationToken, ended: watch::Receiver<Option<ExitCause>> },
}

struct ChildProcess {
    child: std::process::Child,
    pidfd: AsyncFd<OwnedFd>,
    output: JoinHandle<io::Result<()>>,
    ended: Option<ExitStatus>,
}

/// A socket that is registered with the runtime on which it is opened.
pub(super) enum Unopened {
    Unix(UnixStream),
    Memory(Socket),
}

impl Unopened {
    pub(super) fn open(self) -> io::Result<Socket> {
        match self {
            Self::Unix(socket) => {
                socket.set_nonblocking(true)?;
                Ok(net::UnixStream::from_std(socket)?.into())
            }
            Self::Memory(socket) => Ok(socket),
        }
    }
}

impl WatchedProcess {
    pub(super) fn new(spawned: SpawnedProcess, name: &str, tail: &Tail) -> io::Result<Self> {
        let SpawnedProcess { child, pidfd, socket, output } = spawned;
        let output = tokio::spawn(boxed(output::follow(output.into(), name.to_owned(), tail.clone())));
        let body = ProcessBody::Child(ChildProcess { child, pidfd: spawner::watch(pidfd)?, output, ended: None });
        Ok(Self { body, socket: Some(Unopened::Unix(socket)) })
    }

    pub(super) fn simulated(SimulatedProcess { pid, socket, kill, ended }: SimulatedProcess) -> Self {
        Self { body: ProcessBody::Simulated { pid, kill, ended }, socket: Some(Unopened::Memory(socket)) }
    }

    pub(super) fn take_socket(&mut self) -> Option<Unopened> {
        self.socket.take()
    }

    pub(super) fn pid(&self) -> u32 {
        match &self.body {
            ProcessBody::Child(child) => child.child.id(),
            ProcessBody::Simulated { pid, .. } => *pid,
        }
    }

    /// Returns the modification time and inode number of the running executable. Its path may refer to another file by now.
    pub(super) fn build(&self) -> super::Build {
        let ProcessBody::Child(child) = &self.body else { return (0, 0) };
        let file = std::fs::metadata(format!("/proc/{}/exe", child.child.id()));
        file.map_or((0, 0), |file| (file.mtime() * 1_000_000_000 + file.mtime_nsec(), file.ino()))
    }

    /// Returns whether a signal has suspended the process.
    pub(super) fn is_stopped(&self) -> bool {
        let ProcessBody::Child(child) = &self.body else { return false };
        let about = std::fs::read_to_string(format!("/proc/{}/stat", child.child.id())).unwrap_or_default();
        // The state follows the process name, which may contain any character.
        about.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
    }

    pub(super) fn kill(&self) {
        match &self.body {
            ProcessBody::Child(child) => child.kill(),
            ProcessBody::Simulated { kill, .. } => kill.cancel(),
        }
    }

    /// Waits for the process to exit. This method is cancel safe and may be called repeatedly.
    pub(super) async fn wait(&mut self) -> ExitCause {
        match &mut self.body {
            ProcessBody::Child(child) => child.wait().await,
            ProcessBody::Simulated { ended, .. } => {
                let end = ended.wait_for(Option::is_some).await;
                end.ok().and_then(|end| end.clone()).unwrap_or(ExitCause::WorkerKilled { signal: KILLED })
            }
        }
    }

    pub(super) async fn rest_of_output(&mut self) {
        if let ProcessBody::Child(child) = &mut self.body {
            // A child of the process may hold the pipe open.
            let _ = time::timeout(OUTPUT_WAIT, &mut child.output).await;
            child.output.abort();
        }
    }
}

impl ChildProcess {
    fn kill(&self) {
        // The process may have just exited by itself.
        let _ = pidfd_send_signal(self.pidfd.as_fd(), Signal::KILL);
    }

    async fn wait(&mut self) -> ExitCause {
        while self.ended.is_none() {
            if self.has_ended() {
                match self.reap() {
                    Ok(status) => self.ended = Some(status),
                    Err(error) => {
                        return ExitCause::Failed(format!("failed to read the worker's exit status: {error}"));
                    }
                }
            } else if let Ok(mut ready) = self.pidfd.readable().await
                && !self.has_ended()
            {
                ready.clear_ready();
            }
        }
        self.ended.map_or(ExitCause::Stopped, cause_of)
    }

    /// Returns whether the process has exited. It is not reaped, so its pid cannot be reused yet.
    fn has_ended(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        !matches!(waitid(WaitId::PidFd(self.pidfd.as_fd()), options), Ok(None))
    }

    /// Kills the rest of its process group, and collects its exit status.
    fn reap(&mut self) -> io::Result<ExitStatus> {
        if let Some(group) = Pid::from_raw(self.child.id().cast_signed()) {
            // Usually the group has no other processes.
            let _ = kill_process_group(group, Signal::KILL);
        }
        self.child.wait()
    }
}

impl Drop for WatchedProcess {
    fn drop(&mut self) {
        match &mut self.body {
            ProcessBody::Child(child) if child.ended.is_none() => {
                child.kill();
                let _ = child.reap();
            }
            ProcessBody::Child(_) => {}
            ProcessBody::Simulated { kill, .. } => kill.cancel(),
        }
    }
}

fn cause_of(status: ExitStatus) -> ExitCause {
    match (status.signal(), status.code()) {
        (Some(signal), _) => ExitCause::WorkerKilled { signal },
        (None, code) => ExitCause::WorkerExited { code: code.unwrap_or(0) },
    }
}
