//! Gathers what [`odeon_cluster::rebalance`] needs to know, carries out its moves, and reports them for `odeon rebalance`.

use super::{
    ActorRecord, Controller, StopCause,
    admin::AdminReply,
    processes::ProcessTable,
    records::Records,
    watch::{Watched, is_alone},
};
use crate::questions::WorkerQuestions;
use odeon_cluster::{
    HostView, Liveness,
    evacuation::{Evacuation, MoveKind, MovePlan, Moves},
    placement::PlacementQuery,
    rebalance::{Candidate, HostShare, Rebalancer, Survey, has_surplus},
    tiers::Deactivated,
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId, Serial,
    api::{PlannedMoves, RebalanceHost},
    control::{FromAgent, ToAgent},
    limits::{MOVABLE_LISTED_MAX, MOVE_WAIT},
};
use odeon_sys::clock::now;
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, timeout_at};
use tracing::info;

/// The actors of a worker that does not list them within this time stay where they are.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(900);

/// This host's rebalancing.
#[derive(Default)]
pub(super) struct Rebalancing {
    pub(super) decisions: Rebalancer,
    pub(super) questions: WorkerQuestions,
}

/// Returns the hosts that can run a type under a requirement now.
fn eligible(convention: &ConventionHandle, hosts: &[HostView], type_name: &str, requires: &str) -> Vec<HostShare> {
    let Ok(requires) = requires.parse() else { return Vec::new() };
    let query = PlacementQuery::new(type_name, &requires);
    let hosts = hosts.iter().filter(|host| {
        host.liveness == Liveness::Up && !host.dead && !host.is_avoided() && query.lacks(host).is_none()
    });
    convention.directory(|directory| {
        let share = |host: &HostView| HostShare {
            node: host.node,
            names: directory.names_held(host.node) as u64,
            cores: host.load.cores,
        };
        hosts.map(share).collect()
    })
}

/// Returns why this host begins no moves now.
fn pause_reason(convention: &ConventionHandle, evacuation: &Evacuation, watched: &Watched) -> Option<&'static str> {
    let is_rolling_out =
        convention.directory(|directory| directory.deployments().values().any(|record| record.rollout.is_some()));
    let reasons = [
        (evacuation.is_draining(), "it is draining"),
        (is_alone(convention) || watched.names_are_lost, "it has no lease"),
        (is_rolling_out, "a rollout is in progress"),
    ];
    reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

/// Returns whether this host should give away actors of any of its movable types.
fn is_uneven(convention: &ConventionHandle, hosts: &[HostView], processes: &ProcessTable) -> bool {
    let mut types = processes
        .workers
        .values()
        .filter(|worker| worker.may_decline)
        .flat_map(|worker| worker.types.iter().filter(|info| worker.keeps_or_has_no_state(&info.name)));
    types.any(|info| has_surplus(convention.me(), &eligible(convention, hosts, &info.name, &info.policy.requires)))
}

/// Combines the workers' lists with the deactivated actors, and leaves out those that are pinned or already leaving. `hosts_for` returns
/// the hosts that are eligible for an actor.
fn survey_of(
    listed: Vec<(Serial, u64)>,
    records: &Records,
    deactivated: &Deactivated,
    moves: &Moves,
    hosts_for: &dyn Fn(&ActorRecord) -> Vec<HostShare>,
) -> Survey {
    let (mut survey, mut kinds) = (Survey::default(), BTreeMap::new());
    let idle = deactivated.oldest_first().take(MOVABLE_LISTED_MAX).map(|serial| (serial, None));
    let active = listed.into_iter().filter(|(serial, _)| !deactivated.contains(*serial));
    for (serial, handled) in idle.chain(active.map(|(serial, handled)| (serial, Some(handled)))) {
        let is_free =
            |record: &&ActorRecord| record.on.is_none() && record.stops == StopCause::No && !moves.has(serial);
        let Some(record) = records.get(&serial).filter(is_free) else { continue };
        let kind = *kinds.entry((&record.type_name, &record.policy.requires)).or_insert_with(|| {
            survey.kinds.push(hosts_for(record));
            survey.kinds.len() - 1
        });
        survey.candidates.push(Candidate { serial, kind, handled });
    }
    survey
}

impl Controller {
    /// Begins a round of rebalancing if this host holds too many names.
    pub(super) fn rebalance_if_due(&mut self) {
        let is_wanted = self.parts.config.rebalances || self.rebalancing.decisions.is_requested(now());
        if !is_wanted || self.evacuation.moves.awaited() > 0 {
            return;
        }
        let has_surplus = pause_reason(&self.parts.convention, &self.evacuation, &self.watched).is_none()
            && is_uneven(&self.parts.convention, &self.hosts(), &self.processes);
        if !self.rebalancing.decisions.is_round_due(has_surplus, now()) {
            return;
        }
        self.take_survey(|controller, survey| {
            if pause_reason(&controller.parts.convention, &controller.evacuation, &controller.watched).is_some()
                || controller.evacuation.moves.awaited() > 0
            {
                return;
            }
            let moves = controller.rebalancing.decisions.round(controller.here.node, &survey, now());
            controller.parts.metrics.actors_rebalanced.add(moves.len() as u64);
            for (to, serials) in by_host(moves) {
                info!(
                    count = serials.len(),
                    to = controller.parts.convention.host_name(to),
                    "rebalancing: moving actors to a host that has too few"
                );
                controller.plan_moves(serials, MovePlan { to: Some(to), within: MOVE_WAIT, kind: MoveKind::Optional });
            }
        });
    }

    fn take_survey(&self, then: impl FnOnce(&mut Self, Survey) + Send + 'static) {
        let workers = self.processes.workers.iter().filter(|(_, worker)| worker.may_decline && worker.takes_actors());
        let ask = |(worker, _): (&_, _)| {
            let (request, answer) = self.rebalancing.questions.open(*worker);
            self.parts.router.control(*worker, &FromAgent::ListMovable { request });
            answer
        };
        let (answers, deadline) = (workers.map(ask).collect::<Vec<_>>(), Instant::now() + SURVEY_TIMEOUT);
        let gather = async move {
            let mut listed = Vec::new();
            for answer in answers {
                if let Ok(Ok(ToAgent::ListedMovable { actors, .. })) = timeout_at(deadline, answer).await {
                    listed.extend(actors);
                }
            }
            listed
        };
        self.begin(gather, |controller, listed| {
            let Self { parts, records, processes, evacuation, .. } = &*controller;
            let hosts = controller.hosts();
            let hosts_for =
                |record: &ActorRecord| eligible(&parts.convention, &hosts, &record.type_name, &record.policy.requires);
            let survey = survey_of(listed, records, &processes.deactivated, &evacuation.moves, &hosts_for);
            then(controller, survey);
        });
    }

    /// Replies with the moves that this host would still make.
    pub(super) fn report_rebalancing(&self, begins: bool, reply: AdminReply) {
        self.take_survey(move |controller, survey| {
            let me = controller.here.node;
            let moves = by_host(controller.rebalancing.decisions.plan(me, &survey, now()));
            if moves.is_empty() {
                controller.rebalancing.decisions.end_request();
            } else if begins {
                controller.rebalancing.decisions.request(now());
            }
            let moves = moves.iter().map(|(to, serials)| PlannedMoves {
                to: controller.parts.convention.host_name(*to),
                count: serials.len(),
            });
            reply(Ok(json!(RebalanceHost {
                movable: survey.candidates.len(),
                moves: moves.collect(),
                moving: controller.evacuation.moves.awaited(),
                automatic: controller.parts.config.rebalances,
                paused: pause_reason(&controller.parts.convention, &controller.evacuation, &controller.watched)
                    .map(str::to_owned),
                ..RebalanceHost::default()
            })));
        });
    }
}

fn by_host(moves: Vec<(Serial, NodeId)>) -> BTreeMap<NodeId, Vec<Serial>> {
    let mut by_host = BTreeMap::<NodeId, Vec<Serial>>::new();
    moves.into_iter().for_each(|(serial, to)| by_host.entry(to).or_default().push(serial));
    by_host
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::processes::testing::record;
    use odeon_protocol::Time;

    #[test]
    fn a_survey_lists_each_free_actor_once_and_the_deactivated_ones_first() {
        let (mut records, mut deactivated, mut moves) = (Records::default(), Deactivated::default(), Moves::default());
        (1..=3).for_each(|serial| records.insert(Serial(serial), record(Some("a/key"))));
        records.insert(Serial(4), ActorRecord { on: Some("h1".to_owned()), ..record(Some("a/pinned")) });
        deactivated.insert(Serial(2), Time::ZERO);
        moves.plan([Serial(3)], MovePlan { to: None, within: MOVE_WAIT, kind: MoveKind::Required });
        let listed = (1..=5).map(|serial| (Serial(serial), 7)).collect();
        let survey = survey_of(listed, &records, &deactivated, &moves, &|_| Vec::new());
        let candidates =
            Vec::from_iter(survey.candidates.iter().map(|candidate| (candidate.serial.0, candidate.handled)));
        assert_eq!((candidates, survey.kinds.len()), (vec![(2, None), (1, Some(7))], 1));
    }
}
