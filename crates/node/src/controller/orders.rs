//! Follows the orders that any agent may send to this host. [`odeon_protocol::order`] declares them.

use super::{Controller, admin::AdminReply};
use crate::observe::losses;
use odeon_protocol::{
    Direct,
    activity::{ConvertedArgs, JsonArgs, WorkerQuery},
    api::{ActorDetail, ActorRow, ListQuery},
    control::encode,
    limits::ACTORS_LISTED_MAX,
    order::{HostOrder, HostReport},
};
use odeon_sys::clock::{now, unix_millis};
use std::time::Duration;
use tokio::time::Instant;

/// Returns the reply for an order that finishes later.
fn packed<T: 'static>(pack: fn(T) -> HostReport, reply: AdminReply<HostReport>) -> AdminReply<T> {
    Box::new(move |result| reply(result.map(pack)))
}

impl Controller {
    pub(super) fn follow_order(&mut self, order: HostOrder, reply: AdminReply<HostReport>) {
        use {HostOrder as Order, HostReport as Report};
        let report = match order {
            Order::Drain { within_ms } => Report::Drain(self.drain(Duration::from_millis(within_ms.into()))),
            Order::ReportDrain => {
                self.publish_facts();
                Report::ReportDrain(self.drain_report())
            }
            Order::Undrain => Report::Undrain(self.undrain()),
            Order::Move { name, to } => return self.move_held(name, to, Instant::now(), packed(Report::Move, reply)),
            Order::Rebalance { begins } => return self.report_rebalancing(begins, packed(Report::Rebalance, reply)),
            Order::Work => Report::Work(self.rebalancing.load.reported_work(now())),
            Order::TakeWork(offer) => Report::TakeWork(self.rebalancing.load.accept(&offer, now())),
            Order::CheckStop(stop) => return self.check_stop(stop, packed(Report::CheckStop, reply)),
            Order::ReleaseDeactivated(name) => {
                return self.release_deactivated(name, Instant::now(), packed(Report::ReleaseDeactivated, reply));
            }
            Order::ReplaceMember(swap) => Report::ReplaceMember(self.swap_member(swap)),
            Order::Deployments => {
                self.reconcile_deployments();
                let Self { deployments, parts, fetches, processes, .. } = self;
                Report::Deployments(deployments.report(&parts.convention, fetches, processes, &parts.metrics))
            }
            Order::Failures(name) => Report::Failures(self.deployments.known_failures(&name)),
            Order::Schemas(types) => Report::Schemas(encode(&self.parts.schemas.records().of_types(&types))),
            Order::Types => Report::Types(self.processes.types.rows()),
            Order::DescribeTypes(name) => {
                let described = self.inspector.describe_types(&self.processes, name);
                return self.answer(packed(Report::DescribeTypes, reply), described);
            }
            Order::ConvertArgs(args) => return convert_args(self, args, packed(Report::ConvertArgs, reply)),
            Order::Actors(query) => {
                let local = self.inspector.local_workers(&self.processes, &|_| true);
                return self.answer(packed(Report::Actors, reply), async move { Ok(local.actors(query).await) });
            }
            Order::AttachedActors => return list_attached_actors(self, packed(Report::AttachedActors, reply)),
            Order::Troupes => Report::Troupes(self.troupes.rows()),
            Order::Inspect { actor, place } => return inspect(self, &actor, place, packed(Report::Inspect, reply)),
            Order::ListDeactivated => {
                let places = self.processes.deactivated.serials().map(|serial| self.here.place(serial));
                Report::ListDeactivated(places.collect())
            }
            Order::FindDeactivated(mut places) => {
                places.retain(|place| self.here.contains(*place) && self.processes.deactivated.contains(place.serial));
                Report::FindDeactivated(places)
            }
            Order::ListWakeErrors => Report::ListWakeErrors(self.parts.workflows.wake_errors()),
            Order::Stats => Report::Stats(self.parts.metrics.activity.lock().stats(unix_millis())),
            Order::Logs(query) => Report::Logs(self.parts.config.recent_log.select(&query, &self.parts.config.name)),
            Order::Events(query) => Report::Events(self.parts.event_log.select(&query)),
            Order::Problems => Report::Problems(self.reporter.own_problems(&self.processes)),
            Order::RecordLosses(losses) => {
                losses::record(&self.parts.event_log, losses);
                Report::RecordLosses(())
            }
        };
        reply(Ok(report));
    }
}

fn convert_args(controller: &Controller, args: JsonArgs, reply: AdminReply<Option<ConvertedArgs>>) {
    let chosen = controller.processes.pick_worker(&args.type_name, None, &controller.records);
    let local = controller.inspector.local_workers(&controller.processes, &|process| Some(process) == chosen);
    controller.answer(reply, async move {
        let answer = local.ask::<ConvertedArgs>(WorkerQuery::ConvertArgs(args)).await.pop();
        Ok(answer.and_then(|(_, converted)| converted))
    });
}

fn list_attached_actors(controller: &Controller, reply: AdminReply<Vec<ActorRow>>) {
    let attached = controller.processes.attached();
    let local = controller.inspector.local_workers(&controller.processes, &|process| attached.contains(&process));
    let query = ListQuery { limit: Some(ACTORS_LISTED_MAX), ..ListQuery::default() };
    controller.answer(reply, async move { Ok(local.actors(query).await.items) });
}

fn inspect(controller: &Controller, actor: &str, place: Option<Direct>, reply: AdminReply<ActorDetail>) {
    let last_failures = controller.inspector.failures_of(actor);
    let Some(place) = place.filter(|place| controller.here.contains(*place)) else {
        return reply(Ok(ActorDetail { last_failures, ..ActorDetail::default() }));
    };
    // An actor that a worker has created by itself has no record, so all workers are asked.
    let known = controller.records.get(&place.serial).map(|record| record.worker);
    let is_asked = |process| known.is_none_or(|known| known == process);
    let local = controller.inspector.local_workers(&controller.processes, &is_asked);
    controller.answer(reply, async move { Ok(ActorDetail { last_failures, ..local.inspect(place.serial).await }) });
}
