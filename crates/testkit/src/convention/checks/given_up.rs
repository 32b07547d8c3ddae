//! **CC-3.** An agent's incarnation is declared dead only if its host was unreachable for a long time.

use super::Scene;
use odeon_protocol::{Boot, NodeId};
use std::time::Duration;

/// A host that was absent for less than this must not be declared dead. The product's limit is 30 s.
const AWAY: Duration = Duration::from_secs(25);

/// Checks that this incarnation, which was just declared dead, was absent for long enough.
pub(super) fn check(scene: &Scene<'_>, node: NodeId, boot: Boot) -> Result<(), String> {
    let Scene { machines, absence, .. } = *scene;
    let runs = |host: &usize| {
        let process = machines[*host].process.as_ref();
        process.is_some_and(|process| (process.handle.me(), process.handle.boot()) == (node, boot))
    };
    match (0..machines.len()).find(runs).filter(|host| absence(*host) < AWAY && !machines[*host].is_leaving) {
        Some(host) => Err(format!("{} was given up after {:?} of absence", machines[host].name(), absence(host))),
        None => Ok(()),
    }
}
