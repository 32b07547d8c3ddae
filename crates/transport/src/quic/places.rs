//! Handshake slots for peers that are not authenticated yet.
//!
//! - **PL-1.** One network never occupies more than half of the slots, so a peer that stalls its handshakes locks out only its own network.
//!   A network is an IPv4 address or the first 64 bits of an IPv6 address, because those belong to one host.
//! - **PL-2.** Once half of all slots are taken, or a quarter by the peer's network, the peer must first prove that it owns its source
//!   address.

use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};

/// See the module documentation. Clones share the same slots.
#[derive(Clone, Debug)]
pub(super) struct HandshakeSlots {
    max: usize,
    taken: Arc<Mutex<BTreeMap<IpAddr, usize>>>,
}

/// An occupied slot, which is released when it is dropped.
#[derive(Debug)]
pub(super) struct Slot {
    slots: HandshakeSlots,
    network: IpAddr,
}

impl HandshakeSlots {
    pub(super) fn new(max: usize) -> Self {
        Self { max, taken: Arc::default() }
    }

    /// Returns whether half of all slots are taken, or a quarter by this address's network.
    pub(super) fn are_scarce(&self, address: IpAddr) -> bool {
        let taken = self.taken.lock();
        let of_network = taken.get(&network(address)).copied().unwrap_or(0);
        of_network >= self.max / 4 || taken.values().sum::<usize>() >= self.max / 2
    }

    /// Takes a slot, if one is available for this address.
    pub(super) fn take(&self, address: IpAddr) -> Option<Slot> {
        let mut taken = self.taken.lock();
        let network = network(address);
        let all = taken.values().sum::<usize>();
        let of_network = taken.get(&network).copied().unwrap_or(0);
        if all >= self.max || of_network >= self.max / 2 {
            return None;
        }
        taken.insert(network, of_network + 1);
        Some(Slot { slots: self.clone(), network })
    }
}

fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into(),
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken.lock();
        if let Some(of_network) = taken.get_mut(&self.network) {
            *of_network -= 1;
            if *of_network == 0 {
                taken.remove(&self.network);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[test]
    fn one_network_cannot_take_all_slots() {
        let slots = HandshakeSlots::new(8);
        let address = |last| IpAddr::from(Ipv4Addr::new(10, 0, 0, last));
        let take = |last| slots.take(address(last));
        let first: Vec<_> = std::iter::from_fn(|| take(1)).collect();
        assert_eq!(first.len(), 4);
        let others: Vec<_> = (2..=9).filter_map(take).collect();
        assert_eq!(others.len(), 4);
        drop(first);
        assert!(take(1).is_some() && take(9).is_some());
        drop(others);
        assert!(slots.taken.lock().is_empty(), "released slots must leave no entries");
    }

    #[test]
    fn address_validation_starts_before_a_network_runs_out_of_slots() {
        let slots = HandshakeSlots::new(8);
        let [one, same, other] = ["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1"].map(|text| text.parse().unwrap());
        let _held = [slots.take(one), slots.take(one)];
        assert_eq!([one, same, other].map(|address| slots.are_scarce(address)), [true, true, false]);
        let _held = [slots.take(same), slots.take(same)];
        assert!(slots.take(one).is_none() && slots.are_scarce(other));
        assert!(slots.take(other).is_some());
    }
}
