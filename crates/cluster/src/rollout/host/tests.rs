use super::*;
use crate::testing::node;
use RolloutAction::{AskForFailures, Check, Kill, Launch, Offer, Retire, Stop, Wake};
use odeon_protocol::rollout::RolloutTerms;

/// A host whose units have the number of their version. It starts processes at once, and retiring ones are as `census` says.
#[derive(Default)]
struct Host {
    rollout: HostRollout,
    duty: DeployDuty,
    now: Time,
    census: Census,
}

fn version(number: u64) -> Arc<WorkerVersion> {
    Arc::new(WorkerVersion { number, ..WorkerVersion::default() })
}

impl Host {
    fn running_version_1() -> Self {
        let duty = DeployDuty { current: Some(version(1)), offered: Some(version(1)), ..DeployDuty::default() };
        let mut host = Self { duty, ..Self::default() };
        assert_eq!(host.run(0), [Launch(version(1)), Offer(1)]);
        host
    }

    /// Begins the rollout of version 2, and takes it up to the switch.
    fn switch(&mut self, terms: RolloutTerms) {
        let trial = Duration::from_secs(3);
        let start_timeout = Duration::from_secs(10);
        let stage = RolloutStage::Preparing;
        let rollout = RolloutDuty {
            attempt: 2,
            version: version(2),
            stage,
            is_first: true,
            trial,
            start_timeout,
            no_way_back: false,
            terms,
        };
        self.duty.staged = Some(version(2));
        self.duty.rollout = Some(rollout.clone());
        assert_eq!((self.run(1), self.state(), self.step()), (vec![Launch(version(2)), Check(2)], "checking", None));
        self.event(RolloutEvent::Checked(2, 2, Ok(DeployedTypes::new())));
        assert_eq!((self.run(1), self.state()), (vec![], "checked"));
        assert!(matches!(self.step(), Some(DeployStep::Checked(..))));
        self.duty.offered = Some(version(2));
        self.duty.staged = None;
        self.duty.rollout = Some(RolloutDuty { stage: RolloutStage::Checked, ..rollout });
    }

    fn revert(&mut self) {
        self.duty.offered = Some(version(1));
        self.duty.rollout = None;
    }

    fn event(&mut self, event: RolloutEvent) {
        self.rollout.handle(self.now, event);
    }

    fn start_actor(&mut self, number: u64, serial: u64) {
        let label = format!("t/{serial}").into();
        let type_name = "t".into();
        self.event(RolloutEvent::ActorStarting {
            serial: Serial(serial),
            version: version(number),
            label,
            type_name,
            is_member: false,
        });
    }

    /// Runs for this many seconds, and returns the actions apart from the counts.
    fn run(&mut self, seconds: u32) -> Vec<RolloutAction> {
        let until = self.now + Duration::from_secs(seconds.into());
        let mut all = Vec::new();
        loop {
            let actions = self.rollout.reconcile(self.now, self.duty.clone(), |_| BuildState::Ready);
            if actions.is_empty() && self.now >= until {
                return all;
            }
            self.now = self.now + Duration::from_millis(if actions.is_empty() { 100 } else { 0 });
            for action in actions {
                match &action {
                    Launch(version) => {
                        self.event(RolloutEvent::Launched(version.number as u32, version.clone()));
                        self.event(RolloutEvent::Process(version.number as u32, ProcessState::Running));
                    }
                    RolloutAction::Evacuate(id, _) => self.event(RolloutEvent::Counted(*id, self.census)),
                    Stop(id) if self.census.starting == 0 => self.event(RolloutEvent::Ended(*id)),
                    _ => {}
                }
                all.extend(Some(action).filter(|action| !matches!(action, RolloutAction::Evacuate(..))));
            }
        }
    }

    fn state(&self) -> &'static str {
        self.rollout.status(|_| BuildState::Ready).map_or("none", |status| status.state)
    }

    fn step(&self) -> Option<DeployStep> {
        self.rollout.step(node(1), |_| BuildState::Ready)
    }

    #[track_caller]
    fn assert_failed(&self, text: &str) {
        assert!(matches!(self.step(), Some(DeployStep::Failed(why)) if why.contains(text)), "{:?}", self.step());
    }
}

#[test]
fn a_host_is_done_after_its_names_have_moved_and_started_and_the_trial_has_passed() {
    let mut host = Host::running_version_1();
    host.switch(RolloutTerms::default());
    host.census = Census { names: 5, starting: 0, is_awaited: true, ..Census::default() };
    assert_eq!((host.run(20), host.state()), (vec![Retire(1), Offer(2)], "moving"));
    host.census = Census::default();
    host.start_actor(2, 7);
    assert_eq!((host.run(5), host.state(), host.step()), (vec![Stop(1)], "moving", None));
    host.event(RolloutEvent::ActorSettled(Serial(7)));
    assert_eq!((host.run(2), host.state(), host.step()), (vec![], "trial", None));
    assert_eq!((host.run(1), host.state(), host.step()), (vec![], "running", Some(DeployStep::Done(node(1)))));
}

/// Returns a host that has been making its last five actors dormant for longer than the trial.
fn releasing() -> Host {
    let mut host = Host::running_version_1();
    host.switch(RolloutTerms::default());
    host.census = Census { names: 5, releases: 5, restarts: 500, is_awaited: true, ..Census::default() };
    assert_eq!((host.run(4), host.state(), host.step()), (vec![Retire(1), Offer(2)], "moving", None));
    host
}

#[test]
fn the_trial_runs_while_quiet_actors_become_dormant() {
    let mut host = releasing();
    host.census = Census { restarts: 500, ..Census::default() };
    host.event(RolloutEvent::MovesFinished);
    host.run(0);
    assert_eq!(host.step(), Some(DeployStep::Done(node(1))));
}

#[test]
fn the_trial_is_repeated_if_an_actor_starts_instead_of_becoming_dormant() {
    let late_starts: [fn(&mut Host); 3] = [
        |host| host.census.restarts += 1,
        |host| host.census.releases -= 1,
        |host| host.event(RolloutEvent::Process(1, ProcessState::Crashed("it ended".into()))),
    ];
    for start_late in late_starts {
        let mut host = releasing();
        start_late(&mut host);
        host.run(1);
        host.census = Census { restarts: host.census.restarts, ..Census::default() };
        host.run(1);
        assert_eq!(host.step(), None);
        host.run(3);
        assert_eq!(host.step(), Some(DeployStep::Done(node(1))));
    }
}

#[test]
fn a_version_that_hangs_in_its_start_fails_and_is_killed_within_seconds() {
    let mut host = Host::running_version_1();
    host.switch(RolloutTerms::default());
    host.start_actor(2, 7);
    assert_eq!((host.run(10), host.step()), (vec![Retire(1), Offer(2), Stop(1), AskForFailures], None));
    host.event(RolloutEvent::OthersFailures(Vec::new()));
    host.assert_failed("t/7 has not started after 10 s");
    host.revert();
    host.census = Census { names: 1, starting: 1, is_awaited: true, ..Census::default() };
    assert_eq!(host.run(5), [Launch(version(1)), Retire(2), Offer(1), Stop(2), Kill(2)]);
}

#[test]
fn a_failure_that_the_current_version_has_on_any_host_does_not_count() {
    let failure = |key: &str| Failure::new(key, key, "panicked: boom");
    let mut host = Host::running_version_1();
    host.event(RolloutEvent::ActorFailed(version(1), failure("here")));
    host.switch(RolloutTerms::default());
    host.run(1);
    host.event(RolloutEvent::ActorFailed(version(2), failure("here")));
    assert_eq!(host.run(1), []);
    host.event(RolloutEvent::ActorFailed(version(2), failure("elsewhere")));
    assert_eq!((host.run(5), host.step()), (vec![AskForFailures], None));
    host.event(RolloutEvent::OthersFailures(vec![failure("elsewhere").mark]));
    assert_eq!((host.run(0), host.step()), (vec![], Some(DeployStep::Done(node(1)))));
    host.event(RolloutEvent::ActorFailed(version(2), failure("new")));
    host.run(0);
    host.event(RolloutEvent::OthersFailures(Vec::new()));
    host.assert_failed("new panicked: boom");
    assert_eq!(host.rollout.known_failures(), [failure("here").mark], "a failed version excuses no later one");
    host.revert();
    host.run(0);
    host.duty.current = Some(version(3));
    host.run(0);
    assert_eq!(host.rollout.known_failures(), [], "nor does one that is not current any longer");
}

#[test]
fn only_the_actors_that_have_failed_in_a_reverted_version_are_woken() {
    let fail = |host: &mut Host, number, name: &str| host.event(RolloutEvent::NameFailed(version(number), name.into()));
    let mut host = Host::running_version_1();
    fail(&mut host, 1, "poisoned");
    host.switch(RolloutTerms::default());
    host.run(1);
    fail(&mut host, 2, "early");
    assert_eq!(host.run(0), []);
    host.revert();
    assert_eq!(host.run(0), [Launch(version(1)), Retire(2), Offer(1), Wake(vec!["early".into()])]);
    fail(&mut host, 2, "late");
    assert_eq!(host.run(0), [Wake(vec!["late".into()])]);
}

#[test]
fn force_ignores_failing_actors_but_not_a_crashed_worker() {
    let mut host = Host::running_version_1();
    host.switch(RolloutTerms { force: true, ..RolloutTerms::default() });
    host.start_actor(2, 7);
    host.run(1);
    host.event(RolloutEvent::ActorFailed(version(2), Failure::new("a", "t", "panicked")));
    assert_eq!((host.run(4), host.step()), (vec![], Some(DeployStep::Done(node(1)))));
    host.event(RolloutEvent::Process(2, ProcessState::Crashed("it ended".into())));
    host.assert_failed("it ended");
}

#[test]
fn a_version_that_has_begun_to_exit_does_not_pass_its_trial() {
    let mut host = Host::running_version_1();
    host.switch(RolloutTerms::default());
    host.run(1);
    host.event(RolloutEvent::Exiting(version(2)));
    host.run(10);
    assert_eq!(host.step(), None);
    host.event(RolloutEvent::Process(2, ProcessState::Crashed("it ended".into())));
    host.assert_failed("it ended");
}

#[test]
fn a_slow_actor_gets_a_minute_in_a_rollout_and_seconds_in_a_rollback() {
    for (is_rollback, seconds) in [(false, 70), (true, 7)] {
        let mut host = Host::running_version_1();
        host.switch(RolloutTerms { is_rollback, ..RolloutTerms::default() });
        host.census = Census { names: 1, starting: 0, is_awaited: true, ..Census::default() };
        assert_eq!([host.run(seconds), host.run(1)], [vec![Retire(1), Offer(2)], vec![Stop(1)]]);
    }
}

#[test]
fn a_version_is_not_stopped_while_one_of_its_actors_cannot_be_saved() {
    for is_rollback in [false, true] {
        let mut host = Host::running_version_1();
        host.switch(RolloutTerms { is_rollback, ..RolloutTerms::default() });
        host.census = Census { names: 1, starting: 0, is_awaited: false, has_unsaved: true, ..Census::default() };
        assert_eq!((host.run(300), host.step()), (vec![Retire(1), Offer(2)], None));
        host.census = Census::default();
        assert_eq!(host.run(2), [Stop(1)]);
    }
}

#[test]
fn the_offered_version_stays_until_the_next_one_runs() {
    let mut host = Host::running_version_1();
    host.duty.offered = Some(version(3));
    assert_eq!(host.rollout.reconcile(host.now, host.duty.clone(), |_| BuildState::Fetching(0)), []);
    host.event(RolloutEvent::Launched(3, version(3)));
    host.event(RolloutEvent::Process(3, ProcessState::Crashed("it ended".into())));
    assert_eq!((host.run(5), host.rollout.offered(), host.state()), (vec![], Some(1), "failed"));
    host.event(RolloutEvent::Process(3, ProcessState::Running));
    assert_eq!((host.run(1), host.state()), (vec![Retire(1), Offer(3), Stop(1)], "running"));
}

#[test]
fn the_trial_begins_as_soon_as_the_last_move_has_finished() {
    let mut host = Host::running_version_1();
    host.switch(RolloutTerms::default());
    host.census = Census { names: 5, starting: 0, is_awaited: true, ..Census::default() };
    assert_eq!(host.run(0), [Retire(1), Offer(2)]);
    host.census = Census::default();
    assert_eq!((host.run(0), host.state()), (vec![], "moving"));
    host.event(RolloutEvent::MovesFinished);
    assert_eq!(host.run(0), [], "the old worker keeps running for a moment");
    assert_ne!(host.state(), "moving");
}

#[test]
fn open_requests_keep_a_replaced_version_until_the_grace_period_ends() {
    for (grace, seconds) in [(None, 30), (Some(Duration::from_secs(200)), 200)] {
        let mut host = Host::running_version_1();
        host.duty.grace = grace;
        host.census.has_open_requests = true;
        host.switch(RolloutTerms::default());
        assert!(!host.run(seconds - 1).contains(&Stop(1)));
        assert!(matches!(host.step(), Some(DeployStep::Done(_))), "the next host does not wait for them");
        assert_eq!(host.run(2), [Stop(1)]);
    }
}

#[test]
fn the_grace_period_begins_when_the_members_have_been_replaced() {
    let mut host = Host::running_version_1();
    host.census = Census { is_awaited: true, is_replacing: true, ..Census::default() };
    host.switch(RolloutTerms::default());
    assert!(!host.run(100).contains(&Stop(1)) && host.step().is_none());
    host.census = Census { has_open_requests: true, ..Census::default() };
    assert_eq!((host.run(29), host.run(2)), (vec![], vec![Stop(1)]));
}

#[test]
fn a_version_of_another_protocol_is_not_restarted_and_a_failed_replacement_returns_to_that_state() {
    let mut host = Host::running_version_1();
    host.event(RolloutEvent::OtherProtocol(1, "it is old".to_owned()));
    assert_eq!((host.run(60), host.state()), (vec![], "needs rebuilding"));
    assert_eq!(host.rollout.duty().offered, None, "the host does not wait for it");
    host.switch(RolloutTerms::default());
    assert_eq!(host.run(1), [Offer(2)]);
    assert_eq!(host.rollout.needs_rebuilding(), None);
    host.revert();
    assert_eq!((host.run(60), host.state()), (vec![Retire(2), Stop(2)], "needs rebuilding"));
}

#[test]
fn the_rollout_of_a_version_of_another_protocol_fails_even_with_force() {
    let mut host = Host::running_version_1();
    host.switch(RolloutTerms { force: true, is_rollback: true, ..RolloutTerms::default() });
    host.duty.offered = Some(version(1));
    host.duty.staged = Some(version(2));
    host.event(RolloutEvent::OtherProtocol(2, "it is old".to_owned()));
    assert_eq!(host.run(1), []);
    host.assert_failed("version 2 needs rebuilding: it is old");
    host.duty.staged = None;
    host.revert();
    assert_eq!((host.run(1), host.state()), (vec![], "running"));
}
