//! The control messages between a process (a worker or a client) and its agent.
//!
//! They are serialized with postcard as the bodies of `Control` and `Signal` frames. Variants and fields are identified by position, so a
//! change needs a new protocol version. Golden vectors pin the encoding.
//!
//! A process first sends [`ToAgent::Hello`]. The agent either replies with [`FromAgent::Welcome`], or replies with [`FromAgent::Refused`]
//! and closes the link.
//!
//! ```text
//! worker                                   agent
//!   Hello { types, listeners, … }     ──▶
//!                                     ◀──  Welcome { place, blocks, … }, listening sockets by SCM_RIGHTS
//!   Listening                         ──▶  (the worker is ready)
//!   Create, Find, Lease, Ended, …     ◀─▶  Start, Stopping, Resolved, answers
//! ```

mod actors;

pub use actors::{MessageInfo, OnStop, Placed, Policy, Restart, Spec, Start, Troupe, TypeInfo, WireCodec};

use crate::{
    address::{Address, Direct},
    api::BackupPart,
    counts::Counts,
    dead_letter::DeadLetter,
    deployment::{StateTrial, WorkerDescription},
    host::HostInfo,
    id::{Boot, ConventionId, NodeId, Serial, WorkerId},
    reason::{ExitCause, Reason},
    shape::NamedShape,
    state::{SaveId, StateBytes, StateSave, UnsavedStates},
    table::{PageReply, PageRequest},
    time::Time,
    workflow::ClusterClock,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A control message from a worker or client to its agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ToAgent {
    /// The first message of a process.
    Hello(Hello),
    /// The worker has received its listening sockets and is ready.
    Listening,
    /// Place and start an actor. Answered by [`FromAgent::Created`].
    Create {
        /// Chosen by the process, and echoed in the reply.
        request: u64,
        /// The actor to create.
        spec: Spec,
    },
    /// Look up a global name without creating an actor. Answered by [`FromAgent::Found`].
    Find {
        /// Echoed in the reply.
        request: u64,
        /// The whole global name.
        name: Arc<str>,
    },
    /// Lease another block of serials. Answered by [`FromAgent::Leased`].
    Lease {
        /// Echoed in the reply.
        request: u64,
    },
    /// An actor that the agent started is running.
    Started {
        /// The actor.
        serial: Serial,
    },
    /// An actor that the agent has a record of has ended. Its unhandled messages were sent before this, as `Returned` frames.
    Ended {
        /// The actor.
        serial: Serial,
        /// Why it ended.
        cause: ExitCause,
        /// Whether `start` returned `NotFound`. The name is then freed completely.
        not_found: bool,
        /// Whether a stop was requested. If so, the restart policy does not apply, whatever the cause of the exit.
        told_to_stop: bool,
    },
    /// An actor that the agent has a record of has begun to stop. The agent holds new messages for its name until the next instance starts.
    Stopping {
        /// The actor.
        serial: Serial,
        /// Why its start failed, if it did.
        failed: Option<String>,
    },
    /// The worker's own capabilities, replacing earlier ones.
    Capabilities(Vec<(String, Value)>),
    /// Stop or kill an actor by address, named, direct or troupe.
    End {
        /// The actor or troupe.
        target: Address,
        /// Whether to end it immediately, without handling its queued messages or running `stopping`.
        kill: bool,
        /// The requesting actor or process, if any. The signal is ordered after that sender's earlier messages to the target.
        sender: Direct,
        /// The sender's flow to the actor, or 0 if it has no message in flight to it.
        flow: u32,
    },
    /// An operator's request. Answered by [`FromAgent::Admin`].
    Admin {
        /// Echoed in the reply.
        request: u64,
        /// An [`OperatorCommand`](crate::operator::OperatorCommand) as JSON.
        json: String,
    },
    /// The answer to [`FromAgent::List`].
    Listed {
        /// Copied from the request.
        request: u64,
        /// One entry for each actor.
        actors: Vec<ActorInfo>,
    },
    /// The worker has finished stopping and is about to exit.
    Stopped,
    /// A load report.
    Load {
        /// The number of running actors.
        actors: u64,
        /// The number of messages in all mailboxes.
        waiting: u64,
    },
    /// A child whose parent is in another process has ended. The parent's process receives [`FromAgent::ChildExited`].
    ChildEnded {
        /// The parent.
        parent: Direct,
        /// The child.
        child: Address,
        /// Why it ended.
        cause: ExitCause,
    },
    /// Subscribes to the dead letters of all hosts, or unsubscribes.
    ListenDeadLetters {
        /// Whether to subscribe.
        listen: bool,
    },
    /// A dead letter of this process. It is sent only while [`FromAgent::DeadLettersWanted`].
    DeadLetter(Box<DeadLetter>),
    /// The process's messages so far, by outcome. They are sent when they have changed, about once a second at most, and
    /// before [`ToAgent::Stopped`].
    Counts(Box<Counts>),
    /// The [`FromAgent::Lease`] has expired and all named actors of the process are paused. None starts or resumes before a later lease.
    AtRest {
        /// The `pause_at` of the lease that paused them.
        pause_at: Time,
    },
    /// Subscribes to hosts. The agent first reports the current hosts, then each change.
    WatchHosts,
    /// The process and its actors begin to stop. Their global names stay in use, and are started again in the worker's next process or
    /// elsewhere.
    Leaving,
    /// Read the state that was saved under a name, for an instance that starts. From then on, saves of earlier instances are rejected.
    /// Answered by [`FromAgent::StateLoaded`].
    LoadState {
        /// Echoed in the reply.
        request: u64,
        /// The whole global name.
        name: Arc<str>,
        /// The epoch of the instance.
        epoch: u64,
    },
    /// Persist a state. Answered by [`FromAgent::StateSaved`].
    SaveState {
        /// Echoed in the reply.
        request: u64,
        /// The state, with its name and its id.
        save: Box<StateSave>,
    },
    /// The schemas for this process's fingerprints. Each is sent before the first frame that uses it.
    Shapes(Vec<NamedShape>),
    /// A frame has arrived with a fingerprint that this process does not know. Answered by [`FromAgent::Shape`].
    FindShape {
        /// The unknown fingerprint.
        fingerprint: u64,
        /// The agent of the frame's sender.
        from: NodeId,
    },
    /// The worker's types whose actors can move without losing data. It is sent once, at launch.
    Movable {
        /// The types whose state is persisted.
        durable: Vec<String>,
        /// The types that have no state.
        stateless: Vec<String>,
    },
    /// The worker's durable actors whose saves fail. It is sent each second while there are any, and once when there are none again.
    Unsaved(Vec<UnsavedStates>),
    /// The answer to [`FromAgent::Describe`].
    Described {
        /// Copied from the request.
        request: u64,
        /// The worker's types.
        description: WorkerDescription,
    },
    /// The worker's types that set `idle`. It is sent once, at launch.
    IdleTypes(Vec<String>),
    /// An idle actor has been saved and unloaded. Its address and its grant stay valid.
    Deactivated {
        /// The actor.
        serial: Serial,
    },
    /// A deactivated actor has a message and needs its state. Answered by [`FromAgent::Reloaded`].
    Reactivate {
        /// The actor.
        serial: Serial,
        /// Its last save.
        id: SaveId,
    },
    /// The answer to [`FromAgent::ListMovable`].
    ListedMovable {
        /// Copied from the request.
        request: u64,
        /// Each actor, with the number of messages that it has handled.
        actors: Vec<(Serial, u64)>,
    },
    /// An actor has declined a [`Signal::NextIfFree`], and continues to run.
    MoveDeclined {
        /// The actor.
        serial: Serial,
    },
    /// An [`Activity`](crate::activity::Activity) as JSON.
    Activity(String),
    /// The answer to [`FromAgent::Query`].
    QueryAnswer {
        /// Copied from the request.
        request: u64,
        /// The answer as JSON. It is `null` if the worker does not know the query.
        json: String,
    },
    /// An actor has deleted its state, so its name is freed when it ends.
    Deleted {
        /// The actor.
        serial: Serial,
    },
    /// Subscribes the process to a topic. Answered by [`FromAgent::Subscribed`].
    Subscribe {
        /// Echoed in the reply.
        request: u64,
        /// The topic.
        topic: Arc<str>,
    },
    /// The process no longer has a subscriber to this topic.
    Unsubscribe(Arc<str>),
    /// Reads or writes pages. Answered by [`FromAgent::Pages`].
    Pages {
        /// Echoed in the reply.
        request: u64,
        /// The pages.
        pages: Box<PageRequest>,
    },
    /// The worker's last actor has stopped, so the agent keeps further messages until the link closes. Answered by
    /// [`FromAgent::Sealed`].
    Seal {
        /// Echoed in the reply.
        request: u64,
    },
    /// The answer to [`FromAgent::TryStates`].
    TriedStates {
        /// Copied from the request.
        request: u64,
        /// One result for each state.
        trials: Vec<StateTrial>,
    },
    /// The next bytes of an executable that is to be deployed. Answered by [`FromAgent::Uploaded`].
    Upload {
        /// Echoed in the reply.
        request: u64,
        /// The id from the reply to the first part, or `None` for the first part itself.
        upload: Option<u32>,
        /// The bytes.
        bytes: StateBytes,
    },
    /// Fetch the next part of a backup. Answered by [`FromAgent::BackupRead`].
    ReadBackup {
        /// Echoed in the reply.
        request: u64,
        /// The reply to [`StreamBackup`](crate::api::request::StreamBackup).
        stream: u64,
    },
}

/// A control message from an agent to a worker or client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FromAgent {
    /// The process is admitted.
    Welcome(Welcome),
    /// The process is not admitted, and the agent closes the socket.
    Refused {
        /// The cause and the advice, in one line.
        text: String,
    },
    /// The answer to [`ToAgent::Create`].
    Created {
        /// Copied from the request.
        request: u64,
        /// The actor, or the reason why it was not created.
        result: Result<Placed, Refusal>,
    },
    /// The answer to [`ToAgent::Find`].
    Found {
        /// Copied from the request.
        request: u64,
        /// The actor, or `None` if the name is free. A dormant name is found, but has no place.
        result: Result<Option<Placed>, Refusal>,
    },
    /// The answer to [`ToAgent::Lease`].
    Leased {
        /// Copied from the request.
        request: u64,
        /// The block.
        block: u64,
    },
    /// Start an actor. Frames for it follow on the same socket.
    Start(Start),
    /// The current location of a name. The frames that the agent held for it were sent before this.
    Resolved {
        /// The whole global name.
        name: Arc<str>,
        /// The place.
        place: Direct,
        /// Its epoch.
        epoch: u64,
    },
    /// The known location of a name is no longer valid.
    Unresolved {
        /// The whole global name.
        name: Arc<str>,
        /// The epoch that has ended.
        epoch: u64,
    },
    /// List the process's actors. Answered by [`ToAgent::Listed`].
    List {
        /// Echoed in the reply.
        request: u64,
    },
    /// Stop gracefully and exit.
    Stop,
    /// The answer to [`ToAgent::Admin`].
    Admin {
        /// Copied from the request.
        request: u64,
        /// The reply as JSON, or the error.
        result: Result<String, Refusal>,
    },
    /// An actor that one of this process's actors created elsewhere has ended.
    ChildExited {
        /// The parent.
        parent: Direct,
        /// The child.
        child: Address,
        /// Why it ended.
        cause: ExitCause,
    },
    /// The members of a troupe that this process created or asked for.
    Troupe {
        /// The troupe.
        troupe: Direct,
        /// Its members.
        members: Vec<Direct>,
    },
    /// Processes or a host are gone. Unsettled messages to their actors may have run.
    Lost {
        /// The agent of the lost actors.
        node: NodeId,
        /// Its incarnation. If `blocks` is empty, earlier incarnations are lost as well.
        boot: Boot,
        /// The blocks whose actors are lost. It is empty if the whole incarnation is lost.
        blocks: Vec<u64>,
        /// The cause.
        reason: Reason,
    },
    /// The time (`CLOCK_BOOTTIME`) until which this process's named actors may run. It is sent again after every renewal.
    Lease {
        /// After this time, no handler of a named actor may start.
        pause_at: Time,
        /// After this time, a process with a named actor is killed unless it has sent [`ToAgent::AtRest`].
        kill_at: Time,
    },
    /// Actors were lost because their hosts' leases expired. Unsettled messages to them may have run. Other actors of these hosts may still
    /// be running.
    PlacesLost {
        /// The locations of the lost actors.
        places: Vec<Direct>,
        /// The cause.
        reason: Reason,
    },
    /// Whether any host has a subscriber for the dead letters of this process.
    DeadLettersWanted {
        /// Whether to report them from now on.
        wanted: bool,
    },
    /// A dead letter of any host. It is sent to processes that subscribed with [`ToAgent::ListenDeadLetters`].
    DeadLetter(Box<DeadLetter>),
    /// The current status of a host. It is sent to processes that subscribed with [`ToAgent::WatchHosts`]. Changes in quick succession may
    /// be coalesced into the last one.
    Host(Box<HostInfo>),
    /// A host has left, was evicted, or was declared dead.
    HostGone {
        /// Its agent.
        node: NodeId,
    },
    /// The answer to [`ToAgent::LoadState`].
    StateLoaded {
        /// Copied from the request.
        request: u64,
        /// The state, if there is one.
        result: Result<Option<StateBytes>, Refusal>,
    },
    /// The answer to one or more of [`ToAgent::SaveState`].
    StateSaved {
        /// Copied from the requests.
        requests: Vec<u64>,
        /// Whether the states were persisted.
        result: Result<(), Refusal>,
    },
    /// The answer to [`ToAgent::FindShape`].
    Shape {
        /// Copied from the request.
        fingerprint: u64,
        /// The shape, or `None` if no agent knows it.
        shape: Option<Vec<u8>>,
    },
    /// Describe the values that the worker's types serialize. Answered by [`ToAgent::Described`].
    Describe {
        /// Echoed in the reply.
        request: u64,
    },
    /// A worker that was staged begins to serve.
    Serve,
    /// Another version now serves instead of this worker. The worker's actors keep running.
    Retire,
    /// Start an actor that may be deactivated.
    StartWithEpochs {
        /// The actor.
        start: Start,
        /// How many epochs after `start.epoch` are reserved for its later instances.
        spare_epochs: u8,
    },
    /// The answer to [`ToAgent::Reactivate`].
    Reloaded {
        /// The actor.
        serial: Serial,
        /// The state, or `None` if exactly that save was not found. The actor then has to stop, and its name gets a new grant.
        state: Option<StateBytes>,
    },
    /// List the running named actors that can move without losing data. Answered by [`ToAgent::ListedMovable`].
    ListMovable {
        /// Echoed in the reply.
        request: u64,
    },
    /// Asks for details on behalf of an operator.
    Query {
        /// Echoed in the reply.
        request: u64,
        /// A [`WorkerQuery`](crate::activity::WorkerQuery) as JSON.
        json: String,
    },
    /// The time of day for reminders and expiry.
    Clock(ClusterClock),
    /// The answer to [`ToAgent::Subscribe`]. It is sent once the other hosts know of the subscription.
    Subscribed {
        /// Copied from the request.
        request: u64,
        /// Whether the process is subscribed.
        result: Result<(), Refusal>,
    },
    /// The answer to [`ToAgent::Pages`].
    Pages {
        /// Copied from the request.
        request: u64,
        /// The pages that were read.
        result: PageReply,
    },
    /// The answer to [`ToAgent::Seal`]. No tell or ask follows it.
    Sealed {
        /// Copied from the request.
        request: u64,
    },
    /// Load these states without starting an actor or saving anything. Answered by [`ToAgent::TriedStates`].
    TryStates {
        /// Echoed in the reply.
        request: u64,
        /// The type of their actors.
        type_name: String,
        /// The states.
        states: Vec<StateBytes>,
    },
    /// The answer to [`ToAgent::Upload`].
    Uploaded {
        /// Copied from the request.
        request: u64,
        /// The id of the upload.
        result: Result<u32, Refusal>,
    },
    /// The answer to [`ToAgent::ReadBackup`].
    BackupRead {
        /// Copied from the request.
        request: u64,
        /// The part.
        result: Result<BackupPart, Refusal>,
    },
}

/// A lifecycle signal to one actor, the body of a frame of kind `Signal`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Signal {
    /// Stop after handling the queued messages.
    Stop,
    /// Stop now.
    Kill,
    /// Stop after the running handler, and leave the queued messages to the name's next instance.
    Next,
    /// Stop if deactivated, and otherwise continue.
    Release,
    /// Like [`Signal::Next`] if the actor has no timers, tasks, children or deferred replies. Otherwise it declines.
    NextIfFree,
}

/// The role of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Role {
    /// It runs actors.
    Worker,
    /// It only sends messages to actors.
    Client,
}

/// The first message of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// [`crate::PROTOCOL_VERSION`].
    pub protocol: u8,
    /// The Odeon version, for display.
    pub version: String,
    /// The role of the process.
    pub role: Role,
    /// The executable's name.
    pub name: String,
    /// Its process id.
    pub pid: u32,
    /// The actor types that it runs.
    pub types: Vec<TypeInfo>,
    /// The listening sockets that it asks for: name and default address.
    pub listeners: Vec<(String, String)>,
    /// The capabilities that it adds to its host.
    pub capabilities: Vec<(String, Value)>,
}

/// Why a request was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// The typed reason.
    pub reason: Reason,
    /// The cause and the advice, in human-readable form.
    pub text: String,
}

impl Refusal {
    /// Creates a refusal.
    pub fn new(reason: Reason, text: impl Into<String>) -> Self {
        Self { reason, text: text.into() }
    }
}

/// The agent's answer to a `Hello`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The convention.
    pub convention: ConventionId,
    /// The host's name.
    pub host: String,
    /// The agent.
    pub node: NodeId,
    /// The agent's incarnation.
    pub boot: Boot,
    /// The id of this process.
    pub worker: WorkerId,
    /// A block of serials to give to local children.
    pub block: u64,
    /// A block from which the agent assigns serials to actors it places here.
    pub placed_block: u64,
    /// The names of the listening sockets that follow, one descriptor each, in this order.
    pub listeners: Vec<String>,
    /// The host's capabilities.
    pub capabilities: Vec<(String, Value)>,
    /// Whether the process was started for one actor. Another process of the same program then serves the listeners.
    pub dedicated: bool,
}

/// A capability's value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Value {
    /// `true` or `false`.
    Bool(bool),
    /// A number, in millionths, so that it compares exactly.
    Micros(i64),
    /// Anything else.
    Text(String),
}

/// One entry in a list of actors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorInfo {
    /// Its number.
    pub serial: Serial,
    /// Its type's name.
    pub type_name: String,
    /// Its global name.
    pub global_name: Option<String>,
    /// The name's epoch.
    pub epoch: u64,
    /// Its parent, [`Direct::NONE`] without one.
    pub parent: Direct,
    /// The number of queued messages.
    pub mailbox: u64,
    /// The number of handled messages.
    pub handled: u64,
}

/// Writes a control message as a frame's body.
#[must_use]
pub fn encode<T: Serialize>(message: &T) -> Vec<u8> {
    encode_with_capacity(message, 0)
}

/// Does the same as [`encode`] for a message whose size is roughly known, so that its buffer need not grow.
#[must_use]
pub fn encode_with_capacity<T: Serialize>(message: &T, bytes: usize) -> Vec<u8> {
    // Serializing these types into memory cannot fail, because they have no maps of unknown length and no custom implementations.
    postcard::to_io(message, Vec::with_capacity(bytes)).unwrap_or_default()
}

/// Reads a control message from a frame's body.
///
/// # Errors
/// Fails if the bytes are not a `T`, or if bytes are left over.
pub fn decode<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, DecodeError> {
    match postcard::take_from_bytes(body) {
        Ok((message, [])) => Ok(message),
        Ok((_, rest)) => Err(DecodeError { bytes: body.len(), why: format!("trailing bytes: {}", rest.len()) }),
        Err(error) => Err(DecodeError { bytes: body.len(), why: error.to_string() }),
    }
}

/// Returns whether a body is meant to be a [`ToAgent::SaveState`], without decoding it.
#[must_use]
pub fn is_save(body: &[u8]) -> bool {
    /// The position of the variant.
    const TAG: u8 = 22;
    body.first() == Some(&TAG)
}

/// The reason why a body is not a control message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode a control message of {bytes} bytes: {why}")]
pub struct DecodeError {
    /// The body's size.
    pub bytes: usize,
    /// The decoder's error.
    pub why: String,
}

#[cfg(test)]
mod tests;
