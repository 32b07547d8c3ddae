//! Measures clusters of 10, 30 and 100 real agents. `.ci/long scale` runs it in a network namespace, whose loopback counters are the traffic.

use crate::{
    boards, deploying,
    harness::{Agent, Convention, status_of, wait_within},
};
use std::{
    fs,
    time::{Duration, Instant},
};

const PATIENCE: Duration = Duration::from_secs(120);
const VOTERS: usize = 3;
const JOIN_AT_ONCE: usize = 10;
const IDLE_MEASURED: Duration = Duration::from_secs(20);

/// The cost of doing nothing, per second.
#[derive(Clone, Copy, Debug)]
struct IdleCost {
    member_cpu_ms: f64,
    voter_cpu_ms: f64,
    /// The mean over all hosts, including UDP and IP headers.
    sent_bytes: f64,
    sent_packets: f64,
}

fn cpu_ms(agent: &Agent) -> f64 {
    let threads = fs::read_dir(format!("/proc/{}/task", agent.pid())).unwrap().flatten();
    let nanos = |thread: fs::DirEntry| {
        fs::read_to_string(thread.path().join("schedstat")).ok()?.split(' ').next()?.parse::<u64>().ok()
    };
    threads.filter_map(nanos).sum::<u64>() as f64 / 1e6
}

/// Returns the CPU time of all members and of all voters, and the bytes and packets on the loopback interface.
fn counters(convention: &Convention) -> [f64; 4] {
    let (voters, members) = convention.agents.split_at(VOTERS);
    let devices = fs::read_to_string("/proc/net/dev").unwrap();
    let loopback = devices.lines().find_map(|line| line.trim_start().strip_prefix("lo:")).unwrap();
    let mut numbers = loopback.split_whitespace().map(|number| number.parse().unwrap());
    [
        members.iter().map(cpu_ms).sum(),
        voters.iter().map(cpu_ms).sum(),
        numbers.next().unwrap(),
        numbers.next().unwrap(),
    ]
}

#[expect(clippy::disallowed_methods, reason = "it measures a period in which nothing happens")]
fn idle_cost(convention: &Convention) -> IdleCost {
    let hosts = convention.agents.len();
    // In a large cluster, the measured period includes the handshakes with which gossip slowly connects all hosts.
    std::thread::sleep(IDLE_MEASURED / 2);
    let before = counters(convention);
    let began = Instant::now();
    std::thread::sleep(IDLE_MEASURED);
    let after = counters(convention);
    let seconds = began.elapsed().as_secs_f64();
    let each = |index: usize, among: usize| (after[index] - before[index]) / among as f64 / seconds;
    IdleCost {
        member_cpu_ms: each(0, hosts - VOTERS),
        voter_cpu_ms: each(1, VOTERS),
        sent_bytes: each(2, hosts),
        sent_packets: each(3, hosts),
    }
}

fn hosts_up(agent: &Agent) -> usize {
    agent.json(&["hosts"]).as_array().unwrap().iter().filter(|host| host["state"] == "up").count()
}

fn timed(work: impl FnOnce()) -> Duration {
    let began = Instant::now();
    work();
    began.elapsed()
}

fn deploy(convention: &Convention, version: u8) {
    let ran = deploying::deploy(&convention.agents[0], &format!("-- board-v{version}"));
    assert_eq!(ran.code, 0, "{ran:?}");
}

/// Kills a host, and returns the time until one of its actors replies from another host.
fn failover(convention: &mut Convention, victim: usize, asker: usize) -> Duration {
    let name = format!("probe.board/{victim}");
    boards::score(&convention.agents[asker], &name, 0);
    convention.agents[asker].json(&["move", &name, &convention.agents[victim].name]);
    convention.agents[victim].kill();
    let ask = || convention.agents[asker].odeon(&["ask", &name, "Show", "{}", "--timeout", "500ms"]);
    timed(|| assert_eq!(wait_within(PATIENCE, "a reply", || Some(ask()).filter(|ran| ran.code == 0)).json(), 1))
}

fn measure(hosts: usize) -> IdleCost {
    let mut convention = Convention::start(VOTERS as u8, &[]);
    let token = convention.token("member");
    let join = timed(|| {
        // Starting a process takes more CPU time than joining, and all hosts share this machine.
        while convention.agents.len() < hosts {
            let joined = convention.agents.len();
            (joined..hosts.min(joined + JOIN_AT_ONCE)).for_each(|_| _ = convention.spawn(&token, &[]));
            convention.agents[joined..].iter_mut().for_each(Agent::ready);
        }
        wait_within(PATIENCE, "all hosts to be up", || (hosts_up(&convention.agents[0]) == hosts).then_some(()));
    });
    let first_deployment = timed(|| deploy(&convention, 1));
    let idle = idle_cost(&convention);
    assert!(convention.agents.iter().all(|agent| hosts_up(agent) == hosts), "an idle host is suspected");
    let memory = status_of(convention.agents[hosts - 1].pid(), "RssAnon:").unwrap() >> 10;
    println!("{hosts} hosts: join {join:.1?}, first deployment {first_deployment:.1?}, {memory} MiB, {idle:.1?}");

    let rollout = timed(|| deploy(&convention, 2));
    let member = failover(&mut convention, hosts - 1, VOTERS);
    let leader = convention.agents[0].json(&["status"])["leader"].take();
    let leader = convention.agents.iter().position(|agent| leader == *agent.name).unwrap();
    let leader = failover(&mut convention, leader, VOTERS);
    println!("{hosts} hosts: rollout {rollout:.1?}, failover of a member {member:.1?} and of the leader {leader:.1?}");

    convention.agents[hosts - 1].again(&[]);
    convention.agents[hosts - 1].ready();
    for agent in &convention.agents[VOTERS..] {
        wait_within(PATIENCE, "every member to see the restarted one", || (hosts_up(agent) == hosts - 1).then_some(()));
    }
    idle
}

#[test]
#[ignore = "it runs 100 agents; `.ci/long scale` runs it"]
fn an_idle_member_of_a_hundred_hosts_costs_at_most_twice_as_much_as_one_of_ten() {
    let sizes = std::env::var("ODEON_HOSTS").unwrap_or_else(|_| "10,30,100".to_owned());
    let costs: Vec<_> = sizes.split(',').map(|hosts| measure(hosts.parse().unwrap())).collect();
    let small = costs[0];
    let large = costs[costs.len() - 1];
    assert!(large.member_cpu_ms <= 2.0 * small.member_cpu_ms, "{costs:?}");
    assert!(large.sent_bytes <= 2.0 * small.sent_bytes && large.sent_packets <= 2.0 * small.sent_packets, "{costs:?}");
    // A voter serves every host, but its cost must not grow faster than their number.
    assert!(large.voter_cpu_ms <= 10.0 * small.voter_cpu_ms, "{costs:?}");
}
