//! An agent's judgement of the cluster, which the dashboard shows beside the problems.

use serde::{Deserialize, Serialize};

/// Whether the data is safe, and whether the hosts tolerate a failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ClusterVerdict {
    /// Whether the saved states are safe.
    pub states: VerdictFinding,
    /// The weaknesses of the hosts that are not in the list of problems.
    pub hosts: Vec<VerdictFinding>,
}

/// One statement of a verdict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VerdictFinding {
    /// How serious it is.
    pub tone: VerdictTone,
    /// A summary of one or two words.
    pub label: String,
    /// The statement, as a clause of a sentence.
    pub clause: String,
    /// What an operator can do. It may be empty.
    pub advice: String,
}

/// How serious a finding is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum VerdictTone {
    /// Nothing is wrong.
    Good,
    /// A margin of safety is gone.
    #[default]
    Warn,
    /// Requests fail or data is at risk.
    Bad,
}
