//! The identity of this agent's incarnation, which is part of the address of every local actor.

use odeon_protocol::{Boot, Direct, NodeId, Serial};

/// This host and its agent's current incarnation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Here {
    pub(super) node: NodeId,
    pub(super) boot: Boot,
}

impl Here {
    /// Returns the address of a local actor or troupe.
    pub(super) const fn place(self, serial: Serial) -> Direct {
        Direct { node: self.node, boot: self.boot, serial }
    }

    /// Returns whether an address belongs to this incarnation. Addresses of earlier incarnations on this host do not.
    pub(super) fn contains(self, place: Direct) -> bool {
        place.node == self.node && place.boot == self.boot
    }
}
