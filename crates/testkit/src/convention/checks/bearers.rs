//! Checks that each name has only one active holder.
//!
//! - **CB-1.** A name's holder starts or continues to handle a message only while its epoch is the newest that any voter has logged for the
//!   name.
//! - **CB-2.** The holder runs on the host that was granted that epoch.
//! - **CB-3.** Each epoch has one instance.

use crate::convention::stage::Holding;
use odeon_protocol::{Boot, NodeId};
use std::collections::BTreeMap;

/// The newest grant of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HolderGrant {
    pub(super) epoch: u64,
    pub(super) node: NodeId,
    pub(super) boot: Boot,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Holders {
    newest: BTreeMap<u64, HolderGrant>,
    instances: BTreeMap<(u64, u64), u64>,
}

impl Holders {
    /// Records a grant that a voter has logged, and returns whether it is new.
    pub(super) fn granted(&mut self, name: u64, grant: HolderGrant) -> bool {
        let is_news = self.epoch(name) < grant.epoch;
        if is_news {
            self.newest.insert(name, grant);
        }
        is_news
    }

    /// Returns the newest epoch of a name, or 0 before its first grant.
    pub(super) fn epoch(&self, name: u64) -> u64 {
        self.newest.get(&name).map_or(0, |grant| grant.epoch)
    }

    /// Returns whether a name was last granted to this incarnation.
    pub(super) fn is_at(&self, name: u64, (node, boot): (NodeId, Boot)) -> bool {
        self.newest.get(&name).is_some_and(|grant| (grant.node, grant.boot) == (node, boot))
    }

    /// Checks that an instance may handle a message in this incarnation.
    pub(super) fn handles(
        &mut self,
        (Holding { name, epoch }, instance): (Holding, u64),
        (node, boot): (NodeId, Boot),
    ) -> Result<(), String> {
        let newest = self.newest.get(&name).copied();
        if newest != Some(HolderGrant { epoch, node, boot }) {
            return Err(format!(
                "name {name} is at work on {node} under epoch {epoch}; the newest that is logged: {newest:?}"
            ));
        }
        let first = *self.instances.entry((name, epoch)).or_insert(instance);
        (first == instance).then_some(()).ok_or_else(|| format!("epoch {epoch} of name {name} has two instances"))
    }
}
