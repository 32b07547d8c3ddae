//! Operators' requests, carried out on a directory with three hosts.

use crate::{
    Directory, HostView, Liveness,
    capability::Map,
    directory::{Answer, Command, Denied, Role},
    rollout::{DeployDuty, Request, Response, Target, respond},
    testing::{claim_of, declaration, four_voters, joiner, node},
};
use odeon_protocol::{
    deployment::{BuildId, DeployRequest, DeployStep},
    directory::{Declaration, Joiner, TokenId},
    limits::{DEPLOYMENTS_MAX, HISTORY_BUILDS_MAX, HISTORY_ENTRIES_MAX},
    rollout::{RolloutOutcome, RolloutStep},
};
use std::collections::BTreeMap;

struct Cluster {
    directory: Directory,
    options: DeployRequest,
    time: u64,
}

const fn build(number: u64) -> Target {
    Target::Build(BuildId { hash: [0; 32], bytes: number })
}

impl Cluster {
    /// Returns a cluster that has deployed these builds.
    fn with(builds: &[u64]) -> Self {
        let options = DeployRequest { name: "a".into(), ..DeployRequest::default() };
        let mut cluster = Self { directory: four_voters(), options, time: 0 };
        builds.iter().for_each(|number| cluster.deploy(build(*number)));
        cluster
    }

    fn respond(&self, target: Target) -> Result<Response, String> {
        let host = |number| HostView {
            node: node(number),
            name: format!("h{number}"),
            liveness: Liveness::Up,
            ..HostView::default()
        };
        let request = Request { options: &self.options, target, canary: None, by: "ann".into(), time: self.time };
        respond(&self.directory, &[1, 2, 3].map(host), &request).map_err(|refusal| refusal.text)
    }

    fn apply(&mut self, command: impl FnOnce(String, u64) -> Command) {
        let attempt = self.directory.deployments().get(&self.options.name).map_or(0, |record| record.attempts);
        let mut follower = self.directory.without_secrets();
        let applied = self.directory.apply(&command(self.options.name.clone(), attempt));
        applied.delta.iter().for_each(|delta| follower.follow(delta).unwrap());
        assert_eq!((applied.answer, follower), (Answer::Done, self.directory.without_secrets()));
    }

    fn step(&mut self, step: DeployStep) {
        self.apply(|name, attempt| Command::Deploy { name, attempt, step });
    }

    fn rollout_step(&mut self, step: RolloutStep) {
        self.apply(|name, attempt| Command::Rollout { name, attempt, step });
    }

    /// Begins a rollout, and lets every host check it.
    fn begin(&mut self, target: Target) {
        let Ok(Response::Begin(attempt, rollout, terms, _)) = self.respond(target) else {
            panic!("{:?}", self.respond(target))
        };
        let begin =
            Command::Rollout { name: self.options.name.clone(), attempt, step: RolloutStep::Begin(rollout, terms) };
        // A new leader may get the command again.
        (0..2).for_each(|_| self.apply(|_, _| begin.clone()));
        (1..=3).for_each(|host| self.step(DeployStep::Checked(node(host), [("poll.question".into(), true)].into())));
    }

    /// Proposes the first rollout of a deployment whose name is this number.
    fn propose_new(&mut self, number: usize) -> Answer {
        self.options.name = format!("d{number}");
        let Ok(Response::Begin(attempt, rollout, terms, _)) = self.respond(build(1)) else { panic!("it begins") };
        let step = RolloutStep::Begin(rollout, terms);
        self.directory.apply(&Command::Rollout { name: self.options.name.clone(), attempt, step }).answer
    }

    fn deploy(&mut self, target: Target) {
        self.begin(target);
        (1..=3).for_each(|host| self.step(DeployStep::Done(node(host))));
    }

    /// Returns the build that each host offers.
    fn offered(&self) -> [u64; 3] {
        let duty = |host| DeployDuty::of(&self.directory, &self.options.name, node(host), &Map::new());
        [1, 2, 3].map(|host| duty(host).offered.map_or(0, |version| version.build.bytes))
    }

    fn outcomes(&self) -> Vec<RolloutOutcome> {
        self.directory
            .history_of(&self.options.name)
            .unwrap()
            .entries
            .iter()
            .map(|entry| entry.outcome.clone())
            .collect()
    }
}

#[test]
fn hosts_switch_one_after_the_other_and_a_failure_reverts_them_if_it_can() {
    for (no_way_back, after) in [(false, [1; 3]), (true, [2; 3])] {
        let mut cluster = Cluster::with(&[1]);
        cluster.options.no_way_back = no_way_back;
        cluster.begin(build(2));
        cluster.apply(|name, attempt| Command::Deploy {
            name,
            attempt: attempt - 1,
            step: DeployStep::Failed("late".into()),
        });
        assert_eq!(cluster.offered(), [2, 1, 1]);
        cluster.step(DeployStep::Done(node(1)));
        assert_eq!(cluster.offered(), [2, 2, 1]);
        cluster.step(DeployStep::Failed("crashed".into()));
        cluster.step(DeployStep::Done(node(2)));
        assert_eq!(cluster.offered(), after);
    }
}

#[test]
fn a_failed_dry_run_is_told_apart_from_a_failed_rollout() {
    let mut cluster = Cluster::with(&[1]);
    assert!(!cluster.directory.is_last_rollout_dry("a"));
    for is_dry in [true, false, true] {
        cluster.options.dry_run = is_dry;
        let Ok(Response::Begin(attempt, rollout, terms, _)) = cluster.respond(build(2)) else { panic!("it begins") };
        cluster.directory.apply(&Command::Rollout {
            name: "a".into(),
            attempt,
            step: RolloutStep::Begin(rollout, terms),
        });
        assert_eq!(cluster.directory.is_last_rollout_dry("a"), is_dry);
        cluster.step(DeployStep::Failed("refused".into()));
        assert!(cluster.directory.deployments()["a"].error.is_some());
        assert_eq!(cluster.directory.is_last_rollout_dry("a"), is_dry);
    }
}

#[test]
fn a_dry_run_leaves_no_trace_and_one_rollout_runs_at_a_time() {
    let mut cluster = Cluster::with(&[1]);
    cluster.options.dry_run = true;
    cluster.begin(build(2));
    assert_eq!((cluster.offered(), cluster.outcomes().len()), ([1; 3], 1));
    cluster.options.dry_run = false;
    let Ok(Response::Begin(attempt, rollout, terms, _)) = cluster.respond(build(3)) else { panic!("it begins") };
    cluster.begin(build(2));
    assert!(cluster.respond(build(3)).unwrap_err().contains("is being deployed"));
    assert!(matches!(cluster.respond(build(2)), Ok(Response::Running(..))), "a repeated command follows its rollout");
    let raced = Command::Rollout { name: "a".into(), attempt, step: RolloutStep::Begin(rollout, terms) };
    assert_eq!(cluster.directory.apply(&raced).answer, Answer::Denied(Denied::RollingOut("a".into())));
}

#[test]
fn a_rollback_aborts_a_rollout_but_not_another_rollback() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.begin(build(3));
    assert!(matches!(cluster.respond(Target::Previous), Ok(Response::Abort(3))));
    assert!(cluster.respond(Target::Version(9)).is_err(), "a mistyped version aborts nothing");
    cluster.rollout_step(RolloutStep::Abort("bob".into()));
    assert_eq!((cluster.offered(), cluster.outcomes().pop()), ([2; 3], Some(RolloutOutcome::Aborted("bob".into()))));
    cluster.begin(Target::Previous);
    assert_eq!(cluster.offered(), [1; 3], "all hosts switch at once");
    assert!(matches!(cluster.respond(Target::Previous), Ok(Response::Running(4, _))));
    cluster.rollout_step(RolloutStep::Abort("bob".into()));
    cluster.options.trial_ms = Some(60_000);
    cluster.begin(Target::Previous);
    cluster.options.trial_ms = None;
    assert!(matches!(cluster.respond(Target::Previous), Ok(Response::Abort(5))), "it has a trial");
}

#[test]
fn a_stopped_first_rollout_can_be_discarded_by_force() {
    let mut cluster = Cluster::with(&[]);
    cluster.options.no_way_back = true;
    cluster.begin(build(1));
    cluster.rollout_step(RolloutStep::Abort("bob".into()));
    assert!(cluster.offered() == [1, 0, 0] && cluster.respond(Target::Previous).unwrap_err().contains("--force"));
    cluster.options.force = true;
    assert!(matches!(cluster.respond(Target::Previous), Ok(Response::Discard(1))));
    cluster.rollout_step(RolloutStep::Discard);
    assert_eq!(cluster.offered(), [0; 3]);
}

#[test]
fn large_settings_do_not_push_the_previous_version_out_of_the_history() {
    let mut cluster = Cluster::with(&[]);
    cluster.options.args = Some(vec!["a".repeat(12 << 10)]);
    [1, 2].into_iter().for_each(|number| cluster.deploy(build(number)));
    cluster.begin(build(3));
    cluster.step(DeployStep::Failed("it crashed".into()));
    cluster.deploy(Target::Previous);
    assert_eq!(cluster.offered(), [1; 3]);
}

#[test]
fn an_abort_keeps_the_switched_hosts_until_the_stored_states_are_checked() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.begin(build(3));
    cluster.rollout_step(RolloutStep::Reviewed { is_reversible: false, type_names: BTreeMap::new() });
    cluster.rollout_step(RolloutStep::Abort("bob".into()));
    assert_eq!(cluster.offered(), [3, 2, 2]);
    cluster.begin(Target::Previous);
    cluster.step(DeployStep::Failed("a state does not fit".into()));
    assert_eq!(cluster.offered(), [3, 2, 2]);
    cluster.deploy(Target::Previous);
    assert_eq!(cluster.offered(), [2; 3]);
    cluster.deploy(Target::Previous);
    assert_eq!(cluster.offered(), [1; 3]);
}

fn fail_after_lossy_review(cluster: &mut Cluster) {
    cluster.begin(build(3));
    cluster.rollout_step(RolloutStep::RevertLosesValues);
    cluster.step(DeployStep::Done(node(1)));
    cluster.step(DeployStep::Failed("it crashed".into()));
}

#[test]
fn a_failure_is_followed_by_a_checked_rollback_if_a_revert_could_lose_values() {
    let mut cluster = Cluster::with(&[1, 2]);
    fail_after_lossy_review(&mut cluster);
    assert_eq!(cluster.offered(), [3, 3, 2]);
    assert_eq!(cluster.directory.cause_of_rollback("a"), Some("it crashed"));
    (1..=3).for_each(|host| cluster.step(DeployStep::Checked(node(host), BTreeMap::new())));
    assert_eq!(cluster.offered(), [2; 3]);
    (1..=3).for_each(|host| cluster.step(DeployStep::Done(node(host))));
    cluster.deploy(Target::Previous);
    assert_eq!(cluster.offered(), [1; 3]);
    assert_eq!(cluster.directory.cause_of_rollback("a"), None);
}

#[test]
fn a_refused_automatic_rollback_leaves_the_rollout_stopped() {
    let mut cluster = Cluster::with(&[1, 2]);
    fail_after_lossy_review(&mut cluster);
    cluster.rollout_step(RolloutStep::RevertLosesValues);
    cluster.step(DeployStep::Failed("a value would be lost".into()));
    assert_eq!(cluster.offered(), [3, 3, 2]);
    assert_eq!(cluster.directory.deployments()["a"].rollout, None);
    cluster.deploy(build(4));
    assert_eq!(cluster.offered(), [4; 3]);
}

#[test]
fn loads_are_checked_from_a_lossy_review_until_one_version_is_left_or_the_loss_is_accepted() {
    let mut cluster = Cluster::with(&[1, 2]);
    let old = cluster.directory.deployments()["a"].current.clone().unwrap();
    let is_checked = |cluster: &Cluster| cluster.directory.may_lose_values("a", &old);
    cluster.begin(build(3));
    assert!(!is_checked(&cluster));
    cluster.rollout_step(RolloutStep::RevertLosesValues);
    assert!(is_checked(&cluster));
    let new = cluster.directory.running_entry("a").unwrap().version.clone();
    assert!(!cluster.directory.may_lose_values("a", &new));
    let hosts = [1, 2, 3].map(|number| HostView { node: node(number), ..HostView::default() });
    assert_eq!(cluster.directory.hosts_behind("a", &new, &hosts), [node(2), node(3)]);
    assert_eq!(cluster.directory.hosts_behind("a", &old, &hosts), []);
    cluster.step(DeployStep::Failed("it crashed".into()));
    (1..=3).for_each(|host| cluster.step(DeployStep::Checked(node(host), BTreeMap::new())));
    assert!(is_checked(&cluster), "an actor may have saved a value since the check of the rollback");
    cluster.step(DeployStep::Failed("an actor does not start".into()));
    assert!(is_checked(&cluster) && cluster.directory.has_unfinished_rollout());
    cluster.options.allow_data_loss = true;
    cluster.begin(Target::Previous);
    assert!(!is_checked(&cluster));
    (1..=3).for_each(|host| cluster.step(DeployStep::Done(node(host))));
    assert!(!is_checked(&cluster) && !cluster.directory.has_unfinished_rollout());
}

#[test]
fn a_repeated_rollback_does_not_accept_a_second_loss() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.options.allow_data_loss = true;
    cluster.deploy(Target::Previous);
    assert!(cluster.respond(Target::Previous).unwrap_err().ends_with("add `--to 1`"));
    cluster.deploy(Target::Version(1));
    assert_eq!(cluster.offered(), [1; 3]);
}

#[test]
fn an_automatic_rollback_omits_a_host_that_has_lost_its_lease() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.begin(build(3));
    cluster.rollout_step(RolloutStep::RevertLosesValues);
    let generation = cluster.directory.member(node(1)).unwrap().generation;
    cluster.apply(|_, _| Command::LeaseLost { node: node(1), generation });
    cluster.step(DeployStep::Failed("host h1 was lost".into()));
    let rollback = cluster.directory.deployments()["a"].rollout.as_ref().unwrap();
    assert_eq!(Vec::from_iter(rollback.hosts.iter().map(|host| host.node)), [node(2), node(3)]);
}

#[test]
fn a_failure_is_reverted_at_once_if_the_operator_has_accepted_a_loss() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.options.allow_data_loss = true;
    fail_after_lossy_review(&mut cluster);
    assert_eq!(cluster.offered(), [2; 3]);
    assert_eq!(cluster.directory.deployments()["a"].error.as_deref(), Some("it crashed"));
}

#[test]
fn a_second_rollback_skips_what_was_rolled_back() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    for expected in [2, 1] {
        cluster.deploy(Target::Previous);
        assert_eq!(cluster.offered(), [expected; 3]);
    }
    assert!(cluster.respond(Target::Previous).unwrap_err().contains("--to"));
    cluster.deploy(Target::Version(3));
    cluster.deploy(build(4));
    cluster.deploy(Target::Previous);
    assert_eq!(cluster.offered(), [3; 3], "it was deployed again on purpose");
}

#[test]
fn failed_rollouts_do_not_push_good_versions_out_of_the_history() {
    let mut cluster = Cluster::with(&[1, 2]);
    for _ in 0..2 * HISTORY_ENTRIES_MAX {
        cluster.begin(build(3));
        cluster.step(DeployStep::Failed("é".repeat(1000)));
    }
    assert!(cluster.outcomes().len() <= HISTORY_ENTRIES_MAX);
    cluster.deploy(Target::Previous);
    assert_eq!(cluster.offered(), [1; 3]);
}

#[test]
fn a_type_has_one_owner_and_a_mistyped_deployment_is_forgotten() {
    let mut cluster = Cluster::with(&[1]);
    cluster.options.name = "typo".into();
    cluster.begin(build(2));
    assert_eq!(
        cluster.directory.deployments()["typo"].error.as_deref(),
        Some("the type poll.question belongs to the deployment a")
    );
    cluster.options.name = "a".into();
    cluster.time = 3600;
    cluster.deploy(build(2));
    assert_eq!(cluster.directory.deployments().keys().collect::<Vec<_>>(), ["a"]);
}

#[test]
fn removed_variables_and_stranded_names_are_announced() {
    let mut cluster = Cluster::with(&[]);
    cluster.options.env = [("A".into(), Some("1".into())), ("KEPT".into(), Some("1".into()))].into();
    cluster.deploy(build(1));
    let pinned = Declaration { on: Some("h4".into()), ..declaration() }.into();
    cluster.directory.apply(&Command::Claim(odeon_protocol::directory::Claim {
        declaration: pinned,
        ..claim_of(1, "pinned", 4, 0)
    }));
    cluster.options.env = [("A".into(), None), ("B".into(), Some("secret".into()))].into();
    let Ok(Response::Begin(.., announcement)) = cluster.respond(build(1)) else { panic!("it begins") };
    assert_eq!(announcement.changes, ["env B is set", "env A is removed"]);
    assert!(announcement.warnings[0].starts_with("pinned will not run"), "{announcement:?}");
    cluster.options.clears_env = true;
    let Ok(Response::Begin(.., announcement)) = cluster.respond(build(1)) else { panic!("it begins") };
    assert_eq!(announcement.changes, ["env B is set", "env A is removed", "env KEPT is removed"]);
}

#[test]
fn a_member_outside_a_rollout_can_only_report_a_lost_host() {
    let mut cluster = Cluster::with(&[1]);
    cluster.directory.apply(&Command::Admit {
        token: TokenId(1),
        joiner: Joiner { role: Role::Member, ..joiner(5) },
        now: 10,
    });
    cluster.begin(build(2));
    assert_eq!([3, 4, 5].map(|host| cluster.directory.may_fail_rollout(node(host), "a")), [true, true, false]);
    cluster.directory.apply(&Command::LeaseLost { node: node(2), generation: 1 });
    assert!(cluster.directory.may_fail_rollout(node(5), "a"));
}

#[test]
fn a_removed_deployment_makes_room_for_another() {
    let mut cluster = Cluster::with(&[]);
    (0..DEPLOYMENTS_MAX).for_each(|number| assert_eq!(cluster.propose_new(number), Answer::Done));
    assert!(matches!(cluster.propose_new(DEPLOYMENTS_MAX), Answer::Denied(Denied::TooMany { .. })));
    cluster.options.name = "d0".into();
    cluster.step(DeployStep::Remove);
    assert_eq!(cluster.propose_new(DEPLOYMENTS_MAX), Answer::Done);
}

#[test]
fn new_builds_replace_the_oldest_ones_that_are_kept() {
    let builds = Vec::from_iter(1..=HISTORY_BUILDS_MAX as u64 + 2);
    let kept = Cluster::with(&builds).directory.recent_builds();
    assert_eq!(Vec::from_iter(kept.iter().rev().map(|build| build.bytes)), builds[2..]);
}
