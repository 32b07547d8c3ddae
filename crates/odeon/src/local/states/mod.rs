//! The state store of a program without an agent. States are either in memory or in a folder, never in both.

mod creations;
mod expected;
mod file;
mod folder;
mod group_commit;
mod index;
mod journal;
mod lock;
mod memory;
mod migrate;
mod page_files;
mod review;
mod scan;
pub(crate) mod stopped;

use crate::{
    error::{Error, Result},
    runtime::{
        backend::{BoxFuture, ListedState},
        core::{ActorType, saves::SaveReceipt},
    },
};
use creations::Creations;
pub(super) use creations::StoredCreation;
use file::{StateFile, path_of};
use folder::{Loaded, Receipt, Request, StateFolder};
use index::StateIndex;
use memory::MemoryStates;
use odeon_cluster::workflow::setback;
use odeon_protocol::{
    Reason,
    api::Page,
    control::Refusal,
    limits::STATE_PAGE_BYTES,
    state::{SaveId, StateSave},
    table::{PageAction, PageReply, PageRequest},
    workflow::{UnixMillis, due_of, is_placeholder},
};
use parking_lot::Mutex;
pub(super) use review::TypeReviews;
use std::{collections::HashMap, future::ready, mem, ops::Bound, path::Path, sync::Arc};
use tokio::sync::oneshot;

/// A list requests this many states at once from the folder's thread. Each can have a mebibyte.
const READS_AT_ONCE: usize = 64;

#[derive(Clone, Default)]
pub(super) struct LocalStates(Arc<Mutex<Store>>);

#[derive(Default)]
struct Store {
    order: SaveOrder,
    place: Place,
    /// Whether the program has accepted that its states end with it.
    allows_memory: bool,
    index: StateIndex,
    creations: Creations,
}

impl Store {
    fn contains(&self, name: &str) -> bool {
        self.index.contains(name) || self.creations.get(name) != Ok(None)
    }
}

enum Place {
    Memory(MemoryStates),
    Folder(StateFolder),
    /// The folder was closed.
    Closed,
}

impl Default for Place {
    fn default() -> Self {
        Self::Memory(MemoryStates::default())
    }
}

impl Place {
    /// Queues a change if there is a folder. The future completes when the change is on disk.
    fn commit(&self, request: impl FnOnce(Receipt) -> Request) -> BoxFuture<'static, Result<(), Refusal>> {
        let (caller, committed) = oneshot::channel();
        match self {
            Self::Memory(_) => drop(caller.send(Ok(()))),
            Self::Folder(folder) => drop(folder.send(request(Receipt::Caller(caller)))),
            Self::Closed => drop(caller),
        }
        Box::pin(async move { committed.await.unwrap_or_else(|_| Err(closed())) })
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

/// The variable with which a program accepts a loss that would otherwise stop it.
const ALLOW_DATA_LOSS: &str = "ODEON_ALLOW_DATA_LOSS";

fn allows_data_loss() -> bool {
    std::env::var(ALLOW_DATA_LOSS).is_ok_and(|value| ["1", "true", "yes", "on"].contains(&&*value.to_lowercase()))
}

fn closed() -> Refusal {
    Refusal { reason: Reason::Unreachable, text: "the state folder has been closed".to_owned() }
}

impl LocalStates {
    pub(super) fn allow_memory(&self) {
        self.0.lock().allows_memory = true;
    }

    /// Refuses a durable actor if the program has chosen neither a folder nor memory for its states.
    pub(super) fn check_storage(&self, kind: &ActorType, name: &str) -> Result {
        if kind.durable().is_none() {
            return Ok(());
        }
        let store = self.0.lock();
        if store.allows_memory || !matches!(store.place, Place::Memory(_)) {
            return Ok(());
        }
        let remedy = match kind.dynamic {
            Some(_) => "Pass `states=FOLDER` to `odeon.local`, or `in_memory=True`",
            None => "Call `keep_states_in(FOLDER)` on the system, or `in_memory()`",
        };
        Err(Error::StartFailed(format!(
            "{name} is durable, but this system has no folder for its state. {remedy} if states may be lost when the \
             program ends"
        )))
    }

    /// Stores states in the folder from now on. Returns the largest epoch in its files.
    pub(super) fn keep_in(&self, path: &Path, now: UnixMillis) -> Result<u64> {
        let mut found = Vec::new();
        let (folder, scan) = StateFolder::open(path, |file| {
            found.push((file.name.clone(), setback::due_at(&file.state.0, now), is_placeholder(&file.state.0)))
        })?;
        let mut store = self.0.lock();
        let Place::Memory(states) = &mut store.place else {
            folder.close();
            let text =
                format!("cannot store states at {}, because this system already has a state folder", path.display());
            return Err(Error::other(text));
        };
        // A file takes precedence over a state that was saved before the folder was set.
        let is_stored = |name: &str| folder.states.is_journaled(name) || path_of(&folder.states.folder, name).exists();
        for (file, pages) in mem::take(states).into_files().filter(|(file, _)| !is_stored(&file.name)) {
            pages.into_iter().for_each(|page| drop(folder.send(Request::Pages(page, oneshot::channel().0))));
            folder.send(Request::Write(file, None));
        }
        for (name, creation) in mem::replace(&mut store.creations, scan.creations).by_name {
            store.creations.set(&name, Some(creation.clone()));
            folder.send(Request::SetCreation(name, Some(creation), None));
        }
        scan.unreadable.iter().for_each(|name| store.index.insert(name, None));
        for (name, due, is_placeholder) in found {
            store.index.insert(&name, due);
            store.index.set_placeholder(&name, is_placeholder);
        }
        store.place = Place::Folder(folder);
        Ok(scan.latest_epoch)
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
            Place::Memory(states) => return Box::pin(ready(Ok(states.get(&name)))),
            Place::Folder(folder) => drop(folder.send(Request::Read(name, reply))),
            Place::Closed => drop(reply),
        }
        Box::pin(async move { loaded.await.unwrap_or_else(|_| Err(closed())) })
    }

    /// Reads the states of some keys. The page ends earlier than that of the keys if they are large.
    pub(super) async fn read_page(&self, type_name: &str, keys: Page<String>) -> Page<ListedState> {
        let mut page = Page { next: keys.next, ..Page::whole(Vec::new()) };
        let mut bytes = 0;
        let name_of = |key: &str| format!("{type_name}/{key}");
        let mut unread = keys.items.into_iter().map(|key| (self.read(name_of(&key).into()), key));
        loop {
            // The number grows with the page, so that few large states are read beyond its end.
            let reads = Vec::from_iter(unread.by_ref().take(page.items.len().clamp(1, READS_AT_ONCE)));
            if reads.is_empty() {
                return page;
            }
            for (read, key) in reads {
                let Some(state) = read.await.transpose() else { continue };
                bytes += state.as_ref().map_or(0, |state| state.0.len());
                let end = (bytes >= STATE_PAGE_BYTES).then(|| name_of(&key));
                page.items.push(state.map(|state| (key, state)).map_err(|why| Refusal::new(Reason::Decode, why.text)));
                if end.is_some() {
                    return Page { next: end, ..page };
                }
            }
        }
    }

    /// Stores how a new instance was created and reads its state. The saves of earlier instances are refused from now on.
    pub(super) fn load(
        &self,
        name: Arc<str>,
        epoch: u64,
        creation: Option<StoredCreation>,
    ) -> BoxFuture<'static, Loaded> {
        let mut store = self.0.lock();
        store.order.load(&name, epoch);
        if creation.is_none() {
            drop(store);
            return self.read(name);
        }
        store.creations.set(&name, creation.clone());
        let stored = store.place.commit(|receipt| Request::SetCreation(name.clone(), creation, Some(receipt)));
        drop(store);
        let loaded = self.read(name);
        Box::pin(async move { stored.await.and(loaded.await) })
    }

    /// Returns how the actor of a name was created, unless its key started it. Fails if that file could not be read.
    pub(super) fn creation(&self, name: &str) -> Result<Option<StoredCreation>, Refusal> {
        Ok(self.0.lock().creations.get(name)?.cloned())
    }

    /// Replaces or removes a creation that no longer applies, if it is the stored one.
    pub(super) fn withdraw(&self, name: &Arc<str>, creation: &StoredCreation, instead: Option<StoredCreation>) {
        let mut store = self.0.lock();
        if store.creations.by_name.get(name) == Some(creation) && instead.as_ref() != Some(creation) {
            store.creations.set(name, instead.clone());
            if let Place::Folder(folder) = &store.place {
                folder.send(Request::SetCreation(name.clone(), instead, None));
            }
        }
    }

    /// Saves or deletes a state.
    pub(super) fn save(&self, StateSave { name, id, state, .. }: StateSave, receipt: SaveReceipt) {
        let mut store = self.0.lock();
        let Store { order, place, index, creations, .. } = &mut *store;
        let accepted = order.save(&name, id).inspect(|()| match &state {
            Some(state) => {
                index.insert(&name, due_of(&state.0));
                index.set_placeholder(&name, is_placeholder(&state.0));
            }
            None => {
                index.remove(&name);
                creations.set(&name, None);
            }
        });
        let file = state.map(|state| StateFile { name: name.clone(), id, state });
        let result = match (accepted, place) {
            (Err(refusal), _) => Err(refusal),
            (Ok(()), Place::Closed) => Err(closed()),
            (Ok(()), Place::Memory(states)) => {
                states.set(name, file);
                Ok(())
            }
            (Ok(()), Place::Folder(folder)) => {
                let unsent = folder.send(match file {
                    Some(file) => Request::Write(file, Some(Receipt::Save(receipt))),
                    None => Request::Remove(name, Receipt::Save(receipt)),
                });
                drop(store);
                return drop(unsent);
            }
        };
        // Answering or dropping a receipt may begin the next save, which takes the lock.
        drop(store);
        receipt.answer(result);
    }

    /// Reads or writes pages. Only the latest instance of an actor that has a state may write.
    pub(super) fn pages(&self, request: PageRequest) -> BoxFuture<'static, PageReply> {
        let mut store = self.0.lock();
        let (reply, answered) = oneshot::channel();
        let owner = &request.owner;
        let holder = store.order.latest.get(owner).filter(|_| store.index.contains(owner)).map(|id| id.epoch);
        if matches!(request.action, PageAction::Write { id, .. } if holder != Some(id.epoch)) {
            let text = format!("{owner} was deleted, or a newer instance has taken over its tables");
            return Box::pin(ready(Err(Refusal::new(Reason::Fenced, text))));
        }
        match &mut store.place {
            Place::Memory(states) => return Box::pin(ready(Ok(states.answer(request)))),
            Place::Folder(folder) => drop(folder.send(Request::Pages(request, reply))),
            Place::Closed => drop(reply),
        }
        Box::pin(async move { answered.await.unwrap_or_else(|_| Err(closed())) })
    }

    /// Removes a name's state and creation at once. The future completes when the removal is on disk.
    pub(super) fn forget(&self, name: Arc<str>) -> BoxFuture<'static, Result<(), Refusal>> {
        let mut store = self.0.lock();
        store.order.forget(&name);
        let due = store.index.remove(&name);
        let creation = store.creations.set(&name, None);
        if let Place::Memory(states) = &mut store.place {
            states.set(name.clone(), None);
        }
        let removed = store.place.commit(|receipt| Request::Remove(name.clone(), receipt));
        let states = self.clone();
        Box::pin(async move {
            removed.await.inspect_err(|_| {
                // The files remain, so the actor still exists.
                let mut store = states.0.lock();
                if !store.contains(&name) {
                    due.into_iter().for_each(|due| store.index.insert(&name, due));
                    store.creations.set(&name, creation);
                }
            })
        })
    }

    /// Frees the memory for a name whose state was deleted.
    pub(super) fn deleted(&self, name: &str) {
        self.0.lock().order.forget(name);
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.lock().contains(name)
    }

    pub(super) fn has_placeholder(&self, name: &str) -> bool {
        self.0.lock().index.has_placeholder(name)
    }

    /// Returns at least the first `most` stored names with a prefix from `start` on. They are not sorted, and may repeat.
    pub(super) fn names_from(&self, start: Bound<&str>, prefix: &str, most: usize) -> Vec<Arc<str>> {
        let store = self.0.lock();
        let has_prefix = |name: &&Arc<str>| name.starts_with(prefix);
        let saved = store.index.names_from(start).take_while(has_prefix).take(most);
        let created = store.creations.names_from(start).take_while(has_prefix).take(most);
        saved.chain(created).cloned().collect()
    }

    /// Returns when the next actor has to be woken.
    pub(super) fn next_wake(&self) -> Option<UnixMillis> {
        self.0.lock().index.next_wake()
    }

    /// See [`StateIndex::resume_tasks`].
    pub(super) fn resume_tasks(&self, name: &Arc<str>, at: UnixMillis) -> bool {
        self.0.lock().index.resume_tasks(name, at)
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
        let mut order = SaveOrder::default();
        let name = Arc::from("a/b");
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
