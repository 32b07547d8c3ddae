//! What the controller knows about one actor on this host.

use super::{CreationReply, Placement, processes::WorkerProcess};
use odeon_cluster::{
    directory::Declaration,
    names::{Bid, NameEvent, StopCause},
    tiers::Release,
};
use odeon_protocol::{
    Address, Direct, ExitCause, Serial, Time, WorkerId,
    control::{OnStop, Placed, Policy, Spec, WireCodec},
};
use std::{collections::BTreeMap, sync::Arc};

/// An actor that this agent tracks. It has a name or a parent elsewhere, or it was placed here by request.
#[derive(Clone, Debug)]
pub(super) struct ActorRecord {
    pub(super) type_name: Arc<str>,
    pub(super) args: Vec<u8>,
    pub(super) codec: WireCodec,
    pub(super) name: Option<Arc<str>>,
    pub(super) epoch: u64,
    pub(super) parent: Direct,
    pub(super) worker: WorkerId,
    pub(super) policy: Policy,
    pub(super) on: Option<String>,
    pub(super) stops: StopCause,
    /// If it was told to stop because this host no longer meets its requirements, what the host lacks.
    pub(super) unfit: Option<String>,
    /// Whether it has deleted its state, so that its name is freed when it ends.
    pub(super) is_deleted: bool,
    /// The times of its restarts after failures. For a named actor, these are tracked with the name instead.
    pub(super) restarts: Vec<Time>,
    pub(super) fencing: Fencing,
}

/// Whether the load of an actor's state has to fence earlier instances, which takes two syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fencing {
    Usual,
    /// The actor has the first grant of its name, and has not asked for its state yet.
    Needless,
    /// The actor has only read the store, which may therefore have no record of it.
    Skipped,
}

impl ActorRecord {
    /// Returns the record of a new anonymous actor or troupe member.
    pub(super) fn anonymous(spec: &Spec, policy: Policy, worker: WorkerId) -> Self {
        let Spec { type_name, args, codec, on, parent, .. } = spec.clone();
        Self::new(Declaration { type_name, args, codec, policy, on, parent }, worker)
    }

    /// Returns the record of a new actor whose name was granted under `epoch`.
    pub(super) fn named(bid: &Bid, epoch: u64, worker: WorkerId) -> Self {
        Self { name: Some(bid.name.clone()), epoch, ..Self::new(Declaration::clone(&bid.declaration), worker) }
    }

    fn new(declaration: Declaration, worker: WorkerId) -> Self {
        let Declaration { type_name, args, codec, policy, on, parent } = declaration;
        Self {
            type_name,
            args,
            codec,
            name: None,
            epoch: 0,
            parent,
            worker,
            policy,
            on,
            stops: StopCause::No,
            unfit: None,
            is_deleted: false,
            restarts: Vec::new(),
            fencing: Fencing::Usual,
        }
    }

    /// Returns its global name, or else its type and serial.
    pub(super) fn label(&self, serial: Serial) -> Arc<str> {
        self.name.clone().unwrap_or_else(|| format!("{} {}", self.type_name, serial.0).into())
    }

    pub(super) fn address(&self, place: Direct) -> Address {
        match &self.name {
            Some(name) => Address::Named { name: name.clone(), starts: false, hint: place, epoch: self.epoch },
            None => Address::Direct(place),
        }
    }

    /// Returns the reply to a request that has found this actor at `place`.
    pub(super) fn placement(&self, place: Direct, host: &str) -> Placement {
        let placed = Placed { address: self.address(place), created: false, host: host.to_owned() };
        Placement { placed, place, epoch: self.epoch }
    }

    /// Returns what another host needs to start the same actor.
    pub(super) fn spec(&self) -> Spec {
        Spec {
            type_name: self.type_name.clone(),
            args: self.args.clone(),
            codec: self.codec,
            global_name: None,
            on: self.on.clone(),
            near: None,
            policy: Some(self.policy.clone()),
            parent: self.parent,
            remaining_ms: 0,
        }
    }

    pub(super) fn is_durable(&self, workers: &BTreeMap<WorkerId, WorkerProcess>) -> bool {
        workers.get(&self.worker).is_some_and(|worker| worker.durable.iter().any(|of| **of == *self.type_name))
    }

    /// Returns whether a move loses nothing of the actor.
    pub(super) fn is_movable(&self, workers: &BTreeMap<WorkerId, WorkerProcess>) -> bool {
        self.policy.troupe.is_some()
            || workers.get(&self.worker).is_some_and(|worker| worker.keeps_or_has_no_state(&self.type_name))
    }

    /// Returns the bid that starts the next instance under the same name.
    pub(super) fn bid(&self) -> Option<Bid> {
        let declaration = Declaration {
            type_name: self.type_name.clone(),
            args: self.args.clone(),
            codec: self.codec,
            policy: self.policy.clone(),
            on: self.on.clone(),
            parent: self.parent,
        };
        Some(Bid { name: self.name.clone()?, declaration: Arc::new(declaration), follows: self.epoch })
    }

    /// Returns the event for a stopped actor that held this name.
    pub(super) fn stopped(&self, name: &Arc<str>) -> NameEvent<CreationReply> {
        let dormant = self.policy.on_stop == OnStop::Dormant && !self.is_deleted;
        NameEvent::Stopped { name: name.clone(), epoch: self.epoch, dormant }
    }

    /// The troupe that it is a member of.
    pub(super) fn troupe(&self) -> Option<Direct> {
        self.parent.some().filter(|parent| parent.serial.is_troupe())
    }

    /// Returns whether the restart policy applies to this exit cause.
    pub(super) fn is_restartable_after(&self, cause: &ExitCause) -> bool {
        self.unfit.is_none() && matches!(cause, ExitCause::Panicked(_) | ExitCause::Failed(_))
    }

    /// Returns the exit cause that is reported to others.
    pub(super) fn cause(&self, reported: ExitCause) -> ExitCause {
        match (&self.unfit, reported) {
            (Some(lacks), ExitCause::Stopped | ExitCause::Killed) => ExitCause::Unfit(lacks.clone()),
            (_, reported) => reported,
        }
    }

    /// Returns the event for a durable actor that has stopped and is started again only by a message.
    pub(super) fn released(&self, name: &Arc<str>, release: Release) -> NameEvent<CreationReply> {
        let name = name.clone();
        let epoch = self.epoch;
        match release {
            Release::Archive => NameEvent::Archived { name, epoch },
            Release::Dormant => NameEvent::Stopped { name, epoch, dormant: true },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_cluster::names::by_key;

    #[test]
    fn the_next_instance_has_the_same_declaration_and_follows_the_epoch() {
        let Spec { type_name, args, codec, parent, .. } = by_key("t/key").unwrap();
        let declaration =
            Declaration { type_name, args, codec, policy: Policy::default(), on: Some("h2".into()), parent };
        let bid = Bid { name: "t/key".into(), declaration: Arc::new(declaration), follows: 3 };
        let next = ActorRecord::named(&bid, 7, WorkerId(1)).bid().unwrap();
        assert_eq!((next.name, next.declaration, next.follows), (bid.name, bid.declaration, 7));
    }

    #[test]
    fn a_deleted_actor_frees_its_name_instead_of_becoming_dormant() {
        let policy = Policy { on_stop: OnStop::Dormant, ..Policy::default() };
        let mut record = ActorRecord::anonymous(&by_key("t/key").unwrap(), policy, WorkerId(1));
        let name = "t/key".into();
        assert!(matches!(record.stopped(&name), NameEvent::Stopped { dormant: true, .. }));
        record.is_deleted = true;
        assert!(matches!(record.stopped(&name), NameEvent::Stopped { dormant: false, .. }));
    }
}
