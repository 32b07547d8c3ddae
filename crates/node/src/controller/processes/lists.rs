//! Asks the workers for their actors.

use super::LIST_WAIT;
use crate::controller::Controller;
use odeon_protocol::{
    WorkerId,
    control::{ActorInfo, FromAgent},
};
use tokio::sync::oneshot;

impl Controller {
    /// Asks every worker for its actors.
    pub(in crate::controller) fn list_actors(&mut self) -> oneshot::Receiver<Vec<(WorkerId, ActorInfo)>> {
        let missing: Vec<_> =
            self.processes.workers.iter().filter(|(_, worker)| worker.admitted).map(|(id, _)| *id).collect();
        let (request, answer) = self.listings.begin(missing.clone());
        missing.iter().for_each(|worker| self.parts.router.control(*worker, &FromAgent::List { request }));
        self.effects.later(LIST_WAIT, move |controller| controller.listings.finish(request));
        answer
    }
}
