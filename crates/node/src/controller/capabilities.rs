//! This host's capabilities. They are found interpreters, or are declared by workers, configured, or set at runtime.
//!
//! - **K-1.** For each key, a value set at runtime overrides the configured value, which overrides the value that workers declare.
//! - **K-2.** The latest change wins: a new configuration discards the runtime values of the keys that it changes.
//! - **K-3.** Every change is atomic.

use super::{Controller, types::Types};
use crate::config::AgentConfig;
use odeon_cluster::capability::{self, CapabilityError, Map};
use odeon_protocol::{
    Reason,
    api::CapabilityRow,
    control::{Refusal, Spec, Value},
    erase::CollectTree,
    limits::CAPABILITIES_MAX,
};
use serde_json::json;
use std::collections::BTreeMap;
use tracing::{info, warn};

/// The new value of each key, or `None` to remove the key.
pub(super) type Changes = BTreeMap<String, Option<Value>>;

/// The configured capabilities and those set at runtime. The capabilities that workers declare are not stored here.
#[derive(Clone, Debug, Default)]
struct Own {
    configured: Map,
    set: Changes,
}

impl Own {
    fn new(configured: Map) -> Self {
        Self { configured, set: Changes::new() }
    }

    /// Returns the capabilities before any worker has declared its own.
    fn without_workers(&self) -> Map {
        self.over(&Map::new()).unwrap_or_default()
    }

    /// Returns the effective capabilities, given those that workers declare.
    fn over(&self, declared: &Map) -> Result<Map, CapabilityError> {
        let pairs = declared.clone().into_iter().chain(self.configured.clone());
        let kept = pairs.filter(|(key, _)| !self.set.contains_key(key));
        let set = self.set.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        capability::collect(kept.chain(set))
    }

    /// Returns a copy with `changes` applied. `declared` holds the capabilities that workers declare.
    fn changed(&self, declared: &Map, changes: Changes) -> Result<Self, CapabilityError> {
        let mut new = self.clone();
        for (key, value) in changes {
            let has_lower_value = declared.contains_key(&key) || new.configured.contains_key(&key);
            match value {
                None if !has_lower_value => drop(new.set.remove(&key)),
                value => drop(new.set.insert(key, value)),
            }
        }
        if new.set.len() > CAPABILITIES_MAX {
            return Err(CapabilityError::TooMany(new.set.len()));
        }
        new.over(declared).map(|_| new)
    }

    /// Returns a copy with a new configuration (K-2).
    fn configured_as(&self, configured: Map) -> Self {
        let kept = |key: &String| self.configured.get(key) == configured.get(key);
        let set = self.set.iter().filter(|(key, _)| kept(key)).map(|(key, value)| (key.clone(), value.clone()));
        Self { set: set.collect_tree(), configured }
    }

    /// Where the value of a key comes from.
    fn source(&self, key: &str, found: &Map) -> &'static str {
        match (self.set.contains_key(key), self.configured.contains_key(key)) {
            (true, _) => "set",
            (false, true) => "configured",
            (false, false) if found.contains_key(key) => "found",
            (false, false) => "worker",
        }
    }
}

/// This host's effective capabilities, and their sources.
pub(super) struct HostCapabilities {
    own: Own,
    effective: Map,
}

impl HostCapabilities {
    pub(super) fn new(configured: Map) -> Self {
        let own = Own::new(configured);
        Self { effective: own.without_workers(), own }
    }

    pub(super) const fn effective(&self) -> &Map {
        &self.effective
    }

    /// Recomputes the effective capabilities from those that workers declare. Returns whether they have changed.
    fn update(&mut self, declared: &Map) -> bool {
        let now = self.own.over(declared).unwrap_or_else(|error| {
            warn!(%error, "ignoring the capabilities that workers declare");
            self.own.without_workers()
        });
        std::mem::replace(&mut self.effective, now) != self.effective
    }

    /// Stores a reloaded configuration. It takes effect at the next `update`.
    fn configure(&mut self, configured: Map) -> Result<(), CapabilityError> {
        let new = self.own.configured_as(configured);
        new.over(&Map::new())?;
        self.own = new;
        Ok(())
    }

    /// Stores an operator's changes. They take effect at the next `update`.
    fn change(&mut self, declared: &Map, changes: Changes) -> Result<(), Refusal> {
        if let Some((key, _)) =
            changes.iter().find(|(key, value)| value.is_none() && !self.effective.contains_key(*key))
        {
            let text = format!("{key:?}: this host has no such capability. See `odeon capability list`");
            return Err(Refusal::new(Reason::NoSuchActor, text));
        }
        self.own =
            self.own.changed(declared, changes).map_err(|error| Refusal::new(Reason::TooBig, error.to_string()))?;
        Ok(())
    }

    /// Returns the rows of `odeon capability list`. `found` holds the capabilities of the interpreters.
    pub(super) fn rows(&self, found: &Map) -> Vec<CapabilityRow> {
        let row = |(key, value): (&String, &Value)| CapabilityRow {
            key: key.clone(),
            value: fact(value),
            from: self.own.source(key, found).to_owned(),
        };
        self.effective.iter().map(row).collect()
    }

    /// Checks that this host may run the actor.
    pub(super) fn check(&self, spec: &Spec, types: &Types, config: &AgentConfig) -> Result<(), Refusal> {
        let requires = types.requires_of(spec)?;
        let lacks = if config.witness { Some("it is a witness".to_owned()) } else { requires.explain(&self.effective) };
        match lacks {
            Some(why) => {
                Err(Refusal::new(Reason::NoHost, format!("host {} cannot run {}: {why}", config.name, spec.type_name)))
            }
            None => Ok(()),
        }
    }
}

impl Controller {
    /// Recomputes and publishes the capabilities, and stops the actors whose requirements are no longer met.
    pub(super) fn capabilities_changed(&mut self) {
        let declared = self.processes.declared_capabilities(self.parts.interpreters.capabilities());
        let has_changed = self.capabilities.update(&declared);
        self.publish_facts();
        if has_changed && !self.stopping {
            self.records.end_unfit(&self.effects, self.capabilities.effective());
        }
    }

    /// Applies the capabilities of a reloaded configuration.
    pub(crate) fn configure_capabilities(&mut self, configured: Map) {
        if let Err(error) = self.capabilities.configure(configured) {
            return warn!(%error, "failed to apply the configured capabilities. Unset some that were set at runtime");
        }
        self.capabilities_changed();
        info!(count = self.capabilities.effective.len(), "applied the configured capabilities");
    }

    /// Handles `odeon capability set | unset`. The changes last until the agent restarts.
    pub(super) fn capability_change(
        &mut self,
        set: &[String],
        unset: Vec<String>,
    ) -> Result<Vec<CapabilityRow>, Refusal> {
        let declared = self.processes.declared_capabilities(self.parts.interpreters.capabilities());
        self.capabilities.change(&declared, changes_of(set, unset)?)?;
        self.capabilities_changed();
        Ok(self.capabilities.rows(&self.parts.interpreters.capabilities()))
    }
}

/// Converts the value of a capability to JSON.
pub(super) fn fact(value: &Value) -> serde_json::Value {
    match value {
        Value::Bool(value) => json!(value),
        Value::Micros(micros) if micros % 1_000_000 == 0 => json!(micros / 1_000_000),
        Value::Micros(micros) => json!(*micros as f64 / 1e6),
        Value::Text(text) => json!(text),
    }
}

/// Parses the capabilities to set, such as `gpu=2`, and adds the keys to unset, such as `ssd`.
fn changes_of(set: &[String], unset: Vec<String>) -> Result<Changes, Refusal> {
    let wrong = |text: String| Refusal::new(Reason::Protocol, text);
    let mut changes: Changes = unset.into_iter().map(|key| (key, None)).collect_tree();
    for text in set {
        let (key, value) = capability::parse(text).map_err(|error| wrong(error.to_string()))?;
        changes.insert(key, Some(value));
    }
    if changes.is_empty() {
        return Err(wrong("no capability was specified. Pass one as K=V".to_owned()));
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(texts: &[&str]) -> Map {
        texts.iter().map(|text| capability::parse(text).unwrap()).collect()
    }

    fn changes(set: &[&str], unset: &[&str]) -> Changes {
        let owned = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
        changes_of(&owned(set), owned(unset)).unwrap()
    }

    #[test]
    fn runtime_values_override_the_configuration_which_overrides_workers() {
        let declared = map(&["gpu=1", "zone=a", "probe"]);
        let own = Own::new(map(&["gpu=2", "zone=b"]));
        assert_eq!(own.over(&declared), Ok(map(&["gpu=2", "zone=b", "probe"])));
        let own = own.changed(&declared, changes(&["gpu=3"], &["probe", "zone"])).unwrap();
        assert_eq!(own.over(&declared), Ok(map(&["gpu=3"])));
        assert_eq!(["gpu", "zone", "x"].map(|key| own.source(key, &Map::new())), ["set", "set", "worker"]);
    }

    #[test]
    fn a_reloaded_configuration_discards_the_runtime_values_of_changed_keys() {
        let own = Own::new(map(&["gpu=2", "zone=a"]));
        let own = own.changed(&Map::new(), changes(&["gpu=9", "zone=z", "warm"], &[])).unwrap();
        let own = own.configured_as(map(&["gpu=3", "zone=a", "ssd"]));
        assert_eq!(own.over(&Map::new()), Ok(map(&["gpu=3", "zone=z", "ssd", "warm"])));
        let own = own.configured_as(map(&["gpu=3"]));
        assert_eq!(own.over(&Map::new()), Ok(map(&["gpu=3", "warm"])));
    }

    #[test]
    fn setting_and_unsetting_a_key_leaves_no_entry() {
        let own = Own::default().changed(&Map::new(), changes(&["gpu=1"], &[])).unwrap();
        let own = own.changed(&Map::new(), changes(&[], &["gpu"])).unwrap();
        assert!(own.set.is_empty());
    }

    #[test]
    fn a_change_beyond_the_limit_is_refused_entirely() {
        let many: Changes = (0..=CAPABILITIES_MAX).map(|n| (format!("k{n}"), Some(Value::Bool(true)))).collect();
        let refused = Own::default().changed(&Map::new(), many).unwrap_err();
        assert_eq!(refused, CapabilityError::TooMany(CAPABILITIES_MAX + 1));
    }

    #[test]
    fn a_request_has_to_name_capabilities_that_parse() {
        assert!(changes_of(&[], Vec::new()).is_err());
        assert!(changes_of(&["1=2".to_owned()], Vec::new()).is_err());
        assert_eq!(changes(&["gpu"], &["ssd"]), [("gpu".into(), Some(Value::Bool(true))), ("ssd".into(), None)].into());
    }

    #[test]
    fn unsetting_a_capability_makes_room_at_the_limit() {
        let all: Changes = (0..CAPABILITIES_MAX).map(|n| (format!("k{n}"), Some(Value::Bool(true)))).collect();
        let own = Own::default().changed(&Map::new(), all).unwrap();
        assert!(own.changed(&Map::new(), changes(&["gpu"], &[])).is_err());
        let own = own.changed(&Map::new(), changes(&[], &["k0"])).unwrap();
        assert!(own.changed(&Map::new(), changes(&["gpu"], &[])).is_ok());
    }

    #[test]
    fn only_an_effective_capability_can_be_unset() {
        let mut host = HostCapabilities::new(map(&["gpu=2"]));
        let declared = map(&["probe"]);
        assert_eq!(host.change(&declared, changes(&[], &["probe"])).unwrap_err().reason, Reason::NoSuchActor);
        assert!(host.update(&declared) && !host.update(&declared), "a change is reported once");
        assert_eq!(host.change(&declared, changes(&[], &["probe"])), Ok(()));
        assert!(host.update(&declared));
        assert_eq!(*host.effective(), map(&["gpu=2"]));
    }
}
