//! Finds the holders of global names.

use super::{Controller, Effects, Parts, Records, names::HostNames};
use odeon_cluster::{directory::NameRecord, names, tiers::archived_record};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Address, Direct, Reason, WorkerId,
    control::{FromAgent, Placed, Refusal},
};
use odeon_store::KnownName;
use std::sync::Arc;

/// Looks a name up on this host, in the name directory and in the store.
pub(super) struct NameLookups<'a> {
    parts: &'a Parts,
    effects: &'a Effects,
    records: &'a Records,
    names: &'a HostNames,
}

impl<'a> NameLookups<'a> {
    pub(super) fn of(controller: &'a Controller) -> Self {
        Self {
            parts: &controller.parts,
            effects: &controller.effects,
            records: &controller.records,
            names: &controller.names,
        }
    }

    pub(super) fn find(&self, process: WorkerId, request: u64, name: &Arc<str>) {
        let reply = |result| self.parts.router.control(process, &FromAgent::Found { request, result });
        if let Some(serial) = self.names.held(name) {
            let record =
                self.records.get(&serial).ok_or_else(|| Refusal::new(Reason::NoSuchActor, "the actor has just exited"));
            return reply(record.map(|record| {
                Some(record.placement(self.effects.here.place(serial), &self.parts.config.name).placed)
            }));
        }
        if let Some(record) = self.parts.convention.directory(|directory| directory.name(name).cloned()) {
            return reply(Ok(Some(found(&self.parts.convention, &record))));
        }
        self.read(name.clone(), move |controller, read| {
            let result = read.map(|record| record.map(|record| found(&controller.parts.convention, &record)));
            controller.parts.router.control(process, &FromAgent::Found { request, result });
        });
    }

    /// Reads a name linearizably. An archived actor gets a dormant record that is derived from its name.
    pub(super) fn read(
        &self,
        name: Arc<str>,
        then: impl FnOnce(&mut Controller, Result<Option<NameRecord>, Refusal>) + Send + 'static,
    ) {
        let states = self.parts.states.clone();
        let asked = name.clone();
        self.effects.begin(async move { states.look_up(&asked).await }, move |controller, known| {
            let record = known.map(|known| match known? {
                KnownName::Recorded(record) => Some(*record),
                KnownName::Archived => {
                    let spec = names::by_key(&name)?;
                    let policy = controller.processes.types.policy_of(&spec);
                    Some(NameRecord { host: controller.here.node, ..archived_record(name, spec, policy) })
                }
            });
            then(controller, record);
        });
    }
}

/// Returns the reply to a search that has found this record.
fn found(convention: &ConventionHandle, record: &NameRecord) -> Placed {
    let (hint, epoch) = record.holder.map_or((Direct::NONE, 0), |holder| (holder, record.epoch));
    Placed {
        address: Address::Named { name: record.name.clone(), starts: false, hint, epoch },
        created: false,
        host: convention.host_name(record.host),
    }
}
