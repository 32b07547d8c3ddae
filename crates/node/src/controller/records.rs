//! The records of the actors on this host, indexed by serial number and by global name.
//!
//! - **RC-1.** `by_name` holds exactly the serials of the records with that name. A name has two serials only briefly, while one instance
//!   is stopping and the next has already started.
//! - **RC-2.** `of_workers` counts the records of each worker, and `members` those of each troupe in each worker. Neither has an
//!   entry of zero.

use super::ActorRecord;
use odeon_protocol::{
    Direct, Reason, Serial, WorkerId, control::Refusal, erase::CollectTree, fast_hash::FastHash, simulated::RandomState,
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, btree_map},
    sync::Arc,
};

/// See the module documentation.
#[derive(Default)]
pub(super) struct Records {
    /// The records are boxed, because half of a hash table's slots are empty and all entries move when it grows.
    by_serial: HashMap<Serial, Box<ActorRecord>, FastHash>,
    by_name: HashMap<Arc<str>, Vec<Serial>, RandomState>,
    of_workers: BTreeMap<WorkerId, u64>,
    members: BTreeMap<(Direct, WorkerId), u64>,
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K) {
    if let btree_map::Entry::Occupied(mut count) = counts.entry(key) {
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
    }
}

impl Records {
    pub(super) fn insert(&mut self, serial: Serial, record: ActorRecord) {
        self.remove(serial);
        if let Some(name) = &record.name {
            self.by_name.entry(name.clone()).or_default().push(serial);
        }
        *self.of_workers.entry(record.worker).or_default() += 1;
        if let Some(troupe) = record.troupe() {
            *self.members.entry((troupe, record.worker)).or_default() += 1;
        }
        self.by_serial.insert(serial, Box::new(record));
    }

    pub(super) fn remove(&mut self, serial: Serial) -> Option<ActorRecord> {
        let record = *self.by_serial.remove(&serial)?;
        if let Some(name) = &record.name
            && let Some(serials) = self.by_name.get_mut(name)
        {
            serials.retain(|other| *other != serial);
            if serials.is_empty() {
                self.by_name.remove(name);
            }
        }
        count_down(&mut self.of_workers, record.worker);
        if let Some(troupe) = record.troupe() {
            count_down(&mut self.members, (troupe, record.worker));
        }
        Some(record)
    }

    /// Removes and returns the records that match `of`, ordered by serial.
    pub(super) fn take(&mut self, of: impl Fn(&ActorRecord) -> bool) -> Vec<(Serial, ActorRecord)> {
        let mut serials: Vec<_> = self.iter().filter(|(_, record)| of(record)).map(|(serial, _)| *serial).collect();
        serials.sort_unstable();
        serials.into_iter().filter_map(|serial| Some((serial, self.remove(serial)?))).collect()
    }

    pub(super) fn get(&self, serial: &Serial) -> Option<&ActorRecord> {
        self.by_serial.get(serial).map(|record| &**record)
    }

    /// The caller must not change the record's name, parent or worker.
    pub(super) fn get_mut(&mut self, serial: &Serial) -> Option<&mut ActorRecord> {
        self.by_serial.get_mut(serial).map(|record| &mut **record)
    }

    /// Returns a record only if the actor runs in this process, because a process may report only on its own actors.
    pub(super) fn in_process(&self, process: WorkerId, serial: Serial) -> Option<&ActorRecord> {
        self.get(&serial).filter(|record| record.worker == process)
    }

    /// Records that an actor of this process has deleted its state.
    pub(super) fn mark_deleted(&mut self, process: WorkerId, serial: Serial) {
        if let Some(record) = self.get_mut(&serial).filter(|record| record.worker == process) {
            record.is_deleted = true;
        }
    }

    /// Checks that an actor of this process holds the name under `epoch`.
    pub(super) fn check_holder(&self, process: WorkerId, name: &str, epoch: u64) -> Result<(), Refusal> {
        let mut records = self.of_name(name);
        if records.any(|(_, record)| record.worker == process && record.epoch == epoch) {
            return Ok(());
        }
        Err(Refusal::new(Reason::Fenced, format!("{name}: no actor of this worker holds the name under epoch {epoch}")))
    }

    /// Returns the processes that run named actors.
    pub(super) fn workers_with_names(&self) -> BTreeSet<WorkerId> {
        self.named().map(|(_, record)| record.worker).collect_tree()
    }

    pub(super) fn of_name(&self, name: &str) -> impl Iterator<Item = (&Serial, &ActorRecord)> {
        self.by_name.get(name).into_iter().flatten().filter_map(|serial| self.with_serial(serial))
    }

    /// Returns the records that have a global name.
    pub(super) fn named(&self) -> impl Iterator<Item = (&Serial, &ActorRecord)> {
        self.by_name.values().flatten().filter_map(|serial| self.with_serial(serial))
    }

    /// Returns the number of records of a worker.
    pub(super) fn on_worker(&self, worker: WorkerId) -> u64 {
        self.of_workers.get(&worker).copied().unwrap_or(0)
    }

    /// Returns the number of a troupe's members in a worker.
    pub(super) fn members_on(&self, troupe: Direct, worker: WorkerId) -> u64 {
        self.members.get(&(troupe, worker)).copied().unwrap_or(0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Serial, &ActorRecord)> {
        self.by_serial.iter().map(|(serial, record)| (serial, &**record))
    }

    fn with_serial(&self, serial: &Serial) -> Option<(&Serial, &ActorRecord)> {
        self.by_serial.get_key_value(serial).map(|(serial, record)| (serial, &**record))
    }

    pub(super) fn len(&self) -> usize {
        self.by_serial.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::StopCause;
    use odeon_protocol::{
        Direct, WorkerId,
        control::{Policy, WireCodec},
    };

    fn record(name: Option<&str>, worker: u32) -> ActorRecord {
        ActorRecord {
            type_name: "test.type".into(),
            args: Vec::new(),
            codec: WireCodec::Postcard,
            name: name.map(Into::into),
            epoch: 1,
            parent: Direct::NONE,
            worker: WorkerId(worker),
            policy: Policy::default(),
            on: None,
            stops: StopCause::No,
            unfit: None,
            is_deleted: false,
            restarts: Vec::new(),
            fencing: crate::controller::record::Fencing::Usual,
        }
    }

    #[test]
    fn a_record_is_found_by_its_name_until_it_is_removed() {
        let mut records = Records::default();
        for (serial, name, worker) in [(1, Some("a"), 1), (2, None, 1), (3, Some("a"), 2), (4, Some("b"), 2)] {
            records.insert(Serial(serial), record(name, worker));
        }
        let of = |records: &Records, name: &str| records.of_name(name).map(|(serial, _)| serial.0).collect::<Vec<_>>();
        assert_eq!((of(&records, "a"), of(&records, "b"), records.len()), (vec![1, 3], vec![4], 4));
        assert_eq!([1, 2, 3].map(|worker| records.on_worker(WorkerId(worker))), [2, 2, 0]);
        // A replacement record may have no name.
        records.insert(Serial(4), record(None, 2));
        assert!(records.remove(Serial(1)).is_some() && records.remove(Serial(1)).is_none());
        assert_eq!((of(&records, "a"), of(&records, "b"), records.named().count()), (vec![3], vec![], 1));
        let taken: Vec<_> =
            records.take(|record| record.worker == WorkerId(2)).iter().map(|(serial, _)| serial.0).collect();
        assert_eq!((taken, records.named().count(), records.len()), (vec![3, 4], 0, 1));
        assert_eq!(records.of_workers, BTreeMap::from([(WorkerId(1), 1)]));
    }

    #[test]
    fn only_the_current_holder_may_access_a_state() {
        let mut records = Records::default();
        records.insert(Serial(1), record(Some("a"), 1));
        assert_eq!(records.check_holder(WorkerId(1), "a", 1), Ok(()));
        for (worker, name, epoch) in [(2, "a", 1), (1, "b", 1), (1, "a", 2)] {
            assert_eq!(records.check_holder(WorkerId(worker), name, epoch).unwrap_err().reason, Reason::Fenced);
        }
    }
}
