//! Handles processes that have exited or have to be stopped.

use super::{END_WAIT, LINK_WAIT, NO_UNIT, Supervisor};
use crate::{
    controller::{Controller, troupes::TroupeEvent},
    observe::events::event,
    workers::ProcessEnd,
};
use odeon_protocol::{
    ExitCause, WorkerId,
    api::{Event, EventKind},
    control::{Signal, encode},
};
use tracing::warn;

impl Controller {
    /// Handles a closed link. A client is simply removed, but a worker's process also has to exit.
    pub(in crate::controller) fn on_closed(&mut self, process: WorkerId, why: Option<&str>) {
        self.dead_letters.listen(process, false);
        self.watchers.remove(process);
        self.remote_clients.remove(process);
        self.topics.forget_process(process);
        self.closings.remove(&process).inspect(|closing| closing.cancel());
        if let Some(client) = self.processes.clients.remove(&process) {
            if let Some(why) = why {
                warn!(%process, name = client.name, "client closed: {why}");
            }
            self.processes.messages.end(process, &client.name, client.pid, client.reported_counts);
            return self.processes.count_processes(&self.parts.metrics);
        }
        let Some(worker) = self.processes.workers.get_mut(&process) else { return };
        worker.closed = true;
        // The exit that the closed link causes may have been reported first.
        if let Some(why) = why {
            warn!(worker = worker.name, %process, "link closed: {why}");
        }
        let unit = worker.unit;
        if unit == NO_UNIT {
            return self.worker_lost(process, &ExitCause::WorkerExited { code: 0 });
        }
        match worker.ended.clone() {
            Some(cause) => self.worker_lost(process, &cause),
            None => {
                // It may still be cleaning up. It is killed after a short wait, because a process without a link is useless.
                self.processes.types.remove(process);
                self.effects
                    .later(LINK_WAIT, move |controller| Supervisor::of(controller).kill_unlinked(unit, process));
            }
        }
    }

    pub(in crate::controller) fn on_process_ended(
        &mut self,
        unit: u32,
        process: WorkerId,
        admitted: bool,
        end: ProcessEnd,
    ) {
        let id = WorkerId(unit);
        if let Some(unit) = self.processes.units.get_mut(&unit) {
            unit.worker = None;
            let how = if end.asked { "stopped".to_owned() } else { format!("failed: {}", end.cause) };
            let event =
                event(EventKind::WorkerExited, &unit.launch.name, format!("{id} on {} {how}", self.parts.config.name));
            self.parts.event_log.record(Event { by: end.asked.then(|| "its agent".to_owned()), ..event });
        }
        if admitted && !end.asked {
            self.parts.metrics.workers_lost.add(1);
        }
        let Some(worker) = self.processes.workers.get_mut(&process) else { return };
        worker.ended = Some(end.cause.clone());
        if !admitted || worker.closed {
            return self.worker_lost(process, &end.cause);
        }
        // Its last frames are still being read.
        self.effects.later(LINK_WAIT, move |controller| {
            if controller.processes.workers.contains_key(&process) {
                controller.parts.router.detach(process);
                controller.worker_lost(process, &end.cause);
            }
        });
    }

    fn worker_lost(&mut self, process: WorkerId, cause: &ExitCause) {
        let Some(worker) = self.processes.workers.remove(&process) else { return };
        self.inspector.report_lost_changes(&worker.unsaved);
        self.processes.gate.release(process);
        self.processes.messages.end(process, &worker.name, worker.pid, worker.reported_counts);
        self.processes.types.remove(process);
        self.processes.count_processes(&self.parts.metrics);
        self.parts.metrics.activity.lock().forget_worker(process);
        self.listings.forget(process);
        self.actors_lost(process, cause);
        self.capabilities_changed();
        self.watched.report_names_stopped(&self.records, &self.parts.convention);
        if worker.unit == NO_UNIT {
            self.report_registered();
        }
    }

    /// Kills all named actors, because this host has lost their names.
    pub(in crate::controller) fn end_named(&mut self) {
        // The signal is encoded once, because there may be a million actors.
        let body = encode(&Signal::Kill);
        for (serial, _) in self.records.named() {
            self.parts.router.signal(self.here.place(*serial), None, &body);
        }
        self.troupes.named().into_iter().for_each(|serial| self.on_troupe(TroupeEvent::LeaseLost(serial)));
        self.effects.later(END_WAIT, |controller| {
            if controller.watched.names_are_lost {
                let workers = controller.records.workers_with_names();
                Supervisor::of(controller).kill_workers(
                    workers,
                    "this host lost its global names, and the worker did not stop its named actors",
                );
            }
        });
    }
}
