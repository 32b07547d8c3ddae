//! A model of the name directory, which tracks where the receivers are and places them.

use odeon_protocol::{Direct, NodeId, WorkerId};
use std::{collections::BTreeMap, sync::Arc};

/// The location and the state of a global name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReceiverPlace {
    /// The actor is not running, and the next message starts it.
    Dormant,
    Starting(NodeId, WorkerId, Direct),
    Live(NodeId, WorkerId, Direct),
    Stopping(NodeId, WorkerId, Direct),
}

impl ReceiverPlace {
    /// Returns the location, unless the name is dormant.
    pub(super) fn at(self) -> Option<(NodeId, WorkerId, Direct)> {
        match self {
            Self::Dormant => None,
            Self::Starting(node, worker, place)
            | Self::Live(node, worker, place)
            | Self::Stopping(node, worker, place) => Some((node, worker, place)),
        }
    }
}

/// The record of a global name.
#[derive(Clone, Debug)]
pub(super) struct ReceiverName {
    /// The receiver's number.
    pub(super) receiver: u32,
    pub(super) place: ReceiverPlace,
    pub(super) epoch: u64,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct LinksDirectory {
    pub(super) names: BTreeMap<Arc<str>, ReceiverName>,
    /// The anonymous receivers.
    pub(super) anonymous: BTreeMap<Direct, u32>,
    epoch: u64,
}

impl LinksDirectory {
    pub(super) fn next_epoch(&mut self) -> u64 {
        self.epoch += 1;
        self.epoch
    }

    /// Finds the name whose holder has this address.
    pub(super) fn name_held_by(&self, at: Direct) -> Option<(Arc<str>, ReceiverName)> {
        let mut names = self.names.iter();
        names
            .find(|(_, name)| name.place.at().is_some_and(|(.., place)| place == at))
            .map(|(key, name)| (key.clone(), name.clone()))
    }

    /// Returns the receivers that may lose messages with a worker or a whole host. These are the anonymous receivers
    /// there and all named ones, because an earlier instance or its agent may have their messages.
    pub(super) fn receivers_at(&self, node: NodeId, blocks: Option<&[u64]>) -> Vec<u32> {
        let fits =
            |place: Direct| place.node == node && blocks.is_none_or(|blocks| blocks.contains(&place.serial.block()));
        let anonymous = self.anonymous.iter().filter(|(place, _)| fits(**place)).map(|(_, receiver)| *receiver);
        self.names.values().map(|name| name.receiver).chain(anonymous).collect()
    }
}
