//! Spreads facts about hosts (capabilities, actor types and load) by anti-entropy.
//!
//! Each node has a *sheet* of facts that only this node writes. Every write increases the sheet's version. A [`Digest`] lists the version
//! that a node has of each sheet, so a peer can tell exactly which facts are missing and send them in a [`FactsDelta`]. This follows van
//! Renesse et al., *Efficient Reconciliation and Flow Control for Anti-Entropy Protocols*, 2008.
//!
//! A removed fact remains as a tombstone until there are too many tombstones. A node that has missed discarded tombstones receives the
//! whole sheet.
//!
//! Every second, a node sends its digest to a random peer. When a [`Hint`] shows that the node is behind, it also sends its digest to the
//! hint's sender. It does so immediately, or in the next second if it has just sent many requests. The order of exchanges does not matter,
//! and a lost exchange only causes a delay.

use crate::{
    capability::Map,
    host::{HostView, Load},
    rate::RateLimit,
};
use odeon_protocol::{
    Boot, NodeId, Time,
    control::Value,
    erase::CollectTree,
    limits::{CAPABILITY_KEY_BYTES_MAX, CAPABILITY_VALUE_BYTES_MAX, TYPE_NAME_BYTES_MAX},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The maximum number of facts in a sheet, including tombstones. It is far more than a host needs.
const FACTS_MAX: usize = 16 << 10;
/// The maximum number of tombstones in a sheet.
const TOMBSTONES_MAX: usize = 256;
/// With more hosts than this, load changes spread only through the periodic exchanges. Every announcement causes a request, so the cost
/// would be quadratic in the number of hosts.
const LOAD_TOLD_MAX: usize = 32;
/// The most hints to follow per second. The host that is asked replies with everything it knows, and so does the next exchange.
const ASKS_A_SECOND: u32 = 16;

/// The kinds of facts that a host can publish about itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum FactKey {
    Capability(String),
    Type(Arc<str>),
    Load,
    Draining,
    HearsDeadLetters,
    /// The host cannot reach this running host.
    Unreached(NodeId),
    DiskFull,
    /// Its agent keeps stalling.
    Stalling,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Fact {
    Value(Value),
    Load(Load),
    Yes,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FactEntry {
    version: u64,
    /// `None` is a tombstone.
    fact: Option<Fact>,
}

/// All facts of one incarnation of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Sheet {
    boot: Boot,
    version: u64,
    /// Tombstones up to this version were discarded.
    forgotten: u64,
    entries: BTreeMap<FactKey, FactEntry>,
}

/// The version that a node has of each sheet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest(BTreeMap<NodeId, (Boot, u64)>);

/// The facts that a peer is missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FactsDelta(Vec<FactsPart>);

impl FactsDelta {
    /// Returns whether the peer is missing nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FactsPart {
    node: NodeId,
    boot: Boot,
    /// The version that the entries follow, or `None` if they are the whole sheet.
    after: Option<u64>,
    version: u64,
    forgotten: u64,
    entries: Vec<(FactKey, FactEntry)>,
}

/// Announces that a sheet has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Hint {
    /// The sheet's node.
    pub node: NodeId,
    /// The node's incarnation.
    pub boot: Boot,
    /// Its version now.
    pub version: u64,
}

/// One node's knowledge of all nodes.
#[derive(Clone, Debug)]
pub struct Facts {
    me: NodeId,
    known: BTreeSet<NodeId>,
    sheets: BTreeMap<NodeId, Sheet>,
    changes: u64,
    asks: RateLimit,
    /// Each node's latest hint that was deferred because of the rate limit.
    put_off: BTreeMap<NodeId, Hint>,
}

impl Facts {
    /// Creates the state with only this node's empty sheet.
    #[must_use]
    pub fn new(me: NodeId, boot: Boot) -> Self {
        let sheet = Sheet { boot, ..Sheet::default() };
        Self {
            me,
            known: BTreeSet::new(),
            sheets: BTreeMap::from([(me, sheet)]),
            changes: 0,
            asks: RateLimit::new(ASKS_A_SECOND),
            put_off: BTreeMap::new(),
        }
    }

    /// Returns how often any fact other than load has changed, on any node.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Sets the nodes whose sheets are kept. The sheets of other nodes are dropped and no longer accepted.
    pub fn set_members(&mut self, members: impl IntoIterator<Item = NodeId>) {
        self.known = members.into_iter().collect();
        let me = self.me;
        let known = &self.known;
        self.sheets.retain(|node, _| *node == me || known.contains(node));
    }

    /// Replaces this host's capabilities. Returns whether anything changed.
    pub fn set_capabilities(&mut self, capabilities: &Map) -> bool {
        let facts =
            capabilities.iter().map(|(key, value)| (FactKey::Capability(key.clone()), Fact::Value(value.clone())));
        self.replace(|key| matches!(key, FactKey::Capability(_)), facts.collect_tree())
    }

    /// Replaces the actor types that this host's workers run. Returns whether anything changed.
    pub fn set_types(&mut self, types: impl IntoIterator<Item = Arc<str>>) -> bool {
        let facts = types.into_iter().map(|name| (FactKey::Type(name), Fact::Yes));
        self.replace(|key| matches!(key, FactKey::Type(_)), facts.collect())
    }

    /// Replaces the running hosts that this host cannot reach. Returns whether anything changed.
    pub fn set_unreached(&mut self, hosts: impl IntoIterator<Item = NodeId>) -> bool {
        let facts = hosts.into_iter().map(|node| (FactKey::Unreached(node), Fact::Yes));
        self.replace(|key| matches!(key, FactKey::Unreached(_)), facts.collect())
    }

    /// Sets this host's load. Returns whether the change should be announced.
    pub fn set_load(&mut self, load: Load) -> bool {
        let changed = self.replace(|key| *key == FactKey::Load, [(FactKey::Load, Fact::Load(load))].into());
        changed && self.known.len() <= LOAD_TOLD_MAX
    }

    /// Sets whether this host is draining. Returns whether anything changed.
    pub fn set_draining(&mut self, draining: bool) -> bool {
        self.set_flag(&FactKey::Draining, draining)
    }

    /// Sets whether this host's disk is full. Returns whether anything changed.
    pub fn set_disk_full(&mut self, is_full: bool) -> bool {
        self.set_flag(&FactKey::DiskFull, is_full)
    }

    /// Sets whether this agent keeps stalling. Returns whether anything changed.
    pub fn set_stalling(&mut self, is_stalling: bool) -> bool {
        self.set_flag(&FactKey::Stalling, is_stalling)
    }

    fn set_flag(&mut self, own: &FactKey, is_set: bool) -> bool {
        self.replace(|key| key == own, is_set.then(|| (own.clone(), Fact::Yes)).into_iter().collect())
    }

    /// Sets whether a process on this host subscribes to dead letters. Returns whether anything changed.
    pub fn set_hears_dead_letters(&mut self, hears: bool) -> bool {
        self.set_flag(&FactKey::HearsDeadLetters, hears)
    }

    /// Copies a node's facts into its view. Returns whether any are known for that incarnation.
    pub fn fill(&self, host: &mut HostView) -> bool {
        host.capabilities = Map::new();
        host.types = BTreeSet::new();
        host.load = Load::default();
        host.load_version = 0;
        host.draining = false;
        host.hears_dead_letters = false;
        host.is_disk_full = false;
        host.unreached = BTreeSet::new();
        host.is_unsteady = false;
        let Some(sheet) = self.sheets.get(&host.node).filter(|sheet| sheet.boot == host.boot) else { return false };
        for (key, entry) in &sheet.entries {
            match (key, &entry.fact) {
                (FactKey::Capability(key), Some(Fact::Value(value))) => {
                    host.capabilities.insert(key.clone(), value.clone());
                }
                (FactKey::Type(name), Some(_)) => drop(host.types.insert(name.clone())),
                (FactKey::Unreached(node), Some(_)) => host.unreached.extend([*node]),
                (FactKey::DiskFull, Some(_)) => host.is_disk_full = true,
                (FactKey::Stalling, Some(_)) => host.is_unsteady = true,
                (FactKey::Load, Some(Fact::Load(load))) => (host.load, host.load_version) = (*load, entry.version),
                (FactKey::Draining, Some(_)) => host.draining = true,
                (FactKey::HearsDeadLetters, Some(_)) => host.hears_dead_letters = true,
                _ => {}
            }
        }
        sheet.version > 0
    }

    /// Returns the hint to send to others when this node's sheet has changed.
    #[must_use]
    pub fn hint(&self) -> Hint {
        let (boot, version) = self.sheets.get(&self.me).map_or_else(Default::default, |own| (own.boot, own.version));
        Hint { node: self.me, boot, version }
    }

    /// Returns the delay before the hint's sender should be asked, or `None` if no request is needed. A delay above zero means that the
    /// rate limit was reached. After it, treat the result of [`Self::take_put_off`] as a new hint.
    pub fn wants(&mut self, hint: &Hint, now: Time) -> Option<Duration> {
        if !self.behind(hint) {
            return None;
        }
        if self.asks.pass(now).is_some() {
            return Some(Duration::ZERO);
        }
        let newest = self.put_off.get(&hint.node).map_or(*hint, |known| *known.max(hint));
        let waits = self.put_off.insert(hint.node, newest).is_some();
        (!waits).then(|| self.asks.reopens_in(now))
    }

    /// Takes a node's latest deferred hint.
    pub fn take_put_off(&mut self, node: NodeId) -> Option<Hint> {
        self.put_off.remove(&node)
    }

    fn behind(&self, hint: &Hint) -> bool {
        let has = self.sheets.get(&hint.node).map_or_else(Default::default, |sheet| (sheet.boot, sheet.version));
        hint.node != self.me && self.known.contains(&hint.node) && has < (hint.boot, hint.version)
    }

    /// Returns the versions that this node has.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest(self.sheets.iter().map(|(node, sheet)| (*node, (sheet.boot, sheet.version))).collect_tree())
    }

    /// Returns the facts that the digest's sender is missing.
    #[must_use]
    pub fn answer(&self, digest: &Digest) -> FactsDelta {
        let lacks = |(node, sheet): (&NodeId, &Sheet)| {
            let (boot, version) = digest.0.get(node).copied().unwrap_or_default();
            if (boot, version) >= (sheet.boot, sheet.version) {
                return None;
            }
            let after = (boot == sheet.boot && version >= sheet.forgotten).then_some(version);
            let entries = sheet.entries.iter().filter(|(_, entry)| after.is_none_or(|after| entry.version > after));
            Some(FactsPart {
                node: *node,
                boot: sheet.boot,
                after,
                version: sheet.version,
                forgotten: sheet.forgotten,
                entries: entries.map(|(key, entry)| (key.clone(), entry.clone())).collect(),
            })
        };
        FactsDelta(self.sheets.iter().filter_map(lacks).collect())
    }

    /// Merges missing facts. Returns the nodes whose sheets have changed.
    pub fn take(&mut self, delta: FactsDelta) -> Vec<NodeId> {
        delta.0.into_iter().filter_map(|part| self.take_part(part)).collect()
    }

    fn take_part(&mut self, part: FactsPart) -> Option<NodeId> {
        let FactsPart { node, boot, after, version, forgotten, entries } = part;
        if node == self.me || !self.known.contains(&node) {
            return None;
        }
        let sheet = self.sheets.entry(node).or_default();
        if (boot, version) <= (sheet.boot, sheet.version)
            || !entries.iter().all(|(key, entry)| fits(key, entry, after, version))
        {
            return None;
        }
        let before = if after.is_some() { sheet.entries.len() } else { 0 };
        if before + entries.len() > FACTS_MAX {
            return None;
        }
        let changes = after.is_none() || entries.iter().any(|(key, _)| *key != FactKey::Load);
        match after {
            None => *sheet = Sheet { boot, version, forgotten, entries: entries.into_iter().collect() },
            // Entries in between are missing. The next digest requests them.
            Some(after) if boot != sheet.boot || after > sheet.version => return None,
            Some(_) => {
                sheet.version = version;
                sheet.entries.extend(entries);
                sheet.forget_up_to(forgotten);
            }
        }
        self.changes += u64::from(changes);
        Some(node)
    }

    /// Makes the facts of one kind exactly `facts`.
    fn replace(&mut self, kind: impl Fn(&FactKey) -> bool, facts: BTreeMap<FactKey, Fact>) -> bool {
        let Some(sheet) = self.sheets.get_mut(&self.me) else { return false };
        let before = sheet.version;
        let gone: Vec<FactKey> = sheet
            .entries
            .iter()
            .filter(|(key, entry)| kind(key) && entry.fact.is_some() && !facts.contains_key(key))
            .map(|(key, _)| key.clone())
            .collect();
        let mut changes = false;
        for key in gone {
            changes |= key != FactKey::Load;
            sheet.write(key, None);
        }
        for (key, fact) in facts {
            if sheet.entries.get(&key).and_then(|entry| entry.fact.as_ref()) != Some(&fact) {
                changes |= key != FactKey::Load;
                sheet.write(key, Some(fact));
            }
        }
        sheet.forget_tombstones();
        let changed = sheet.version != before;
        self.changes += u64::from(changes);
        changed
    }
}

/// Returns whether an entry is within the size limits, and its version is above `after` and at most `last`.
fn fits(key: &FactKey, entry: &FactEntry, after: Option<u64>, last: u64) -> bool {
    if entry.version <= after.unwrap_or(0) || entry.version > last {
        return false;
    }
    let named = match key {
        FactKey::Capability(key) => key.len() <= CAPABILITY_KEY_BYTES_MAX,
        FactKey::Type(name) => name.len() <= TYPE_NAME_BYTES_MAX,
        _ => true,
    };
    named && !matches!(&entry.fact, Some(Fact::Value(Value::Text(text))) if text.len() > CAPABILITY_VALUE_BYTES_MAX)
}

impl Sheet {
    fn write(&mut self, key: FactKey, fact: Option<Fact>) {
        self.version += 1;
        self.entries.insert(key, FactEntry { version: self.version, fact });
    }

    fn forget_tombstones(&mut self) {
        let tombstones: BTreeSet<u64> =
            self.entries.values().filter(|entry| entry.fact.is_none()).map(|entry| entry.version).collect_tree();
        if tombstones.len() > TOMBSTONES_MAX {
            let last = tombstones.last().copied().unwrap_or_default();
            self.forget_up_to(last);
        }
    }

    fn forget_up_to(&mut self, version: u64) {
        self.forgotten = self.forgotten.max(version);
        self.entries.retain(|_, entry| entry.fact.is_some() || entry.version > version);
    }
}

#[cfg(test)]
mod tests;
