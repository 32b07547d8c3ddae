//! Clusters of earlier releases are upgraded host by host under load. `.ci/long upgrade` builds their programs and runs these tests.

mod flows;

use crate::{
    deployments::says,
    harness::{Agent, Convention, executable, wait_for},
    store::{
        counter,
        load::{self, Load},
        text, until_replicated, value,
    },
};
use flows::Flows;
use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const RELEASE_0_1_1: &str = "5030ccd";
const RELEASE_0_1_2: &str = "2a2c64c";
const RELEASE_0_1_3: &str = "167383ac";
const PYTHON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../python");
/// The earlier programs are not optimized, so a higher rate would leave no processor time for the upgrade.
const PAUSE: Duration = Duration::from_millis(200);

/// Returns a file that `programs.sh` has built.
fn previous(commit: &str, name: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("ODEON_PREVIOUS").expect("ODEON_PREVIOUS names a folder")).join(commit).join(name)
}

/// Three hosts with large states, and with counters that are raised all the time.
struct Upgrade {
    convention: Convention,
    load: Load,
    large: usize,
    flows: Option<Flows>,
}

impl Upgrade {
    /// `payers` are the actor types that make transfers. There are none if the release has no workflows.
    fn begin(convention: Convention, payers: &'static [&'static str]) -> Self {
        let large = load::fill(&convention.agents[0], 5);
        until_replicated(&convention.agents[0], 3);
        let flows = (!payers.is_empty()).then(|| Flows::start(&convention, payers));
        let upgrade = Self { load: Load::paced(&convention.agents[0], PAUSE), convention, large, flows };
        upgrade.work_continues();
        upgrade
    }

    #[track_caller]
    fn work_continues(&self) {
        self.load.continues();
        self.flows.iter().for_each(Flows::continues);
    }

    /// Restarts one host after the other with today's agent.
    fn restart_hosts(&mut self, args: &[&str], while_down: impl Fn(&Agent)) {
        for index in 0..3 {
            self.load.fall_back_to(&self.convention.agents[(index + 1) % 3]);
            assert!(self.convention.agents[index].stop());
            self.work_continues();
            let agent = &mut self.convention.agents[index];
            while_down(agent);
            agent.again_as(&executable("odeon"), args);
            agent.ready();
            self.work_continues();
        }
        until_replicated(&self.convention.agents[0], 3);
    }

    /// Checks the results. The last host then has to have every state without the other two.
    fn finish(self) {
        let Self { convention, load, large, flows } = self;
        if let Some(flows) = flows {
            flows.finish(&convention);
        }
        load.fall_back_to(&convention.agents[2]);
        for index in [0, 1] {
            convention.agents[index].json(&["leave"]);
        }
        load.continues();
        load::assert_at_least(&convention.agents[2], load.acknowledged());
        load::assert_filled(&convention.agents[2], large);
    }
}

/// The second host is then refilled from one replica of each release.
fn wipe_second_replica(agent: &Agent) {
    if agent.name == "h2" {
        std::fs::remove_file(agent.data.join("states.redb")).expect("it is there");
    }
}

/// Deploys the probe's workflows, and the Python ledger with the `odeon` package that is in the folder `python`.
fn deploy_workflows(agent: &Agent, probe: &Path, python: &Path) {
    agent.json(&["deploy", "probe", text(probe), "--", "workflows", "v1"]);
    agent.json(&["deploy", "ledger", text(&bundle(agent, "data/3/ledger.py", python))]);
}

/// Packs a script with the `odeon` package that is in the folder `python`.
fn bundle(agent: &Agent, script: &str, python: &Path) -> PathBuf {
    let (script, bundle) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(script), agent.data.with_extension("bundle"));
    let packed = Command::new("python3")
        .args(["-m", "odeon.bundle", text(&script), text(&bundle)])
        .env("PYTHONPATH", python)
        .status();
    assert!(packed.expect("python3 starts").success());
    bundle
}

/// Upgrades the agents first, which then run the earlier worker, and afterwards the worker.
fn upgrade_hosts_with_workers(commit: &str, worker_args: &str, payers: &'static [&'static str]) {
    let [old, new] =
        [previous(commit, "probe"), executable("probe")].map(|probe| format!("{} {worker_args}", text(&probe)));
    let mut upgrade = Upgrade::begin(Convention::of(&previous(commit, "odeon"), 3, &["--worker", &old]), payers);
    upgrade.restart_hosts(&["--worker", &old], |_| {});
    upgrade.restart_hosts(&["--worker", &new], |_| {});
    upgrade.finish();
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_1_with_a_deployment() {
    let convention = Convention::of(&previous(RELEASE_0_1_1, "odeon"), 3, &[]);
    convention.agents[0].json(&["deploy", "probe", text(&previous(RELEASE_0_1_1, "probe"))]);
    let mut upgrade = Upgrade::begin(convention, &[]);
    upgrade.restart_hosts(&[], wipe_second_replica);
    let agent = &upgrade.convention.agents[0];
    let refused = agent.odeon(&["ask", &counter("old"), "Raise", "--idempotency-key", "k"]);
    assert!(refused.code != 0 && refused.err.contains("earlier version"), "{refused:?}");
    assert_eq!(value(agent, "old"), 0, "a worker of the previous release must not ignore the key");
    agent.json(&["deploy", "probe", text(&executable("probe"))]);
    upgrade.finish();
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_1_with_workers() {
    upgrade_hosts_with_workers(RELEASE_0_1_1, "", &[]);
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_2_with_rust_and_python_deployments() {
    let (old, args) = (|name| previous(RELEASE_0_1_2, name), ["--python", "python3"]);
    let convention = Convention::of(&old("odeon"), 3, &args);
    deploy_workflows(&convention.agents[0], &old("probe"), &old("python"));
    let mut upgrade = Upgrade::begin(convention, &["probe.payer", "ledger.payer"]);
    upgrade.restart_hosts(&args, wipe_second_replica);
    deploy_workflows(&upgrade.convention.agents[0], &executable("probe"), Path::new(PYTHON));
    upgrade.work_continues();
    upgrade.convention.agents[0].json(&["rollback", "probe"]);
    upgrade.work_continues();
    upgrade.finish();
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_2_a_rollback_is_refused_while_a_state_needs_the_additional_room() {
    let convention = Convention::one(&[]);
    let h1 = &convention.agents[0];
    for probe in [previous(RELEASE_0_1_2, "probe"), executable("probe")] {
        h1.json(&["deploy", "probe", text(&probe), "--no-way-back"]);
    }
    // The stored replies take the state beyond 1 MiB, although its fields are smaller.
    h1.ask(&counter("large"), "Fill", r#"{"bytes": 1048300}"#);
    for key in 0..4 {
        h1.json(&[
            "ask",
            &counter("large"),
            "Raise",
            r#"{"by": 1}"#,
            "--idempotency-key",
            &key.to_string().repeat(200),
        ]);
    }
    let refused = h1.odeon(&["rollback", "probe"]);
    assert!(refused.code != 0 && refused.err.contains("Odeon 0.1.2") && refused.err.contains("/large"), "{refused:?}");
    h1.ask(&counter("large"), "Fill", r#"{"bytes": 0}"#);
    h1.json(&["rollback", "probe"]);
    assert_eq!(value(h1, "large"), 4);
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_3_with_workers() {
    upgrade_hosts_with_workers(RELEASE_0_1_3, "workflows v1", &["probe.payer"]);
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_2_with_workers() {
    upgrade_hosts_with_workers(RELEASE_0_1_2, "workflows v1", &["probe.payer"]);
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_2_a_worker_keeps_the_tasks_and_schedules_of_a_later_one() {
    let convention = Convention::one(&["--python", "python3"]);
    let (h1, old) = (&convention.agents[0], previous(RELEASE_0_1_2, "python"));
    let deploy = |python: &Path, options: &[&str]| {
        h1.odeon(&[&["deploy", "app", text(&bundle(h1, "../python/tests/subscription.py", python))], options].concat())
    };
    let note = |text: &str| h1.ask("subscription/a", "Note", &format!(r#"{{"text": "{text}"}}"#)).to_string();
    says(&deploy(Path::new(PYTHON), &[]), true, "");
    h1.ask("subscription/a", "Subscribe", "{}");
    let id = h1.json(&["tasks"])[0]["id"].to_string();
    says(&deploy(&old, &[]), false, "tasks");
    says(&deploy(&old, &["--force"]), true, "");
    wait_for("the old worker to try the schedule", || (h1.json(&["reminders"])[0]["failures"] != 0).then_some(()));
    note("saved by the old worker");
    assert_eq!(h1.json(&["tasks"])[0]["id"].to_string(), id);
    says(&deploy(Path::new(PYTHON), &["--env", "IS_OPEN=1"]), true, "");
    let notes = wait_for("the result and two ticks", || {
        Some(note("")).filter(|notes| notes.contains(&id) && notes.matches("tick").count() >= 2)
    });
    assert!(notes.contains("saved by the old worker") && notes.matches(&id).count() == 1, "{notes}");
}

#[test]
#[ignore = "needs the programs of earlier releases: .ci/long upgrade"]
fn from_0_1_2_a_backlog_and_a_table_wait_for_the_upgrade_of_older_agents() {
    use crate::tables::{JOURNAL, overflow};
    let mut convention = Convention::of(&previous(RELEASE_0_1_2, "odeon"), 3, &[]);
    let [journal, survey] =
        ["journal v1", "survey whole"].map(|words| format!("{} {words}", text(&executable("probe"))));
    let upgrade = |agent: &mut Agent| {
        assert!(agent.stop());
        agent.again_as(&executable("odeon"), &["--worker", &journal, "--worker", &survey]);
        agent.ready();
    };
    upgrade(&mut convention.agents[0]);
    let h1 = &convention.agents[0];
    // The older agents would delete the survey without its backlog, so the backlog must not be acknowledged yet.
    let begin = r#"{"questions": 1200, "respondents": 4, "bytes": 1000}"#;
    says(&h1.odeon(&["ask", overflow::SURVEY, "Begin", begin]), false, "no reply");
    wait_for("the cause to be reported", || h1.odeon(&["doctor"]).out.contains("need a table").then_some(()));
    h1.ask(JOURNAL, "Append", "3000");
    says(&h1.odeon(&["ask", JOURNAL, "Append", "1"]), false, "h2");
    convention.agents[1..].iter_mut().for_each(upgrade);
    let h1 = &convention.agents[0];
    wait_for("the table to be written", || (h1.odeon(&["ask", JOURNAL, "Append", "0"]).code == 0).then_some(()));
    assert_eq!(h1.ask(JOURNAL, "Audit", "null"), 3000);
    overflow::assert_exact(h1, 1200);
}
