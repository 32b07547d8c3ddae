//! The files of real agents are damaged, and the advice of each message is followed.

use crate::{
    harness::{Agent, Convention, executable, odeon, wait_for},
    storage::{counter, raise, text, until_replicated, value, worker},
    workflows,
};
use odeon_protocol::damage::{Damage, pick};
use std::{fs, path::Path};

const KEYS: i64 = 6;

fn raise_all(agent: &Agent) {
    (0..KEYS).for_each(|key| drop(raise(agent, key, key + 1)));
}

fn values(agent: &Agent) -> Vec<i64> {
    (0..KEYS).map(|key| value(agent, key)).collect()
}

fn expected(rounds: i64) -> Vec<i64> {
    (1..=KEYS).map(|by| rounds * by).collect()
}

fn inflict(file: &Path, choose: impl FnOnce(&[u8]) -> Damage) -> Damage {
    let bytes = fs::read(file).expect("it is there");
    let damage = choose(&bytes);
    damage.apply(bytes).map_or_else(|| fs::remove_file(file), |left| fs::write(file, left)).expect("it is damaged");
    damage
}

/// Damages one file of an agent after a stop, after a kill or before a kill. Returns its name and a description.
fn damage_and_end(seed: u64, agent: &mut Agent) -> (String, String) {
    let moment = ["after a stop", "after a kill", "while running"][pick(seed, "moment", 3)];
    match moment {
        "after a stop" => assert!(agent.stop()),
        "after a kill" => agent.kill(),
        _ => {}
    }
    let damage_a_file = || {
        let entries = fs::read_dir(&agent.data).expect("a directory").flatten();
        let mut names: Vec<_> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.retain(|name| [".json", ".redb", ".wal"].iter().any(|extension| name.ends_with(extension)));
        names.sort();
        let name = names.swap_remove(pick(seed, "file", names.len()));
        let damage = inflict(&agent.data.join(&name), |bytes| Damage::choose(seed, bytes));
        let case = format!("seed {seed}: {damage:?} in {name} {moment}");
        (name, case)
    };
    let damaged = if moment == "while running" { agent.while_frozen(damage_a_file) } else { damage_a_file() };
    agent.kill();
    damaged
}

#[track_caller]
fn recover(agent: &Agent) -> String {
    assert!(agent.log().contains("`odeon recover`"), "{}", agent.log());
    let ran = odeon(&["recover", "--yes", "--data", text(&agent.data)]);
    assert_eq!(ran.code, 0, "{ran:?}");
    ran.out
}

/// Starts the only host as before, and follows the advice of its messages. Returns whether it had to accept a loss of states.
#[track_caller]
fn start_and_follow_advice(agent: &mut Agent) -> bool {
    let args = [&["--bootstrap"][..], &worker()].concat();
    agent.again(&args);
    if !agent.answers_or_ends("status") {
        recover(agent);
        agent.again(&args);
    }
    let must_adopt = wait_for("the store to serve or to refuse", || {
        let is_refused = agent.odeon(&["status"]).out.contains("`odeon state adopt h1`");
        (is_refused || agent.odeon(&["ask", &counter(0), "Look", "--timeout", "1s"]).code == 0).then_some(is_refused)
    });
    if must_adopt {
        assert_ne!(agent.odeon(&["ask", &counter(0), "Look", "--timeout", "500ms"]).code, 0);
        agent.json(&["state", "adopt", "h1"]);
    }
    must_adopt
}

#[test]
#[ignore = "slow: .ci/long damage"]
fn a_single_host_has_the_right_values_or_refuses() {
    for seed in 0..50 {
        let mut convention = Convention::one(&worker());
        let agent = &mut convention.agents[0];
        raise_all(agent);
        raise_all(agent);
        let (_, case) = damage_and_end(seed, agent);
        let has_accepted_loss = start_and_follow_advice(agent);
        let found = values(agent);
        assert!(has_accepted_loss || found == expected(2), "{case}: {found:?}");
    }
}

#[test]
#[ignore = "slow: .ci/long damage"]
fn one_of_three_hosts_is_repaired_or_joins_again() {
    for seed in 0..20 {
        let mut convention = Convention::start(3, &worker());
        raise_all(&convention.agents[0]);
        until_replicated(&convention.agents[0], 3);
        let token = convention.token("voter");
        let peer = convention.agents[0].quic.clone();
        let [first, _, damaged] = &mut convention.agents[..] else { unreachable!() };
        let (file, case) = damage_and_end(seed, damaged);
        damaged.again(&worker());
        if !damaged.answers_or_ends("health") {
            assert!(file == "identity.json" || file.starts_with("directory"), "{case}: {}", damaged.log());
            fs::rename(&damaged.data, damaged.data.with_extension("aside")).expect("it is there");
            first.json(&["evict", "h3", "--force"]);
            damaged.again(&[&["--join", &peer, "--token", &token][..], &worker()].concat());
            damaged.ready();
        }
        until_replicated(first, 3);
        wait_for("a failover to be possible", || (first.json(&["status"])["failover"] == true).then_some(()));
        first.kill();
        assert_eq!(values(damaged), expected(1), "{case}");
    }
}

#[test]
fn the_only_host_keeps_its_states_if_its_identity_or_its_raft_log_is_lost() {
    let mut convention = Convention::one(&worker());
    let agent = &mut convention.agents[0];
    let damages = [
        ("identity.json", Damage::Removal),
        ("identity.json", Damage::FlippedBit(200, 0)),
        ("directory.redb", Damage::ZeroedBlock(0)),
        ("directory.redb", Damage::Removal),
    ];
    for (rounds, (file, damage)) in (1..).zip(damages) {
        raise_all(agent);
        agent.kill();
        inflict(&agent.data.join(file), |_| damage);
        assert!(!start_and_follow_advice(agent), "{damage:?} in {file}");
        assert_eq!(values(agent), expected(rounds), "{damage:?} in {file}");
    }
}

#[test]
fn reminders_fire_after_the_raft_log_was_rebuilt_and_the_program_was_deployed_again() {
    let mut convention = workflows::start(1, &[]);
    let agent = &mut convention.agents[0];
    workflows::set_alarm(agent, "a", workflows::unix_millis() + 3000);
    agent.kill();
    inflict(&agent.data.join("directory.redb"), |_| Damage::Cut(5000));
    agent.again(&[]);
    assert_ne!(agent.ends().code, 0);
    assert!(recover(agent).contains("Deploy your programs again"));
    agent.again(&[]);
    agent.ready();
    agent.json(&["deploy", "flows", text(&executable("probe")), "--", "workflows", "v1"]);
    workflows::until_no_reminder_is_left(agent);
    assert_eq!(workflows::read(agent, "probe.alarm/a", "Rings")["rings"], 1);
}

#[test]
fn a_damaged_host_is_not_rebuilt_while_another_one_runs() {
    let mut convention = Convention::start(3, &[]);
    let damaged = &mut convention.agents[2];
    damaged.kill();
    inflict(&damaged.data.join("directory.redb"), |_| Damage::Removal);
    let refused = odeon(&["recover", "--yes", "--data", text(&damaged.data)]);
    assert!(refused.code == 6 && refused.err.contains("another host is running"), "{refused:?}");
}

#[test]
fn the_readable_states_of_the_only_replica_can_be_adopted() {
    let mut convention = Convention::one(&worker());
    let agent = &mut convention.agents[0];
    raise_all(agent);
    assert!(agent.stop());
    inflict(&agent.data.join("states.redb"), |_| Damage::ZeroedBlock(0));
    assert!(start_and_follow_advice(agent));
    assert_eq!(values(agent), expected(1));
}

#[test]
fn a_damaged_build_is_a_critical_problem_until_it_is_deployed_again() {
    let mut convention = workflows::start(1, &[]);
    let agent = &mut convention.agents[0];
    assert!(agent.stop());
    let build = fs::read_dir(agent.data.join("builds")).expect("a folder").flatten().next().expect("a build");
    inflict(&build.path(), |bytes| Damage::FlippedBit(bytes.len() / 2, 0));
    agent.again(&[]);
    assert!(agent.answers_or_ends("status"));
    let problem = wait_for("a problem", || {
        agent.json(&["status"])["problems"]
            .as_array()?
            .iter()
            .find(|problem| problem["kind"] == "worker_failing")
            .cloned()
    });
    assert!(
        problem["severity"] == "critical" && problem.to_string().contains("`odeon deploy flows PATH`"),
        "{problem}"
    );
    agent.json(&["deploy", "flows", text(&executable("probe")), "--", "workflows", "v1"]);
    workflows::read(agent, "probe.alarm/a", "Rings");
    wait_for("the problem to end", || agent.json(&["status"])["problems"].get(0).is_none().then_some(()));
}
