//! Declares each operator request with its name in JSON, the [`Access`] that it needs, its fields and the type of its reply.
//!
//! To add a request, declare it here, and implement `Handler` for it in the agent's `controller/admin/`. A request that refers to the files
//! or the machine of its caller needs [`Access::Local`].

use super::{
    ActorDetail, ActorRow, AdoptReply, BackupReport, CapabilityRow, CloseLinkReply, DeadLetterRow, DeleteReply,
    DeliveryRow, DeployReply, Deployment, DrainReport, EndImportReply, Event, EvictReply, ForgetReply, HostRow,
    ImportReply, InterveneReply, LeaveReply, LinkRow, ListKind, ListQuery, LogLevelReply, LogLine, Moved, NameRow,
    NewToken, Page, RebalanceHost, RecentQuery, ReminderRow, RevokeTokenReply, Rollout, RunReply, ShownState,
    StopReply, StoredStates, TableRow, TaskRow, TokenRow, TroupeRow, TypeDetail, TypeRow, UndeployReply, WorkerReply,
    WorkerRow,
};
use crate::{
    Direct,
    access::Access,
    deployment::DeployRequest,
    operator::{ImportedState, Request, Visitor, requests},
    workflow::Intervention,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{collections::BTreeMap, path::PathBuf};

requests! {
    // The cluster and its hosts.

    /// A summary of the cluster.
    #[request("status", Client)]
    Status -> super::Status;
    /// Whether the agent is ready, or what it waits for.
    #[request("health", Client)]
    Health -> super::Health;
    /// The facts that `odeon doctor` checks. The agent's crates define their type, `DoctorFacts`.
    #[request("doctor", Local)]
    Doctor -> Value;
    /// The hosts of the cluster.
    #[request("hosts", Client)]
    Hosts -> Vec<HostRow>;
    /// The data connections of this host.
    #[request("links", Admin)]
    Links -> Vec<LinkRow>;
    /// Close a data connection. It is reopened for the next message.
    #[request("links close", Admin)]
    CloseLink {
        /// The other host.
        host: String,
    } -> CloseLinkReply;
    /// Create a join token.
    #[request("token create", Admin)]
    CreateToken {
        /// The role that it grants. The default is `voter`.
        role: Option<String>,
        /// How long it is valid. The default is one day.
        ttl_ms: Option<u64>,
        /// How often it can be used. The default is unlimited.
        uses: Option<u64>,
    } -> NewToken;
    /// The tokens, without their secrets.
    #[request("token list", Admin)]
    Tokens -> Vec<TokenRow>;
    /// Revoke a token.
    #[request("token revoke", Admin)]
    RevokeToken {
        /// The token's id.
        id: String,
    } -> RevokeTokenReply;
    /// This host's capabilities.
    #[request("capability list", Client)]
    Capabilities -> Vec<CapabilityRow>;
    /// Change this host's capabilities until its agent restarts.
    #[request("capability set", Admin)]
    ChangeCapabilities {
        /// The capabilities to set, each as `K=V`.
        #[serde(default)]
        set: Vec<String>,
        /// The keys to remove.
        #[serde(default)]
        unset: Vec<String>,
    } -> Vec<CapabilityRow>;
    /// Move a host's actors to other hosts. The agent replies immediately with the progress.
    #[request("drain", Admin)]
    Drain {
        /// The host.
        host: String,
        /// The time after which the remaining actors are ended. The default is one minute.
        timeout_ms: Option<u32>,
        /// Only report.
        #[serde(default)]
        dry_run: bool,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    } -> DrainReport;
    /// Let a drained host accept actors again.
    #[request("undrain", Admin)]
    Undrain {
        /// The host.
        host: String,
    } -> DrainReport;
    /// Spread durable and stateless actors evenly over the hosts. The agent replies immediately with each host's remaining moves. Repeat
    /// the command every second until there are none.
    #[request("rebalance", Admin)]
    Rebalance {
        /// Only report.
        #[serde(default)]
        dry_run: bool,
    } -> Vec<RebalanceHost>;
    /// Remove a host permanently, after its state replica has moved.
    #[request("evict", Admin)]
    Evict {
        /// The host.
        host: String,
        /// Do not wait for the replica, even if states become unavailable.
        #[serde(default)]
        force: bool,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    } -> EvictReply;
    /// Remove this host from its cluster, after its state replica has moved.
    #[request("leave", Local)]
    Leave {
        /// Do not wait for the replica, even if states become unavailable.
        #[serde(default)]
        force: bool,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    } -> LeaveReply;
    /// One line about each `leave`, `evict` and `backup` that is running in this agent.
    #[request("progress", Client)]
    Progress -> BTreeMap<String, String>;

    // Actors.

    /// The global names of the cluster.
    #[request("names", Client)]
    Names -> Vec<NameRow>;
    /// The running actors of the cluster.
    #[request("actors", Client)]
    Actors -> Vec<ActorRow>;
    /// The troupes of this host.
    #[request("troupes", Client)]
    Troupes -> Vec<TroupeRow>;
    /// The addresses of a troupe's members, for routing by key. The troupe first grows to its `idle` size.
    #[request("troupe members", Client)]
    TroupeMembers {
        /// The troupe.
        troupe: Direct,
    } -> Vec<Direct>;
    /// The actor types that this host knows.
    #[request("types", Client)]
    Types -> Vec<TypeRow>;
    /// The actor types with their messages.
    #[request("types describe", Client)]
    DescribeTypes {
        /// Only this type.
        name: Option<String>,
    } -> Vec<TypeDetail>;
    /// A page of a list. The type of its rows depends on the list.
    #[request("list", Client)]
    List {
        /// The list.
        list: ListKind,
        /// The part of the list.
        #[serde(default)]
        query: ListQuery,
    } -> Page<Value>;
    /// A page of the keys of one type's named actors, including the dormant ones.
    #[request("keys", Client)]
    Keys {
        /// The type.
        #[serde(rename = "type")]
        type_name: String,
        /// The `next` of the previous page.
        #[serde(default)]
        after: Option<String>,
    } -> Page<String>;
    /// The name under which an actor type or a global name is stored, if the type was renamed.
    #[request("stored name", Client)]
    StoredName {
        /// A type, or a global name that begins with one.
        name: String,
    } -> Option<String>;
    /// The details of one actor.
    #[request("inspect", Client)]
    Inspect {
        /// Its address, or its global name.
        target: String,
    } -> ActorDetail;
    /// Stop an actor.
    #[request("stop", Client)]
    Stop {
        /// Its address, or its global name.
        target: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    } -> StopReply;
    /// End an actor at once, without its running handler, its queued messages and `stopping`.
    #[request("kill", Client)]
    Kill {
        /// Its address, or its global name.
        target: String,
    } -> StopReply;
    /// Free a global name that no actor holds, and delete its state.
    #[request("forget", Client)]
    Forget {
        /// The global name.
        target: String,
    } -> ForgetReply;
    /// Delete an actor's state and free its global name, after its deliveries have finished.
    #[request("delete", Client)]
    Delete {
        /// The global name.
        name: String,
        /// Whether the unfinished deliveries are discarded instead.
        #[serde(default)]
        force: bool,
    } -> DeleteReply;
    /// Move a global name. The agent replies once the actor runs on the new host.
    #[request("move", Admin)]
    Move {
        /// The name.
        target: String,
        /// The destination host.
        host: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    } -> Moved;
    /// A page of the reminders. The actors with the earliest work come first.
    #[request("reminders", Client)]
    Reminders {
        /// Only those of this actor type.
        #[serde(default, rename = "type")]
        type_name: Option<String>,
        /// The `next` of the previous page.
        #[serde(default)]
        after: Option<String>,
    } -> Page<ReminderRow>;
    /// A page of the unfinished tasks.
    #[request("tasks", Client)]
    Tasks {
        /// Only those of this actor type.
        #[serde(default, rename = "type")]
        type_name: Option<String>,
        /// The `next` of the previous page.
        #[serde(default)]
        after: Option<String>,
    } -> Page<TaskRow>;
    /// A page of the unfinished deliveries.
    #[request("deliveries", Client)]
    Deliveries {
        /// Only those that are stuck.
        #[serde(default)]
        stuck: bool,
        /// The `next` of the previous page.
        #[serde(default)]
        after: Option<String>,
    } -> Page<DeliveryRow>;
    /// Retry, return or cancel a delivery, a reminder or a task.
    #[request("intervene", Client)]
    Intervene {
        /// The global name of its actor.
        name: String,
        /// The action.
        intervention: Intervention,
    } -> InterveneReply;

    // Workers and deployments. Only an admin may list them, because arguments and environment variables can contain secrets.

    /// The workers of this host.
    #[request("workers", Admin)]
    Workers -> Vec<WorkerRow>;
    /// Start a worker.
    #[request("run", Local)]
    Run {
        /// Its executable.
        path: PathBuf,
        /// Its arguments.
        #[serde(default)]
        args: Vec<String>,
    } -> RunReply;
    /// Stop a worker.
    #[request("workers stop", Admin)]
    StopWorker {
        /// The worker's id, as [`Workers`] shows it.
        id: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    } -> WorkerReply;
    /// Restart a worker.
    #[request("workers restart", Admin)]
    RestartWorker {
        /// The worker's id.
        id: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    } -> WorkerReply;
    /// Begin a rollout. The agent replies immediately, and [`Deployments`] reports its progress.
    #[request("deploy", Admin)]
    Deploy(request: Box<DeployRequest>) -> DeployReply;
    /// Begin a rollout of an earlier version.
    #[request("rollback to", Admin)]
    RollbackTo {
        /// Its number in the history.
        version: u64,
        /// The deployment and the options.
        request: Box<DeployRequest>,
    } -> DeployReply;
    /// All deployments, with the progress of each host.
    #[request("deployments", Admin)]
    Deployments -> Vec<Deployment>;
    /// The recent rollouts of a deployment.
    #[request("history", Admin)]
    History {
        /// The deployment.
        name: String,
    } -> Vec<Rollout>;
    /// Stop a deployment's workers, and forget it.
    #[request("undeploy", Admin)]
    Undeploy {
        /// The deployment.
        name: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    } -> UndeployReply;

    // Stored states.

    /// One page of the persisted states, ordered by name.
    #[request("state list", Admin)]
    States {
        /// The name after which the page begins, or `None` for the first page.
        #[serde(default)]
        after: Option<String>,
        /// Include the states themselves, in hexadecimal.
        #[serde(default)]
        whole: bool,
    } -> StoredStates;
    /// One persisted state, in hexadecimal.
    #[request("state show", Admin)]
    ShowState {
        /// Its global name.
        name: String,
    } -> ShownState;
    /// A page of the rows of a table. Its `next` is its last key as JSON.
    #[request("state rows", Admin)]
    Rows {
        /// The actor's global name.
        name: String,
        /// The field. It can be omitted if the actor has only one table.
        table: Option<String>,
        /// Begin after this key.
        after: Option<String>,
        /// The maximum number of rows.
        limit: Option<usize>,
    } -> Page<TableRow>;
    /// Read or write the pages of a table. The reply has the contents of each page in hexadecimal.
    #[request("state pages", Admin)]
    Pages {
        /// A [`PageRequest`](crate::table::PageRequest) in hexadecimal.
        request: String,
        /// Read from this cut, instead of the latest saves.
        cut: Option<u64>,
    } -> Vec<Option<String>>;
    /// Keep all states and pages of this moment readable, and return the id of that cut.
    #[request("state cut", Admin)]
    OpenCut -> u64;
    /// Release a cut. One that is not used expires.
    #[request("state cut end", Admin)]
    CloseCut {
        /// Its id.
        cut: u64,
    } -> bool;
    /// Check that a state can be imported, and that the current build can load it. The reply has the detailed shape of the rows of each table.
    #[request("state import check", Admin)]
    CheckImport(state: ImportedState) -> Vec<Option<String>>;
    /// Check that a state can be imported, and return the epoch under which its tables have to be written.
    #[request("state import begin", Admin)]
    BeginImport(state: ImportedState) -> u64;
    /// Store a state for the next instance of a name.
    #[request("state import", Admin)]
    ImportState(state: ImportedState) -> ImportReply;
    /// Let durable actors start, if the cluster was restored without its states.
    #[request("state import end", Admin)]
    EndImport -> EndImportReply;
    /// Accept a host's replica as the whole store. Without a host, switch from a database to the built-in store.
    #[request("state adopt", Admin)]
    AdoptStore {
        /// The host.
        #[serde(default)]
        host: Option<String>,
    } -> AdoptReply;

    // Backups. A remote client needs a token of its own for them, because they contain the cluster's private key.

    /// Write the directory, the states and the builds to a file.
    #[request("backup", Local)]
    Backup {
        /// The file to write.
        file: PathBuf,
        /// Overwrite an existing file.
        #[serde(default)]
        force: bool,
        /// Leave the states out.
        #[serde(default)]
        without_states: bool,
        /// Accept a backup that may lack committed states and names.
        #[serde(default)]
        without_quorum: bool,
    } -> BackupReport;
    /// Begin a backup that the caller fetches with [`ToAgent::ReadBackup`](crate::control::ToAgent::ReadBackup). The reply is the id of its stream.
    #[request("backup stream", Backup)]
    StreamBackup {
        /// Leave the states out.
        without_states: bool,
        /// Accept a backup that may lack committed states and names.
        #[serde(default)]
        without_quorum: bool,
    } -> u64;

    // Monitoring. Only an admin may read the logs, because they can contain secrets.

    /// The rates, errors and latencies of all hosts.
    #[request("stats", Client)]
    Stats -> super::Stats;
    /// A page of the recent log lines of all hosts.
    #[request("logs", Admin)]
    Logs(query: RecentQuery) -> Page<LogLine>;
    /// A page of the recent events of all hosts.
    #[request("events", Admin)]
    Events(query: RecentQuery) -> Page<Event>;
    /// The dead letters of all hosts that this agent has recorded. It records them for ten minutes after each such request.
    #[request("dead-letters", Client)]
    DeadLetters -> Vec<DeadLetterRow>;
    /// Change the agent's log filter.
    #[request("log-level", Admin)]
    LogLevel {
        /// The log filter. `None` restores the original one.
        level: Option<String>,
    } -> LogLevelReply;
}
