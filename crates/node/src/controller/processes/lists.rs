//! Asks the workers for their actors, and stops all workers when the agent stops.

use super::{LIST_WAIT, NO_UNIT};
use crate::{controller::Controller, workers::UnitOrder};
use odeon_protocol::{
    WorkerId,
    control::{ActorInfo, FromAgent},
    limits::{ATTACHED_STOP_GRACE, STOP_GRACE},
};
use tokio::sync::oneshot;
use tracing::info;

impl Controller {
    /// Asks every worker for its actors.
    pub(in crate::controller) fn list_actors(&mut self) -> oneshot::Receiver<Vec<(WorkerId, ActorInfo)>> {
        let missing: Vec<_> =
            self.processes.workers.iter().filter(|(_, worker)| worker.admitted).map(|(id, _)| *id).collect();
        let (request, answer) = self.listings.begin(missing.clone());
        missing.iter().for_each(|worker| self.parts.router.control(*worker, &FromAgent::List { request }));
        self.later(LIST_WAIT, move |controller| controller.listings.finish(request));
        answer
    }

    /// Asks the attached workers to stop. They come first, because their actors may save their data in those of other workers.
    pub(in crate::controller) fn stop_attached(&self) {
        for worker in self.processes.attached() {
            info!(%worker, "waiting for an attached worker to stop its actors");
            self.parts.router.control(worker, &FromAgent::Stop);
            self.later(ATTACHED_STOP_GRACE, move |controller| controller.parts.router.detach(worker));
        }
    }

    /// Stops every unit. Each global name is released when its actor exits.
    pub(in crate::controller) fn stop_workers(&mut self) {
        self.stopping = true;
        self.publish_facts();
        self.remote_clients.close(&self.parts.kit);
        info!(
            "stopping {} worker{}",
            self.processes.units.len(),
            if self.processes.units.len() == 1 { "" } else { "s" }
        );
        for unit in self.processes.units.keys().copied().collect::<Vec<_>>() {
            self.order(unit, UnitOrder::Stop);
        }
        let embedded: Vec<_> =
            self.processes.workers.iter().filter(|(_, worker)| worker.unit == NO_UNIT).map(|(id, _)| *id).collect();
        for worker in embedded {
            self.parts.router.control(worker, &FromAgent::Stop);
            self.later(STOP_GRACE, move |controller| controller.parts.router.detach(worker));
        }
    }
}
