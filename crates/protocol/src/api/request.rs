//! Operator requests, each with the type of its reply.
//!
//! A request is only a typed way to write an [`OperatorCommand`], which defines the JSON and documents the fields.
//!
//! There is no request for [`OperatorCommand::Doctor`] here, because the agent's crates define its reply.

use super::{
    ActorDetail, ActorRow, AdoptReply, BackupPart, BackupReport, CapabilityRow, CloseLinkReply, DeadLetterRow,
    DeleteReply, DeliveryRow, DeployReply, Deployment, DrainReport, EndImportReply, Event, EvictReply, ForgetReply,
    HostRow, ImportReply, InterveneReply, LeaveReply, LinkRow, ListKind, ListQuery, LogLevelReply, LogLine, Moved,
    NameRow, NewToken, Page, RebalanceHost, RecentQuery, ReminderRow, RevokeTokenReply, Rollout, RunReply, ShownState,
    StopReply, StoredStates, TableRow, TaskRow, TokenRow, TroupeRow, TypeDetail, TypeRow, UndeployReply, UploadReply,
    WorkerReply, WorkerRow,
};
use crate::{
    Direct,
    deployment::DeployRequest,
    operator::{ImportedState, OperatorCommand},
    workflow::Intervention,
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{collections::BTreeMap, path::PathBuf};

/// A request to an agent.
pub trait Request {
    /// The reply if the request succeeds.
    type Reply: DeserializeOwned;

    /// Returns the command that is sent.
    fn into_command(self) -> OperatorCommand;
}

/// Declares requests that have the same name and fields as their variant of [`OperatorCommand`].
macro_rules! requests {
    () => {};
    ($name:ident -> $reply:ty; $($rest:tt)*) => {
        #[doc = concat!("See [`OperatorCommand::", stringify!($name), "`].")]
        #[derive(Debug)]
        pub struct $name;

        impl Request for $name {
            type Reply = $reply;

            fn into_command(self) -> OperatorCommand {
                OperatorCommand::$name
            }
        }

        requests!($($rest)*);
    };
    ($name:ident($content:ty) -> $reply:ty; $($rest:tt)*) => {
        #[doc = concat!("See [`OperatorCommand::", stringify!($name), "`].")]
        #[derive(Debug)]
        pub struct $name(pub $content);

        impl Request for $name {
            type Reply = $reply;

            fn into_command(self) -> OperatorCommand {
                OperatorCommand::$name(self.0)
            }
        }

        requests!($($rest)*);
    };
    ($name:ident { $($field:ident: $type:ty),* } -> $reply:ty; $($rest:tt)*) => {
        #[doc = concat!("See [`OperatorCommand::", stringify!($name), "`].")]
        #[derive(Debug)]
        pub struct $name {
            $(
                #[doc = concat!("The command's field `", stringify!($field), "`.")]
                pub $field: $type,
            )*
        }

        impl Request for $name {
            type Reply = $reply;

            fn into_command(self) -> OperatorCommand {
                OperatorCommand::$name { $($field: self.$field),* }
            }
        }

        requests!($($rest)*);
    };
}

// The cluster and its hosts.
requests! {
    Status -> super::Status;
    Health -> super::Health;
    Hosts -> Vec<HostRow>;
    Links -> Vec<LinkRow>;
    CloseLink { host: String } -> CloseLinkReply;
    CreateToken { role: Option<String>, ttl_ms: Option<u64>, uses: Option<u64> } -> NewToken;
    Tokens -> Vec<TokenRow>;
    RevokeToken { id: String } -> RevokeTokenReply;
    Capabilities -> Vec<CapabilityRow>;
    ChangeCapabilities { set: Vec<String>, unset: Vec<String> } -> Vec<CapabilityRow>;
    Drain { host: String, timeout_ms: Option<u32>, dry_run: bool, force: bool, discard_unsaved: bool } -> DrainReport;
    Undrain { host: String } -> DrainReport;
    Rebalance { dry_run: bool } -> Vec<RebalanceHost>;
    Evict { host: String, force: bool, discard_unsaved: bool } -> EvictReply;
    Leave { force: bool, discard_unsaved: bool } -> LeaveReply;
    Progress -> BTreeMap<String, String>;
}

// Actors. The rows of `List` are untyped, because their type depends on its field `list`.
requests! {
    Names -> Vec<NameRow>;
    Actors -> Vec<ActorRow>;
    Troupes -> Vec<TroupeRow>;
    TroupeMembers { troupe: Direct } -> Vec<Direct>;
    Types -> Vec<TypeRow>;
    DescribeTypes { name: Option<String> } -> Vec<TypeDetail>;
    List { list: ListKind, query: ListQuery } -> Page<Value>;
    Keys { type_name: String, after: Option<String> } -> Page<String>;
    StoredName { name: String } -> Option<String>;
    Inspect { target: String } -> ActorDetail;
    Kill { target: String } -> StopReply;
    Delete { name: String, force: bool } -> DeleteReply;
    Move { target: String, host: String, discard_unsaved: bool } -> Moved;
    Reminders { type_name: Option<String>, after: Option<String> } -> Page<ReminderRow>;
    Tasks { type_name: Option<String>, after: Option<String> } -> Page<TaskRow>;
    Deliveries { stuck: bool, after: Option<String> } -> Page<DeliveryRow>;
    Intervene { name: String, intervention: Intervention } -> InterveneReply;
}

// Workers and deployments.
requests! {
    Workers -> Vec<WorkerRow>;
    Run { path: PathBuf, args: Vec<String> } -> RunReply;
    StopWorker { id: String, discard_unsaved: bool } -> WorkerReply;
    RestartWorker { id: String, discard_unsaved: bool } -> WorkerReply;
    Upload { upload: Option<u32>, bytes: String } -> UploadReply;
    Deploy(Box<DeployRequest>) -> DeployReply;
    RollbackTo { version: u64, request: Box<DeployRequest> } -> DeployReply;
    Deployments -> Vec<Deployment>;
    History { name: String } -> Vec<Rollout>;
    Undeploy { name: String, discard_unsaved: bool } -> UndeployReply;
}

// Stored states.
requests! {
    States { after: Option<String>, whole: bool } -> StoredStates;
    Pages { request: String, cut: Option<u64> } -> Vec<Option<String>>;
    Rows { name: String, table: Option<String>, after: Option<String>, limit: Option<usize> } -> Page<TableRow>;
    OpenCut -> u64;
    CloseCut { cut: u64 } -> bool;
    CheckImport(ImportedState) -> Vec<Option<String>>;
    BeginImport(ImportedState) -> u64;
    ShowState { name: String } -> ShownState;
    ImportState(ImportedState) -> ImportReply;
    EndImport -> EndImportReply;
    AdoptStore { host: Option<String> } -> AdoptReply;
    Backup { file: PathBuf, force: bool, without_states: bool, without_quorum: bool } -> BackupReport;
    StreamBackup { without_states: bool, without_quorum: bool } -> u64;
    ReadBackup { stream: u64 } -> BackupPart;
}

// Monitoring.
requests! {
    Stats -> super::Stats;
    Logs(RecentQuery) -> Page<LogLine>;
    Events(RecentQuery) -> Page<Event>;
    DeadLetters -> Vec<DeadLetterRow>;
    LogLevel { level: Option<String> } -> LogLevelReply;
}

/// [`OperatorCommand::Stop`] without `forget`.
#[derive(Debug)]
pub struct Stop {
    /// The actor's address or global name.
    pub target: String,
    /// Whether to proceed even if the actor loses changes that cannot be saved.
    pub discard_unsaved: bool,
}

impl Request for Stop {
    type Reply = StopReply;

    fn into_command(self) -> OperatorCommand {
        OperatorCommand::Stop { target: self.target, forget: false, discard_unsaved: self.discard_unsaved }
    }
}

/// [`OperatorCommand::Stop`] with `forget`, which has a different reply.
#[derive(Debug)]
pub struct Forget {
    /// The global name.
    pub target: String,
}

impl Request for Forget {
    type Reply = ForgetReply;

    fn into_command(self) -> OperatorCommand {
        OperatorCommand::Stop { target: self.target, forget: true, discard_unsaved: false }
    }
}
