//! Stops actors whose requirements this host no longer meets, and reports the missing capabilities to the affected parties.
//!
//! - **U-1.** An actor is killed if it does not stop within the time allowed for a graceful stop.
//! - **U-2.** The actor stops even if the host meets the requirements again in the meantime.
//! - **U-3.** A named actor restarts under its name as soon as there is a suitable host. A troupe stays with its keeper, and its members
//!   are placed again on demand.

use super::{ActorRecord, Effects, Here, Records, StopCause};
use odeon_cluster::{capability::Map, requirement::Requirement};
use odeon_protocol::{Serial, control::Signal, limits::STOP_GRACE};
use std::collections::BTreeMap;
use tracing::warn;

/// The maximum number of actors that one log line lists.
const SHOWN: usize = 5;

impl Records {
    /// Stops the local actors whose requirements this host does not meet.
    pub(super) fn end_unfit(&mut self, effects: &Effects, capabilities: &Map) {
        let unfit = unfit(self.iter(), capabilities);
        if unfit.is_empty() {
            return;
        }
        warn_of(self, effects.here, &unfit);
        let serials: Vec<Serial> = unfit.iter().map(|(serial, _)| *serial).collect();
        for (serial, lacks) in unfit {
            if let Some(record) = self.get_mut(&serial) {
                record.unfit = Some(lacks);
            }
            effects.signal(serial, &Signal::Stop);
        }
        effects.later(STOP_GRACE, move |controller| controller.records.kill_unfit(&controller.effects, &serials));
    }

    fn kill_unfit(&self, effects: &Effects, serials: &[Serial]) {
        let here = serials.iter().filter(|serial| self.get(serial).is_some_and(|record| record.unfit.is_some()));
        here.for_each(|serial| effects.signal(*serial, &Signal::Kill));
    }
}

fn warn_of(records: &Records, here: Here, unfit: &[(Serial, String)]) {
    let shown = unfit.iter().take(SHOWN).filter_map(|(serial, lacks)| {
        let record = records.get(serial)?;
        Some(format!("{}: {lacks}", record.address(here.place(*serial))))
    });
    let shown = shown.collect::<Vec<_>>().join("; ");
    warn!(count = unfit.len(), "stopping actors whose requirements this host no longer meets: {shown}");
}

/// Returns the actors to stop, each with what the host lacks for it.
fn unfit<'a>(records: impl Iterator<Item = (&'a Serial, &'a ActorRecord)>, host: &Map) -> Vec<(Serial, String)> {
    let mut looked: BTreeMap<&str, Option<String>> = BTreeMap::new();
    let candidates = records.filter(|(_, record)| {
        let policy = &record.policy;
        // A troupe's members have the type's policy, which may also declare the troupe.
        let is_troupe = policy.troupe.is_some() && record.troupe().is_none();
        record.stops == StopCause::No && record.unfit.is_none() && !is_troupe && !policy.requires.is_empty()
    });
    let unfit = candidates.filter_map(|(serial, record)| {
        let requires = record.policy.requires.as_str();
        let lacks = looked.entry(requires).or_insert_with(|| lacks(requires, host));
        Some((*serial, lacks.clone()?))
    });
    unfit.collect()
}

fn lacks(requires: &str, host: &Map) -> Option<String> {
    // An invalid requirement was already refused when the actor was created.
    requires.parse::<Requirement>().ok()?.explain(host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_cluster::capability;
    use odeon_protocol::{
        Boot, Direct, ExitCause, NodeId, WorkerId,
        control::{Policy, Troupe, WireCodec},
    };

    fn record(requires: &str) -> ActorRecord {
        ActorRecord {
            type_name: "probe.echo".into(),
            args: Vec::new(),
            codec: WireCodec::Json,
            name: None,
            epoch: 0,
            parent: Direct::NONE,
            worker: WorkerId(1),
            policy: Policy { requires: requires.into(), ..Policy::default() },
            on: None,
            stops: StopCause::No,
            unfit: None,
            is_deleted: false,
            restarts: Vec::new(),
            fencing: crate::controller::record::Fencing::Usual,
        }
    }

    #[test]
    fn actors_stop_if_the_host_no_longer_meets_their_requirements() {
        let host: Map = [capability::parse("gpu=1").unwrap()].into();
        let mut troupe = record("ssd");
        troupe.policy.troupe = Some(Troupe { max: 2, idle: 1 });
        let keeper = Direct { node: NodeId(1), boot: Boot(1), serial: Serial::first_of(Serial::TROUPES) };
        let member = ActorRecord { parent: keeper, policy: troupe.policy.clone(), ..record("ssd") };
        let records = [
            record("gpu >= 1"),
            record("gpu >= 2"),
            record(""),
            ActorRecord { stops: StopCause::ByItself, ..record("ssd") },
            ActorRecord { unfit: Some("ssd".into()), ..record("ssd") },
            troupe,
            record("ssd"),
            member,
        ];
        let serials: Vec<Serial> = (0..records.len() as u64).map(Serial).collect();
        let unfit = unfit(serials.iter().zip(&records), &host);
        let lacks = [(1, "gpu >= 2: gpu is 1"), (6, "ssd: no ssd"), (7, "ssd: no ssd")];
        assert_eq!(unfit, lacks.map(|(serial, lacks)| (Serial(serial), lacks.to_owned())));
    }

    #[test]
    fn an_unfit_actor_exits_with_that_cause_and_is_not_restarted() {
        let unfit = ActorRecord { unfit: Some("no ssd".into()), ..record("ssd") };
        assert_eq!(unfit.cause(ExitCause::Killed), ExitCause::Unfit("no ssd".into()));
        assert_eq!(unfit.cause(ExitCause::HostLost), ExitCause::HostLost);
        assert!(!unfit.is_restartable_after(&ExitCause::Panicked("text".into())));
        assert_eq!(record("ssd").cause(ExitCause::Stopped), ExitCause::Stopped);
    }
}
