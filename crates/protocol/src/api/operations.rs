//! The reports of commands that change something: drain, move, rebalance, backup and tokens. It also has the list of stored states.

use crate::state::UnsavedStates;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The plan or the progress of a drain.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DrainReport {
    /// The host.
    pub host: String,
    /// Whether it is draining.
    pub draining: bool,
    /// The global names that have left it.
    pub moved: u64,
    /// The global names that have yet to leave.
    pub moving: usize,
    /// Its deactivated actors.
    pub deactivated: usize,
    /// Its anonymous actors.
    pub nameless: usize,
    /// The number of actors that restart with empty state.
    pub anew: usize,
    /// The first of those.
    pub anew_names: Vec<String>,
    /// The types of troupes (pools) whose members no other host can run.
    pub unserved_troupes: Vec<String>,
    /// The actors that would lose changes.
    pub unsaved: Vec<UnsavedStates>,
    /// The number of global names that cannot move.
    pub staying: usize,
    /// The first of those.
    pub staying_names: Vec<StayingName>,
    /// The global names that can run on no other host, including the dormant ones.
    pub pinned: PinnedNames,
}

/// The global names that were created to run on one host only.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PinnedNames {
    /// Their number.
    pub count: usize,
    /// The first of them.
    pub first: Vec<String>,
}

impl std::fmt::Display for PinnedNames {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.count.saturating_sub(self.first.len()) {
            0 => write!(f, "{}", self.first.join(", ")),
            more => write!(f, "{} and {more} more", self.first.join(", ")),
        }
    }
}

/// A global name that cannot leave its host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StayingName {
    /// The name.
    pub name: String,
    /// Why no other host can take it.
    pub why: String,
}

/// The reply to `move`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Moved {
    /// The global name.
    pub name: String,
    /// Its new host.
    pub host: String,
    /// Its epoch there.
    pub epoch: u64,
    /// Whether it restarted with empty state.
    pub anew: bool,
}

/// One host's part in rebalancing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RebalanceHost {
    /// The host.
    pub host: String,
    /// The number of global names that it holds.
    pub names: usize,
    /// The number of its actors that could move.
    pub movable: usize,
    /// The estimated CPU time that its actors have recently caused, in cores.
    pub work: Option<f64>,
    /// The moves that it plans.
    pub moves: Vec<PlannedMoves>,
    /// Why it plans no moves although it is busy, or has too many names. Each entry is a sentence.
    pub obstacles: Vec<String>,
    /// The moves that are in flight.
    pub moving: usize,
    /// Whether it rebalances by itself.
    pub automatic: bool,
    /// Why it moves nothing at present.
    pub paused: Option<String>,
    /// Why it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The planned moves to one host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlannedMoves {
    /// That host.
    pub to: String,
    /// Their number.
    pub count: usize,
    /// Why the actors leave their host.
    pub reason: String,
    /// The names of the actors, if they move because of their work.
    pub actors: Vec<String>,
}

/// A part of a backup that is sent to the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupPart {
    /// The next bytes.
    Bytes(crate::state::StateBytes),
    /// The backup is complete.
    End(BackupReport),
}

/// The reply to `backup`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupReport {
    /// The file.
    pub file: PathBuf,
    /// Its size.
    pub bytes: u64,
    /// The number of global names.
    pub names: usize,
    /// The number of hosts.
    pub hosts: usize,
    /// Whether a quorum has confirmed that the name directory was current.
    pub fresh: bool,
    /// The number of states, or `None` if they were left out.
    pub states: Option<u64>,
    /// Whether it has every committed save of one moment, or `None` without states.
    pub consistent: Option<bool>,
    /// The number of deployed executables.
    pub builds: usize,
    /// The executables that no host could supply.
    pub missing_builds: Vec<String>,
}

/// The reply to `stop`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StopReply {
    /// The actor's address.
    pub stopping: String,
    /// Whether the actor is waiting for a host, in which case the request has no effect.
    #[serde(skip_serializing_if = "crate::appended::is_default")]
    pub unplaced: bool,
}

/// The reply to `token create`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NewToken {
    /// The token.
    pub token: String,
    /// The address through which hosts join.
    pub join: String,
    /// Why other machines may be unable to reach that address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// One join token, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TokenRow {
    /// Its id.
    pub id: String,
    /// The role that it grants.
    pub role: String,
    /// Whether it grants the rights of an administrator.
    pub admin: bool,
    /// When it expires, in seconds since 1970.
    pub expires: u64,
    /// How often it can still be used, or `None` without a limit.
    pub uses_left: Option<u32>,
}

/// One page of the stored states.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredStates {
    /// The states, in the order of their names.
    pub states: Vec<StoredState>,
    /// The name after which the next page begins.
    pub next: Option<String>,
}

/// One stored state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredState {
    /// Its global name.
    pub name: String,
    /// The type of its actor.
    #[serde(rename = "type")]
    pub type_name: String,
    /// Its size.
    pub bytes: u64,
    /// When it was saved, in seconds since 1970.
    pub saved: u64,
    /// The epoch of the instance that saved it.
    pub epoch: u64,
    /// The state in hexadecimal, if that was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The type, arguments and policy of its name in hexadecimal, if the state was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declaration: Option<String>,
}
