//! The routing table, which the controller writes and the router reads. It only chooses routes and sends nothing.
//!
//! - **T-1.** A serial number of this incarnation belongs to the process that leases its block, unless the table has an exception for it.
//! - **T-2.** An address of an earlier incarnation of this agent, or of a process that is gone, never becomes valid again.
//! - **T-3.** An address on another node is routed to that node's agent. A troupe's address is routed to a member instead.

use odeon_protocol::{Boot, Direct, NodeId, Reason, Serial, WorkerId, fast_hash::FastHash, simulated::RandomState};
use std::{collections::HashMap, sync::Arc};

/// The route to an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// A worker or client of this host.
    Process(WorkerId),
    /// A local process whose actor has not started yet or is stopping. Messages that carry a name are held until this instance or the next
    /// one is running.
    Held(WorkerId),
    /// Another agent.
    Peer(NodeId),
    /// A troupe, for which a member has to be chosen.
    Troupe,
    /// There is no receiver, for the given reason.
    Nobody(Reason),
}

/// The current holder of a global name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NamePlace {
    /// The holder's address.
    pub place: Direct,
    /// The epoch of the grant.
    pub epoch: u64,
}

/// The routing table of one agent.
#[derive(Debug)]
pub(crate) struct RoutingTable {
    node: NodeId,
    boot: Boot,
    blocks: HashMap<u64, Owner, FastHash>,
    held: HashMap<Serial, (), FastHash>,
    names: HashMap<Arc<str>, NamePlace, RandomState>,
    dead: HashMap<NodeId, Boot, FastHash>,
    /// Addresses on other agents whose names have been reassigned. An entry is kept until that agent's incarnation is dead.
    gone: HashMap<Direct, (), FastHash>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    Process(WorkerId),
    Lost,
}

impl RoutingTable {
    pub(crate) fn new(node: NodeId, boot: Boot) -> Self {
        Self {
            node,
            boot,
            blocks: HashMap::default(),
            held: HashMap::default(),
            names: HashMap::default(),
            dead: HashMap::default(),
            gone: HashMap::default(),
        }
    }

    /// Assigns a block to a process.
    pub(crate) fn lease(&mut self, block: u64, process: WorkerId) {
        self.blocks.insert(block, Owner::Process(process));
    }

    /// Marks the blocks of a process as lost, forgets its names, and returns the blocks.
    pub(crate) fn lose(&mut self, process: WorkerId) -> Vec<u64> {
        let mut lost = Vec::new();
        for (block, owner) in &mut self.blocks {
            if *owner == Owner::Process(process) {
                *owner = Owner::Lost;
                lost.push(*block);
            }
        }
        lost.sort_unstable();
        let node = self.node;
        let boot = self.boot;
        let is_lost = |place: Direct| place.node == node && place.boot == boot && lost.contains(&place.serial.block());
        self.names.retain(|_, known| !is_lost(known.place));
        self.held.retain(|serial, ()| !lost.contains(&serial.block()));
        lost
    }

    /// Forgets lost blocks, so that their serial numbers become unknown.
    pub(crate) fn forget_blocks(&mut self, blocks: &[u64]) {
        for block in blocks {
            if self.blocks.get(block) == Some(&Owner::Lost) {
                self.blocks.remove(block);
            }
        }
    }

    /// Marks an actor as not yet started or as stopping, so that frames for its name are held.
    pub(crate) fn hold(&mut self, serial: Serial) {
        self.held.insert(serial, ());
    }

    /// Routes an actor's frames to its process again. The process returns them if the actor does not exist.
    pub(crate) fn release(&mut self, serial: Serial) {
        self.held.remove(&serial);
    }

    /// Marks an incarnation of another agent, and all earlier ones, as dead.
    pub(crate) fn host_dead(&mut self, node: NodeId, boot: Boot) {
        let last = self.dead.entry(node).or_insert(boot);
        *last = boot.max(*last);
        self.gone.retain(|place, ()| place.node != node || place.boot > boot);
        self.names.retain(|_, known| known.place.node != node || known.place.boot > boot);
    }

    /// Makes `boot` the latest dead incarnation of `node`, even if a later one was marked as dead before.
    pub(crate) fn host_back(&mut self, node: NodeId, boot: Boot) {
        self.dead.insert(node, boot);
    }

    /// Returns whether an incarnation of another agent is dead.
    pub(crate) fn is_over(&self, node: NodeId, boot: Boot) -> bool {
        self.dead.get(&node).is_some_and(|dead| boot <= *dead)
    }

    /// Marks an address on another agent as lost, whether or not that agent knows it.
    pub(crate) fn place_lost(&mut self, place: Direct) {
        if place.node != self.node {
            self.gone.insert(place, ());
        }
    }

    /// Records the address of a name, unless a newer grant is already known.
    pub(crate) fn learn(&mut self, name: &Arc<str>, known: NamePlace) {
        match self.names.get_mut(&**name) {
            Some(old) if old.epoch > known.epoch => {}
            Some(old) => *old = known,
            None => drop(self.names.insert(name.clone(), known)),
        }
    }

    /// Forgets the address of a name, unless the known grant is newer than `epoch`.
    pub(crate) fn forget(&mut self, name: &str, epoch: u64) {
        if self.names.get(name).is_some_and(|known| known.epoch <= epoch) {
            self.names.remove(name);
        }
    }

    /// Returns the last known address and epoch of a name.
    pub(crate) fn name(&self, name: &str) -> Option<NamePlace> {
        self.names.get(name).copied()
    }

    /// Returns all known names with their addresses and epochs.
    pub(crate) fn names(&self) -> impl Iterator<Item = (&Arc<str>, NamePlace)> {
        self.names.iter().map(|(name, known)| (name, *known))
    }

    /// Returns the route to an address.
    #[inline]
    pub(crate) fn route(&self, to: Direct) -> Route {
        if to.node != self.node {
            return match self.dead.get(&to.node) {
                Some(dead) if to.boot <= *dead => Route::Nobody(Reason::HostLost),
                _ if to.node == NodeId::default() => Route::Nobody(Reason::NoSuchActor),
                _ if self.gone.contains_key(&to) => Route::Nobody(Reason::HostLost),
                _ if to.serial.is_troupe() => Route::Troupe,
                _ => Route::Peer(to.node),
            };
        }
        if to.boot != self.boot {
            return Route::Nobody(Reason::HostLost);
        }
        if to.serial.is_troupe() {
            return Route::Troupe;
        }
        match self.blocks.get(&to.serial.block()) {
            Some(Owner::Process(process)) if self.held.contains_key(&to.serial) => Route::Held(*process),
            Some(Owner::Process(process)) => Route::Process(*process),
            Some(Owner::Lost) => Route::Nobody(Reason::WorkerLost),
            None => Route::Nobody(Reason::NoSuchActor),
        }
    }

    /// Returns whether `process` owns the address `from`, and may therefore use it as a sender.
    pub(crate) fn owns(&self, process: WorkerId, from: Direct) -> bool {
        from.node == self.node
            && from.boot == self.boot
            && self.blocks.get(&from.serial.block()) == Some(&Owner::Process(process))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const BOOT: Boot = Boot(10);
    const W1: WorkerId = WorkerId(1);

    fn here(block: u64, offset: u64) -> Direct {
        Direct { node: ME, boot: BOOT, serial: Serial(Serial::first_of(block).0 + offset) }
    }

    fn table() -> RoutingTable {
        let mut table = RoutingTable::new(ME, BOOT);
        table.lease(2, W1);
        table.lease(3, W1);
        table
    }

    #[test]
    fn the_block_determines_the_process() {
        let table = table();
        assert_eq!(table.route(here(1, 0)), Route::Troupe);
        assert_eq!(table.route(here(2, 5)), Route::Process(W1));
        assert_eq!(table.route(here(9, 5)), Route::Nobody(Reason::NoSuchActor));
        assert_eq!(table.route(Direct::NONE), Route::Nobody(Reason::NoSuchActor));
    }

    #[test]
    fn an_earlier_incarnation_has_no_route() {
        let old = Direct { boot: Boot(9), ..here(2, 5) };
        assert_eq!(table().route(old), Route::Nobody(Reason::HostLost));
    }

    #[test]
    fn another_node_is_routed_to_its_agent_until_that_incarnation_is_dead() {
        let mut table = table();
        let there = |boot| Direct { node: NodeId(2), boot: Boot(boot), serial: Serial(7) };
        table.learn(&"n".into(), NamePlace { place: there(5), epoch: 1 });
        assert_eq!(table.route(there(5)), Route::Peer(NodeId(2)));
        table.host_dead(NodeId(2), Boot(5));
        table.host_dead(NodeId(2), Boot(4));
        assert_eq!(table.route(there(5)), Route::Nobody(Reason::HostLost));
        assert_eq!(table.route(there(6)), Route::Peer(NodeId(2)));
        assert_eq!(table.name("n"), None, "its names are looked up again");
        table.host_dead(NodeId(2), Boot(u64::MAX));
        assert_eq!(table.route(there(6)), Route::Nobody(Reason::HostLost));
        table.host_back(NodeId(2), Boot(5));
        assert_eq!([5, 6].map(|boot| table.is_over(NodeId(2), Boot(boot))), [true, false]);
    }

    #[test]
    fn a_lost_address_is_remembered_until_its_host_is_dead() {
        let mut table = table();
        let there = |serial| Direct { node: NodeId(2), boot: Boot(5), serial: Serial(serial) };
        table.place_lost(there(7));
        assert_eq!(table.route(there(7)), Route::Nobody(Reason::HostLost));
        assert_eq!(table.route(there(8)), Route::Peer(NodeId(2)));
        table.host_dead(NodeId(2), Boot(5));
        assert!(table.gone.is_empty());
    }

    #[test]
    fn losing_a_process_removes_its_blocks_and_names() {
        let mut table = table();
        table.learn(&"mine".into(), NamePlace { place: here(2, 1), epoch: 4 });
        table.learn(&"other".into(), NamePlace { place: Direct { node: NodeId(2), ..here(2, 1) }, epoch: 5 });
        assert_eq!(table.lose(W1), [2, 3]);
        assert_eq!(table.route(here(2, 5)), Route::Nobody(Reason::WorkerLost));
        assert_eq!(table.name("mine"), None);
        assert!(table.name("other").is_some());
        assert!(!table.owns(W1, here(2, 5)));
    }

    #[test]
    fn only_the_owner_of_a_block_may_send_from_it() {
        let table = table();
        assert!(table.owns(W1, here(2, 5)));
        assert!(!table.owns(WorkerId(2), here(2, 5)));
        assert!(!table.owns(W1, Direct { boot: Boot(9), ..here(2, 5) }));
        assert!(!table.owns(W1, here(1, 0)), "a troupe sends nothing");
        assert!(!table.owns(W1, Direct::NONE));
    }

    #[test]
    fn an_actor_is_held_until_it_is_released() {
        let mut table = table();
        table.hold(here(2, 5).serial);
        assert_eq!(table.route(here(2, 5)), Route::Held(W1));
        table.release(here(2, 5).serial);
        assert_eq!(table.route(here(2, 5)), Route::Process(W1));
    }

    #[test]
    fn an_older_grant_never_replaces_a_newer_one() {
        let mut table = table();
        let name: Arc<str> = "n".into();
        let old = NamePlace { place: here(2, 1), epoch: 4 };
        let new = NamePlace { place: here(3, 1), epoch: 5 };
        table.learn(&name, new);
        table.learn(&name, old);
        assert_eq!(table.name("n"), Some(new));
        table.forget("n", 4);
        assert_eq!(table.name("n"), Some(new));
        table.forget("n", 5);
        assert_eq!(table.name("n"), None);
    }
}
