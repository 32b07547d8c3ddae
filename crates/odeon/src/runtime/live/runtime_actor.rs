//! Support for the anonymous actors that the runtime creates for inboxes and streams. `#[actor]` cannot generate them, because they are
//! generic.

use crate::{
    data::schema::{Fingerprint, Schema},
    error::{Error, Result},
    runtime::{
        actor::{Actor, Calls},
        core::{ActorType, Cell, cell::Birth},
        reference::RawRef,
        system::SystemInner,
    },
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub(crate) const INBOX_TYPE: &str = "odeon.inbox";
pub(crate) const STREAM_TYPE: &str = "odeon.stream";

/// Returns whether the handlers of this type wait for a reader, so that a long wait is not a fault.
pub(crate) fn waits_by_design(kind: &ActorType) -> bool {
    kind.name == INBOX_TYPE
}

#[derive(Clone)]
pub(crate) struct NoCalls(RawRef);

impl<A> Calls<A> for NoCalls {
    fn new(raw: RawRef) -> Self {
        Self(raw)
    }

    fn raw(&self) -> &RawRef {
        &self.0
    }
}

/// The arguments of such an actor, which are the actor itself. They never leave the process.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(crate) struct Prebuilt<A> {
    #[serde(skip)]
    actor: Option<A>,
}

impl<A> Schema for Prebuilt<A> {
    const FINGERPRINT: u64 = Fingerprint::leaf("odeon runtime actor");
}

impl<A> Prebuilt<A> {
    pub(crate) fn into_actor(self) -> Result<A> {
        self.actor.ok_or_else(|| Error::StartFailed("only the runtime can create this actor".to_owned()))
    }
}

pub(super) fn start<A: Actor<Args = Prebuilt<A>>>(system: &Arc<SystemInner>, actor: A) -> Result<RawRef> {
    start_as(system, ActorType::of::<A>(), actor)
}

/// Does the same as [`start`] with another description of `A`.
pub(crate) fn start_as<A: Actor<Args = Prebuilt<A>>>(
    system: &Arc<SystemInner>,
    kind: &'static ActorType,
    actor: A,
) -> Result<RawRef> {
    // A reconnection closes the inboxes that have an old address, so it has to find this one in the registry.
    let _addresses = system.readdressing.read();
    let birth = Birth { serial: system.next_serial()?, ..Birth::default() };
    let cell = Cell::<A>::new(system.clone(), kind, Prebuilt { actor: Some(actor) }, birth);
    system.admit(cell.clone())?;
    Ok(RawRef::of_cell(cell))
}
