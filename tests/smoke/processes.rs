//! Several processes of one worker.

use crate::harness::{Agent, Convention, alive, executable, kill, wait_for};
use serde_json::Value;
use std::{collections::BTreeSet, io::read_to_string, net::TcpStream};

fn probe() -> String {
    executable("probe").display().to_string()
}

fn rows(agent: &Agent, list: &str) -> Vec<Value> {
    serde_json::from_value(agent.json(&[list])).expect("a list")
}

fn pid(row: &Value) -> u64 {
    row["pid"].as_u64().expect("a process id")
}

/// Waits until the agent has exactly `count` running processes, and returns their ids.
#[track_caller]
fn running(agent: &Agent, count: usize) -> BTreeSet<u64> {
    wait_for(&format!("{count} processes"), || {
        let all = rows(agent, "workers");
        let is_settled = all.len() == count && all.iter().all(|row| row["state"] == "running" && alive(pid(row)));
        is_settled.then(|| all.iter().map(pid).collect())
    })
}

/// Returns the processes that answer `count` connections to the worker's listener.
fn listening(agent: &Agent, count: usize) -> BTreeSet<u64> {
    let address = rows(agent, "workers")[0]["listeners"]["pid"].take();
    let answer = |_| {
        let stream = TcpStream::connect(address.as_str().expect("an address")).expect("the agent listens");
        stream.set_read_timeout(Some(crate::harness::PATIENCE)).expect("a valid timeout");
        read_to_string(stream).expect("an answer").parse().expect("a process id")
    };
    (0..count).map(answer).collect()
}

/// Returns the processes that run the first `count` counters.
fn holders(agent: &Agent, count: usize) -> BTreeSet<u64> {
    (0..count).map(|key| pid(&agent.ask(&format!("probe.counter/{key}"), "Get", ""))).collect()
}

#[test]
fn the_processes_of_a_worker_share_its_names_troupes_and_listener() {
    let convention = Convention::one(&["--worker", &format!("{} siblings", probe())]);
    let h1 = &convention.agents[0];
    let workers = rows(h1, "workers");
    assert!(workers.len() == 3 && workers.iter().all(|row| row["state"] == "running"), "ready too early: {workers:?}");
    let first = running(h1, 3);
    assert_eq!((&holders(h1, 12), &listening(h1, 3)), (&first, &first));

    // The restarted process has the fewest actors, but gets only its share of a troupe.
    kill(pid(&workers[0]));
    let second = wait_for("a new process", || Some(running(h1, 3)).filter(|now| *now != first));
    assert_eq!((first.intersection(&second).count(), listening(h1, 1)), (2, &second - &first));
    holders(h1, 12);
    h1.json(&["create", "probe.shard"]);
    let members = wait_for("six members", || {
        let members: Vec<_> = rows(h1, "actors").into_iter().filter(|row| row["type"] == "probe.shard").collect();
        (members.len() == 6).then_some(members)
    });
    for worker in &workers {
        assert_eq!(members.iter().filter(|member| member["worker"] == worker["id"]).count(), 2, "{members:?}");
    }

    let last = workers[2]["id"].as_str().unwrap();
    h1.json(&["workers", "restart", last]);
    let third = wait_for("three new processes", || Some(running(h1, 3)).filter(|now| now.is_disjoint(&second)));
    assert_eq!((&holders(h1, 12), &listening(h1, 3)), (&third, &third));
    h1.json(&["workers", "stop", last]);
    running(h1, 0);
    assert!(TcpStream::connect(workers[0]["listeners"]["pid"].as_str().unwrap()).is_err());
}

#[test]
fn a_rollout_replaces_all_processes_and_fails_if_one_does_not_start() {
    let convention = Convention::one(&[]);
    let h1 = &convention.agents[0];
    // `env` starts the probe, and is much faster to upload.
    let deploy = |env: &str| h1.odeon(&["deploy", "env", "/usr/bin/env", "--env", env, "--", &probe(), "siblings"]);
    h1.json(&["run", &probe(), "siblings"]);
    let mut old = running(h1, 3);
    let listeners = rows(h1, "workers")[0]["listeners"].take();
    assert_eq!(holders(h1, 8), old);
    for count in [2, 4] {
        let deployed = deploy(&format!("ODEON_PROCESSES={count}"));
        assert_eq!(deployed.code, 0, "{deployed:?}");
        let new = running(h1, count);
        assert!(new.is_disjoint(&old) && rows(h1, "workers").iter().all(|row| row["listeners"] == listeners));
        assert_eq!((&holders(h1, 8), &listening(h1, count)), (&new, &new));
        old = new;
    }
    let lock = format!("PROBE_LOCK={}", h1.data.join("probe.lock").display());
    for (env, cause) in [(&*lock, "another process has the lock"), ("ODEON_PROCESSES=0", "a number from 1 to 256")] {
        let refused = deploy(env);
        assert!(refused.code != 0 && refused.err.contains(cause), "{refused:?}");
        assert_eq!(running(h1, 4), old);
    }
    h1.json(&["undeploy", "env"]);
    running(h1, 0);
}

#[test]
fn a_sibling_that_cannot_start_does_not_hold_the_others_back() {
    let convention = Convention::one(&[]);
    let h1 = &convention.agents[0];
    let lock = format!("PROBE_LOCK={}", h1.data.join("probe.lock").display());
    h1.json(&["run", "/usr/bin/env", &lock, &probe(), "siblings"]);
    wait_for("its types", || rows(h1, "types").pop());
    assert_eq!(holders(h1, 3), listening(h1, 1));
    assert!(h1.odeon(&["workers"]).out.contains("another process has the lock"));
}

#[test]
fn a_restarted_agent_kills_only_the_children_that_its_own_workers_have_left() {
    let script = "sleep 120 & echo $! >>$ODEON_DATA/pids; setsid sleep 120 & echo $! >>$ODEON_DATA/pids";
    let worker = format!("/bin/sh -c '{script}; exec {}'", executable("probe").display());
    let mut hosts = [(); 2].map(|()| Convention::one(&["--worker", &worker]));
    let mut pids = Vec::<u64>::new();
    for agent in hosts.iter_mut().flat_map(|host| &mut host.agents) {
        pids.extend(
            std::fs::read_to_string(agent.data.join("pids")).expect("it exists").lines().flat_map(str::parse::<u64>),
        );
        agent.kill();
    }
    hosts[0].restart(0, &["--worker", &executable("probe").display().to_string()]);
    let survivors = Vec::from_iter(pids.iter().copied().filter(|pid| alive(*pid)));
    survivors.iter().copied().for_each(kill);
    assert_eq!(survivors, pids[1..]);
}
