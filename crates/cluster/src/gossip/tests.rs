use super::*;
use rand::RngExt as _;
use std::collections::BTreeSet;

/// Agents on a network that delivers after 5 ms, and drops the traffic of agents that are cut off.
struct World {
    now: Time,
    agents: BTreeMap<NodeId, Gossip>,
    cut_off: BTreeSet<NodeId>,
    held_up: BTreeSet<NodeId>,
    flying: BTreeMap<(Time, u64), (NodeId, Vec<u8>)>,
    sent: u64,
    /// Each agent is connected only to those whose numbers differ from its own by at most this much, in a ring.
    reach: u64,
}

impl World {
    fn new(count: u64) -> Self {
        let agents = (1..=count).map(|number| (NodeId(number), Gossip::new(NodeId(number), Boot(1), number))).collect();
        let mut world = Self {
            now: Time::from_nanos(1),
            agents,
            cut_off: BTreeSet::new(),
            held_up: BTreeSet::new(),
            flying: BTreeMap::new(),
            sent: 0,
            reach: count,
        };
        world.introduce((1..=count).map(|number| (NodeId(number), Boot(1))).collect());
        world
    }

    fn introduce(&mut self, members: Vec<(NodeId, Boot)>) {
        for agent in self.agents.values_mut() {
            agent.set_members(members.iter().copied(), self.now);
        }
    }

    fn run(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            self.post();
            let running = |node: &NodeId| !self.held_up.contains(node);
            let ticks = self.agents.iter().filter(|(node, _)| running(node)).filter_map(|(_, agent)| agent.due());
            let Some(next) = ticks.chain(self.flying.keys().map(|(at, _)| *at)).min().filter(|at| *at <= end) else {
                break;
            };
            self.now = self.now.max(next);
            while let Some(entry) = self.flying.first_entry().filter(|entry| entry.key().0 <= self.now) {
                let (to, data) = entry.remove();
                if !self.held_up.contains(&to)
                    && let Some(agent) = self.agents.get_mut(&to)
                {
                    let _ = agent.received(&data, self.now);
                }
            }
            for (_, agent) in self.agents.iter_mut().filter(|(node, _)| !self.held_up.contains(node)) {
                if agent.due().is_some_and(|due| due <= self.now) {
                    agent.tick(self.now);
                }
            }
        }
        self.now = end;
    }

    fn post(&mut self) {
        let count = self.agents.len() as u64;
        for (from, agent) in &mut self.agents {
            for (mut to, mut data) in agent.take_datagrams() {
                assert!(data.len() <= SWIM_BYTES_MAX);
                let distance = from.0.abs_diff(to.0);
                if distance.min(count.saturating_sub(distance)) > self.reach && agent.states()[&to] == Liveness::Up {
                    to = NodeId((from.0 + self.sent % self.reach) % count + 1);
                    let Some(redirected) = agent.redirect(&data, Some(to), self.now) else { continue };
                    data = redirected;
                }
                if !self.cut_off.contains(from) && !self.cut_off.contains(&to) {
                    self.sent += 1;
                    self.flying.insert((self.now + Duration::from_millis(5), self.sent), (to, data));
                }
            }
        }
    }

    fn seen(&self, by: u64, node: u64) -> Liveness {
        self.agents[&NodeId(by)].states()[&NodeId(node)]
    }
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn all_are_up_and_nothing_is_dropped() {
    let mut world = World::new(5);
    world.run(seconds(30));
    for by in 1..=5 {
        assert!((1..=5).all(|node| world.seen(by, node) == Liveness::Up));
        assert_eq!(world.agents[&NodeId(by)].dropped(), 0);
    }
}

#[test]
fn a_silent_host_is_suspected_then_down_and_recovers() {
    let mut world = World::new(5);
    world.run(seconds(5));
    assert!(world.agents.values().all(|agent| agent.suspicions() == 0));
    world.cut_off.insert(NodeId(3));
    world.run(seconds(20));
    assert!(world.agents.values().all(|agent| agent.suspicions() > 0));
    assert!([1, 2, 4, 5].iter().all(|by| world.seen(*by, 3) == Liveness::Down));
    assert!(world.agents[&NodeId(3)].seems_cut_off(&(1..=5).map(NodeId).collect::<Vec<_>>()));
    assert!(!world.agents[&NodeId(1)].seems_cut_off(&(1..=5).map(NodeId).collect::<Vec<_>>()));
    world.cut_off.clear();
    world.run(seconds(30));
    for by in 1..=5 {
        assert!((1..=5).all(|node| world.seen(by, node) == Liveness::Up), "seen by {by}");
    }
}

#[test]
fn a_member_that_left_is_not_shown_and_a_new_incarnation_is_up() {
    let mut world = World::new(3);
    world.run(seconds(3));
    world.agents.remove(&NodeId(2));
    world.introduce(vec![(NodeId(1), Boot(1)), (NodeId(3), Boot(1))]);
    world.run(seconds(2));
    assert!(!world.agents[&NodeId(1)].states().contains_key(&NodeId(2)));
    world.agents.insert(NodeId(2), Gossip::new(NodeId(2), Boot(2), 9));
    world.introduce(vec![(NodeId(1), Boot(1)), (NodeId(2), Boot(2)), (NodeId(3), Boot(1))]);
    world.run(seconds(10));
    assert_eq!((world.seen(1, 2), world.seen(3, 2), world.seen(2, 1)), (Liveness::Up, Liveness::Up, Liveness::Up));
}

#[test]
fn a_stalled_host_waits_for_its_suspects_before_marking_them_down() {
    let mut world = World::new(3);
    world.run(seconds(5));
    world.cut_off.insert(NodeId(3));
    while world.seen(1, 3) == Liveness::Up {
        world.run(Duration::from_millis(100));
    }
    assert_eq!(world.seen(1, 3), Liveness::Suspect);
    world.cut_off.clear();
    world.held_up.insert(NodeId(1));
    world.run(seconds(8));
    world.held_up.clear();
    // In its first step after the stall, all its timers are overdue and it has not received anything yet.
    let now = world.now;
    world.agents.get_mut(&NodeId(1)).unwrap().tick(now);
    assert_ne!(world.seen(1, 3), Liveness::Down);
    world.run(seconds(20));
    for by in 1..=3 {
        assert!((1..=3).all(|node| world.seen(by, node) == Liveness::Up), "seen by {by}");
    }
}

#[test]
fn a_host_notices_its_periodic_stalls_even_if_it_answers_every_probe() {
    let slow = NodeId(3);
    let mut unnoticed_by_probes = 0;
    for phase in (0..1000).step_by(50) {
        let mut world = World::new(3);
        world.run(seconds(5) + Duration::from_millis(phase));
        for stalls in 1..=10 {
            world.held_up.insert(slow);
            world.run(Duration::from_millis(900));
            world.held_up.clear();
            world.run(Duration::from_millis(100));
            assert_eq!(world.agents[&slow].is_stalling(world.now), stalls >= 2, "phase {phase}, stall {stalls}");
        }
        assert!(!world.agents[&NodeId(1)].is_stalling(world.now));
        unnoticed_by_probes += usize::from(!world.agents[&NodeId(1)].is_unsteady(slow, Boot(1), world.now));
        world.run(seconds(15));
        assert!(!world.agents[&slow].is_stalling(world.now));
    }
    assert!(unnoticed_by_probes > 0);
}

#[test]
fn malformed_datagrams_and_those_of_non_members_are_dropped_and_counted() {
    let mut world = World::new(2);
    world.run(seconds(2));
    let mut stranger = Gossip::new(NodeId(9), Boot(1), 1);
    stranger.set_members([(NodeId(1), Boot(1))], world.now);
    stranger.leave(world.now);
    let mut datagrams = stranger.take_datagrams();
    let now = world.now;
    let agent = world.agents.get_mut(&NodeId(1)).unwrap();
    let (_, data) = datagrams.pop().unwrap();
    assert_eq!(agent.received(&data, now), Err(GossipError::Stranger(NodeId(9))));
    assert!(matches!(agent.received(&[0xff; 40], now), Err(GossipError::Decode(_))));
    assert!(matches!(agent.received(&[0; 2000], now), Err(GossipError::Decode(_))));
    assert_eq!(agent.dropped(), 3);
}

#[test]
fn updates_about_non_members_are_skipped_and_the_others_applied() {
    let now = Time::from_nanos(1);
    let mut knows = Gossip::new(NodeId(1), Boot(1), 1);
    let mut is_behind = Gossip::new(NodeId(2), Boot(1), 2);
    let of = |nodes: &[u64]| nodes.iter().map(|node| (NodeId(*node), Boot(1))).collect::<Vec<_>>();
    knows.set_members(of(&[2, 3, 9]), now);
    is_behind.set_members(of(&[1, 3]), now);
    // Any message from these hosts is an update to gossip, and so is a message that declares a host down.
    for node in [9, 3] {
        let mut newcomer = Gossip::new(NodeId(node), Boot(1), node);
        newcomer.set_members(of(&[1]), now);
        newcomer.leave(now);
        for (_, data) in newcomer.take_datagrams() {
            knows.received(&data, now).unwrap();
        }
    }
    assert_eq!(knows.states()[&NodeId(3)], Liveness::Down);
    knows.tick(now + seconds(2));
    let datagrams = knows.take_datagrams().into_iter().filter(|(to, _)| *to == NodeId(2));
    for (_, data) in datagrams {
        assert_eq!(is_behind.received(&data, now), Ok(()));
    }
    assert_eq!(is_behind.states()[&NodeId(3)], Liveness::Down);
    assert_eq!((is_behind.dropped(), is_behind.states().len()), (0, 3));
}

#[test]
fn membership_from_the_directory_is_not_gossiped() {
    let mut one = Gossip::new(NodeId(1), Boot(1), 1);
    let mut now = Time::from_nanos(1);
    one.set_members((1..=500).map(|node| (NodeId(node), Boot(1))), now);
    for _ in 0..20 {
        now = now + Duration::from_millis(100);
        one.tick(now);
    }
    let datagrams = one.take_datagrams();
    assert!(!datagrams.is_empty() && datagrams.iter().all(|(_, data)| data.len() < 60), "{datagrams:?}");
}

/// `foca` notifies a suspect that it is down when the timeout expires, even if the suspicion was refuted in the meantime.
#[test]
fn a_refuted_suspicion_does_not_mark_the_host_down() {
    let mut now = Time::from_nanos(1);
    let [mut one, mut two] = [1, 2].map(|node| Gossip::new(NodeId(node), Boot(1), node));
    for agent in [&mut one, &mut two] {
        agent.set_members([(NodeId(1), Boot(1)), (NodeId(2), Boot(1))], now);
    }
    // The other does not answer until it is suspected.
    while one.suspicions() == 0 {
        one.take_datagrams();
        now = now + Duration::from_millis(100);
        one.tick(now);
    }
    assert_eq!(one.states()[&NodeId(2)], Liveness::Suspect);
    for _ in 0..100 {
        one.tick(now);
        one.take_datagrams().iter().for_each(|(_, data)| two.received(data, now).unwrap());
        two.take_datagrams().iter().for_each(|(_, data)| one.received(data, now).unwrap());
        now = now + Duration::from_millis(100);
    }
    assert_eq!(one.states()[&NodeId(2)], Liveness::Up);
    assert_eq!((one.suspicions(), two.found_down()), (1, 0));
}

#[test]
fn updates_are_retransmitted_more_often_in_larger_clusters() {
    let passed_on = |hosts: u64| {
        let mut now = Time::from_nanos(1);
        let mut one = Gossip::new(NodeId(1), Boot(1), 1);
        let mut leaver = Gossip::new(NodeId(2), Boot(1), 2);
        one.set_members((1..=hosts).map(|node| (NodeId(node), Boot(1))), now);
        leaver.set_members([(NodeId(1), Boot(1))], now);
        leaver.leave(now);
        leaver.take_datagrams().into_iter().for_each(|(_, data)| one.received(&data, now).unwrap());
        for _ in 0..30 {
            now = now + Duration::from_millis(50);
            one.tick(now);
        }
        let says_something = |(_, data): &(NodeId, Vec<u8>)| {
            let mut rest = &data[..];
            let _: foca::Header<Id> = PostcardCodec.decode_header(&mut rest).unwrap();
            rest.split_first_chunk::<2>().is_some_and(|(count, _)| u16::from_be_bytes(*count) > 0)
        };
        one.take_datagrams().iter().filter(|datagram| says_something(datagram)).count()
    };
    assert_eq!([3, 10, 1000].map(passed_on), [4, 4, 12]);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = || {
        let mut world = World::new(4);
        world.run(seconds(7));
        (world.sent, world.flying)
    };
    assert_eq!(run(), run());
}

#[test]
fn datagrams_survive_a_round_trip() {
    let hint = Hint { node: NodeId(1), boot: Boot(2), version: 3 };
    for datagram in [Datagram::Swim(vec![1, 2, 3]), Datagram::Hint(hint)] {
        assert_eq!(Datagram::decode(&datagram.encode()), Some(datagram));
    }
    assert_eq!(Datagram::decode(&[]), None);
    assert_eq!(Datagram::decode(&[7, 1]), None);
}

#[test]
fn all_find_each_other_again_after_an_outage_of_the_whole_network() {
    for hosts in [2, 3, 5, 40] {
        let mut world = World::new(hosts);
        world.run(Duration::from_secs(5));
        world.cut_off = (1..=hosts).map(NodeId).collect();
        world.run(Duration::from_secs(60));
        assert!((2..=hosts).all(|node| world.seen(1, node) == Liveness::Down), "{hosts} hosts");
        world.cut_off.clear();
        world.run(Duration::from_secs(10));
        for by in 1..=hosts {
            assert!((1..=hosts).all(|node| world.seen(by, node) == Liveness::Up), "{hosts} hosts, seen by {by}");
        }
    }
}

#[test]
fn an_isolated_host_recovers_after_both_sides_marked_each_other_down() {
    let mut world = World::new(3);
    world.run(Duration::from_secs(5));
    world.cut_off = [NodeId(1)].into();
    world.run(Duration::from_secs(30));
    world.cut_off.clear();
    world.run(Duration::from_secs(8));
    for by in 1..=3 {
        assert!((1..=3).all(|node| world.seen(by, node) == Liveness::Up), "seen by {by}");
    }
}

/// This happens when a suspicion reaches a host that has missed the refutation.
#[test]
fn a_suspect_whose_refutation_was_missed_is_probed_and_stays_up() {
    let mut world = World::new(3);
    world.run(seconds(3));
    let agent = world.agents.get_mut(&NodeId(1)).unwrap();
    let suspect = Id { node: NodeId(2), boot: Boot(1), refutation: 0 };
    let suspicion = Member::new(suspect, Incarnation::default(), State::Suspect);
    agent.foca.apply_many([suspicion].into_iter(), false, &mut agent.out).unwrap();
    assert_eq!(world.seen(1, 2), Liveness::Suspect);
    world.run(seconds(6));
    assert_eq!(world.seen(1, 2), Liveness::Up);
    world.run(seconds(10));
    assert!(world.agents.values().all(|agent| agent.found_down() == 0));
}

#[test]
fn all_hosts_are_up_again_after_any_partition() {
    for seed in 0..300 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new(random.random_range(2..=5));
        world.run(Duration::from_secs(3));
        for _ in 0..12 {
            let hosts: Vec<NodeId> = world.agents.keys().copied().collect();
            world.cut_off = hosts.iter().copied().filter(|_| random.random_bool(0.3)).collect();
            world.held_up = hosts.into_iter().filter(|_| random.random_bool(0.1)).collect();
            world.run(Duration::from_millis(random.random_range(100..9000)));
        }
        (world.cut_off, world.held_up) = Default::default();
        world.run(Duration::from_secs(20));
        for (by, agent) in &world.agents {
            let states = agent.states();
            assert!(states.values().all(|state| *state == Liveness::Up), "seed {seed}, seen by {by}: {states:?}");
        }
    }
}

/// Otherwise agents would keep contacting them, instead of the hosts that are only cut off.
#[test]
fn hosts_that_have_left_are_forgotten() {
    let mut world = World::new(4);
    world.run(seconds(5));
    world.cut_off.insert(NodeId(4));
    world.run(seconds(20));
    world.introduce([1, 2].map(|node| (NodeId(node), Boot(1))).into());
    let known = |of: u64| world.agents[&NodeId(of)].foca.iter_membership_state().count();
    assert_eq!([known(1), known(2)], [1, 1], "neither one that was up nor one that was down");
}

#[test]
fn hosts_with_few_connections_suspect_only_a_silent_host_and_all_learn_of_it() {
    let mut world = World { reach: 3, ..World::new(20) };
    world.run(seconds(40));
    assert!(world.agents.values().all(|agent| agent.suspicions() == 0 && agent.dropped() == 0));
    world.cut_off.insert(NodeId(3));
    world.run(seconds(30));
    for by in (1..=20).filter(|by| *by != 3) {
        let not_up =
            Vec::from_iter((1..=20).map(|node| (node, world.seen(by, node))).filter(|(_, seen)| *seen != Liveness::Up));
        assert_eq!(not_up, [(3, Liveness::Down)], "seen by {by}");
    }
}
