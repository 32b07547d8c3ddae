//! The events that the controller handles. They all arrive through one ordered queue.

use crate::{convention::RemoteClient, router::PacedRequest, workers};
use bytes::Bytes;
use odeon_protocol::{
    Direct, NodeId, WorkerId,
    control::{Hello, Welcome},
    frame::Frame,
    peer::{PeerReply, PeerRequest},
    program::ProgramInfo,
};
use std::{fmt, os::fd::OwnedFd, sync::Arc};
use tokio::sync::oneshot;

/// An event for the controller.
#[derive(Debug)]
pub(crate) enum ControllerEvent {
    /// A process sent a control message to its agent.
    Control { process: WorkerId, body: Bytes, waits: Option<PacedRequest> },
    /// Frames are held for a name. The controller replies to the router with `resolved` or `missing`.
    Missed {
        name: Arc<str>,
        /// Whether to start the actor if the name has no holder.
        starts: bool,
        /// Whether the cached address of the name turned out to be wrong.
        stale: bool,
    },
    /// Frames are held for a troupe's members. The controller replies with `troupe` or `troupe_missing`.
    TroupeMissed { troupe: Direct },
    /// Every member of a troupe has a message in flight. The controller replies with `troupe`.
    TroupeBusy { troupe: Direct },
    /// A signal that stops all members of a troupe.
    TroupeSignal {
        troupe: Direct,
        /// The signal, encoded.
        body: Bytes,
    },
    /// A message is being returned to its sender, which may no longer exist. This is reported only while there is a dead-letter listener.
    CameBack {
        /// The frame of kind `Returned`.
        frame: Box<Frame>,
        /// The number of returned messages since the previous event that were not reported.
        missed: u64,
    },
    /// Replies to another agent are being dropped because its queue is full. This is reported once for each of its incarnations.
    AnswersDropped { node: NodeId },
    /// A process's link has closed, and all its frames have been processed.
    Closed { process: WorkerId, why: Option<String> },
    /// A process was lost, together with its blocks of serials.
    Lost { process: WorkerId, blocks: Vec<u64> },

    /// A process asks to be admitted.
    Hello {
        process: WorkerId,
        greeting: ProcessGreeting,
        hello: Box<ProcessHello>,
        reply: oneshot::Sender<Result<HelloAnswer, String>>,
    },
    /// The router now owns the process's link, so frames can be sent to it.
    Admitted { process: WorkerId },
    /// A unit started a process with this build.
    UnitStarted { unit: u32, worker: WorkerId, pid: u32, build: workers::Build },
    /// A unit's process has exited.
    ProcessEnded { unit: u32, worker: WorkerId, admitted: bool, end: workers::ProcessEnd },
    /// A unit is backing off before its next start.
    UnitWaits { unit: u32, why: Option<String> },
    /// A unit's process was suspended by a signal and is unresponsive, or it has resumed.
    UnitStopped { unit: u32, why: Option<String> },
    /// A unit starts no more processes.
    UnitEnded { unit: u32 },

    /// Another agent sent a request.
    Peer { from: NodeId, request: PeerRequest, reply: oneshot::Sender<PeerReply> },
    /// Another agent became reachable or unreachable.
    Reachable { node: NodeId, reachable: bool },

    /// Background work of the controller has finished.
    Done(Continuation),
}

/// A callback that runs on the controller when background work has finished.
pub(crate) struct Continuation(pub(crate) Box<dyn FnOnce(&mut crate::controller::Controller) + Send>);

impl fmt::Debug for Continuation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Continuation")
    }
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
    /// Whether its build supports durable actors, schemas and moves.
    pub(crate) keeps_states: bool,
    /// Whether its actors can decline a move.
    pub(crate) may_decline: bool,
    /// Whether it reports its activity and answers queries.
    pub(crate) reports_activity: bool,
    /// Whether it supports workflows.
    pub(crate) has_workflows: bool,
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
