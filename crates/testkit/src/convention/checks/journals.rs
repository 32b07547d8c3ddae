//! Checks the guarantees of deliveries, reminders, tasks and idempotency keys against the journals that the actors have committed.
//!
//! - **CW-1.** An order takes effect at most once, however often it is retried, and an acknowledged one has taken effect.
//! - **CW-2.** Every committed delivery either takes effect once or is returned once, and no other delivery takes effect.
//! - **CW-3.** The deliveries from one sender to one receiver take effect in order.
//! - **CW-4.** Every reminder that is not cancelled fires once, never early, and before those that are due later.
//! - **CW-5.** All of this finishes without a further message, also if the actors are dormant.
//! - **CW-6.** Every task that is not cancelled has one outcome. All its calls have its id, and only a committed task makes calls.

use crate::convention::journals::{Entry, JOURNALS, JournalEvent, is_rejected};
use std::collections::{BTreeMap, BTreeSet};

type Journals = BTreeMap<u64, Vec<Entry>>;

/// See the module documentation.
#[derive(Debug, Default)]
pub(in crate::convention) struct JournalsCheck {
    /// The journals of the latest instances.
    latest: Journals,
    /// The replies to the final reads.
    read: Journals,
    /// The orders for which a task has made a call, each with the hash of that task's id.
    calls: BTreeSet<(u64, u64)>,
    /// The number of entries that were ever added.
    pub(in crate::convention) added: u64,
    /// The acknowledged orders, with the key of their actor.
    pub(in crate::convention) accepted: Vec<(u64, u64)>,
}

impl JournalsCheck {
    pub(super) fn saw(&mut self, key: u64, event: &JournalEvent) {
        match event {
            JournalEvent::Asked => {}
            JournalEvent::Called(order, task) => drop(self.calls.insert((*order, *task))),
            JournalEvent::Accepted(id) => self.accepted.push((key, *id)),
            JournalEvent::Loaded(entries) => drop(self.latest.insert(key, entries.clone())),
            JournalEvent::Added(entry) => {
                self.added += 1;
                self.latest.entry(key).or_default().push(*entry);
            }
            JournalEvent::Read(entries) => drop(self.read.insert(key, entries.clone())),
        }
    }

    /// Returns whether the latest instances have nothing left to do.
    pub(in crate::convention) fn seems_finished(&self) -> bool {
        check(&self.latest).is_ok()
    }

    pub(in crate::convention) fn are_all_read(&self) -> bool {
        self.read.len() == JOURNALS.count()
    }

    /// Checks the replies to the final reads.
    pub(in crate::convention) fn check_read(&self) -> Result<(), String> {
        let has_order = |(key, order): &&(u64, u64)| {
            self.read[key].iter().any(|entry| matches!(entry, Entry::Sent { id, .. } if id == order))
        };
        match self.accepted.iter().find(|accepted| !has_order(accepted)) {
            Some((key, id)) => Err(format!("journal {key} has lost the acknowledged order {id}")),
            None => check(&self.read).and_then(|()| self.check_calls()),
        }
    }

    fn check_calls(&self) -> Result<(), String> {
        // For each committed task, its id as soon as that is known.
        let mut tasks = BTreeMap::new();
        for entry in self.read.values().flatten() {
            match *entry {
                Entry::TaskMade { id } => drop(tasks.insert(id, None)),
                Entry::TaskEnded { id, task, .. } if self.calls.contains(&(id, task)) => {
                    tasks.insert(id, Some(task));
                }
                Entry::TaskEnded { id, .. } => return Err(format!("task {id} has ended without a call")),
                _ => {}
            }
        }
        match self
            .calls
            .iter()
            .find(|(id, task)| tasks.get_mut(id).is_none_or(|known| known.get_or_insert(*task) != task))
        {
            Some((id, _)) => Err(format!("a task for order {id} has run, but was never committed")),
            None => Ok(()),
        }
    }
}

/// Checks the deliveries, the reminders and the tasks in the journals of all actors, by key.
pub fn check(journals: &Journals) -> Result<(), String> {
    check_deliveries(journals)?;
    journals.iter().try_for_each(|(key, entries)| {
        check_reminders(entries).and_then(|()| check_tasks(entries)).map_err(|why| format!("journal {key}: {why}"))
    })
}

fn check_deliveries(journals: &Journals) -> Result<(), String> {
    let entries = || journals.iter().flat_map(|(key, entries)| entries.iter().map(|entry| (*key, *entry)));
    // For each delivery: its outcome and where that is expected, its sender, and its position in the order of sending.
    let mut expected = BTreeMap::new();
    for (position, (key, entry)) in entries().enumerate() {
        let Entry::Sent { id, to, is_direct } = entry else { continue };
        let outcome =
            if is_rejected(id, is_direct) { (key, Entry::Returned { id }) } else { (to, Entry::Received { id }) };
        if expected.insert(id, (outcome, is_direct.then_some(key), position)).is_some() {
            return Err(format!("order {id} has taken effect twice"));
        }
    }
    let mut finished = BTreeSet::new();
    let mut last_positions = BTreeMap::new();
    for (key, entry) in entries() {
        let (Entry::Received { id } | Entry::Returned { id }) = entry else { continue };
        let Some((outcome, sender, position)) = expected.get(&id) else {
            return Err(format!("delivery {id} has taken effect, but its sender has not committed it"));
        };
        if !finished.insert(id) {
            return Err(format!("delivery {id} has taken effect twice"));
        }
        if *outcome != (key, entry) {
            return Err(format!("journal {key} has {entry:?}, but {outcome:?} was expected"));
        }
        if let (Some(sender), Entry::Received { .. }) = (sender, entry)
            && last_positions.insert((sender, key), position) > Some(position)
        {
            return Err(format!("delivery {id} from {sender} to {key} has taken effect after a later one"));
        }
    }
    expected.keys().find(|id| !finished.contains(id)).map_or(Ok(()), |id| Err(format!("delivery {id} has no outcome")))
}

fn check_reminders(entries: &[Entry]) -> Result<(), String> {
    let mut pending = BTreeMap::new();
    for entry in entries {
        match *entry {
            Entry::Set { id, due } => drop(pending.insert(id, due)),
            Entry::Cancelled { id } => drop(pending.remove(&id)),
            Entry::Fired { id, at } => match pending.remove(&id) {
                None => return Err(format!("reminder {id} has fired twice, or after it was cancelled")),
                Some(due) if at < due => return Err(format!("reminder {id} has fired {} ms early", due - at)),
                Some(due) if pending.values().any(|other| *other < due) => {
                    return Err(format!("reminder {id} has fired before an earlier one"));
                }
                Some(_) => {}
            },
            Entry::Sent { .. }
            | Entry::Received { .. }
            | Entry::Returned { .. }
            | Entry::TaskMade { .. }
            | Entry::TaskEnded { .. } => {}
        }
    }
    pending.keys().next().map_or(Ok(()), |id| Err(format!("reminder {id} has not fired")))
}

fn check_tasks(entries: &[Entry]) -> Result<(), String> {
    let mut pending = BTreeSet::new();
    for entry in entries {
        match *entry {
            Entry::TaskMade { id } => drop(pending.insert(id)),
            Entry::Cancelled { id } => drop(pending.remove(&id)),
            Entry::TaskEnded { id, .. } if !pending.remove(&id) => {
                return Err(format!("task {id} has ended twice, or after it was cancelled"));
            }
            _ => {}
        }
    }
    pending.first().map_or(Ok(()), |id| Err(format!("task {id} has no outcome")))
}
