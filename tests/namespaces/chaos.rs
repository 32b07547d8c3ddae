//! Checks that a name never has two holders, with five hosts, a hundred names that all hosts ask, and random faults.
//! Each instance logs the messages that it handles, and each caller logs its replies. A checker compares these logs
//! with the guarantee.
//!
//! `ODEON_MINUTES` sets the duration, which is 30 by default and 1 in the short form. `ODEON_SEED` selects the faults,
//! and `ODEON_KEEP` keeps the logs.

mod checker;
mod faults;
mod history;
mod recorded;
mod trouble;

use crate::{
    figures, full,
    harness::{Agent, executable, wait_within},
    world::{World, pass},
};
use checker::{Findings, Pause, check};
use faults::{Dice, HOSTS};
use history::{Failover, History};
use serde_json::{Value, json};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};
use trouble::Trouble;

/// The number of names.
const NAMES: usize = 100;
/// The number of asks per second from each host.
const PER_SECOND: f64 = 40.0;
/// The duration of one run of a claimant, in seconds.
const TURN: f64 = 5.0;
/// How long each ask may take.
const PATIENCE_MS: u64 = 3000;
/// The timeout of a command, in seconds. It is longer than any fault.
const COMMAND: &str = "30";
/// The time allowed for the hosts to recover, even on a slow machine.
const RECOVERY: Duration = Duration::from_secs(120);
/// The minimums that the full form must reach: steps after which names reply from another host, lost leaders, and
/// pauses longer than the lease.
const FAILOVERS: usize = 100;
const LEADER_LOSSES: u64 = 20;
const LONG_PAUSES: u64 = 20;

#[test]
#[ignore = "needs root and network namespaces: tests/namespaces/run.sh"]
fn a_name_never_has_two_holders_in_half_an_hour_of_faults() {
    finds_a_planted_overlap(recorded::history(), &[]);
    let minutes = setting("ODEON_MINUTES").unwrap_or(if full() { 30.0 } else { 1.0 });
    let seed = setting("ODEON_SEED").unwrap_or(1);
    let mut world = World::of(HOSTS);
    five_vote(&world);
    let keys: Vec<String> = (0..NAMES).map(|number| number.to_string()).collect();
    all_answer(&world, &keys);
    let trouble = ask_through_trouble(&mut world, &keys, seed, Duration::from_secs_f64(minutes * 60.0));
    all_answer(&world, &keys);
    world.agents.iter_mut().for_each(Agent::ready);

    let history = read(&world);
    let findings = check(&history, &trouble.pauses);
    let failovers = history.failovers();
    figures(&format!("{minutes} min, seed {seed}: {}", summary(&trouble, &failovers)));
    figures(&Measured(&history, &findings).to_string());
    let broken = [&findings.overlaps, &findings.repeated, &findings.claims, &findings.unwitnessed];
    if env::var_os("ODEON_KEEP").is_some() || broken.iter().any(|broken| !broken.is_empty()) {
        figures(&format!("the diaries are in {}", world.keep().display()));
    }
    let broken: Vec<&String> = broken.into_iter().flat_map(|broken| broken.iter().take(5)).collect();
    assert!(broken.is_empty(), "{broken:#?}");
    assert!(!failovers.is_empty(), "nothing failed over: {trouble:?}");
    // This shows that the checker would have found an overlap in the recorded history.
    finds_a_planted_overlap(history, &trouble.pauses);
    if full() {
        let causes = trouble.causes(failovers.iter().filter(|failover| failover.moved));
        assert!(causes >= FAILOVERS, "names answered from other hosts after {causes} steps");
        assert!(trouble.leader_losses >= LEADER_LOSSES, "{} leaders lost", trouble.leader_losses);
        assert!(trouble.long_pauses >= LONG_PAUSES, "{} long pauses", trouble.long_pauses);
    }
}

/// Checks that the checker accepts a history, and rejects it after one overlap is planted in it.
fn finds_a_planted_overlap(mut history: History, pauses: &[Pause]) {
    let before = check(&history, pauses).overlaps.len();
    let name = history.plant_overlap().expect("a name had two instances").to_owned();
    let after = check(&history, pauses).overlaps;
    assert_eq!((before, after.len()), (0, 1), "an overlap of {name} was planted: {after:?}");
}

fn setting<T: std::str::FromStr>(name: &str) -> Option<T> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number, not {text:?}")))
}

/// Waits until every host is a voter, so that two may fail.
fn five_vote(world: &World) {
    wait_within(RECOVERY, "five voters", || {
        let status = command(&world.agents[0].data, &["--json", "status"])?;
        (status["voters"].as_array()?.len() == HOSTS).then_some(())
    });
}

/// Waits until every name replies on every host.
fn all_answer(world: &World, keys: &[String]) {
    let round = json!({ "keys": keys, "per_second": 200.0, "seconds": 1.0, "timeout_ms": PATIENCE_MS });
    for agent in &world.agents {
        wait_within(RECOVERY, "every name to answer", || {
            let claimant = claimant(&agent.data, &agent.name)?;
            let claimed = ask(&agent.data, &claimant, &round)?;
            (claimed["names"] == keys.len()).then_some(())
        });
    }
}

/// Injects faults while all hosts ask all names.
fn ask_through_trouble(world: &mut World, keys: &[String], seed: u64, lasts: Duration) -> Trouble {
    let claims = json!({ "keys": keys, "per_second": PER_SECOND, "seconds": TURN, "timeout_ms": PATIENCE_MS });
    let claims = &claims;
    let over = &AtomicBool::new(false);
    let hosts: Vec<(PathBuf, String)> =
        world.agents.iter().map(|agent| (agent.data.clone(), agent.name.clone())).collect();
    thread::scope(|scope| {
        for (data, name) in &hosts {
            scope.spawn(move || keep_asking(data, name, claims, over));
        }
        // The flag is also set if injecting a fault panics.
        let _over = OnDrop(over);
        Trouble::make(world, &mut Dice::new(seed), lasts)
    })
}

/// Sets a flag when it is dropped.
struct OnDrop<'a>(&'a AtomicBool);

impl Drop for OnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Sends asks from a host until `over` is set, and replaces the claimant whenever it is lost.
fn keep_asking(data: &Path, host: &str, claims: &Value, over: &AtomicBool) {
    while !over.load(Ordering::Relaxed) {
        let Some(claimant) = claimant(data, host) else {
            pass(Duration::from_millis(200));
            continue;
        };
        while !over.load(Ordering::Relaxed) && ask(data, &claimant, claims).is_some() {}
    }
}

/// Creates a claimant on a host, if that is possible now.
fn claimant(data: &Path, host: &str) -> Option<String> {
    let made = command(data, &["--json", "create", "probe.claimant", "--on", host])?;
    made["address"].as_str().map(str::to_owned)
}

fn ask(data: &Path, claimant: &str, claims: &Value) -> Option<Value> {
    command(data, &["ask", claimant, "Claims", &claims.to_string(), "--timeout", "15s"])
}

/// Runs a command against the agent with this data directory, and returns its output. It returns `None` if the command
/// fails or times out, which is expected during faults.
fn command(data: &Path, args: &[&str]) -> Option<Value> {
    let mut command = Command::new("timeout");
    command.args(["--signal=KILL", COMMAND]).arg(executable("odeon")).arg("--agent").arg(data.join("agent.sock"));
    let output = command.args(args).stdin(Stdio::null()).output().expect("coreutils are there");
    output.status.success().then(|| serde_json::from_slice(&output.stdout).ok()).flatten()
}

/// Reads the logs of all witnesses and claimants on all hosts.
fn read(world: &World) -> History {
    let mut history = History::default();
    for agent in &world.agents {
        let mut diaries: Vec<PathBuf> = fs::read_dir(agent.data.join("probe"))
            .expect("the diaries' directory")
            .map(|diary| diary.expect("a diary").path())
            .collect();
        diaries.sort();
        for path in diaries {
            let diary = fs::read_to_string(&path).expect("it can be read");
            history.take(&diary).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        }
    }
    history
}

fn summary(trouble: &Trouble, failovers: &[Failover]) -> String {
    let moved: Vec<&Failover> = failovers.iter().filter(|failover| failover.moved).collect();
    let faults: Vec<String> = trouble.faults.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
    format!(
        "{} completed failovers of names after {} of {} steps, {} of them to another host after {}; \
         {} leaders lost, {} pauses longer than the lease; {}",
        failovers.len(),
        trouble.causes(failovers),
        trouble.steps.len(),
        moved.len(),
        trouble.causes(moved),
        trouble.leader_losses,
        trouble.long_pauses,
        faults.join(", ")
    )
}

/// A readable summary of a run.
struct Measured<'a>(&'a History, &'a Findings);

impl std::fmt::Display for Measured<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self(history, findings) = self;
        write!(f, "{} names, {} instances, ", history.names.len(), history.instances.len())?;
        write!(f, "{} handlings, {} of {} asks answered: ", findings.handlings, findings.answered, findings.asks)?;
        write!(f, "{} overlaps, {} handlers frozen, ", findings.overlaps.len(), findings.frozen)?;
        write!(f, "{} handled twice or denied, ", findings.repeated.len())?;
        write!(f, "{} names whose claims are no history, ", findings.claims.len())?;
        write!(f, "{} answers without a witness", findings.unwitnessed.len())
    }
}
