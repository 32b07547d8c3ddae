//! The state store of a program without an agent. States are either in memory or in a folder, never in both.

mod file;
mod folder;
mod index;

use crate::{
    backend::BoxFuture,
    core::saves::SaveReceipt,
    error::{Error, Result},
};
use file::{StateFile, path_of};
use folder::{Loaded, Request, StateFolder};
use index::StateIndex;
use odeon_protocol::{
    Reason,
    control::Refusal,
    state::{SaveId, StateSave},
    workflow::{UnixMillis, due_of},
};
use parking_lot::Mutex;
use std::{collections::HashMap, future::ready, mem, path::Path, sync::Arc};
use tokio::sync::oneshot;

#[derive(Default)]
pub(super) struct LocalStates(Mutex<Store>);

#[derive(Default)]
struct Store {
    order: SaveOrder,
    place: Place,
    index: StateIndex,
}

enum Place {
    Memory(HashMap<Arc<str>, StateFile>),
    Folder(StateFolder),
    /// The folder was closed.
    Closed,
}

impl Default for Place {
    fn default() -> Self {
        Self::Memory(HashMap::new())
    }
}

/// Refuses saves that arrive too late. That can happen because the timer thread also sends saves.
#[derive(Default)]
struct SaveOrder {
    /// The latest save or load of each name that was used in this run.
    latest: HashMap<Arc<str>, SaveId>,
    /// The largest epoch among the names that were forgotten.
    forgotten_epoch: u64,
}

impl SaveOrder {
    fn load(&mut self, name: &Arc<str>, epoch: u64) {
        let latest = self.latest.entry(name.clone()).or_default();
        *latest = SaveId { epoch, number: 0 }.max(*latest);
    }

    fn save(&mut self, name: &Arc<str>, id: SaveId) -> Result<(), Refusal> {
        let latest = self.latest.get(name).copied();
        let latest = latest.unwrap_or(SaveId { epoch: self.forgotten_epoch + 1, number: 0 });
        if id < latest {
            let reason = if id.epoch < latest.epoch { Reason::Fenced } else { Reason::Unreachable };
            return Err(Refusal {
                reason,
                text: format!("{name}: the save was superseded by a newer save or a newer instance"),
            });
        }
        self.latest.insert(name.clone(), id);
        Ok(())
    }

    fn forget(&mut self, name: &str) {
        self.forgotten_epoch = self.forgotten_epoch.max(self.latest.remove(name).map_or(0, |id| id.epoch));
    }
}

fn closed() -> Refusal {
    Refusal { reason: Reason::Unreachable, text: "the state folder has been closed".to_owned() }
}

impl LocalStates {
    /// Stores states in the folder from now on. Returns the largest epoch in its files.
    pub(super) fn keep_in(&self, path: &Path) -> Result<u64> {
        let mut found = Vec::new();
        let folder = StateFolder::open(path, |file| found.push((file.name.clone(), due_of(&file.state.0))))?;
        let mut store = self.0.lock();
        let Place::Memory(states) = &mut store.place else {
            folder.close();
            let text =
                format!("cannot store states at {}, because this system already has a state folder", path.display());
            return Err(Error::other(text));
        };
        // A file takes precedence over a state that was saved before the folder was set.
        for file in mem::take(states).into_values().filter(|file| !path_of(&folder.path, &file.name).exists()) {
            folder.send(Request::Write(file, None));
        }
        found.into_iter().for_each(|(name, due)| store.index.insert(&name, due));
        let latest_epoch = folder.latest_epoch;
        store.place = Place::Folder(folder);
        Ok(latest_epoch)
    }

    /// Returns once everything is written and the folder is unlocked.
    pub(super) fn close(&self) {
        let mut store = self.0.lock();
        match mem::replace(&mut store.place, Place::Closed) {
            Place::Folder(folder) => {
                drop(store);
                folder.close();
            }
            other => store.place = other,
        }
    }

    /// Reads a name's state without affecting its saves.
    pub(super) fn read(&self, name: Arc<str>) -> BoxFuture<'static, Loaded> {
        let (reply, loaded) = oneshot::channel();
        match &self.0.lock().place {
            Place::Memory(states) => return Box::pin(ready(Ok(states.get(&name).map(|file| file.state.clone())))),
            Place::Folder(folder) => drop(folder.send(Request::Read(name, reply))),
            Place::Closed => drop(reply),
        }
        Box::pin(async move { loaded.await.unwrap_or_else(|_| Err(closed())) })
    }

    /// Reads the state for a new instance, and refuses the saves of earlier instances from now on.
    pub(super) fn load(&self, name: Arc<str>, epoch: u64) -> BoxFuture<'static, Loaded> {
        self.0.lock().order.load(&name, epoch);
        self.read(name)
    }

    /// Saves or deletes a state.
    pub(super) fn save(&self, StateSave { name, id, state, .. }: StateSave, receipt: SaveReceipt) {
        let mut store = self.0.lock();
        let Store { order, place, index } = &mut *store;
        let accepted = order.save(&name, id).inspect(|()| match &state {
            Some(state) => index.insert(&name, due_of(&state.0)),
            None => index.remove(&name),
        });
        let file = state.map(|state| StateFile { name: name.clone(), id, state });
        let result = match (accepted, place) {
            (Err(refusal), _) => Err(refusal),
            (Ok(()), Place::Closed) => Err(closed()),
            (Ok(()), Place::Memory(states)) => {
                match file {
                    Some(file) => states.insert(name, file),
                    None => states.remove(&name),
                };
                Ok(())
            }
            (Ok(()), Place::Folder(folder)) => {
                let unsent = folder.send(match file {
                    Some(file) => Request::Write(file, Some(receipt)),
                    None => Request::Remove(name, Some(receipt)),
                });
                drop(store);
                return drop(unsent);
            }
        };
        // Answering or dropping a receipt may begin the next save, which takes the lock.
        drop(store);
        receipt.answer(result);
    }

    pub(super) fn forget(&self, name: &Arc<str>) {
        let mut store = self.0.lock();
        store.order.forget(name);
        store.index.remove(name);
        match &mut store.place {
            Place::Memory(states) => drop(states.remove(name)),
            Place::Folder(folder) => drop(folder.send(Request::Remove(name.clone(), None))),
            Place::Closed => {}
        }
    }

    /// Frees the memory for a name whose state was deleted.
    pub(super) fn deleted(&self, name: &str) {
        self.0.lock().order.forget(name);
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.lock().index.contains(name)
    }

    /// Returns up to `most` stored names that follow `after`.
    pub(super) fn names_after(&self, after: &str, most: usize) -> Vec<Arc<str>> {
        self.0.lock().index.names_after(after).take(most).cloned().collect()
    }

    /// Returns when the next actor has to be woken.
    pub(super) fn next_wake(&self) -> Option<UnixMillis> {
        self.0.lock().index.next_wake()
    }

    /// Returns the actors to wake now.
    pub(super) fn take_due(&self, now: UnixMillis) -> Vec<Arc<str>> {
        self.0.lock().index.take_due(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_save_is_refused() {
        let (mut order, name) = (SaveOrder::default(), Arc::from("a/b"));
        let save = |order: &mut SaveOrder, epoch, number| {
            order.save(&name, SaveId { epoch, number }).map_err(|refusal| refusal.reason)
        };
        order.load(&name, 1);
        assert_eq!(save(&mut order, 1, 2), Ok(()));
        assert_eq!(save(&mut order, 1, 1), Err(Reason::Unreachable));
        order.load(&name, 2);
        assert_eq!(save(&mut order, 1, 3), Err(Reason::Fenced));
        order.forget(&name);
        assert_eq!(save(&mut order, 2, 1), Err(Reason::Fenced));
        assert_eq!(save(&mut order, 3, 1), Ok(()));
    }
}
