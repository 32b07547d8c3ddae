//! Compares the local state with each new version of the name directory.

use super::{
    Watched, WatchedChange,
    incarnations::{HostLife, LifeChange},
    scan::{AddressState, KnownAddress},
};
use crate::controller::{ActorRecord, Controller, Effects, Records, names::HostNames};
use odeon_cluster::{
    directory::{Directory, NameState},
    names::NameEvent,
};
use odeon_convention::{Changed, ConventionHandle, NameSet};
use odeon_protocol::{Boot, Direct, NodeId, Reason, Serial, control::Signal};
use odeon_router::Why;
use std::{collections::BTreeSet, sync::Arc};
use tracing::{info, warn};

/// How many names are compared with the name directory while its lock is held.
const COMPARED_AT_ONCE: usize = 1 << 10;
/// The maximum number of lost addresses in one notification to processes.
const LOST_AT_ONCE: usize = 4 << 10;

/// Compares each item with the name directory. This is done in chunks, so that writers are blocked only briefly.
fn compare_each<T, F>(
    convention: &ConventionHandle,
    items: &[T],
    compare: impl Fn(&Directory, &T) -> Option<F>,
) -> Vec<F> {
    let compare_chunk = |chunk: &[T]| -> Vec<F> {
        convention.directory(|directory| chunk.iter().filter_map(|item| compare(directory, item)).collect())
    };
    items.chunks(COMPARED_AT_ONCE).flat_map(compare_chunk).collect()
}

/// Compares an address with the name directory. `lost` holds the hosts that have lost their names.
fn state_of(directory: &Directory, lost: &BTreeSet<NodeId>, (name, known): &KnownAddress) -> AddressState {
    let record = directory.name(name);
    let is_over = match record {
        Some(record) if record.epoch == known.epoch => record.holder != Some(known.place),
        Some(record) => record.epoch > known.epoch,
        None => directory.epoch() >= known.epoch,
    };
    let is_lost = lost.contains(&known.place.node) || record.is_some_and(|record| record.state == NameState::Unplaced);
    match (is_over, is_lost) {
        (false, _) => AddressState::Current,
        (true, false) => AddressState::Outdated,
        (true, true) => AddressState::Lost,
    }
}

/// Compares the router's addresses and this host's named actors with the name directory.
struct NameComparison<'a> {
    effects: &'a Effects,
    records: &'a Records,
    names: &'a HostNames,
    watched: &'a mut Watched,
}

impl<'a> NameComparison<'a> {
    fn of(controller: &'a mut Controller) -> Self {
        Self {
            effects: &controller.effects,
            records: &controller.records,
            names: &controller.names,
            watched: &mut controller.watched,
        }
    }

    /// Begins a pass. Returns the names to compare, and the hosts that have lost their names. The names are those that changed locally
    /// or in the name directory, those on these hosts, and a part of the full scan.
    fn names_to_compare(&mut self) -> (NameSet, BTreeSet<NodeId>) {
        let convention = &self.effects.convention;
        let router = &self.effects.router;
        let me = self.effects.here.node;
        let Watched { scan, incarnations, .. } = &mut *self.watched;
        let (version, changed) = convention.changed_after(scan.version);
        // Read the leases after the changes, so that no loss that these changes reflect is missed.
        let mut lost = convention
            .directory(|directory| incarnations.lost_leases(directory.members().filter(|member| member.node != me)));
        scan.version = version;
        let (changed, unplaced) = changed.map(|Changed { names, unplaced }| (names, unplaced)).unzip();
        let mut names = scan.begin_pass(changed, || {
            let mut all = router.names_where(|_| true);
            all.extend(self.records.named().filter_map(|(_, record)| record.name.clone()));
            // `all` may be large, so it does not grow while the directory is locked.
            let unheld: Vec<_> = convention.directory(|directory| {
                let mine = directory.names_of(me).map(|record| &record.name);
                mine.filter(|name| self.names.held(name).is_none()).cloned().collect()
            });
            all.extend(unheld);
            all
        });
        lost.extend(unplaced.into_iter().flatten().filter(|node| *node != me));
        if !lost.is_empty() {
            names.extend(router.names_where(|known| lost.contains(&known.place.node)));
        }
        scan.continue_full_scan(&mut names);
        (names, lost)
    }

    /// Kills the local actors that hold one of `names` if the name has since been granted to another host. They are checked again until
    /// they have exited.
    fn end_fenced(&mut self, names: &NameSet) {
        let me = self.effects.here.node;
        let epoch_of = |(serial, record): (&Serial, &ActorRecord)| Some((*serial, record.name.clone()?, record.epoch));
        let here: Vec<_> = names.iter().flat_map(|name| self.records.of_name(name)).filter_map(epoch_of).collect();
        let fenced = compare_each(
            &self.effects.convention,
            &here,
            |directory, (serial, name, epoch): &(Serial, Arc<str>, u64)| {
                let newer = directory.name(name)?;
                (newer.epoch > *epoch && newer.host != me).then(|| (*serial, newer.name.clone()))
            },
        );
        for (serial, name) in fenced {
            warn!(name = &*name, "killing an actor because a newer instance runs on another host");
            self.effects.signal(serial, &Signal::Kill);
            self.watched.scan.mark(&name);
        }
    }

    /// Makes the router forget the addresses of `names` that are no longer current, and reports the lost ones to their senders.
    fn forget_addresses(&mut self, names: &NameSet, lost: &BTreeSet<NodeId>) {
        let states_of = |addresses: &[KnownAddress]| {
            compare_each(&self.effects.convention, addresses, |directory, address| {
                Some(state_of(directory, lost, address))
            })
        };
        let known = self.effects.router.names(names);
        let states = states_of(&known);
        let over = known.into_iter().zip(states).filter(|(_, state)| *state != AddressState::Current);
        let (held, over): (Vec<_>, Vec<_>) = over
            .partition(|((name, known), _)| self.effects.here.contains(known.place) && self.names.held(name).is_some());
        // This host's own state takes precedence for the names that it holds. See `end_fenced`.
        held.iter().for_each(|((name, _), _)| self.watched.scan.mark(name));
        // Do this before the addresses are forgotten, because messages that were sent there by name alone are lost too.
        let mut places = self.watched.scan.take_lost(states_of);
        places.extend(over.iter().filter(|(_, state)| *state == AddressState::Lost).map(|((_, known), _)| known.place));
        let why = Why {
            reason: Reason::Unreachable,
            text: "the message was lost, because the actor's host stopped responding".into(),
            may_have_run: true,
        };
        for some in places.chunks(LOST_AT_ONCE) {
            self.effects.router.places_lost(&some.iter().copied().collect(), &why);
        }
        over.iter().for_each(|((name, known), _)| self.effects.router.unresolved(name, known.epoch));
    }
}

impl Controller {
    /// Compares the local state with this agent's view of the name directory, which may lag behind it. Only the names that have changed on
    /// either side are compared.
    pub(super) fn compare_with_directory(&mut self) {
        self.look_for_dead_hosts();
        self.topics.reconcile();
        self.reconcile_deployments();
        let (names, lost) = NameComparison::of(self).names_to_compare();
        if !lost.is_empty() {
            self.on_name(NameEvent::HostsLost);
        }
        let mut comparison = NameComparison::of(self);
        comparison.forget_addresses(&names, &lost);
        comparison.end_fenced(&names);
        self.on_name(NameEvent::News { names: names.into_iter().collect() });
        if self.watched.scan.is_unfinished() {
            self.on_change(WatchedChange::Directory);
        }
    }

    /// Detects the incarnations of other agents that are permanently dead.
    fn look_for_dead_hosts(&mut self) {
        let me = self.here.node;
        let members = self.parts.convention.directory(|directory| {
            directory.members().filter(|member| member.node != me).map(HostLife::of).collect::<Vec<_>>()
        });
        for change in self.watched.incarnations.follow(&members) {
            match change {
                LifeChange::Forgotten(node, boot) => {
                    info!(%node, "a host is no longer in the name directory");
                    self.host_dead(node, boot);
                }
                LifeChange::Revived(node, last_dead) => self.parts.router.host_back(node, last_dead),
                // Send the notifications that were kept while the host had no live incarnation.
                LifeChange::Restarted(node) => self.losses.send(&self.effects, &self.watched, node),
                LifeChange::Died { host: HostLife { node, boot, last_dead }, is_news } => {
                    if is_news {
                        let host = self.parts.convention.host_name(node);
                        info!(%node, boot = %last_dead.min(boot), "an incarnation of host {host} has ended");
                    }
                    self.host_dead(node, last_dead);
                }
            }
        }
    }

    fn host_dead(&mut self, node: NodeId, boot: Boot) {
        let text = format!("host {} is lost", self.parts.convention.host_name(node));
        self.parts.router.host_dead(node, boot, &Why { reason: Reason::HostLost, text, may_have_run: true });
        self.parts.convention.renew_links(node, boot);
        let lost = |place: Direct| place.node == node && place.boot <= boot;
        self.members_lost(&lost);
        self.orphaned(&lost);
        self.children.host_dead(node, boot).into_iter().for_each(|end| self.tell_end(end));
    }
}
