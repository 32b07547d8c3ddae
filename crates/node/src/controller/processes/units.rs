//! Handles the restarts and exits of supervised workers.

use super::{Supervisor, orders::Backoff};
use crate::{controller::Controller, workers::UnitOrder};
use odeon_cluster::{
    names::NameEvent,
    rollout::{ProcessState, RolloutEvent},
};
use odeon_protocol::control::FromAgent;
use odeon_sys::clock::now;

impl Controller {
    pub(in crate::controller) fn on_unit_waits(&mut self, unit: u32, why: Option<String>) {
        let state = why.clone().map_or(ProcessState::Starting, ProcessState::Crashed);
        self.deployments.broadcast(&self.processes.process_changed(unit, state));
        let Some(Backoff { first, did_not_start, dedicated_failure }) = self.processes.unit_waits(unit, why, now())
        else {
            return;
        };
        if let Some(why) = dedicated_failure {
            // Do not restart a dedicated process, because its creation has failed.
            Supervisor::of(self).order(unit, UnitOrder::Stop);
            self.dedicated_failed(unit, &why);
        }
        // Its siblings may have been waiting for it.
        self.activate_siblings(first);
        self.report_registered();
        if did_not_start {
            self.on_name(NameEvent::WorkersChanged);
        }
    }

    pub(in crate::controller) fn on_unit_ended(&mut self, unit: u32) {
        if let Some(first) = self.processes.remove_unit(unit) {
            self.listeners.release(first);
            self.deployments.broadcast(&[RolloutEvent::Ended(first)]);
        }
        self.reconcile_deployments();
        self.dedicated_failed(unit, "it was stopped");
        self.report_registered();
        self.on_name(NameEvent::WorkersChanged);
    }

    /// See [`Supervisor::order_siblings`].
    pub(in crate::controller) fn order_siblings(&mut self, unit: u32, order: UnitOrder) -> bool {
        Supervisor::of(self).order_siblings(unit, order)
    }

    /// Lets the processes of a worker serve and take actors, if the worker is offered and no sibling is awaited.
    pub(in crate::controller) fn activate_siblings(&mut self, first: u32) {
        let ready = self.processes.activate_siblings(first);
        for process in ready.iter().filter(|process| process.was_staged) {
            self.parts.router.control(process.id, &FromAgent::Serve);
        }
        if !ready.is_empty() {
            self.offer_types(&Vec::from_iter(ready.iter().map(|process| process.id)));
        }
    }

    /// Publishes whether every configured worker is running, or what the agent is waiting for.
    pub(in crate::controller) fn report_registered(&self) {
        let waiting = self.processes.awaited(self.deployments.awaited.as_deref());
        self.parts.registered.send_if_modified(|state| {
            let changed = *state != waiting;
            state.clone_from(&waiting);
            changed
        });
    }
}
