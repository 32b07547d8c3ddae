//! The interface through which the rest of the agent uses the state store.

mod admin;
mod archive;
mod batches;
mod client;
mod cuts;
mod handover;
mod import;
mod losses;
mod pages;
mod reload;
mod rows;
mod scan;
mod sweeper;

pub use archive::KnownName;
pub use cuts::OpenCuts;
pub use import::Import;
pub use rows::RowQuery;
pub use scan::StatePages;

use crate::{
    PostgresUrl, StateCut, StoreError, StoreMetrics, StoreStatus,
    backend::StateBackend,
    leader, observe,
    postgres::PostgresStore,
    replica::{self, AnswersTo, Replica},
};
use client::{ClientDriver, ClientMessage, Requester, StateReplyTo, StoreView};
use odeon_cluster::{
    directory::Role,
    states::{ClientEvent, StateOutcome, StateRequest},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    Reason,
    control::Refusal,
    peer::{PeerReply, PeerRequest},
};
use odeon_router::{RouterHandle, WorkerSave};
use odeon_sys::{queue::Queue, task::boxed};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// A host that has just started waits this long for the leader to give it a replica, if it expects one.
const REPLICA_EXPECTED_WITHIN: Duration = Duration::from_secs(2);
const DATABASE_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Saves and loads states, and runs this host's replica. Clones share everything.
#[derive(Clone)]
pub struct StateKeeper {
    convention: ConventionHandle,
    backend: StateBackend,
    asked: Arc<Queue<ClientMessage>>,
    replica: Arc<Replica>,
    /// The cuts that exports are reading.
    pub cuts: OpenCuts,
    losses: Arc<losses::TableLosses>,
    /// The database of `--state`, for display.
    configured_database: Option<Arc<str>>,
    stopped: CancellationToken,
}

impl StateKeeper {
    /// Starts the tasks on the current runtime and on the router's. They end with [`Self::stop`]. An error is about the database.
    pub async fn start(
        convention: &ConventionHandle,
        router: &RouterHandle,
        metrics: &Arc<StoreMetrics>,
        url: Option<&PostgresUrl>,
    ) -> Result<Self, StoreError> {
        let backend = match url {
            Some(url) => {
                StateBackend::Postgres(PostgresStore::open(url.clone(), convention.clone(), metrics.clone()).await?)
            }
            None => StateBackend::Replicas(convention.clone()),
        };
        let keeper = Self {
            convention: convention.clone(),
            backend,
            asked: Arc::default(),
            cuts: OpenCuts::default(),
            losses: Arc::default(),
            replica: Replica::start(convention, metrics.clone()),
            configured_database: url.map(|url| url.to_string().into()),
            stopped: CancellationToken::new(),
        };
        keeper.start_client(router.clone(), metrics.clone());
        let convention = convention.clone();
        let stopped = keeper.stopped.clone();
        tokio::spawn(boxed(async move { _ = stopped.run_until_cancelled(leader::run(&convention)).await }));
        sweeper::start(keeper.clone());
        Ok(keeper)
    }

    fn start_client(&self, router: RouterHandle, metrics: Arc<StoreMetrics>) {
        let asked = self.asked.clone();
        let view = StoreView::of(self);
        router.pass_saves_to(Box::new(move |save| asked.push(ClientMessage::Save(save))));
        let client = ClientDriver::new(self.clone(), router.clone(), metrics, view.clone());
        router.spawn(client.run());
        let keeper = self.clone();
        tokio::spawn(boxed(async move { _ = keeper.stopped.run_until_cancelled(view.follow(&keeper)).await }));
    }

    /// Returns the database that stores the states, for display.
    pub fn database(&self) -> Option<String> {
        let known = self.convention.directory(|directory| Some(directory.state_database()?.label.clone()));
        known.or_else(|| self.configured_database.as_deref().map(str::to_owned))
    }

    /// Returns whether the built-in store is in use.
    pub(crate) fn has_replicas(&self) -> bool {
        self.convention
            .directory(|directory| directory.state_copies().number != 0 && directory.state_database().is_none())
    }

    /// Returns whether no durable actor has ever asked for a store.
    pub fn is_unused(&self) -> bool {
        !self.has_replicas() && self.database().is_none()
    }

    /// Refuses if the states are in a database that this agent was not given.
    fn check_backend(&self) -> Result<(), StoreError> {
        let (StateBackend::Replicas(_), Some(database)) = (&self.backend, self.database()) else { return Ok(()) };
        Err(StoreError::DatabaseNotConfigured { database, host: self.convention.name().to_owned() })
    }

    /// Returns why the database cannot be used now, if there is one.
    pub async fn database_fault(&self) -> Option<String> {
        let checked = match &self.backend {
            StateBackend::Postgres(database) => database.check().await,
            StateBackend::Replicas(_) => self.check_backend(),
        };
        checked.err().map(|error| error.to_string())
    }

    /// Does the same as [`Self::database_fault`], but does not wait for a database that hangs.
    pub async fn database_fault_now(&self) -> Option<String> {
        self.database()?;
        let keeper = self.clone();
        // The check finishes by itself, because dropping it would close the connection that the saves use.
        let check = tokio::spawn(boxed(async move { keeper.database_fault().await }));
        match timeout(DATABASE_CHECK_TIMEOUT, check).await {
            Ok(Ok(fault)) => fault,
            _ => Some(format!("the database has not responded for {DATABASE_CHECK_TIMEOUT:?}. Run `odeon doctor`")),
        }
    }

    /// Asks every replica for its condition. Returns `None` if the built-in store is not in use.
    pub async fn status(&self) -> Option<StoreStatus> {
        if self.has_replicas() { Some(observe::status(&self.convention).await) } else { None }
    }

    /// Returns when the newest state on this host's replica was saved, in seconds since 1970, or 0 without a replica.
    pub fn last_saved(&self) -> u64 {
        self.replica.last_saved()
    }

    /// Returns why this host's replica keeps it from being ready.
    pub fn waits_for(&self, is_starting: bool) -> Option<String> {
        self.replica.waits_for(is_starting).filter(|_| self.has_replicas())
    }

    /// Returns once this host's replica, if it is to have one, is complete and has caught up.
    pub async fn ready(&self) {
        let began = Instant::now();
        let me = self.convention.me();
        let expects_replica = || {
            let is_voter = self.convention.voters().contains(&me);
            self.convention.directory(|directory| {
                let view = directory.replicas();
                let may_keep = directory.member(me).is_some_and(|own| own.role == Role::Voter);
                may_keep && !view.has(me) && (is_voter || view.members().len() < 2)
            })
        };
        while !self.stopped.is_cancelled()
            && self.has_replicas()
            && (self.waits_for(true).is_some() || began.elapsed() < REPLICA_EXPECTED_WITHIN && expects_replica())
        {
            sleep(READY_POLL_INTERVAL).await;
        }
    }

    /// Saves or loads a state. `reply` is called once, on any thread.
    pub fn ask(&self, request: StateRequest, reply: StateReplyTo) {
        if let Err(why) = self.check_backend() {
            return reply(Err(why.into()));
        }
        if matches!(request, StateRequest::Load { .. }) && self.awaits_import() {
            return reply(Err(Refusal { reason: Reason::NoQuorum, text: replica::AWAITS_IMPORT.to_owned() }));
        }
        self.asked.push(ClientMessage::Event(ClientEvent::Ask { request, reply: Requester::Agent(reply) }));
    }

    /// Loads a state for the first holder of a name. It has no earlier instance to fence, so nothing is written unless a state is found.
    ///
    /// The store is still read, because it can have states that the name directory has never seen, for example after a recovery.
    pub fn load_first(&self, name: Arc<str>, epoch: u64, reply: StateReplyTo) {
        let load = StateRequest::Load { name: name.clone(), epoch };
        if self.awaits_import() {
            return self.ask(load, reply);
        }
        let asked = self.asked.clone();
        let was_read = move |outcome| match outcome {
            Ok(StateOutcome::Read(None)) => reply(Ok(StateOutcome::Loaded(None))),
            Ok(_) => {
                asked.push(ClientMessage::Event(ClientEvent::Ask { request: load, reply: Requester::Agent(reply) }))
            }
            Err(why) => reply(Err(why)),
        };
        self.ask(StateRequest::Read { name }, Box::new(was_read));
    }

    /// Saves a state, and sends the result to the worker.
    pub fn save_for_worker(&self, save: WorkerSave) {
        self.asked.push(ClientMessage::Save(save));
    }

    /// Returns whether the cluster was restored without its states.
    pub fn awaits_import(&self) -> bool {
        self.convention.directory(odeon_cluster::Directory::awaits_import)
    }

    /// Returns all states at one moment.
    pub async fn cut(&self) -> Result<StateCut, StoreError> {
        self.check_backend()?;
        self.backend.cut().await
    }

    /// Answers a request to this host's replica.
    pub async fn serve(&self, request: PeerRequest) -> PeerReply {
        self.replica.serve(request).await
    }

    /// Answers a batch for this host's replica, without a task. `then` is called on any thread.
    pub fn answer(&self, number: u64, requests: Vec<StateRequest>, then: AnswersTo) {
        self.replica.answer(number, requests, then);
    }

    /// Returns once [`Self::stop`] has been called.
    pub async fn stopped(&self) {
        self.stopped.cancelled().await;
    }

    /// Stops saving and loading, and closes the replica.
    pub async fn stop(&self) {
        self.stopped.cancel();
        self.asked.push(ClientMessage::Stop);
        self.replica.stop().await;
    }
}
