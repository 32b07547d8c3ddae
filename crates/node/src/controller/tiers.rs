//! Connects [`odeon_cluster::tiers`] to this host's workers: deactivation, reactivation, and the release of deactivated actors.

use super::{Controller, Effects, Parts, Records, admin::AdminReply, names::HostNames, processes::ProcessTable};
use odeon_cluster::tiers::Release;
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    Serial, WorkerId,
    control::{FromAgent, Signal},
    state::SaveId,
};
use odeon_sys::{clock::now, task::boxed};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// The interval at which a release that an operator waits for is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Follows the actors that workers deactivate, and releases their names.
pub(super) struct Tiers<'a> {
    parts: &'a Parts,
    effects: &'a Effects,
    records: &'a Records,
    names: &'a HostNames,
    processes: &'a mut ProcessTable,
}

impl<'a> Tiers<'a> {
    pub(super) fn of(controller: &'a mut Controller) -> Self {
        Self {
            parts: &controller.parts,
            effects: &controller.effects,
            records: &controller.records,
            names: &controller.names,
            processes: &mut controller.processes,
        }
    }

    pub(super) fn on_deactivated(&mut self, process: WorkerId, serial: Serial) {
        let is_named = self.records.in_process(process, serial).is_some_and(|record| record.name.is_some());
        if is_named && self.processes.deactivate(process, serial, now()) {
            self.archive_due();
        }
    }

    pub(super) fn on_reactivate(&mut self, process: WorkerId, serial: Serial, id: SaveId) {
        let record = self.records.in_process(process, serial).filter(|record| record.epoch == id.epoch);
        let Some(name) = record.and_then(|record| record.name.clone()) else {
            return self.parts.router.control(process, &FromAgent::Reloaded { serial, state: None });
        };
        self.processes.end_deactivation(process, serial);
        let states = self.parts.states.clone();
        let router = self.parts.router.clone();
        let metrics = self.parts.metrics.clone();
        tokio::spawn(boxed(async move {
            let state = states.reload(name, id).await;
            metrics.actors_reactivated.add(u64::from(state.is_some()));
            metrics.store.states_loaded.add(u64::from(state.is_some()));
            router.control(process, &FromAgent::Reloaded { serial, state });
        }));
    }

    /// Tells the actors that have been deactivated for too long, or that are too many, to stop.
    pub(super) fn archive_due(&mut self) {
        for serial in self.processes.deactivated.take_due(self.parts.config.tiers, self.names.pending_reports(), now())
        {
            self.effects.signal(serial, &Signal::Release);
        }
        self.parts.metrics.actors_deactivated.set(self.processes.deactivated.count() as u64);
    }

    /// Makes a name dormant if its actor is deactivated, and replies once the name directory knows that.
    pub(super) fn release_deactivated(&mut self, name: Arc<str>, since: Instant, reply: AdminReply<()>) {
        let serial =
            self.names.held(&name).filter(|serial| self.processes.deactivated.begin_release(*serial, Release::Dormant));
        if let Some(serial) = serial {
            self.effects.signal(serial, &Signal::Release);
        }
        let is_releasing = self.names.held(&name).is_none() && self.names.is_busy(&name);
        if (serial.is_some() || is_releasing) && since.elapsed() < CALL_WAIT / 2 {
            return self
                .effects
                .later(POLL_INTERVAL, move |controller| Tiers::of(controller).release_deactivated(name, since, reply));
        }
        reply(Ok(()));
    }
}

impl Controller {
    /// See [`Tiers::release_deactivated`].
    pub(super) fn release_deactivated(&mut self, name: Arc<str>, since: Instant, reply: AdminReply<()>) {
        Tiers::of(self).release_deactivated(name, since, reply);
    }
}
