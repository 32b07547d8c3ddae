//! Fetches the builds that this host needs, and removes unused builds.

use super::{BuildError, BuildStore, Interpreters};
use odeon_cluster::{Directory, rollout::BuildState};
use odeon_convention::ConventionHandle;
use odeon_protocol::deployment::BuildId;
use odeon_sys::task::boxed;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::sleep;

const RETRY_DELAY: Duration = Duration::from_secs(3);
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

enum Fetch {
    /// Holds the number of bytes fetched so far.
    Running(Arc<AtomicU64>),
    /// Holds the interpreter, if the build is a bundle.
    Ready(Option<PathBuf>),
    Unusable(BuildError),
}

/// See the module documentation. Clones share everything.
#[derive(Clone)]
pub(crate) struct Fetches {
    store: BuildStore,
    convention: ConventionHandle,
    interpreters: Arc<Interpreters>,
    builds: Arc<Mutex<BTreeMap<BuildId, Fetch>>>,
    /// Why the last fetch of a build has failed. It stays while the fetch is retried.
    failures: Arc<Mutex<BTreeMap<BuildId, String>>>,
    /// Called when a fetch has finished.
    notify: Arc<dyn Fn() + Send + Sync>,
}

impl Fetches {
    pub(crate) fn new(
        store: BuildStore,
        convention: ConventionHandle,
        interpreters: Arc<Interpreters>,
        notify: impl Fn() + Send + Sync + 'static,
    ) -> Self {
        Self {
            store,
            convention,
            interpreters,
            builds: Arc::default(),
            failures: Arc::default(),
            notify: Arc::new(notify),
        }
    }

    /// Returns the state of a build, and begins to fetch it if it is unknown.
    pub(crate) fn get(&self, build: BuildId) -> BuildState {
        let mut builds = self.builds.lock();
        let fetch = builds.entry(build).or_insert_with(|| {
            let bytes = Arc::<AtomicU64>::default();
            tokio::spawn(boxed(self.clone().fetch(build, bytes.clone())));
            Fetch::Running(bytes)
        });
        match fetch {
            Fetch::Running(bytes) => BuildState::Fetching(bytes.load(Ordering::Relaxed)),
            Fetch::Ready(_) => BuildState::Ready,
            Fetch::Unusable(why) => BuildState::Unusable(why.to_string()),
        }
    }

    /// Returns why this host could not get a build.
    pub(crate) fn failure(&self, build: BuildId) -> Option<String> {
        self.failures.lock().get(&build).cloned()
    }

    /// Returns the interpreter of a build that is ready, if it is a bundle.
    pub(crate) fn interpreter(&self, build: BuildId) -> Option<PathBuf> {
        match self.builds.lock().get(&build)? {
            Fetch::Ready(interpreter) => interpreter.clone(),
            Fetch::Running(_) | Fetch::Unusable(_) => None,
        }
    }

    /// Forgets the other builds, so that their files are checked again before they are run.
    pub(crate) fn keep_only(&self, needed: &[BuildId]) {
        self.builds.lock().retain(|build, fetch| needed.contains(build) || matches!(fetch, Fetch::Running(_)));
        self.failures.lock().retain(|build, _| needed.contains(build));
    }

    async fn fetch(self, build: BuildId, bytes: Arc<AtomicU64>) {
        let fetched = self.store.fetch(&self.convention, build, &bytes).await;
        let should_retry = fetched.is_err();
        let checked = fetched.and_then(|platform| platform.check(&self.interpreters));
        match &checked {
            Ok(_) => self.failures.lock().remove(&build),
            Err(why) => self.failures.lock().insert(build, why.to_string()),
        };
        self.builds.lock().insert(build, checked.map_or_else(Fetch::Unusable, Fetch::Ready));
        (self.notify)();
        if should_retry {
            let builds = self.builds;
            drop(self.convention);
            sleep(RETRY_DELAY).await;
            builds.lock().retain(|other, fetch| *other != build || !matches!(fetch, Fetch::Unusable(_)));
        }
    }

    /// Removes unneeded files periodically.
    pub(crate) async fn sweep(self) {
        loop {
            sleep(SWEEP_INTERVAL).await;
            let kept = |directory: &Directory| [directory.needed_builds(), directory.recent_builds()].concat();
            self.store.sweep(self.convention.directory(kept)).await;
            self.store.sweep_unpacked(self.convention.directory(Directory::needed_builds)).await;
        }
    }
}
