//! The controller's periodic work.

use super::{Controller, Tiers, rebalance::Balancer, reports::OwnHost};
use odeon_cluster::{Liveness, names::NameEvent};
use odeon_protocol::Time;

impl Controller {
    pub(super) fn on_tick(&mut self) {
        let convention = self.parts.convention.clone();
        self.parts.router.spawn(async move { convention.serves() });
        self.processes.publish_load(&self.records, &self.parts);
        if self.reporter.take_cluster_change() {
            self.on_cluster_change();
        }
        self.parts.metrics.suspicions.set(self.parts.convention.suspicions());
        if !self.stopping {
            self.reporter.record_own_problems(&self.processes);
            if self.reporter.take_store_check() {
                self.status(false, Box::new(drop));
            }
        }
        self.processes.sum_messages(&self.parts.metrics);
        *self.parts.metrics.unsaved.lock() = self.processes.unsaved();
        self.losses.tell_of_clients(&self.effects, &self.watched);
        self.reconcile_troupes();
        self.reconcile_drain();
        Tiers::of(self).archive_due();
        Balancer::of(self).rebalance_if_due();
        Balancer::of(self).balance_load_if_due();
        self.reconcile_deployments();
        self.dead_letters.announce();
        self.remote_clients.disconnect_invalid(&self.parts.convention, &self.parts.router);
        self.topics.reconcile();
        self.retry_waiting_creations();
        self.on_name(NameEvent::Tick);
        self.notify_watchers();
    }

    /// Does the work that takes time in proportion to the number of hosts, which an idle agent skips.
    fn on_cluster_change(&mut self) {
        let hosts = self.parts.convention.hosts();
        let up = hosts.iter().filter(|host| host.liveness == Liveness::Up).count();
        self.parts.metrics.hosts_up.set(up as u64);
        self.parts.metrics.missing_links.set(self.parts.convention.missing_links().len() as u64);
        self.placer.keep_only(&hosts);
        self.rebalancing.even_until = Time::ZERO;
        self.watchers.log_liveness_changes(&hosts);
        self.dead_letters.reconcile();
        if !self.stopping {
            self.reporter.record_changes(OwnHost::new(&self.processes, self.capabilities.effective()));
        }
    }
}
