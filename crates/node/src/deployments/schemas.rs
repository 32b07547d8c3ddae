//! Keeps this host's records of schemas, and reviews a worker that starts without a rollout. The rules are in
//! [`odeon_cluster::rollout::start`].

use super::{review::check_page, trials::StateTrials};
use crate::observe::Observer;
use odeon_cluster::{
    Directory, Liveness,
    rollout::{
        WorkerSchema,
        start::{ChangedTypes, SchemaRecords, StartReview, StartTerms, Verdict},
    },
};
use odeon_convention::identity;
use odeon_protocol::{checked_json, control::Refusal, erase::CollectTree, state::StateSave};
use odeon_sys::clock::unix_now;
use parking_lot::{Mutex, MutexGuard};
use std::{fs, io, path::PathBuf, sync::Arc, time::Duration};
use tokio::{task::coop::consume_budget, time::timeout};
use tracing::warn;

/// When all hosts start together, a review waits this long for their replicas.
const REPLICA_WAIT: Duration = Duration::from_secs(5);

/// The records and their file. Clones share them. Losing the file only makes the next review read the stored states.
#[derive(Clone)]
pub(crate) struct SchemaFile {
    records: Arc<Mutex<SchemaRecords>>,
    /// It is locked while the file is written.
    path: Option<Arc<Mutex<PathBuf>>>,
}

impl SchemaFile {
    /// Reads the file in a data directory. Without one, the records are only kept in memory.
    pub(crate) fn open(data: Option<&PathBuf>) -> Self {
        let path = data.map(|data| data.join(SchemaRecords::FILE));
        let read = |path: &PathBuf| {
            let read: io::Result<_> = fs::read(path).and_then(|bytes| Ok(checked_json::from_slice(&bytes)?.value));
            read.inspect_err(|error| warn!(file = %path.display(), %error, "ignoring the recorded schemas")).ok()
        };
        let records = path.as_ref().filter(|path| path.exists()).and_then(read).unwrap_or_default();
        Self { records: Arc::new(Mutex::new(records)), path: path.map(|path| Arc::new(Mutex::new(path))) }
    }

    pub(crate) fn records(&self) -> MutexGuard<'_, SchemaRecords> {
        self.records.lock()
    }

    /// Adds newer records, and writes the file in the background.
    pub(crate) fn add(&self, newer: SchemaRecords) {
        let has_changed = self.records().merge(newer);
        let (Some(path), records) = (self.path.clone().filter(|_| has_changed), self.records.clone()) else { return };
        tokio::task::spawn_blocking(move || {
            let path = path.lock();
            let text = checked_json::to_vec(&*records.lock()).map_err(io::Error::from);
            if let Err(error) = text.and_then(|text| identity::replace(&path, &text)) {
                warn!(file = %path.display(), %error, "the schemas cannot be recorded, so the next start reviews them again");
            }
        });
    }
}

/// One review.
pub(crate) struct WorkerReview {
    pub(crate) cluster: Observer,
    pub(crate) file: SchemaFile,
    pub(crate) build: Arc<WorkerSchema>,
    pub(crate) trials: StateTrials,
    pub(crate) allow_data_loss: bool,
}

impl WorkerReview {
    /// Returns the verdict, or why the store cannot be listed.
    pub(crate) async fn run(self) -> Result<Verdict, Refusal> {
        let Observer { convention, states } = &self.cluster;
        convention.ready().await;
        // The hosts are read first, because a host records a schema before it runs the type.
        let hosts = convention.hosts().into_iter().filter(|host| host.liveness == Liveness::Up);
        let running = hosts.flat_map(|host| host.types).map(|name| name.to_string()).collect_tree();
        self.file.add(self.cluster.schemas(self.build.names()).await);
        let changed = ChangedTypes::new(&self.file.records(), &self.build);
        let mut review = match self.scan(&changed).await {
            Ok(review) => review,
            Err(_) => {
                _ = timeout(REPLICA_WAIT, states.ready()).await;
                self.scan(&changed).await?
            }
        };
        if changed.needs_args() {
            for record in convention.directory(Directory::without_secrets).names() {
                let declaration = &record.declaration;
                review.check_args(&record.name, &declaration.type_name, declaration.codec, &declaration.args);
                consume_budget().await;
            }
        }
        let generation = convention.directory(Directory::version);
        let allow_data_loss = self.allow_data_loss;
        Ok(review.finish(&StartTerms { allow_data_loss, running, generation, time: unix_now() }))
    }

    async fn scan<'a>(&self, changed: &'a ChangedTypes) -> Result<StartReview<'a>, Refusal> {
        let mut review = changed.review();
        let states = &self.cluster.states;
        if !changed.needs_states() || states.is_unused() {
            return Ok(review);
        }
        let mut pages = states.all_pages(true);
        while let Some(page) = pages.next().await? {
            // A load stores the old bytes again, as save 0 of its epoch.
            let epoch = |save: &StateSave| if save.id.number == 0 { 0 } else { save.id.epoch };
            check_page(states, &page, |save, state| {
                review.check_state(&save.name, &save.type_name, epoch(save), state)
            })
            .await?;
            let tried = self.trials.of_page(&page, |type_name, state| review.needs_trial(type_name, state)).await?;
            for (save, state, trial) in tried {
                review.add_trial(&save.name, &save.type_name, state, trial);
            }
            for listed in &page {
                if let Some((pages, state)) = states.pages_of(&listed.save) {
                    review.check_tables(&pages, state).await?;
                }
            }
        }
        Ok(review)
    }
}
