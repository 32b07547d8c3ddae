//! Gathers what [`odeon_cluster::rebalance`] needs to know, and carries out its moves.

mod load;
mod report;

use super::{
    ActorRecord, Controller, Effects, HostFacts, Parts, StopCause,
    processes::ProcessTable,
    records::Records,
    watch::{Watched, is_alone},
};
use crate::questions::WorkerQuestions;
use odeon_cluster::{
    HostView,
    evacuation::{MoveKind, MovePlan, Moves},
    placement::PlacementQuery,
    rebalance::{Candidate, Exclusion, HostShare, LoadBalancer, Rebalancer, Survey, has_surplus},
    tiers::Deactivated,
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId, Serial, Time,
    control::{FromAgent, ToAgent, TypeInfo},
    limits::{MOVABLE_LISTED_MAX, MOVE_WAIT},
};
use odeon_sys::clock::now;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, timeout_at};
use tracing::info;

/// The actors of a worker that does not list them within this time stay where they are.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(900);
/// How long an even distribution is not checked again in an unchanged cluster. Each check lists all hosts.
const EVEN_FOR: Duration = Duration::from_secs(5);
const TOO_MANY_NAMES: &str = "it has more than its share of the global names";

/// This host's rebalancing.
#[derive(Default)]
pub(super) struct Rebalancing {
    pub(super) decisions: Rebalancer,
    pub(super) load: LoadBalancer,
    pub(super) questions: WorkerQuestions,
    /// Until this time, or until the cluster changes, this host is taken to have no surplus of names.
    pub(super) even_until: Time,
    /// The number of hot actors whose targets have not answered the offer yet.
    offered: usize,
}

/// Returns the hosts that run a type and meet a requirement.
fn capable<'a>(hosts: &'a [HostView], type_name: &str, requires: &str) -> Vec<&'a HostView> {
    let Ok(requires) = requires.parse() else { return Vec::new() };
    let query = PlacementQuery::new(type_name, &requires);
    hosts.iter().filter(|host| !host.dead && query.lacks(host).is_none()).collect()
}

/// Returns the capable hosts that take part in rebalancing now.
fn eligible(convention: &ConventionHandle, hosts: &[HostView], type_name: &str, requires: &str) -> Vec<HostShare> {
    let hosts = capable(hosts, type_name, requires).into_iter().filter(|host| Exclusion::of(host).is_none());
    convention.directory(|directory| {
        let share = |host: &HostView| HostShare {
            node: host.node,
            names: directory.names_held(host.node) as u64,
            cores: host.load.cores,
        };
        hosts.map(share).collect()
    })
}

/// Returns this host's types whose actors can move without losing anything.
fn movable_types(processes: &ProcessTable) -> impl Iterator<Item = &TypeInfo> {
    let workers = processes.workers.values();
    workers.flat_map(|worker| worker.types.iter().filter(|info| worker.keeps_or_has_no_state(&info.name)))
}

/// Returns whether this host should give away actors of any of its movable types.
fn is_uneven(convention: &ConventionHandle, hosts: &[HostView], processes: &ProcessTable) -> bool {
    movable_types(processes)
        .any(|info| has_surplus(convention.me(), &eligible(convention, hosts, &info.name, &info.policy.requires)))
}

/// Returns the record of an actor that is neither pinned nor already leaving.
fn free_record<'a>(serial: Serial, records: &'a Records, moves: &Moves) -> Option<&'a ActorRecord> {
    records.get(&serial).filter(|record| record.on.is_none() && record.stops == StopCause::No && !moves.has(serial))
}

/// Returns the hosts that are eligible for an actor.
type HostsFor<'a> = &'a dyn Fn(&ActorRecord) -> Vec<HostShare>;

/// The eligible hosts for each pair of type and requirement.
#[derive(Default)]
struct ActorKinds<'a> {
    indexes: BTreeMap<(&'a str, &'a str), usize>,
    hosts: Vec<Vec<HostShare>>,
}

impl<'a> ActorKinds<'a> {
    fn index_of(&mut self, record: &'a ActorRecord, hosts_for: HostsFor<'_>) -> usize {
        *self.indexes.entry((&record.type_name, &record.policy.requires)).or_insert_with(|| {
            self.hosts.push(hosts_for(record));
            self.hosts.len() - 1
        })
    }
}

/// Combines the workers' lists with the deactivated actors, and leaves out those that are pinned or already leaving.
fn survey_of(
    listed: Vec<(Serial, u64)>,
    records: &Records,
    deactivated: &Deactivated,
    moves: &Moves,
    hosts_for: HostsFor<'_>,
) -> Survey {
    let mut candidates = Vec::new();
    let mut kinds = ActorKinds::default();
    let idle = deactivated.oldest_first().take(MOVABLE_LISTED_MAX).map(|serial| (serial, None));
    let active = listed.into_iter().filter(|(serial, _)| !deactivated.contains(*serial));
    for (serial, handled) in idle.chain(active.map(|(serial, handled)| (serial, Some(handled)))) {
        if let Some(record) = free_record(serial, records, moves) {
            candidates.push(Candidate { serial, kind: kinds.index_of(record, hosts_for), handled });
        }
    }
    Survey { kinds: kinds.hosts, candidates, is_partial: false }
}

/// Decides which actors leave this host because it has too many names or too much work.
pub(super) struct Balancer<'a> {
    parts: &'a Parts,
    effects: &'a Effects,
    records: &'a Records,
    watched: &'a Watched,
    rebalancing: &'a mut Rebalancing,
    facts: HostFacts<'a>,
}

impl<'a> Balancer<'a> {
    pub(super) fn of(controller: &'a mut Controller) -> Self {
        Self {
            parts: &controller.parts,
            effects: &controller.effects,
            records: &controller.records,
            watched: &controller.watched,
            rebalancing: &mut controller.rebalancing,
            facts: HostFacts {
                effects: &controller.effects,
                capabilities: &controller.capabilities,
                processes: &controller.processes,
                evacuation: &controller.evacuation,
                is_stopping: controller.stopping,
            },
        }
    }

    /// Begins a round of rebalancing if this host holds too many names.
    pub(super) fn rebalance_if_due(&mut self) {
        let is_wanted = self.parts.config.rebalances || self.rebalancing.decisions.is_requested(now());
        if !is_wanted || self.facts.evacuation.moves.awaited() > 0 {
            return;
        }
        let has_surplus = self.pause_reason().is_none() && self.has_surplus();
        if !self.rebalancing.decisions.is_round_due(has_surplus, now()) {
            return;
        }
        self.take_survey(|controller, mut survey| {
            if Balancer::of(controller).pause_reason().is_some() || controller.evacuation.moves.awaited() > 0 {
                return;
            }
            Balancer::of(controller).leave_out_hot_actors(&mut survey);
            let moves = controller.rebalancing.decisions.round(controller.here.node, &survey, now());
            by_host(moves).into_iter().for_each(|(to, serials)| controller.rebalance_to(to, serials, TOO_MANY_NAMES));
        });
    }

    fn has_surplus(&mut self) -> bool {
        if now() < self.rebalancing.even_until {
            return false;
        }
        let is_uneven = is_uneven(&self.parts.convention, &self.facts.hosts(), self.facts.processes);
        self.rebalancing.even_until = if is_uneven { Time::ZERO } else { now() + EVEN_FOR };
        is_uneven
    }

    /// Returns why this host begins no moves now.
    fn pause_reason(&self) -> Option<&'static str> {
        let convention = &self.parts.convention;
        let is_rolling_out = convention.directory(odeon_cluster::Directory::has_unfinished_rollout);
        let reasons = [
            (self.facts.evacuation.is_draining(), "it is draining"),
            (is_alone(convention) || self.watched.names_are_lost, "it has no lease"),
            (is_rolling_out, "a rollout is in progress or has stopped"),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }

    /// Hot actors move only because of their work. Otherwise the two kinds of rebalancing could undo each other's moves.
    fn leave_out_hot_actors(&self, survey: &mut Survey) {
        let load = &self.rebalancing.load;
        let hot = self.rebalancing.load.hot_actors(now());
        let is_placed = |serial: Serial| {
            self.records
                .get(&serial)
                .and_then(|record| record.name.as_deref())
                .is_some_and(|name| load.has_placed(name))
        };
        survey.candidates.retain(|actor| !hot.contains_key(&actor.serial) && !is_placed(actor.serial));
    }

    fn take_survey(&self, then: impl FnOnce(&mut Controller, Survey) + Send + 'static) {
        let workers = self.facts.processes.workers.iter().filter(|(_, worker)| worker.takes_actors());
        let ask = |(worker, _): (&_, _)| {
            let (request, answer) = self.rebalancing.questions.open(*worker);
            self.parts.router.control(*worker, &FromAgent::ListMovable { request });
            answer
        };
        let answers = workers.map(ask).collect::<Vec<_>>();
        let deadline = Instant::now() + SURVEY_TIMEOUT;
        let gather = async move {
            let mut listed = Vec::new();
            let mut is_partial = false;
            for answer in answers {
                match timeout_at(deadline, answer).await {
                    Ok(Ok(ToAgent::ListedMovable { actors, .. })) => listed.extend(actors),
                    _ => is_partial = true,
                }
            }
            (listed, is_partial)
        };
        self.effects.begin(gather, |controller, (listed, is_partial)| {
            let Controller { parts, records, processes, evacuation, .. } = &*controller;
            let hosts = controller.hosts();
            let hosts_for =
                |record: &ActorRecord| eligible(&parts.convention, &hosts, &record.type_name, &record.policy.requires);
            let survey = survey_of(listed, records, &processes.deactivated, &evacuation.moves, &hosts_for);
            then(controller, Survey { is_partial, ..survey });
        });
    }
}

impl Controller {
    fn rebalance_to(&mut self, to: NodeId, serials: Vec<Serial>, reason: &str) {
        let count = serials.len();
        let host = self.parts.convention.host_name(to);
        self.parts.metrics.actors_rebalanced.add(count as u64);
        info!(count, to = host, "rebalancing: moving actors off this host, because {reason}");
        self.plan_moves(serials, MovePlan { to: Some(to), within: MOVE_WAIT, kind: MoveKind::Optional });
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

    #[test]
    fn a_survey_lists_each_free_actor_once_and_the_deactivated_ones_first() {
        let mut records = Records::default();
        let mut deactivated = Deactivated::default();
        let mut moves = Moves::default();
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
