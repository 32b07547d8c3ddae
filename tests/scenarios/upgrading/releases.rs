//! Clusters of earlier releases are killed and upgraded. `.ci/long upgrade` builds their programs and runs these tests.

use super::{VERSION, until_it_awaits_voters, until_needs_rebuilding};
use crate::{
    deploying::says,
    harness::{Agent, Convention, Ran, executable, wait_for},
    storage::{counter, raise, text, until_replicated, value},
    tables::{JOURNAL, overflow},
    workflows::{read, set_alarm, unix_millis},
};
use serde_json::json;
use std::{
    path::{Path, PathBuf},
    process::Command,
};

const PYTHON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../python");
const COUNTERS: i64 = 20;
const ROWS: u64 = 3000;
/// These questions have more than 1 MiB, so the outbox overflows into a table.
const QUESTIONS: u64 = 1200;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Release {
    V0_1_1,
    /// It added reminders, deliveries and Python.
    V0_1_2,
    /// It added tables.
    V0_1_3,
}

impl Release {
    /// Returns a file that `programs.sh` has built.
    fn file(self, name: &str) -> PathBuf {
        let commit = match self {
            Self::V0_1_1 => "5030ccd",
            Self::V0_1_2 => "2a2c64c",
            Self::V0_1_3 => "167383ac",
        };
        PathBuf::from(std::env::var_os("ODEON_PREVIOUS").expect("ODEON_PREVIOUS names a folder"))
            .join(commit)
            .join(name)
    }

    fn agent_args(self) -> &'static [&'static str] {
        if self >= Self::V0_1_2 { &["--python", "python3"] } else { &[] }
    }

    /// Deploys every program that the release can run, built with this probe and this `odeon` package. Returns their names.
    fn deploy(self, agent: &Agent, probe: &Path, python: &Path) -> Vec<&'static str> {
        let deploy = |name: &'static str, program: &Path, args: &[&str]| {
            agent.json(&[&["deploy", name, text(program), "--"], args].concat());
            name
        };
        if self == Self::V0_1_1 {
            return vec![deploy("probe", probe, &[])];
        }
        let mut names = vec![deploy("ledger", &bundle(agent, python), &[])];
        // The journal's worker has the counters too, and a type belongs to one deployment.
        names.push(deploy(
            "probe",
            probe,
            if self == Self::V0_1_2 { &["workflows", "v1"] } else { &["journal", "v1"] },
        ));
        if self == Self::V0_1_3 {
            names.push(deploy("survey", probe, &["survey", "alone"]));
        }
        names
    }
}

/// Packs the ledger with the `odeon` package that is in the folder `python`.
fn bundle(agent: &Agent, python: &Path) -> PathBuf {
    let bundle = agent.data.with_extension("bundle");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/data/3/ledger.py");
    let packed =
        Command::new("python3").args(["-m", "odeon.bundle", script, text(&bundle)]).env("PYTHONPATH", python).status();
    assert!(packed.expect("python3 starts").success());
    bundle
}

/// Starts the new agent on one host of the running cluster, and then the earlier one again.
fn undo_a_rolling_update(agent: &mut Agent, release: Release) {
    assert!(agent.stop());
    agent.again_as(&executable("odeon"), release.agent_args());
    until_it_awaits_voters(agent, &format!("Odeon 0.1 (protocol version 1) and Odeon {VERSION}"));
    assert!(agent.stop());
    agent.again_as(&release.file("odeon"), release.agent_args());
    agent.ready();
}

/// Makes changes, of which some leave work that is unfinished when this returns.
fn fill(agent: &Agent, release: Release) {
    (1..=COUNTERS).for_each(|key| _ = raise(agent, key, key));
    until_replicated(agent, 3);
    if release == Release::V0_1_3 {
        agent.ask(JOURNAL, "Append", &ROWS.to_string());
        overflow::begin(agent, QUESTIONS, 4, 1000);
    }
    if release == Release::V0_1_2 {
        set_alarm(agent, "a", unix_millis() + 2000);
    }
    if release >= Release::V0_1_2 {
        assert_eq!(raise_once(agent), 5);
        agent.ask("ledger.payer/ann", "Transfer", r#"{"to": "ledger.payer/bob", "amount": 30}"#);
    }
    raise(agent, "last", 1);
}

fn raise_once(agent: &Agent) -> serde_json::Value {
    agent.json(&["ask", &counter("keyed"), "Raise", r#"{"by": 5}"#, "--idempotency-key", "once"])
}

fn assert_whole(agent: &Agent, release: Release) {
    (1..=COUNTERS).for_each(|key| assert_eq!(value(agent, key), key));
    assert_eq!(value(agent, "last"), 1);
    if release >= Release::V0_1_2 {
        assert_eq!(raise_once(agent), 5);
        let expected = json!({ "balance": 30, "sent": 0, "received": 1, "returned": 0 });
        wait_for("the transfer", || (read(agent, "ledger.payer/bob", "Totals") == expected).then_some(()));
    }
    if release == Release::V0_1_2 {
        wait_for("the reminder", || (read(agent, "probe.alarm/a", "Rings")["rings"] == 1).then_some(()));
    }
    if release == Release::V0_1_3 {
        assert_eq!(agent.ask(JOURNAL, "Audit", "null"), ROWS);
        says(&overflow::deploy(agent, "whole"), true, "is running");
        overflow::assert_exact(agent, QUESTIONS);
    }
}

/// The earlier command is refused by the new agent, and the earlier agent refuses the migrated data directory.
fn assert_no_way_back(agent: &mut Agent, release: Release) {
    let earlier = release.file("odeon");
    let status = Command::new(&earlier).arg("--agent").arg(agent.data.join("agent.sock")).arg("status").output();
    says(&Ran::new(status.expect("odeon starts")), false, &format!("this agent runs Odeon {VERSION}"));
    assert!(agent.stop());
    agent.again_as(&earlier, release.agent_args());
    says(&agent.ends(), false, "it has version 2");
}

fn upgrade_from(release: Release) {
    let args = release.agent_args();
    let mut convention = Convention::of(&release.file("odeon"), 3, args);
    let token = convention.token("member");
    convention.spawn(&token, args).ready();
    convention.agents[2..].iter_mut().for_each(|agent| undo_a_rolling_update(agent, release));
    let names = release.deploy(&convention.agents[0], &release.file("probe"), &release.file("python"));
    fill(&convention.agents[0], release);
    convention.agents.iter_mut().for_each(Agent::kill);

    convention.agents.iter_mut().for_each(|agent| agent.again_as(&executable("odeon"), args));
    names.iter().for_each(|name| until_needs_rebuilding(&convention.agents, name));
    let agent = &convention.agents[0];
    release.deploy(agent, &executable("probe"), Path::new(PYTHON));
    assert_whole(agent, release);
    says(&agent.odeon(&["rollback", "probe"]), false, "needs rebuilding");
    assert_no_way_back(&mut convention.agents[1], release);
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_1() {
    upgrade_from(Release::V0_1_1);
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_2() {
    upgrade_from(Release::V0_1_2);
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_3() {
    upgrade_from(Release::V0_1_3);
}
