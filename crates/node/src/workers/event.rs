//! What the tasks of units and handshakes report to the controller.

use super::{AdmissionError, Build, ProcessEnd};
use odeon_convention::RemoteClient;
use odeon_protocol::{
    WorkerId,
    control::{Hello, Welcome},
    program::ProgramInfo,
};
use std::os::fd::OwnedFd;
use tokio::sync::oneshot;

/// A step in the life of a unit or a process.
#[derive(Debug)]
pub(crate) enum WorkerEvent {
    /// A process asks to be admitted.
    Hello {
        process: WorkerId,
        greeting: ProcessGreeting,
        hello: Box<ProcessHello>,
        reply: oneshot::Sender<Result<HelloAnswer, AdmissionError>>,
    },
    /// The router now owns the process's link, so frames can be sent to it.
    Admitted { process: WorkerId },
    /// An admitted process did not receive its welcome, so the router never got its link.
    NotWelcomed { process: WorkerId },
    /// A unit started a process with this build.
    UnitStarted { unit: u32, worker: WorkerId, pid: u32, build: Build },
    /// A unit's process has exited.
    ProcessEnded { unit: u32, worker: WorkerId, admitted: bool, end: ProcessEnd },
    /// A unit is backing off before its next start.
    UnitWaits { unit: u32, why: Option<String> },
    /// A unit's process was suspended by a signal and is unresponsive, or it has resumed.
    UnitStopped { unit: u32, why: Option<String> },
    /// A deployed unit's process was built for another protocol. The unit ends, because its executable cannot change.
    OtherProtocol { unit: u32, why: String },
    /// A unit starts no more processes.
    UnitEnded { unit: u32 },
}

/// How a process connected to the agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessGreeting {
    /// A unit started it.
    Worker { unit: u32, pid: u32 },
    /// It connected to the agent's socket.
    Client,
    /// It lives in the agent's own process.
    Embedded,
    /// It connected from another machine, with a token.
    Remote(RemoteClient),
}

/// The first frame of a process.
#[derive(Debug)]
pub(crate) struct ProcessHello {
    pub(crate) hello: Hello,
    pub(crate) program: ProgramInfo,
    /// See [`flags::RUNS_SYSTEM`](odeon_protocol::frame::flags::RUNS_SYSTEM).
    pub(crate) runs_system: bool,
}

/// The controller's reply to an accepted `Hello`.
#[derive(Debug)]
pub(crate) struct HelloAnswer {
    pub(crate) welcome: Box<Welcome>,
    pub(crate) name: String,
    /// The listening sockets, in the order of `welcome.listeners`.
    pub(crate) descriptors: Vec<OwnedFd>,
    /// Whether the worker is staged, which means that it must not serve yet.
    pub(crate) is_staged: bool,
}
