//! The status of the cluster, and its hosts, workers, links and state replicas.

use super::{ClusterVerdict, HostResources, Listed, Problem};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{borrow::Cow, collections::BTreeMap};

/// The reply to `status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Status {
    /// The id of the convention (cluster).
    pub convention: String,
    /// The host that answered.
    pub host: String,
    /// The leader, or `None` without a quorum.
    pub leader: Option<String>,
    /// The voters.
    pub voters: Vec<String>,
    /// The standbys.
    pub stand_bys: Vec<String>,
    /// The number of hosts.
    pub hosts: usize,
    /// The number of hosts that are up.
    pub up: usize,
    /// The number of global names in the name directory.
    pub names: usize,
    /// The number of running actors on the hosts that are up.
    pub actors: u64,
    /// Whether the cluster tolerates the failure of a host.
    pub failover: bool,
    /// The state store, or `None` if no state was ever stored.
    pub states: Option<StateStore>,
    /// How often a host was suspected of being down.
    pub suspicions: u64,
    /// The pairs of hosts that cannot reach each other, although other hosts reach both.
    pub missing_links: Vec<MissingLink>,
    /// This host's message counts by outcome, apart from those of running workers.
    pub messages: Value,
    /// Everything that is wrong, the most urgent first.
    pub problems: Vec<Problem>,
    /// Whether the data is safe, and whether the hosts tolerate a failure.
    pub verdict: ClusterVerdict,
    /// The resources of the hosts that have responded.
    pub resources: BTreeMap<String, HostResources>,
}

/// The condition of the store that holds the states of durable actors.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum StateStore {
    /// Postgres.
    Database(DatabaseStatus),
    /// The built-in store.
    BuiltIn(StoreStatus),
}

/// The observed condition of Postgres.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DatabaseStatus {
    /// Its URL, without the password.
    pub database: String,
    /// Whether durable actors can start and save now.
    #[serde(default)]
    pub available: bool,
    /// Why it is not available.
    pub fault: Option<String>,
    /// Always empty, like the next two fields. They let scripts treat both stores alike.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// Always empty.
    #[serde(default)]
    pub moving_to: Vec<String>,
    /// Always empty.
    #[serde(default)]
    pub replicas: Vec<ReplicaStatus>,
}

/// The observed condition of the built-in state store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StoreStatus {
    /// The hosts of the replica set.
    pub hosts: Vec<String>,
    /// The hosts of the next replica set, during a move.
    pub moving_to: Vec<String>,
    /// The members of both sets.
    pub replicas: Vec<ReplicaStatus>,
    /// How many hosts can be lost now without losing a committed save.
    pub may_lose: usize,
    /// Whether durable actors can start and save now.
    pub available: bool,
    /// Whether the replicas that are up have every committed save between them.
    pub recoverable: bool,
    /// Whether the cluster was restored without its states and waits for an operator.
    pub awaits_import: bool,
}

/// The observed condition of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ReplicaStatus {
    /// Its host.
    pub host: String,
    /// Whether it answered.
    pub up: bool,
    /// Whether it counts toward quorums.
    pub complete: bool,
    /// How many states it is known to lack, or `None` if it did not respond.
    pub behind: Option<u64>,
    /// Whether its files were removed, damaged or replaced by an old copy.
    pub lost_data: bool,
    /// Why its disk does not take writes.
    pub fault: Option<String>,
    /// The number of its states.
    pub states: u64,
    /// Their size.
    pub bytes: u64,
}

/// A pair of hosts in which one cannot reach the other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MissingLink {
    /// The name of the host that cannot reach `to`.
    pub from: String,
    /// The name of the unreachable host.
    pub to: String,
    /// How long this agent has known of the problem.
    pub seconds: u64,
}

/// The reply to `health`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Health {
    /// Whether the agent is ready.
    pub ready: bool,
    /// Why it is not ready.
    pub waiting_for: Option<String>,
    /// As in [`Status`].
    pub missing_links: Vec<MissingLink>,
}

/// One host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HostRow {
    /// Its name.
    pub name: String,
    /// Its node id.
    pub id: String,
    /// The incarnation of its agent.
    pub boot: String,
    /// `up`, `suspect`, `down`, `draining`, `left` and so on.
    pub state: String,
    /// `leader`, `voter`, `member` or `witness`.
    pub role: String,
    /// The address that other agents dial.
    pub address: String,
    /// Its capabilities.
    pub capabilities: BTreeMap<String, Value>,
    /// The number of its running actors.
    pub actors: u64,
    /// The number of its workers.
    pub workers: usize,
    /// The hosts that it cannot reach, although others can.
    pub unreached: Vec<String>,
    /// The round-trip time from the host that answered.
    pub round_trip_ms: Option<f64>,
}

/// One worker of a host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct WorkerRow {
    /// Its id, such as `w1`.
    pub id: String,
    /// The name of its program.
    pub name: String,
    /// Its executable.
    pub path: String,
    /// `starting`, `running`, `waiting` or `stopping`.
    pub state: String,
    /// Its process id.
    pub pid: Option<u32>,
    /// The number of its running actors.
    pub actors: u64,
    /// How often it was restarted.
    pub restarts: u32,
    /// Its actor types.
    pub types: Vec<String>,
    /// The addresses of its listening sockets, by name.
    pub listeners: BTreeMap<String, String>,
    /// Why it is not running, or a warning.
    pub why: Option<String>,
    /// Whether it runs one actor in a process of its own.
    pub own_process: bool,
    /// Its message counts by outcome.
    pub messages: Option<Value>,
    /// The state of its build's review against the stored states, unless it has passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub review: Option<BuildReview>,
}

/// Why a worker gets no actors of some type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum BuildReview {
    /// The stored states are being checked.
    Pending,
    /// The build would lose stored values.
    Refused,
}

/// One data connection to another host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkRow {
    /// The other host.
    pub host: String,
    /// Its node id.
    pub id: String,
    /// The incarnation of its agent.
    pub boot: String,
    /// `up` or `down`.
    pub state: String,
    /// The bytes that wait to be sent.
    pub queued: usize,
}

impl Listed for HostRow {
    fn key(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.name)
    }

    fn type_name(&self) -> Option<&str> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_kind_of_a_store_is_recognized_by_its_fields() {
        let read = |states| Status::deserialize(json!({ "states": states })).unwrap().states;
        assert!(matches!(read(json!({ "hosts": ["h1"] })), Some(StateStore::BuiltIn(_))));
        assert!(matches!(read(json!({ "database": "postgres://db" })), Some(StateStore::Database(_))));
        assert_eq!(read(Value::Null), None);
    }
}
