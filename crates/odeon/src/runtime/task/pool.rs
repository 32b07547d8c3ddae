//! What the attempts of all tasks in one system share.

use super::{TaskBody, TaskKind, limit::ConcurrencyLimit};
use odeon_cluster::workflow::tasks::suspects::PLACES;
use odeon_protocol::{simulated, workflow::TaskId};
use parking_lot::Mutex;
use std::{
    any::{Any, TypeId},
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

/// The maximum size of [`TaskPool::survived`]. A task that is missing there only counts as a suspect.
const SURVIVED_MAX: usize = 1 << 16;

/// See the module documentation.
#[derive(Default)]
pub(crate) struct TaskPool {
    /// The limit of each task function, by the address of its description.
    limits: Mutex<BTreeMap<usize, Arc<ConcurrencyLimit>>>,
    /// The handlers that have added a task, each as its actor type and message type. A full actor refuses only their messages.
    pub(crate) adding_handlers: Mutex<BTreeSet<(&'static str, u64)>>,
    shared: Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>,
    /// The replacements that a test has set, by the name of their input.
    pub(crate) fakes: Mutex<BTreeMap<&'static str, TaskBody>>,
    /// The places for the tasks that may be crashing their worker.
    places: Places,
    /// The tasks whose actor has crashed during an attempt, which this process has survived.
    survived: Mutex<BTreeSet<u128>>,
    /// Ids are hashes of a counter under this random key.
    id_key: RandomState,
    ids: AtomicU64,
}

struct Places(Arc<Semaphore>);

impl Default for Places {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(PLACES as usize)))
    }
}

impl TaskPool {
    /// Takes some of the places for suspected tasks, if that many are free.
    pub(crate) fn take_places(&self, count: u32) -> Option<OwnedSemaphorePermit> {
        self.places.0.clone().try_acquire_many_owned(count).ok()
    }

    /// Records that this process has outlived an actor with an active task.
    pub(crate) fn note_survived(&self, task: TaskId) {
        let mut survived = self.survived.lock();
        if survived.len() >= SURVIVED_MAX {
            survived.pop_first();
        }
        survived.insert(task.0);
    }

    /// Returns whether [`Self::note_survived`] was called for a task, and forgets that.
    pub(crate) fn take_survived(&self, task: TaskId) -> bool {
        self.survived.lock().remove(&task.0)
    }

    pub(crate) fn new_id(&self) -> TaskId {
        // A forked process inherits the source of its keys.
        let unique = (self.ids.fetch_add(1, Ordering::Relaxed), crate::clock::fine());
        let [high, low] =
            [0, 1].map(|half| simulated::random().unwrap_or_else(|| self.id_key.hash_one((half, unique))));
        TaskId(u128::from(high) << 64 | u128::from(low))
    }

    pub(super) fn limit(&self, kind: &'static TaskKind) -> Arc<ConcurrencyLimit> {
        let new = || Arc::new(ConcurrencyLimit::new(kind.options.concurrency));
        self.limits.lock().entry(std::ptr::from_ref(kind).addr()).or_insert_with(new).clone()
    }

    pub(super) fn body(&self, kind: &TaskKind) -> TaskBody {
        self.fakes.lock().get(kind.name).unwrap_or(&kind.body).clone()
    }

    pub(super) fn shared<T: Send + Sync + 'static>(&self) -> Arc<OnceCell<Arc<T>>> {
        let mut shared = self.shared.lock();
        let cell = shared.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(OnceCell::<Arc<T>>::new()));
        cell.clone().downcast().expect("the key is the type of the value")
    }
}
