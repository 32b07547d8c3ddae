//! Gathers what the [`LoadBalancer`](odeon_cluster::rebalance::LoadBalancer) needs to know, and offers and begins its moves.

use super::{ActorKinds, Balancer, Controller, eligible, free_record};
use futures_util::future::join_all;
use odeon_cluster::rebalance::{HotActor, LoadMoves, LoadObstacle, LoadPlan, LoadSurvey};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId,
    api::PlannedMoves,
    erase::CollectTree,
    order::{self, Order},
};
use odeon_sys::clock::now;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::timeout;

/// A host that takes longer to answer gets no actors in this round.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of comparing this host's work with that of others.
pub(super) struct LoadFindings {
    pub(super) plan: LoadPlan,
    /// Why the plan is empty, if this host has too much work.
    pub(super) obstacle: Option<LoadObstacle>,
    /// The hosts that did not reply, and which the comparison therefore omits.
    pub(super) unanswered: BTreeSet<NodeId>,
}

/// Returns `None` if the host does not answer.
async fn ask<O: Order>(convention: ConventionHandle, host: NodeId, order: O) -> Option<O::Report> {
    timeout(ANSWER_TIMEOUT, convention.order(host, order)).await.ok()?.ok()
}

pub(super) fn describe(convention: &ConventionHandle, to: NodeId, moves: &LoadMoves) -> PlannedMoves {
    PlannedMoves {
        to: convention.host_name(to),
        count: moves.serials.len(),
        reason: format!("it has {:.1} times its share of the work", moves.excess),
        actors: moves.offer.names.iter().map(ToString::to_string).collect(),
    }
}

impl Balancer<'_> {
    /// Begins a round if this host is busy.
    pub(in crate::controller) fn balance_load_if_due(&mut self) {
        let name_of = |serial| self.records.get(&serial)?.name.clone();
        if self.rebalancing.load.is_round_due(now(), &name_of) && self.parts.config.rebalances {
            self.plan_by_load(|controller, LoadFindings { plan, .. }| {
                if controller.rebalancing.load.confirms(&plan) {
                    Balancer::of(controller).offer_work(plan);
                }
            });
        }
    }

    /// Asks other hosts for their work, and calls `then` with the findings.
    pub(super) fn plan_by_load(&self, then: impl FnOnce(&mut Controller, LoadFindings) + Send + 'static) {
        let Self { parts, records, facts, rebalancing, .. } = self;
        let hosts = self.facts.hosts();
        let mut kinds = ActorKinds::default();
        let hot_actor = |(serial, work)| {
            let record = free_record(serial, records, &facts.evacuation.moves)?;
            let kind = kinds.index_of(record, &|record| {
                eligible(&parts.convention, &hosts, &record.type_name, &record.policy.requires)
            });
            Some(HotActor { serial, name: record.name.clone()?, kind, work })
        };
        let actors = rebalancing.load.hot_actors(now()).into_iter().filter_map(hot_actor).collect();
        let me = self.effects.here.node;
        let survey = LoadSurvey { kinds: kinds.hosts, actors };
        let work_of = |host| {
            let work = ask(parts.convention.clone(), host, order::Work);
            async move { Some((host, work.await?)) }
        };
        let mut asked = rebalancing.load.hosts_to_ask(me, &survey);
        asked.retain(|host| !rebalancing.decisions.avoids(*host, now()));
        let answers = join_all(asked.iter().copied().map(work_of));
        self.effects.begin(answers, move |controller, answers| {
            let reported: BTreeMap<_, _> = answers.into_iter().flatten().collect_tree();
            let load = &controller.rebalancing.load;
            let plan = load.plan(me, &survey, &reported, now());
            let obstacle = load.obstacle(me, &survey, &reported, now()).filter(|_| plan.is_empty());
            asked.retain(|host| !reported.contains_key(host));
            then(controller, LoadFindings { plan, obstacle, unanswered: asked });
        });
    }

    /// Begins the moves that their targets accept.
    pub(super) fn offer_work(&mut self, plan: LoadPlan) {
        if plan.is_empty() || self.pause_reason().is_some() {
            return;
        }
        self.rebalancing.load.begin(now());
        for (to, moves) in plan {
            let answer = ask(self.parts.convention.clone(), to, order::TakeWork(moves.offer.clone()));
            self.rebalancing.offered += moves.serials.len();
            self.effects.begin(answer, move |controller, is_accepted| {
                controller.rebalancing.offered -= moves.serials.len();
                if is_accepted == Some(true) && Balancer::of(controller).pause_reason().is_none() {
                    controller.rebalancing.load.accepted(&moves.offer, now());
                    let reason = describe(&controller.parts.convention, to, &moves).reason;
                    controller.rebalance_to(to, moves.serials, &reason);
                }
            });
        }
    }
}
