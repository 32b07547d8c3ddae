//! Tells a worker to start an actor, and records the actor.

use super::{
    ActorRecord, Controller, Effects, Parts, Placement, Records, capabilities::HostCapabilities,
    deployments::Deployments, processes::ProcessTable, watch::Watched,
};
use odeon_cluster::rollout::RolloutEvent;
use odeon_protocol::{
    Address, Reason, Serial, WorkerId,
    control::{FromAgent, Placed, Policy, Refusal, Spec, Start},
};

/// Starts actors whose host and worker have been chosen.
pub(super) struct Starter<'a> {
    parts: &'a Parts,
    effects: &'a Effects,
    capabilities: &'a HostCapabilities,
    processes: &'a mut ProcessTable,
    records: &'a mut Records,
    deployments: &'a mut Deployments,
    watched: &'a mut Watched,
}

impl<'a> Starter<'a> {
    pub(super) fn of(controller: &'a mut Controller) -> Self {
        Self {
            parts: &controller.parts,
            effects: &controller.effects,
            capabilities: &controller.capabilities,
            processes: &mut controller.processes,
            records: &mut controller.records,
            deployments: &mut controller.deployments,
            watched: &mut controller.watched,
        }
    }

    pub(super) fn start_unnamed(
        &mut self,
        spec: &Spec,
        policy: Policy,
        worker: WorkerId,
    ) -> Result<Placement, Refusal> {
        // Check again, because starting a dedicated process may have taken a while.
        self.capabilities.check(spec, &self.processes.types, &self.parts.config)?;
        if self.watched.is_dead(spec.parent.node, spec.parent.boot) {
            return Err(Refusal::new(Reason::HostLost, "the host of the actor's parent or troupe was lost"));
        }
        let serial = self
            .processes
            .next_serial(&self.parts.router, worker)
            .ok_or_else(|| Refusal::new(Reason::WorkerLost, "the worker has just exited"))?;
        self.start(serial, ActorRecord::anonymous(spec, policy, worker), 0);
        let place = self.effects.here.place(serial);
        let placed = Placed { address: Address::Direct(place), created: true, host: self.parts.config.name.clone() };
        Ok(Placement { placed, place, epoch: 0 })
    }

    /// Tells the worker to start the actor. It may be deactivated if its grant has `spare_epochs`.
    pub(super) fn start(&mut self, serial: Serial, record: ActorRecord, spare_epochs: u8) {
        let start = Start {
            serial,
            type_name: record.type_name.clone(),
            args: record.args.clone(),
            codec: record.codec,
            global_name: record.name.clone(),
            epoch: record.epoch,
            parent: record.parent,
            policy: record.policy.clone(),
            troupe: record.troupe(),
        };
        let order = if spare_epochs == 0 {
            FromAgent::Start(start)
        } else {
            FromAgent::StartWithEpochs { start, spare_epochs }
        };
        self.parts.router.control(record.worker, &order);
        self.deployments.tell(self.processes, record.worker, |version| RolloutEvent::ActorStarting {
            serial,
            version,
            label: record.label(serial),
            is_member: record.troupe().is_some(),
            type_name: record.type_name.clone(),
        });
        if let Some(name) = &record.name {
            self.watched.scan.mark(name);
        }
        self.records.insert(serial, record);
        self.parts.metrics.records.set(self.records.len() as u64);
    }
}
