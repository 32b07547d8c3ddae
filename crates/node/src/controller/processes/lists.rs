//! Lists of workers and actors.

use super::{EMBEDDED, LIST_WAIT, Listing};
use crate::{controller::Controller, workers::UnitOrder};
use odeon_protocol::{
    WorkerId,
    control::{ActorInfo, FromAgent},
    limits::{ACTORS_LISTED_MAX, STOP_GRACE},
    peer::WorkerInfo,
};
use tokio::sync::oneshot;
use tracing::{info, warn};

impl Controller {
    /// This host's workers.
    pub(in crate::controller) fn worker_infos(&self) -> Vec<WorkerInfo> {
        let infos = self.units.iter().map(|(id, unit)| {
            let worker = unit.worker.and_then(|worker| self.workers.get(&worker));
            WorkerInfo {
                worker: WorkerId(*id),
                name: worker.map_or_else(|| unit.launch.name.clone(), |worker| worker.name.clone()),
                pid: unit.pid,
                actors: worker.map_or(0, |worker| worker.actors),
                types: worker
                    .map(|worker| worker.types.iter().map(|info| info.name.clone()).collect())
                    .unwrap_or_default(),
                listeners: self.listeners.of(unit.first),
                starts: unit.starts,
            }
        });
        infos.collect()
    }

    /// Asks every worker for its actors.
    pub(in crate::controller) fn list_actors(&mut self) -> oneshot::Receiver<Vec<(WorkerId, ActorInfo)>> {
        let (reply, answer) = oneshot::channel();
        let missing: Vec<_> = self.workers.iter().filter(|(_, worker)| worker.admitted).map(|(id, _)| *id).collect();
        let request = self.new_request();
        missing.iter().for_each(|worker| self.parts.router.control(*worker, &FromAgent::List { request }));
        self.lists.insert(request, Listing { missing, found: Vec::new(), reply });
        self.finish_listing(request, false);
        self.later(LIST_WAIT, move |controller| controller.finish_listing(request, true));
        answer
    }

    pub(in crate::controller) fn on_listed(&mut self, process: WorkerId, request: u64, actors: Vec<ActorInfo>) {
        if let Some(worker) = self.workers.get_mut(&process) {
            if actors.len() < ACTORS_LISTED_MAX {
                worker.reported = actors.len() as u64;
            } else {
                warn!(worker = worker.name, "listing only the worker's first {ACTORS_LISTED_MAX} actors");
            }
        }
        // Use the id that `odeon workers` shows, unless the worker is embedded in the agent.
        let shown = self.unit_of(process).map_or(process, WorkerId);
        if let Some(listing) = self.lists.get_mut(&request) {
            listing.missing.retain(|worker| *worker != process);
            let active = actors.into_iter().filter(|actor| !self.deactivated.contains(actor.serial));
            listing.found.extend(active.map(|actor| (shown, actor)));
        }
        self.finish_listing(request, false);
    }

    pub(super) fn forget_listing(&mut self, process: WorkerId) {
        for request in self.lists.keys().copied().collect::<Vec<_>>() {
            if let Some(listing) = self.lists.get_mut(&request) {
                listing.missing.retain(|worker| *worker != process);
            }
            self.finish_listing(request, false);
        }
    }

    fn finish_listing(&mut self, request: u64, at_once: bool) {
        if self.lists.get(&request).is_some_and(|listing| at_once || listing.missing.is_empty())
            && let Some(mut listing) = self.lists.remove(&request)
        {
            listing.found.sort_by_key(|(worker, actor)| (*worker, actor.serial));
            // The caller may be gone.
            let _ = listing.reply.send(listing.found);
        }
    }

    /// Stops every unit. Each global name is released when its actor exits.
    pub(in crate::controller) fn stop_workers(&mut self) {
        self.stopping = true;
        self.publish_facts();
        self.remote_clients.close(&self.parts.kit);
        info!("stopping {} worker{}", self.units.len(), if self.units.len() == 1 { "" } else { "s" });
        for unit in self.units.keys().copied().collect::<Vec<_>>() {
            self.order(unit, UnitOrder::Stop);
        }
        let embedded: Vec<_> =
            self.workers.iter().filter(|(_, worker)| worker.unit == EMBEDDED).map(|(id, _)| *id).collect();
        for worker in embedded {
            self.parts.router.control(worker, &FromAgent::Stop);
            self.later(STOP_GRACE, move |controller| controller.parts.router.detach(worker));
        }
    }
}
