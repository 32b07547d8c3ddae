//! The requests that operators send to an agent from the `odeon` command, over HTTP or from a program.
//!
//! Each request is one line of JSON, for example `{"command": "hosts"}`. It may also have a `user`, which events record.

use crate::{
    Direct,
    api::{ListKind, ListQuery, RecentQuery},
    workflow::Intervention,
};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// One request. [`api::request`](crate::api::request) has the type of each reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "lowercase")]
pub enum OperatorCommand {
    /// A summary of the cluster.
    Status,
    /// The hosts of the cluster.
    Hosts,
    /// The global names of the cluster.
    Names,
    /// The running actors of the cluster.
    Actors,
    /// The troupes of this host.
    Troupes,
    /// The addresses of a troupe's members, for routing by key. The troupe first grows to its `idle` size.
    #[serde(rename = "troupe members")]
    TroupeMembers {
        /// The troupe.
        troupe: Direct,
    },
    /// The workers of this host.
    Workers,
    /// The actor types that this host knows.
    Types,
    /// The data connections of this host.
    Links,
    /// Close a data connection. It is reopened for the next message.
    #[serde(rename = "links close")]
    CloseLink {
        /// The other host.
        host: String,
    },
    /// Whether the agent is ready, or what it waits for.
    Health,
    /// The facts that `odeon doctor` checks.
    Doctor,
    /// Start a worker.
    Run {
        /// Its executable.
        path: PathBuf,
        /// Its arguments.
        #[serde(default)]
        args: Vec<String>,
    },
    /// Stop a worker.
    #[serde(rename = "workers stop")]
    StopWorker {
        /// The worker's id, as [`Workers`](Self::Workers) shows it.
        id: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    },
    /// Restart a worker.
    #[serde(rename = "workers restart")]
    RestartWorker {
        /// The worker's id.
        id: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    },
    /// Stop an actor.
    Stop {
        /// Its address, or its global name.
        target: String,
        /// Free the name instead. No actor may hold it.
        #[serde(default)]
        forget: bool,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    },
    /// End an actor at once, without its running handler, its queued messages and `stopping`.
    Kill {
        /// Its address, or its global name.
        target: String,
    },
    /// Delete an actor's state and free its global name, after its deliveries have finished. The reply is `{"deleted": bool}`.
    Delete {
        /// The global name.
        name: String,
        /// Whether the unfinished deliveries are discarded instead.
        #[serde(default)]
        force: bool,
    },
    /// A [`Page`](crate::api::Page) of the keys of one type's named actors, including the dormant ones.
    Keys {
        /// The type.
        #[serde(rename = "type")]
        type_name: String,
        /// The `next` of the previous page.
        #[serde(default)]
        after: Option<String>,
    },
    /// A [`Page`](crate::api::Page) of [`ReminderRow`](crate::api::ReminderRow)s. The actors with the earliest work come first.
    Reminders {
        /// Only those of this actor type.
        #[serde(default, rename = "type")]
        type_name: Option<String>,
        /// The `next` of the previous page.
        #[serde(default)]
        after: Option<String>,
    },
    /// A [`Page`](crate::api::Page) of [`DeliveryRow`](crate::api::DeliveryRow)s.
    Deliveries {
        /// Only those that are stuck.
        #[serde(default)]
        stuck: bool,
        /// The `next` of the previous page.
        #[serde(default)]
        after: Option<String>,
    },
    /// A [`Page`](crate::api::Page) of [`TaskRow`](crate::api::TaskRow)s.
    Tasks {
        /// Only those of this actor type.
        #[serde(default, rename = "type")]
        type_name: Option<String>,
        /// The `next` of the previous page.
        #[serde(default)]
        after: Option<String>,
    },
    /// Retry, return or cancel a delivery, a reminder or a task.
    Intervene {
        /// The global name of its actor.
        name: String,
        /// The action.
        intervention: Intervention,
    },
    /// A [`Page`](crate::api::Page) of a list.
    List {
        /// The list.
        list: ListKind,
        /// The part of the list.
        #[serde(default)]
        query: ListQuery,
    },
    /// The [`Stats`](crate::api::Stats) of all hosts.
    Stats,
    /// The [`ActorDetail`](crate::api::ActorDetail) of one actor.
    Inspect {
        /// Its address, or its global name.
        target: String,
    },
    /// A list of [`TypeDetail`](crate::api::TypeDetail)s.
    #[serde(rename = "types describe")]
    DescribeTypes {
        /// Only this type.
        name: Option<String>,
    },
    /// A page of the recent log lines of all hosts.
    Logs(RecentQuery),
    /// A page of the recent events of all hosts.
    Events(RecentQuery),
    /// The dead letters of all hosts that this agent has recorded. It records them for ten minutes after each such request.
    #[serde(rename = "dead-letters")]
    DeadLetters,
    /// Create a join token.
    #[serde(rename = "token create")]
    CreateToken {
        /// The role that it grants. The default is `voter`.
        role: Option<String>,
        /// How long it is valid. The default is one day.
        ttl_ms: Option<u64>,
        /// How often it can be used. The default is unlimited.
        uses: Option<u64>,
    },
    /// The tokens, without their secrets.
    #[serde(rename = "token list")]
    Tokens,
    /// Revoke a token.
    #[serde(rename = "token revoke")]
    RevokeToken {
        /// The token's id.
        id: String,
    },
    /// Change this host's capabilities until its agent restarts.
    #[serde(rename = "capability set", alias = "capability unset")]
    ChangeCapabilities {
        /// The capabilities to set, each as `K=V`.
        #[serde(default)]
        set: Vec<String>,
        /// The keys to remove.
        #[serde(default)]
        unset: Vec<String>,
    },
    /// This host's capabilities.
    #[serde(rename = "capability list")]
    Capabilities,
    /// Change the agent's log filter.
    #[serde(rename = "log-level")]
    LogLevel {
        /// The log filter. `None` restores the original one.
        level: Option<String>,
    },
    /// Move a host's actors to other hosts. The agent replies immediately with the progress.
    Drain {
        /// The host.
        host: String,
        /// The time after which the remaining actors are ended. The default is one minute.
        timeout_ms: Option<u32>,
        /// Only report.
        #[serde(default)]
        dry_run: bool,
        /// The earlier name of `discard_unsaved`.
        #[serde(default)]
        force: bool,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    },
    /// Let a drained host accept actors again.
    Undrain {
        /// The host.
        host: String,
    },
    /// Move a global name. The agent replies once the actor runs on the new host.
    Move {
        /// The name.
        target: String,
        /// The destination host.
        host: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    },
    /// Spread durable and stateless actors evenly over the hosts. The agent replies immediately with each host's remaining moves. Repeat
    /// the command every second until there are none.
    Rebalance {
        /// Only report.
        #[serde(default)]
        dry_run: bool,
    },
    /// The next bytes of an executable that is to be deployed.
    Upload {
        /// The id from the reply to the first part, or `None` for the first part itself.
        upload: Option<u32>,
        /// The bytes in hexadecimal.
        bytes: String,
    },
    /// Begin a rollout. The agent replies immediately, and [`Deployments`](Self::Deployments) reports its progress.
    Deploy(Box<crate::deployment::DeployRequest>),
    /// Begin a rollout of an earlier version.
    #[serde(rename = "rollback to")]
    RollbackTo {
        /// Its number in the history.
        version: u64,
        /// The deployment and the options.
        request: Box<crate::deployment::DeployRequest>,
    },
    /// The recent rollouts of a deployment.
    History {
        /// The deployment.
        name: String,
    },
    /// The name under which an actor type or a global name is stored, if the type was renamed.
    #[serde(rename = "stored name")]
    StoredName {
        /// A type, or a global name that begins with one.
        name: String,
    },
    /// All deployments, with the progress of each host.
    Deployments,
    /// Stop a deployment's workers, and forget it.
    Undeploy {
        /// The deployment.
        name: String,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    },
    /// Remove a host permanently, after its state replica has moved.
    Evict {
        /// The host.
        host: String,
        /// Do not wait for the replica, even if states become unavailable.
        #[serde(default)]
        force: bool,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    },
    /// Remove this host from its cluster, after its state replica has moved.
    Leave {
        /// Do not wait for the replica, even if states become unavailable.
        #[serde(default)]
        force: bool,
        /// Proceed even if actors lose changes that cannot be saved.
        #[serde(default)]
        discard_unsaved: bool,
    },
    /// Write the directory, the states and the builds to a file.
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
    },
    /// Begin a backup that the caller fetches with [`Self::ReadBackup`]. The reply is the id of its stream.
    #[serde(rename = "backup stream")]
    StreamBackup {
        /// Leave the states out.
        without_states: bool,
        /// Accept a backup that may lack committed states and names.
        #[serde(default)]
        without_quorum: bool,
    },
    /// The next part of a backup's stream.
    #[serde(rename = "backup read")]
    ReadBackup {
        /// The id of the stream.
        stream: u64,
    },
    /// One line about each `leave`, `evict` and `backup` that is running in this agent.
    Progress,
    /// One page of the persisted states, ordered by name.
    #[serde(rename = "state list")]
    States {
        /// The name after which the page begins, or `None` for the first page.
        #[serde(default)]
        after: Option<String>,
        /// Include the states themselves, in hexadecimal.
        #[serde(default)]
        whole: bool,
    },
    /// A [`Page`](crate::api::Page) of [`TableRow`](crate::api::TableRow)s. Its `next` is its last key as JSON.
    #[serde(rename = "state rows")]
    Rows {
        /// The actor's global name.
        name: String,
        /// The field. It can be omitted if the actor has only one table.
        table: Option<String>,
        /// Begin after this key.
        after: Option<String>,
        /// The maximum number of rows.
        limit: Option<usize>,
    },
    /// Read or write the pages of a table. The reply has the contents of each page in hexadecimal.
    #[serde(rename = "state pages")]
    Pages {
        /// A [`PageRequest`](crate::table::PageRequest) in hexadecimal.
        request: String,
        /// Read from this cut, instead of the latest saves.
        cut: Option<u64>,
    },
    /// Keep all states and pages of this moment readable, and return the id of that cut.
    #[serde(rename = "state cut")]
    OpenCut,
    /// Release a cut. One that is not used expires.
    #[serde(rename = "state cut end")]
    CloseCut {
        /// Its id.
        cut: u64,
    },
    /// Check that a state can be imported, and that the current build can load it. The reply has the detailed shape of the rows of each table.
    #[serde(rename = "state import check")]
    CheckImport(ImportedState),
    /// Check that a state can be imported, and return the epoch under which its tables have to be written.
    #[serde(rename = "state import begin")]
    BeginImport(ImportedState),
    /// One persisted state, in hexadecimal.
    #[serde(rename = "state show")]
    ShowState {
        /// Its global name.
        name: String,
    },
    /// Store a state for the next instance of a name.
    #[serde(rename = "state import")]
    ImportState(ImportedState),
    /// Let durable actors start, if the cluster was restored without its states.
    #[serde(rename = "state import end")]
    EndImport,
    /// Accept a host's replica as the whole store. Without a host, switch from a database to the built-in store.
    #[serde(rename = "state adopt")]
    AdoptStore {
        /// The host.
        #[serde(default)]
        host: Option<String>,
    },
}

/// See [`OperatorCommand::ImportState`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedState {
    /// The global name.
    pub name: String,
    /// The actor's type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The state in hexadecimal.
    pub state: String,
    /// The name's declaration in hexadecimal, as it appears in an export.
    #[serde(default)]
    pub declaration: Option<String>,
    /// Kill a running actor, so that it restarts with this state.
    #[serde(default)]
    pub replace: bool,
    /// Accept a state that the current build would not read in full.
    #[serde(default)]
    pub allow_data_loss: bool,
    /// The result of [`OperatorCommand::BeginImport`], if the state has tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_commands_are_the_json_that_programs_send() {
        let cases = [
            (r#"{"command":"hosts"}"#, OperatorCommand::Hosts),
            (r#"{"command":"leave"}"#, OperatorCommand::Leave { force: false, discard_unsaved: false }),
            (r#"{"command":"state adopt"}"#, OperatorCommand::AdoptStore { host: None }),
            (r#"{"command":"links close","host":"h2"}"#, OperatorCommand::CloseLink { host: "h2".into() }),
            (
                r#"{"command":"stop","target":"visits"}"#,
                OperatorCommand::Stop { target: "visits".into(), forget: false, discard_unsaved: false },
            ),
            (
                r#"{"command":"capability unset","unset":["gpu"]}"#,
                OperatorCommand::ChangeCapabilities { set: Vec::new(), unset: vec!["gpu".into()] },
            ),
            (r#"{"command":"token create"}"#, OperatorCommand::CreateToken { role: None, ttl_ms: None, uses: None }),
        ];
        for (json, command) in cases {
            assert_eq!(serde_json::from_str::<OperatorCommand>(json).unwrap(), command);
            let again = serde_json::to_string(&command).unwrap();
            assert_eq!(serde_json::from_str::<OperatorCommand>(&again).unwrap(), command);
        }
        let wrong = |json| serde_json::from_str::<OperatorCommand>(json).unwrap_err().to_string();
        assert!(wrong(r#"{"command":"hots"}"#).contains("unknown variant `hots`, expected one of `status`, `hosts`"));
        assert!(wrong(r#"{"command":"evict"}"#).contains("missing field `host`"));
    }
}
