//! The controller's periodic work.

use super::{Controller, reports::OwnHost};
use odeon_cluster::{Liveness, Load, names::NameEvent};
use odeon_protocol::Time;

impl Controller {
    pub(super) fn on_tick(&mut self) {
        let convention = self.parts.convention.clone();
        self.parts.router.spawn(async move { convention.serves() });
        self.publish_load();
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
        self.tell_lost_clients();
        self.reconcile_troupes();
        self.reconcile_drain();
        self.archive_due();
        self.rebalance_if_due();
        self.balance_load_if_due();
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

    pub(super) fn publish_load(&mut self) {
        self.processes.count_actors(&self.records);
        let load = Load {
            actors: self.processes.workers.values().map(|worker| worker.actors).sum(),
            waiting: self.processes.workers.values().map(|worker| worker.waiting).sum(),
            workers: u32::try_from(self.processes.workers.len()).unwrap_or(u32::MAX),
            cores: self.parts.cores,
        };
        self.parts.convention.set_load(load);
    }
}
