//! Chooses a host for an actor: the less loaded of two random hosts that meet its requirements.
//!
//! All agents see the same gossip, so they would otherwise all pick the one host that looks idle (Mitzenmacher, *The power of two choices
//! in randomized load balancing*, 2001). The randomness is an argument, and hosts are compared in the order of their node ids, so equal
//! inputs give the same choice on every node.

use crate::{
    host::{HostView, Liveness},
    requirement::Requirement,
};
use odeon_protocol::{NodeId, Reason, control::Refusal};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// The maximum number of hosts that an error lists. The others are only counted.
const HOSTS_SHOWN: usize = 8;

/// The actor to place, and its constraints.
#[derive(Clone, Debug)]
pub struct PlacementQuery<'a> {
    /// The actor's type.
    pub type_name: &'a str,
    /// Its requirements for the host.
    pub requires: &'a Requirement,
    /// The name of the only host that is allowed.
    pub on: Option<&'a str>,
    /// The preferred host, if it is eligible.
    pub near: Option<NodeId>,
    /// For troupe members, the preferred host. It is used if it is eligible and its queue is at most twice that of the alternative.
    pub own: Option<NodeId>,
    /// Hosts that were tried and refused.
    pub not: &'a BTreeSet<NodeId>,
}

impl<'a> PlacementQuery<'a> {
    /// Creates a query for any host that meets the requirements.
    #[must_use]
    pub fn new(type_name: &'a str, requires: &'a Requirement) -> Self {
        static NOWHERE: BTreeSet<NodeId> = BTreeSet::new();
        Self { type_name, requires, on: None, near: None, own: None, not: &NOWHERE }
    }

    /// Returns why a host is not eligible, or `None` if it is.
    #[must_use]
    pub fn lacks(&self, host: &HostView) -> Option<String> {
        Some(match self.unfit(host)? {
            Unfit::Other => "a different host was requested".to_owned(),
            Unfit::Witness => "it is a witness".to_owned(),
            Unfit::Draining => "it is draining".to_owned(),
            Unfit::Down => "it is down".to_owned(),
            Unfit::NoWorker => format!("no worker runs {}", self.type_name),
            Unfit::Refused => "it refused the actor".to_owned(),
            Unfit::Capabilities => self.requires.explain(&host.capabilities).unwrap_or_default(),
        })
    }

    fn unfit(&self, host: &HostView) -> Option<Unfit> {
        let reasons = [
            (self.on.is_some_and(|on| on != host.name), Unfit::Other),
            (host.witness, Unfit::Witness),
            (host.draining, Unfit::Draining),
            (host.liveness == Liveness::Down, Unfit::Down),
            (!host.types.contains(self.type_name), Unfit::NoWorker),
            (self.not.contains(&host.node), Unfit::Refused),
        ];
        let reason = reasons.into_iter().find_map(|(is_so, reason)| is_so.then_some(reason));
        reason.or_else(|| (!self.requires.fits(&host.capabilities)).then_some(Unfit::Capabilities))
    }
}

/// Why a host is not eligible. It is not a string, because thousands of actors may be compared with each host.
#[derive(Clone, Copy, Debug)]
enum Unfit {
    Other,
    Witness,
    Draining,
    Down,
    NoWorker,
    Refused,
    Capabilities,
}

/// This agent's placements that the gossiped loads do not include yet.
#[derive(Clone, Debug, Default)]
pub struct RecentPlacements {
    placed: BTreeMap<NodeId, (u64, u64)>,
}

impl RecentPlacements {
    /// Records a placement. `load_version` is the version of the load report that the decision was based on.
    pub fn placed(&mut self, node: NodeId, load_version: u64) {
        let entry = self.placed.entry(node).or_insert((load_version, 0));
        if entry.0 != load_version {
            *entry = (load_version, 0);
        }
        entry.1 += 1;
    }

    fn since(&self, host: &HostView) -> u64 {
        self.placed.get(&host.node).filter(|(version, _)| *version == host.load_version).map_or(0, |(_, count)| *count)
    }

    /// Forgets hosts that are no longer there.
    pub fn keep_only(&mut self, hosts: &[HostView]) {
        self.placed.retain(|node, _| hosts.iter().any(|host| host.node == *node));
    }
}

/// Chooses a host; `random` is any random number.
///
/// # Errors
/// Returns [`NoHost`], with the reason for each host, if no host is eligible.
pub fn choose<'h>(
    wanted: &PlacementQuery<'_>,
    hosts: &'h [HostView],
    recent: &RecentPlacements,
    random: u64,
) -> Result<&'h HostView, NoHost> {
    best(wanted, hosts, recent, random).ok_or_else(|| NoHost::of(wanted, hosts))
}

fn best<'h>(
    wanted: &PlacementQuery<'_>,
    hosts: &'h [HostView],
    recent: &RecentPlacements,
    random: u64,
) -> Option<&'h HostView> {
    let fitting = fitting(wanted, hosts);
    if fitting.is_empty() {
        return None;
    }
    if let Some(near) = wanted.near.and_then(|near| fitting.iter().find(|host| host.node == near)) {
        return Some(near);
    }
    let score = |host: &HostView| host.load.score(recent.since(host));
    let Some(own) = wanted.own.and_then(|own| fitting.iter().find(|host| host.node == own).copied()) else {
        return Some(less_loaded(&fitting, &score, random));
    };
    let others: Vec<_> = fitting.into_iter().filter(|host| host.node != own.node).collect();
    if others.is_empty() {
        return Some(own);
    }
    let other = less_loaded(&others, &score, random);
    Some(if own.load.waiting > other.load.waiting.saturating_mul(2) { other } else { own })
}

/// Spreads many actors across the hosts. Returns the host for each actor, or `None` if no host is eligible.
pub fn spread<'h>(
    wanted: &[PlacementQuery<'_>],
    hosts: &'h [HostView],
    recent: &mut RecentPlacements,
    random: u64,
) -> Vec<Option<&'h HostView>> {
    // There may be a hundred thousand actors of a type that no host can run.
    let mut nowhere = BTreeSet::new();
    let mut places = Vec::with_capacity(wanted.len());
    for (index, one) in wanted.iter().enumerate() {
        let kind = (one.type_name, one.requires.text(), one.on);
        let seek = || best(one, hosts, recent, mix(random.wrapping_add(index as u64)));
        let chosen = if nowhere.contains(&kind) { None } else { seek() };
        match chosen {
            Some(host) => recent.placed(host.node, host.load_version),
            None if one.not.is_empty() => drop(nowhere.insert(kind)),
            None => {}
        }
        places.push(chosen);
    }
    places
}

/// Returns the eligible hosts, sorted by id. Hosts that are not up are included only if no eligible host is up, and likewise
/// for hosts that have a full disk, and then for unsteady hosts.
fn fitting<'h>(wanted: &PlacementQuery<'_>, hosts: &'h [HostView]) -> Vec<&'h HostView> {
    let mut fitting: Vec<&HostView> = hosts.iter().filter(|host| wanted.unfit(host).is_none()).collect();
    let drawbacks = |host: &HostView| (host.liveness != Liveness::Up, host.is_disk_full, host.is_unsteady);
    let least = fitting.iter().copied().map(drawbacks).min();
    fitting.retain(|host| Some(drawbacks(host)) == least);
    fitting.sort_by_key(|host| host.node);
    fitting
}

fn less_loaded<'h>(fitting: &[&'h HostView], score: &impl Fn(&HostView) -> u64, random: u64) -> &'h HostView {
    let count = fitting.len() as u64;
    let first = mix(random) % count;
    if count == 1 {
        return fitting[0];
    }
    // The second host is drawn from the remaining ones, so the two always differ.
    let second = (first + 1 + mix(random.wrapping_add(1)) % (count - 1)) % count;
    let one = fitting[first as usize];
    let two = fitting[second as usize];
    std::cmp::min_by_key(one, two, |host| (score(host), host.node))
}

/// Spreads a number's bits: the finaliser of SplitMix64 (Steele, Lea, Flood 2014).
pub(crate) const fn mix(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// No host can run the actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoHost {
    /// The actor's type.
    pub type_name: String,
    /// Its requirement, or an empty string if it has none.
    pub requires: String,
    /// The only host that was allowed, if any.
    pub on: Option<String>,
    /// Whether any worker anywhere runs the type.
    pub type_known: bool,
    /// Each host's name, and why it is not eligible.
    pub lacks: Vec<(String, String)>,
}

impl NoHost {
    fn of(wanted: &PlacementQuery<'_>, hosts: &[HostView]) -> Self {
        let asked = |host: &&HostView| wanted.on.is_none_or(|on| on == host.name);
        Self {
            type_name: wanted.type_name.to_owned(),
            requires: wanted.requires.text().to_owned(),
            on: wanted.on.map(str::to_owned),
            type_known: hosts.iter().any(|host| host.types.contains(wanted.type_name)),
            lacks: hosts
                .iter()
                .filter(asked)
                .map(|host| (host.name.clone(), wanted.lacks(host).unwrap_or_default()))
                .collect(),
        }
    }
}

impl std::error::Error for NoHost {}

impl fmt::Display for NoHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { type_name, requires, on, type_known, lacks } = self;
        if !type_known {
            return write!(f, "no host runs the type {type_name}. Start a worker that registers it");
        }
        match on {
            Some(on) if lacks.is_empty() => {
                return write!(f, "no host is named {on:?}, and the actor is pinned to that host. See `odeon hosts`");
            }
            Some(on) => write!(f, "{type_name} cannot run on {on:?}")?,
            None => write!(f, "no host can run {type_name}")?,
        }
        if !requires.is_empty() {
            write!(f, " (requires {requires})")?;
        }
        for (index, (host, lacks)) in lacks.iter().take(HOSTS_SHOWN).enumerate() {
            write!(f, "{} {host} ({lacks})", if index == 0 { ". Checked" } else { "," })?;
        }
        match lacks.len() {
            0 => f.write_str(", because there are no hosts"),
            count if count > HOSTS_SHOWN => write!(f, " and {} more", count - HOSTS_SHOWN),
            _ => Ok(()),
        }
    }
}

impl From<NoHost> for Refusal {
    fn from(none: NoHost) -> Self {
        let reason = if none.type_known { Reason::NoHost } else { Reason::NoSuchType };
        Self { reason, text: none.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{capability, host::Load};

    fn host(number: u64, actors: u64, capabilities: &[&str]) -> HostView {
        HostView {
            node: NodeId(number),
            name: format!("eu-{number}"),
            liveness: Liveness::Up,
            capabilities: capability::collect(capabilities.iter().map(|text| capability::parse(text).unwrap()))
                .unwrap(),
            types: ["poll.cast".into()].into(),
            load: Load { actors, ..Load::default() },
            ..HostView::default()
        }
    }

    fn chosen(wanted: &PlacementQuery<'_>, hosts: &[HostView], random: u64) -> u64 {
        choose(wanted, hosts, &RecentPlacements::default(), random).unwrap().node.0
    }

    #[test]
    fn the_less_loaded_of_two_hosts_is_chosen() {
        let anywhere = Requirement::anywhere();
        let wanted = PlacementQuery::new("poll.cast", &anywhere);
        let hosts = [host(1, 10, &[]), host(2, 3, &[])];
        assert!((0..100).all(|random| chosen(&wanted, &hosts, random) == 2));
    }

    #[test]
    fn the_busiest_of_many_is_never_chosen_and_others_all_are() {
        let anywhere = Requirement::anywhere();
        let wanted = PlacementQuery::new("poll.cast", &anywhere);
        let hosts: Vec<_> = (1..=5).map(|number| host(number, if number == 3 { 100 } else { 1 }, &[])).collect();
        let seen: BTreeSet<u64> = (0..500).map(|random| chosen(&wanted, &hosts, random)).collect();
        assert_eq!(seen, [1, 2, 4, 5].into());
    }

    #[test]
    fn the_order_of_the_list_does_not_matter() {
        let anywhere = Requirement::anywhere();
        let wanted = PlacementQuery::new("poll.cast", &anywhere);
        let mut hosts: Vec<_> = (1..=7).map(|number| host(number, number % 2, &[])).collect();
        let straight: Vec<_> = (0..50).map(|random| chosen(&wanted, &hosts, random)).collect();
        hosts.reverse();
        assert_eq!(straight, (0..50).map(|random| chosen(&wanted, &hosts, random)).collect::<Vec<_>>());
    }

    #[test]
    fn own_placements_count_until_the_load_is_reported() {
        let anywhere = Requirement::anywhere();
        let wanted = PlacementQuery::new("poll.cast", &anywhere);
        let mut hosts = [host(1, 0, &[]), host(2, 1, &[])];
        let mut recent = RecentPlacements::default();
        recent.placed(NodeId(1), 0);
        recent.placed(NodeId(1), 0);
        assert_eq!(choose(&wanted, &hosts, &recent, 0).unwrap().node, NodeId(2));
        hosts[0].load_version = 1;
        assert_eq!(choose(&wanted, &hosts, &recent, 0).unwrap().node, NodeId(1));
    }

    #[test]
    fn a_batch_is_spread() {
        let anywhere = Requirement::anywhere();
        let wanted = vec![PlacementQuery::new("poll.cast", &anywhere); 300];
        let hosts: Vec<_> = (1..=3).map(|number| host(number, 0, &[])).collect();
        let mut counts = BTreeMap::<u64, u32>::new();
        for place in spread(&wanted, &hosts, &mut RecentPlacements::default(), 7) {
            *counts.entry(place.unwrap().node.0).or_default() += 1;
        }
        assert!(counts.len() == 3 && counts.values().all(|count| (80..=120).contains(count)), "{counts:?}");
    }

    #[test]
    fn unplaceable_actors_do_not_block_the_rest_of_a_batch() {
        let anywhere = Requirement::anywhere();
        let gpu: Requirement = "gpu >= 1".parse().unwrap();
        let hosts = [host(1, 0, &[]), host(2, 0, &[])];
        let refused = [NodeId(1), NodeId(2)].into();
        let wanted = [
            PlacementQuery::new("poll.cast", &gpu),
            PlacementQuery { not: &refused, ..PlacementQuery::new("poll.cast", &anywhere) },
            PlacementQuery::new("poll.cast", &anywhere),
            PlacementQuery { on: Some("mars"), ..PlacementQuery::new("poll.cast", &anywhere) },
            PlacementQuery::new("poll.cast", &gpu),
            PlacementQuery::new("poll.cast", &anywhere),
        ];
        let placed = spread(&wanted, &hosts, &mut RecentPlacements::default(), 7);
        assert_eq!(placed.iter().map(Option::is_some).collect::<Vec<_>>(), [false, false, true, false, false, true]);
    }

    #[test]
    fn suspects_come_last_and_dead_ones_never() {
        let anywhere = Requirement::anywhere();
        let wanted = PlacementQuery::new("poll.cast", &anywhere);
        let mut hosts = [host(1, 0, &[]), host(2, 50, &[]), host(3, 0, &[])];
        hosts[0].liveness = Liveness::Suspect;
        hosts[2].liveness = Liveness::Down;
        assert!((0..50).all(|random| chosen(&wanted, &hosts, random) == 2));
        hosts[1].liveness = Liveness::Suspect;
        assert!((0..50).all(|random| chosen(&wanted, &hosts, random) == 1));
    }

    #[test]
    fn near_is_a_preference_and_on_selects_the_host() {
        let gpu: Requirement = "gpu >= 1".parse().unwrap();
        let hosts = [host(1, 0, &["gpu=1"]), host(2, 9, &["gpu=1"]), host(3, 0, &[])];
        let near = |node| PlacementQuery { near: Some(NodeId(node)), ..PlacementQuery::new("poll.cast", &gpu) };
        assert_eq!(chosen(&near(2), &hosts, 0), 2);
        assert_eq!(chosen(&near(3), &hosts, 0), 1);
        let on = PlacementQuery { on: Some("eu-2"), ..PlacementQuery::new("poll.cast", &gpu) };
        assert_eq!(chosen(&on, &hosts, 0), 2);
    }

    #[test]
    fn a_troupe_stays_at_home_until_its_queue_is_twice_the_others() {
        let anywhere = Requirement::anywhere();
        let wanted = PlacementQuery { own: Some(NodeId(1)), ..PlacementQuery::new("poll.cast", &anywhere) };
        let mut hosts = [host(1, 100, &[]), host(2, 0, &[])];
        hosts[0].load.waiting = 8;
        hosts[1].load.waiting = 4;
        assert_eq!(chosen(&wanted, &hosts, 0), 1);
        hosts[0].load.waiting = 9;
        assert_eq!(chosen(&wanted, &hosts, 0), 2);
    }

    #[test]
    fn the_error_says_what_each_host_lacks() {
        let gpu: Requirement = "gpu >= 1".parse().unwrap();
        let mut hosts = [host(1, 0, &["gpu=0"]), host(2, 0, &[]), host(3, 0, &[]), host(4, 0, &[])];
        hosts[2].types.clear();
        hosts[3].liveness = Liveness::Down;
        let none =
            choose(&PlacementQuery::new("poll.cast", &gpu), &hosts, &RecentPlacements::default(), 0).unwrap_err();
        assert_eq!(
            none.to_string(),
            "no host can run poll.cast (requires gpu >= 1). Checked eu-1 (gpu >= 1: gpu is 0), \
             eu-2 (gpu >= 1: no gpu), eu-3 (no worker runs poll.cast), eu-4 (it is down)"
        );
        assert_eq!(Refusal::from(none).reason, Reason::NoHost);
    }

    #[test]
    fn unknown_types_and_hosts_are_named() {
        let anywhere = Requirement::anywhere();
        let hosts = [host(1, 0, &[])];
        let none =
            choose(&PlacementQuery::new("no.type", &anywhere), &hosts, &RecentPlacements::default(), 0).unwrap_err();
        assert_eq!(none.to_string(), "no host runs the type no.type. Start a worker that registers it");
        assert_eq!(Refusal::from(none).reason, Reason::NoSuchType);
        let on = PlacementQuery { on: Some("mars"), ..PlacementQuery::new("poll.cast", &anywhere) };
        let none = choose(&on, &hosts, &RecentPlacements::default(), 0).unwrap_err();
        assert_eq!(
            none.to_string(),
            "no host is named \"mars\", and the actor is pinned to that host. See `odeon hosts`"
        );
    }

    #[test]
    fn an_unsteady_host_is_preferred_to_one_with_a_full_disk() {
        let anywhere = Requirement::anywhere();
        let hosts =
            [HostView { is_disk_full: true, ..host(1, 0, &[]) }, HostView { is_unsteady: true, ..host(2, 9, &[]) }];
        assert!((0..100).all(|random| chosen(&PlacementQuery::new("poll.cast", &anywhere), &hosts, random) == 2));
    }
}
