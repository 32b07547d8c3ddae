//! **CC-5.** After all faults have healed, every name that is not dormant has a running or deactivated actor, even if it receives no messages.

use crate::convention::machine::SimulatedHost;
use odeon_cluster::directory::NameState;
use odeon_node::convention::ConventionHandle;
use odeon_protocol::Direct;

/// Finds a name whose actor is not running.
pub(in crate::convention) fn without_holder(machines: &[SimulatedHost]) -> Option<String> {
    let lives = |place: Direct| {
        let at = machines.iter().find(|machine| machine.within(ConventionHandle::me) == Some(place.node));
        // A troupe runs in the agent, and not in a worker.
        let keeps = |machine: &SimulatedHost| {
            place.serial.is_troupe() && machine.within(ConventionHandle::boot) == Some(place.boot)
        };
        at.is_some_and(|machine| machine.has_actor(place) || keeps(machine))
    };
    let names = machines.first()?.within(|handle| {
        handle.directory(|all| all.names().map(|name| (name.name.clone(), name.state, name.holder)).collect::<Vec<_>>())
    });
    let is_without = |(_, state, holder): &(_, NameState, Option<Direct>)| match holder {
        Some(place) => !lives(*place),
        None => *state != NameState::Dormant,
    };
    names.unwrap_or_default().into_iter().find(is_without).map(|without| format!("{without:?}"))
}
