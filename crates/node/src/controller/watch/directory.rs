//! Compares the local state with each new version of the name directory.

use super::{
    WatchedChange,
    incarnations::{HostLife, LifeChange},
};
use crate::controller::{ActorRecord, Controller};
use odeon_cluster::{
    directory::{Directory, NameState},
    names::NameEvent,
};
use odeon_convention::{Changed, NameSet};
use odeon_protocol::{Boot, Direct, NodeId, Reason, Serial, control::Signal};
use odeon_router::{NamePlace, Why};
use std::{collections::BTreeSet, sync::Arc};
use tracing::{info, warn};

/// How many names are compared with the name directory while its lock is held.
const LOOKED_AT_ONCE: usize = 1 << 10;
/// How many names each pass checks during a full scan.
const OF_ALL: usize = 4 << 10;
/// The maximum number of lost addresses in one notification to processes.
const LOST_AT_ONCE: usize = 4 << 10;

impl Controller {
    /// Compares the local state with this agent's view of the name directory, which may lag behind it. Only the names that have changed on
    /// either side are compared.
    pub(super) fn compare_with_directory(&mut self) {
        self.watched.dirty = false;
        self.look_for_dead_hosts();
        self.topics.reconcile();
        self.reconcile_deployments();
        let (names, lost) = self.names_to_look_at();
        if !lost.is_empty() {
            self.on_name(NameEvent::HostsLost);
        }
        let known = self.parts.router.names(&names);
        let look = |directory: &Directory, (name, known): &(Arc<str>, NamePlace)| {
            let record = directory.name(name);
            let is_over = match record {
                Some(record) if record.epoch == known.epoch => record.holder != Some(known.place),
                Some(record) => record.epoch > known.epoch,
                None => directory.epoch() >= known.epoch,
            };
            let is_lost =
                lost.contains(&known.place.node) || record.is_some_and(|record| record.state == NameState::Unplaced);
            is_over.then(|| (name.clone(), *known, is_lost))
        };
        let over = self.look_at_each(&known, look);
        let (held, over): (Vec<_>, Vec<_>) = over
            .into_iter()
            .partition(|(name, known, _)| self.here.contains(known.place) && self.names.held(name).is_some());
        // This host's own state takes precedence for the names that it holds. See `end_fenced`.
        held.iter().for_each(|(name, ..)| self.watched.news(name));
        // Do this before the addresses are forgotten, because messages that were sent there by name alone are lost too.
        let mut places = self.replaced_and_lost(look);
        places.extend(over.iter().filter(|(.., is_lost)| *is_lost).map(|(_, known, _)| known.place));
        let why = Why {
            reason: Reason::Unreachable,
            text: "the message was lost, because the actor's host stopped responding".into(),
            may_have_run: true,
        };
        for some in places.chunks(LOST_AT_ONCE) {
            self.parts.router.places_lost(&some.iter().copied().collect(), &why);
        }
        over.iter().for_each(|(name, known, _)| self.parts.router.unresolved(name, known.epoch));
        self.end_fenced(&names);
        self.on_name(NameEvent::News { names: names.into_iter().collect() });
        if self.watched.again || !self.watched.rest.is_empty() {
            self.on_change(WatchedChange::Directory);
        }
    }

    /// Returns the replaced addresses that were lost. The router already knows the new addresses of their names.
    fn replaced_and_lost(
        &mut self,
        look: impl Fn(&Directory, &(Arc<str>, NamePlace)) -> Option<(Arc<str>, NamePlace, bool)>,
    ) -> Vec<Direct> {
        let (replaced, mut lost) = (std::mem::take(&mut self.watched.replaced), Vec::new());
        let over = self.look_at_each(&replaced, |directory, one| Some(look(directory, one)));
        for (one, over) in replaced.into_iter().zip(over) {
            match over {
                Some((_, former, true)) => lost.push(former.place),
                Some(_) => {}
                None => self.watched.replaced.push(one),
            }
        }
        lost
    }

    /// Compares each item with the name directory. This is done in chunks, so that writers are blocked only briefly.
    pub(in crate::controller) fn look_at_each<T, F>(
        &self,
        these: &[T],
        look: impl Fn(&Directory, &T) -> Option<F>,
    ) -> Vec<F> {
        let some = |some: &[T]| -> Vec<F> {
            self.parts.convention.directory(|directory| some.iter().filter_map(|one| look(directory, one)).collect())
        };
        these.chunks(LOOKED_AT_ONCE).flat_map(some).collect()
    }

    /// Returns the names to compare, and the hosts that have lost their names. The names are those that changed locally or in the name
    /// directory, and those on these hosts. A full scan is spread over several passes, because a million names take seconds.
    fn names_to_look_at(&mut self) -> (NameSet, BTreeSet<NodeId>) {
        let (version, changed) = self.parts.convention.changed_after(self.watched.looked_at);
        // Read the leases after the changes, so that no loss that these changes reflect is missed.
        let mut lost = self.parts.convention.directory(|directory| {
            self.watched.incarnations.lost_leases(directory.members().filter(|member| member.node != self.here.node))
        });
        self.watched.looked_at = version;
        let news = self.watched.news.replace(NameSet::default());
        self.watched.again |= changed.is_none() || news.is_none();
        if self.watched.rest.is_empty() && std::mem::take(&mut self.watched.again) {
            self.watched.rest = self.parts.router.names_where(|_| true);
            self.watched.rest.extend(self.records.named().filter_map(|(_, record)| record.name.clone()));
            let unheld: Vec<_> = self.parts.convention.directory(|directory| {
                let mine = directory.names_of(self.here.node).map(|record| &record.name);
                mine.filter(|name| self.names.held(name).is_none()).cloned().collect()
            });
            self.watched.rest.extend(unheld);
        }
        let Changed { mut names, mut unplaced } = changed.unwrap_or_default();
        unplaced.remove(&self.here.node);
        lost.append(&mut unplaced);
        names.extend(news.unwrap_or_default());
        if !lost.is_empty() {
            names.extend(self.parts.router.names_where(|known| lost.contains(&known.place.node)));
        }
        let left = self.watched.rest.len().saturating_sub(OF_ALL);
        names.extend(self.watched.rest.drain(left..));
        (names, lost)
    }

    /// Kills the local actors that hold one of `names` if the name has since been granted to another host. They are checked again until
    /// they have exited.
    fn end_fenced(&mut self, names: &NameSet) {
        let me = self.here.node;
        let epoch_of = |(serial, record): (&Serial, &ActorRecord)| Some((*serial, record.name.clone()?, record.epoch));
        let here: Vec<_> = names.iter().flat_map(|name| self.records.of_name(name)).filter_map(epoch_of).collect();
        let fenced = self.look_at_each(&here, |directory, (serial, name, epoch): &(Serial, Arc<str>, u64)| {
            let newer = directory.name(name)?;
            (newer.epoch > *epoch && newer.host != me).then(|| (*serial, newer.name.clone()))
        });
        for (serial, name) in fenced {
            warn!(name = &*name, "killing an actor because a newer instance runs on another host");
            self.signal(serial, &Signal::Kill);
            self.watched.news(&name);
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
                LifeChange::Restarted(node) => self.send_lost(node),
                LifeChange::Died { host: HostLife { node, boot, last_dead }, is_news } => {
                    if is_news {
                        info!(%node, boot = %last_dead.min(boot), "an incarnation of host {} has ended", self.parts.convention.host_name(node));
                    }
                    self.host_dead(node, last_dead);
                }
            }
        }
    }

    fn host_dead(&mut self, node: NodeId, boot: Boot) {
        let text = format!("host {} is lost", self.parts.convention.host_name(node));
        self.parts.router.host_dead(node, boot, &Why { reason: Reason::HostLost, text, may_have_run: true });
        self.parts.convention.renew_links((node, boot));
        let lost = |place: Direct| place.node == node && place.boot <= boot;
        self.members_lost(&lost);
        self.orphaned(&lost);
        self.children_lost(node, boot);
    }
}
