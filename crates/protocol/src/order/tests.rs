//! Sends every order and its report through postcard. An agent that asks itself skips the encoding, so tests on one host cannot do that.

use super::*;
use crate::{
    api::{
        ActorTimer, DeliveryRow, DeploymentHost, HandlerFailure, LogLevel, MessageDetail, PlannedMoves, Problem,
        QueuedMessages, ReminderRow, RunningHandler, SortKey, StayingName, StuckHandler, TaskRow, WorkflowDetail,
    },
    control::{decode, encode},
    peer::{PeerReply, PeerRequest},
    rollout::{PlanItem, Severity},
};
use serde_json::json;
use std::{collections::BTreeSet, fmt::Debug};

/// The names of the orders that have been checked.
#[derive(Default)]
struct Checked(BTreeSet<&'static str>);

impl Checked {
    #[track_caller]
    fn round_trip<O>(&mut self, order: O, pack: fn(O::Report) -> HostReport, report: O::Report)
    where
        O: Order<Report: Clone + Debug + PartialEq>,
    {
        let request = PeerRequest::Order(Box::new(order.into_order()));
        assert_eq!(decode(&encode(&request)), Ok(request));
        let reply = PeerReply::Report(Box::new(pack(report.clone())));
        let Ok(PeerReply::Report(received)) = decode(&encode(&reply)) else { panic!("{reply:?} cannot be decoded") };
        assert_eq!(O::unpack(*received), Some(report));
        self.0.extend(std::any::type_name::<O>().rsplit("::").next());
    }
}

/// Returns a list of one default item. Its optional fields are `None`, which is when serde may skip them.
fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

fn text() -> String {
    "x".to_owned()
}

fn unsaved() -> Vec<UnsavedStates> {
    vec![UnsavedStates { type_name: text(), count: 1, bytes: 2, seconds: 3, why: text() }]
}

fn moves_and_stops(checked: &mut Checked) {
    let drain = DrainReport { unsaved: unsaved(), staying_names: one::<StayingName>(), ..DrainReport::default() };
    checked.round_trip(Drain { within_ms: 5 }, HostReport::Drain, drain.clone());
    checked.round_trip(ReportDrain, HostReport::ReportDrain, drain.clone());
    checked.round_trip(Undrain, HostReport::Undrain, drain);
    checked.round_trip(Move { name: "a".into(), to: NodeId(2) }, HostReport::Move, MoveReport { anew: true });
    for error in [None, Some(text())] {
        let report = RebalanceHost { work: Some(0.5), moves: one::<PlannedMoves>(), error, ..RebalanceHost::default() };
        checked.round_trip(Rebalance { begins: true }, HostReport::Rebalance, report);
    }
    checked.round_trip(Work, HostReport::Work, 7);
    checked.round_trip(TakeWork(WorkOffer { names: vec!["a".into()], work: 1, seen: 2 }), HostReport::TakeWork, true);
    for scope in [
        StopScope::Actor("a".into()),
        StopScope::Instance(Direct::NONE),
        StopScope::Worker(text()),
        StopScope::Host(text()),
        StopScope::Deployment(text(), Some(3)),
    ] {
        checked.round_trip(CheckStop(PlannedStop::at_once(scope, false)), HostReport::CheckStop, unsaved());
    }
    checked.round_trip(ReleaseDeactivated("a".into()), HostReport::ReleaseDeactivated, ());
    let swap = MemberSwap { troupe: Direct::NONE, member: Direct::NONE, successor: Direct::NONE };
    checked.round_trip(ReplaceMember(swap), HostReport::ReplaceMember, true);
}

fn deployments_and_types(checked: &mut Checked) {
    let item = PlanItem { severity: Severity::DataLoss, subject: text(), text: text() };
    let plan = HostPlan { attempt: 2, items: vec![item] };
    let report = DeploymentReport { status: Some(DeploymentHost::default()), plan: Some(plan) };
    checked.round_trip(Deployments, HostReport::Deployments, BTreeMap::from([(text(), report)]));
    checked.round_trip(Failures(text()), HostReport::Failures, vec![FailureMark { actor: 1, signature: 2 }]);
    checked.round_trip(Schemas(vec![text()]), HostReport::Schemas, vec![0]);
    checked.round_trip(Types, HostReport::Types, one());
    let message = MessageDetail {
        schema: json!({ "type": "object", "required": ["é\n"], "maximum": u64::MAX }),
        example: json!([0.1, 1e300, -0.0, -1, null]),
        ..MessageDetail::default()
    };
    let detail = TypeDetail { args: json!({}), messages: vec![message], ..TypeDetail::default() };
    checked.round_trip(DescribeTypes(None), HostReport::DescribeTypes, vec![detail, TypeDetail::default()]);
    for converted in [None, Some(Ok(vec![1])), Some(Err(text()))] {
        let args = JsonArgs { type_name: text(), json: "{}".to_owned() };
        checked.round_trip(ConvertArgs(args), HostReport::ConvertArgs, converted);
    }
}

fn actors(checked: &mut Checked) {
    let attached = ActorRow { pid: Some(9), local_name: Some(text()), ..ActorRow::default() };
    let rows = vec![ActorRow::default(), attached];
    let query = ListQuery { sort: Some(SortKey::Mailbox), ..ListQuery::default() };
    checked.round_trip(Actors(query), HostReport::Actors, Page::whole(rows.clone()));
    checked.round_trip(AttachedActors, HostReport::AttachedActors, rows);
    checked.round_trip(Troupes, HostReport::Troupes, one());
    let workflow = WorkflowDetail {
        reminders: one::<ReminderRow>(),
        deliveries: one::<DeliveryRow>(),
        tasks: one::<TaskRow>(),
        ..WorkflowDetail::default()
    };
    let full = ActorDetail {
        pid: Some(9),
        state: Some(json!({ "count": 1 })),
        running: Some(RunningHandler::default()),
        senders: one::<QueuedMessages>(),
        timers: one::<ActorTimer>(),
        workflow: Some(workflow),
        last_failures: one::<HandlerFailure>(),
        ..ActorDetail::default()
    };
    for detail in [ActorDetail::default(), full] {
        checked.round_trip(Inspect { actor: text(), place: Some(Direct::NONE) }, HostReport::Inspect, detail);
    }
    checked.round_trip(ListDeactivated, HostReport::ListDeactivated, one());
    checked.round_trip(FindDeactivated(one()), HostReport::FindDeactivated, one());
    let errors = WakeErrors::from([("a".into(), (Default::default(), text()))]);
    checked.round_trip(ListWakeErrors, HostReport::ListWakeErrors, errors);
}

fn monitoring(checked: &mut Checked) {
    let mut figures = crate::activity::HandlerActivity::default();
    figures.handler.add(1_000_000, 3);
    let stats = HostStats {
        handlers: one(),
        actors: one(),
        history: BTreeMap::from([(5000, figures)]),
        failures: one(),
        stuck: vec![StuckHandler::default(), StuckHandler { pid: Some(9), ..StuckHandler::default() }],
    };
    checked.round_trip(Stats, HostReport::Stats, stats);
    let query = RecentQuery { level: Some(LogLevel::Warn), ..RecentQuery::default() };
    checked.round_trip(Logs(query), HostReport::Logs, one());
    checked.round_trip(Events(RecentQuery::default()), HostReport::Events, one());
    let problems = HostProblems { problems: one::<Problem>(), ..HostProblems::default() };
    checked.round_trip(Problems, HostReport::Problems, problems);
    checked.round_trip(RecordLosses(vec![Loss { subject: text(), detail: text() }]), HostReport::RecordLosses, ());
}

#[test]
fn every_order_and_its_report_survive_postcard() {
    let mut checked = Checked::default();
    moves_and_stops(&mut checked);
    deployments_and_types(&mut checked);
    actors(&mut checked);
    monitoring(&mut checked);
    assert_eq!(checked.0, BTreeSet::from_iter(NAMES.iter().copied()), "every order needs an example here");
}

#[test]
fn the_report_of_another_order_is_not_unpacked() {
    assert_eq!(TakeWork::unpack(HostReport::ReplaceMember(true)), None);
}
