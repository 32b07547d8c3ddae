//! Answers `odeon rebalance` with this host's planned moves, or with the reasons why it plans none.

use super::{
    Balancer, Controller, TOO_MANY_NAMES, by_host, capable, is_uneven,
    load::{self, LoadFindings},
    movable_types,
};
use crate::controller::admin::AdminReply;
use odeon_cluster::rebalance::{Exclusion, Survey};
use odeon_protocol::api::{PlannedMoves, RebalanceHost};
use odeon_sys::clock::now;
use std::collections::BTreeMap;

/// A report names at most this many of the hosts that are left out.
const EXCLUSIONS_MAX: usize = 8;

impl Balancer<'_> {
    /// Replies with the moves that this host would still make.
    fn report(&self, begins: bool, reply: AdminReply<RebalanceHost>) {
        self.take_survey(move |controller, survey| {
            Balancer::of(controller).plan_by_load(move |controller, by_load| {
                reply(Ok(Balancer::of(controller).take_request(begins, survey, by_load)));
            });
        });
    }

    fn take_request(&mut self, begins: bool, mut survey: Survey, by_load: LoadFindings) -> RebalanceHost {
        let convention = self.parts.convention.clone();
        let movable = survey.candidates.len();
        self.leave_out_hot_actors(&mut survey);
        survey.assume(self.effects.here.node, &by_load.plan);
        let by_names = by_host(self.rebalancing.decisions.plan(self.effects.here.node, &survey, now()));
        let mut obstacles = Vec::from_iter(by_load.obstacle.map(|obstacle| obstacle.to_string()));
        if by_names.is_empty() {
            if by_load.plan.is_empty() {
                obstacles.extend(self.explain_empty_plan(&survey, &by_load));
            }
            self.rebalancing.decisions.end_request();
        } else if begins {
            self.rebalancing.decisions.request(now());
        }
        let by_names = by_names.iter().map(|(to, serials)| PlannedMoves {
            to: convention.host_name(*to),
            count: serials.len(),
            reason: TOO_MANY_NAMES.to_owned(),
            actors: Vec::new(),
        });
        let moves = by_names.chain(by_load.plan.iter().map(|(to, moves)| load::describe(&convention, *to, moves)));
        let moves = moves.collect();
        if begins {
            self.offer_work(by_load.plan);
        }
        RebalanceHost {
            movable,
            work: Some((self.rebalancing.load.work(now()) / 1000) as f64 / 1000.0),
            moves,
            obstacles,
            moving: self.facts.evacuation.moves.awaited() + self.rebalancing.offered,
            automatic: self.parts.config.rebalances,
            paused: self.pause_reason().map(str::to_owned),
            ..RebalanceHost::default()
        }
    }

    /// Returns nothing if the plan is empty only because the hosts are even.
    fn explain_empty_plan(&self, survey: &Survey, by_load: &LoadFindings) -> Vec<String> {
        let convention = &self.parts.convention;
        let hosts = self.facts.hosts();
        let mut excluded = BTreeMap::new();
        for info in movable_types(self.facts.processes) {
            for host in capable(&hosts, &info.name, &info.policy.requires) {
                let unanswered = by_load.unanswered.contains(&host.node).then_some(Exclusion::WorkUnknown);
                let exclusion = self.rebalancing.decisions.exclusion(host, now()).or(unanswered);
                excluded.extend(exclusion.map(|why| (&host.name, why)));
            }
        }
        let describe = |(host, why)| format!("{host} is left out for now, because {why}");
        let mut lines: Vec<_> = excluded.into_iter().take(EXCLUSIONS_MAX).map(describe).collect();
        if survey.is_partial {
            lines.push("one of its workers has not listed its actors in time".to_owned());
        }
        if lines.is_empty()
            && self.facts.evacuation.moves.pending() == 0
            && is_uneven(convention, &hosts, self.facts.processes)
        {
            let causes = "for example because they have timers or fields that are not saved";
            lines.push(format!("{TOO_MANY_NAMES}, but its other actors cannot move, {causes}"));
        }
        lines
    }
}

impl Controller {
    /// See [`Balancer::report`].
    pub(in crate::controller) fn report_rebalancing(&mut self, begins: bool, reply: AdminReply<RebalanceHost>) {
        Balancer::of(self).report(begins, reply);
    }
}
