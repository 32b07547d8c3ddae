//! Builds process tables for unit tests.

use super::{ProcessTable, UnitState, WorkerProcess, WorkerUnit};
use crate::{
    config::WorkerCommand,
    controller::ActorRecord,
    workers::{Build, UnitOrder},
};
use odeon_cluster::{names::by_key, rollout::ProcessState, siblings::Siblings};
use odeon_protocol::{
    WorkerId,
    control::{Hello, Policy, Role, TypeInfo},
    state::UnsavedStates,
};
use tokio::sync::mpsc;

pub(in crate::controller) const UNIT: u32 = 3;
pub(in crate::controller) const PROCESS: WorkerId = WorkerId(8);

pub(in crate::controller) fn hello(role: Role) -> Hello {
    let (types, listeners, capabilities) = Default::default();
    Hello { protocol: 1, version: String::new(), role, name: "w".into(), pid: 70, types, listeners, capabilities }
}

/// Returns a table with one unit, whose process runs the type `a`.
pub(in crate::controller) fn table() -> ProcessTable {
    let mut table = ProcessTable::default();
    add_worker(&mut table, UNIT, PROCESS, &["a"]);
    table
}

/// Adds a unit whose process has been admitted and takes actors. Returns the receiver of the unit's orders.
pub(in crate::controller) fn add_worker(
    table: &mut ProcessTable,
    id: u32,
    process: WorkerId,
    types: &[&str],
) -> mpsc::Receiver<UnitOrder> {
    let (orders, received) = mpsc::channel(4);
    table.units.insert(id, WorkerUnit::new(id, WorkerCommand::parse("w").unwrap().into(), orders, false));
    table.siblings.insert(id, Siblings::new(id));
    table.unit_started(id, process, 70, Build::default());
    table.process_changed(id, ProcessState::Running);
    let unit = table.units.get_mut(&id).unwrap();
    unit.state = UnitState::Running;
    unit.types = types.iter().map(|name| (*name).to_owned()).collect();
    let info = |name: &String| TypeInfo { name: name.clone(), messages: Vec::new(), policy: Policy::default() };
    let hello = Hello { types: unit.types.iter().map(info).collect(), ..hello(Role::Worker) };
    let worker = WorkerProcess::new(&hello, id, 70, false, table.new_block());
    table.workers.insert(process, WorkerProcess { admitted: true, ..worker });
    table.offer_types(&[process]);
    received
}

/// Returns the record of an actor of the type `a` in [`PROCESS`].
pub(in crate::controller) fn record(name: Option<&str>) -> ActorRecord {
    let record = ActorRecord::anonymous(&by_key("a/key").unwrap(), Policy::default(), PROCESS);
    ActorRecord { name: name.map(Into::into), ..record }
}

pub(in crate::controller) fn unsaved(type_name: &str) -> UnsavedStates {
    UnsavedStates {
        type_name: type_name.to_owned(),
        count: 1,
        bytes: 9,
        seconds: 60,
        why: "it is too large".to_owned(),
    }
}
