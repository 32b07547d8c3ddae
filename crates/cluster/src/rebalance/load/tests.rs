use super::*;
use crate::testing::node;

fn at(seconds: u64) -> Time {
    Time::ZERO + Duration::from_secs(seconds)
}

fn name_of(serial: Serial) -> Option<Arc<str>> {
    Some(format!("t/{}", serial.0).into())
}

/// Hosts whose rounds all fall into the same second, which is the worst case for LB-3.
struct Cluster {
    hosts: Vec<HostShare>,
    balancers: Vec<LoadBalancer>,
    /// The index of each actor's host, and its true work.
    actors: Vec<(usize, u64)>,
    /// Each measurement is off by up to this many percent.
    noise: u64,
    second: u64,
    seed: u64,
}

impl Cluster {
    fn new(cores: &[u32], actors: Vec<(usize, u64)>) -> Self {
        let hosts = (1..).zip(cores).map(|(number, cores)| HostShare { node: node(number), names: 0, cores: *cores });
        let balancers = cores.iter().map(|_| LoadBalancer::default()).collect();
        Self { hosts: hosts.collect(), balancers, actors, noise: 30, second: 0, seed: 0 }
    }

    fn work_of(&self, host: usize) -> u64 {
        self.actors.iter().filter(|(on, _)| *on == host).map(|(_, work)| work).sum()
    }

    fn works(&self) -> Vec<u64> {
        (0..self.hosts.len()).map(|host| self.work_of(host)).collect()
    }

    fn report(&mut self) {
        for (host, balancer) in self.balancers.iter_mut().enumerate() {
            let own = (0..).zip(&self.actors).filter(|(_, (on, _))| *on == host);
            let percent =
                |serial| 100 - self.noise + mix(self.seed << 40 | self.second << 20 | serial) % (2 * self.noise + 1);
            let actors: Vec<_> =
                own.map(|(serial, (_, work))| (Serial(serial), work * percent(serial) / 100)).collect();
            let micros = actors.iter().map(|(_, work)| work).sum();
            balancer.add(WorkerId(1), Work { micros, actors }, at(self.second));
        }
    }

    fn plan(&self, host: usize) -> LoadPlan {
        let balancer = &self.balancers[host];
        let me = self.hosts[host].node;
        let now = at(self.second);
        let hot = balancer.hot_actors(now).into_iter().filter(|(serial, _)| self.actors[serial.0 as usize].0 == host);
        let actors = hot.map(|(serial, work)| HotActor { serial, name: name_of(serial).unwrap(), kind: 0, work });
        let survey = LoadSurvey { kinds: vec![self.hosts.clone()], actors: actors.collect() };
        let asked = balancer.hosts_to_ask(me, &survey).into_iter();
        let reported = asked.map(|other| (other, self.balancers[self.index_of(other)].reported_work(now))).collect();
        balancer.plan(me, &survey, &reported, now)
    }

    fn index_of(&self, node: NodeId) -> usize {
        self.hosts.iter().position(|host| host.node == node).unwrap()
    }

    /// Returns the actors that have moved.
    fn run(&mut self, seconds: u64) -> Vec<Serial> {
        let mut moved = Vec::new();
        for _ in 0..seconds {
            self.second += 1;
            self.report();
            let now = at(self.second);
            let due =
                Vec::from_iter((0..self.hosts.len()).filter(|host| self.balancers[*host].is_round_due(now, &name_of)));
            for (host, plan) in Vec::from_iter(due.into_iter().map(|host| (host, self.plan(host)))) {
                if !self.balancers[host].confirms(&plan) {
                    continue;
                }
                self.balancers[host].begin(now);
                for (to, moves) in plan {
                    let to = self.index_of(to);
                    if self.balancers[to].accept(&moves.offer, now) {
                        self.balancers[host].accepted(&moves.offer, now);
                        moves.serials.iter().for_each(|serial| self.actors[serial.0 as usize].0 = to);
                        moved.extend(moves.serials);
                    }
                }
            }
        }
        moved
    }
}

#[test]
fn twenty_hot_actors_spread_over_three_hosts_and_then_stay() {
    for seed in 0..20 {
        let mut cluster = Cluster { seed, ..Cluster::new(&[2; 3], vec![(0, 5000); 20]) };
        assert!((12..=14).contains(&cluster.run(20).len()), "{seed}: {:?}", cluster.works());
        assert!(cluster.works().iter().all(|work| *work <= 40_000), "{seed}: {:?}", cluster.works());
        assert_eq!(cluster.run(900), [], "{seed}");
    }
}

#[test]
fn a_host_keeps_its_share_even_if_it_plans_from_few_and_noisy_reports() {
    for (seed, seconds) in (0..20).flat_map(|seed| (5..=10).map(move |seconds| (seed, seconds))) {
        let mut cluster = Cluster { seed, noise: 70, ..Cluster::new(&[2; 3], vec![(0, 5000); 20]) };
        for second in 1..=seconds {
            cluster.second = second;
            cluster.report();
        }
        let moves: usize = cluster.plan(0).values().map(|moves| moves.serials.len()).sum();
        assert!((9..=14).contains(&moves), "seed {seed}: {moves} moves after {seconds} s");
    }
}

#[test]
fn any_cluster_comes_to_rest_without_raising_the_highest_load() {
    for seed in 0..30_u64 {
        let random = |index: u64, below: u64| mix(seed << 16 | index) % below;
        let cores: Vec<u32> = (0..2 + random(0, 12)).map(|host| 1 << random(10 + host, 3)).collect();
        let crowded = 1 + random(1, cores.len() as u64) / 2;
        let actor = |index| (random(100 + index, crowded) as usize, 4000 << random(1000 + index, 6));
        let mut cluster =
            Cluster { seed, noise: 10, ..Cluster::new(&cores, (0..5 + random(2, 60)).map(actor).collect()) };
        let highest =
            |cluster: &Cluster| cluster.works().iter().zip(&cores).map(|(work, cores)| work / u64::from(*cores)).max();
        let before = highest(&cluster);
        let moved = cluster.run(STAYS_FOR.as_secs());
        assert_eq!(BTreeSet::from_iter(&moved).len(), moved.len(), "{seed}: an actor has moved twice");
        cluster.run(2 * STAYS_FOR.as_secs());
        assert!(highest(&cluster) <= before, "{seed}");
        assert_eq!(cluster.run(2 * STAYS_FOR.as_secs()), [], "{seed}: {:?}", cluster.works());
    }
}

#[test]
fn nothing_moves_if_a_move_would_gain_little() {
    let one_huge = vec![(0, 900_000)];
    let indivisible = vec![(0, 100_000), (0, 100_000), (1, 100_000)];
    let nearly_idle = vec![(0, 2000); 20];
    let nearly_even = [vec![(0, 10_000); 11], vec![(1, 10_000); 9]].concat();
    for actors in [one_huge, indivisible, nearly_idle, nearly_even] {
        assert_eq!(Cluster { noise: 10, ..Cluster::new(&[2; 2], actors.clone()) }.run(900), [], "{actors:?}");
    }
}

#[test]
fn a_burst_moves_nothing() {
    let mut cluster = Cluster::new(&[2; 3], vec![(0, 0); 20]);
    for _ in 0..20 {
        cluster.actors.fill((0, 50_000));
        assert_eq!(cluster.run(4), []);
        cluster.actors.fill((0, 0));
        assert_eq!(cluster.run(7), []);
    }
}

#[test]
fn the_small_actors_leave_the_host_of_a_huge_one() {
    let mut cluster = Cluster::new(&[2; 2], [vec![(0, 900_000)], vec![(0, 10_000); 10]].concat());
    cluster.noise = 0;
    cluster.run(60);
    assert_eq!(cluster.works(), [900_000, 100_000]);
}

#[test]
fn many_busy_hosts_do_not_overload_an_empty_one_together() {
    let actors = (0..5).flat_map(|host| vec![(host, 10_000); 40]).collect();
    let mut cluster = Cluster::new(&[2, 2, 2, 2, 2, 8], actors);
    for _ in 0..300 {
        cluster.run(1);
        assert!(cluster.work_of(5) <= 1_000_000, "{:?}", cluster.works());
    }
    assert!(cluster.work_of(5) >= 400_000, "{:?}", cluster.works());
}

#[test]
fn an_actor_moves_only_to_a_host_that_can_run_it_and_has_answered() {
    let mut cluster = Cluster::new(&[2; 3], vec![(0, 10_000); 20]);
    cluster.run(6);
    let hot = |serial| HotActor { serial, name: name_of(serial).unwrap(), kind: 0, work: 10_000 };
    let survey =
        LoadSurvey { kinds: vec![cluster.hosts[..2].to_vec()], actors: (0..20).map(Serial).map(hot).collect() };
    let targets = |reported: &[u64]| {
        let reported = reported.iter().map(|number| (node(*number), 0)).collect();
        Vec::from_iter(cluster.balancers[0].plan(node(1), &survey, &reported, at(6)).into_keys())
    };
    assert_eq!([targets(&[2, 3]), targets(&[3])], [vec![node(2)], vec![]]);
}

#[test]
fn an_arrival_is_kept_from_name_balancing_while_it_is_hot() {
    let mut cluster = Cluster::new(&[2; 2], vec![(0, 30_000); 2]);
    let name = name_of(cluster.run(30)[0]).unwrap();
    cluster.run(2 * STAYS_FOR.as_secs());
    assert!(cluster.balancers[1].has_placed(&name) && !cluster.balancers[0].has_placed(&name));
    cluster.actors.clear();
    cluster.run(20);
    assert!(!cluster.balancers[1].has_placed(&name));
}

#[test]
fn a_busy_host_explains_an_empty_plan() {
    let mut cluster = Cluster::new(&[2, 2], vec![(0, 400_000)]);
    assert_eq!(cluster.run(10), []);
    let hosts = cluster.hosts;
    let now = at(cluster.second);
    let balancer = &mut cluster.balancers[0];
    let actor = HotActor { serial: Serial(0), name: "t/0".into(), kind: 0, work: 400_000 };
    let survey = LoadSurvey { kinds: vec![hosts], actors: vec![actor] };
    let obstacle = |balancer: &LoadBalancer, survey: &LoadSurvey, other_work| {
        balancer.obstacle(node(1), survey, &BTreeMap::from([(node(2), other_work)]), now)
    };
    assert_eq!(obstacle(&LoadBalancer::default(), &survey, 0), None);
    assert_eq!(obstacle(balancer, &survey, 400_000), None);
    assert_eq!(obstacle(balancer, &survey, 0), Some(LoadObstacle::NoGain));
    assert_eq!(obstacle(balancer, &LoadSurvey::default(), 0), Some(LoadObstacle::NoMovableActor));
    balancer.accepted(&WorkOffer { names: vec!["t/0".into()], ..WorkOffer::default() }, now);
    assert_eq!(obstacle(balancer, &survey, 0), Some(LoadObstacle::RecentlyMoved));
    balancer.begin(now);
    assert_eq!(obstacle(balancer, &survey, 0), Some(LoadObstacle::Measuring));
}
