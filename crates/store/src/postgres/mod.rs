//! Stores the states of durable actors in Postgres instead of on the voters' disks. See `docs/storage.md`.
//!
//! ```text
//! batch, due, census, backup the statements for saves and loads, the due index, metrics, and backups
//! database                   checks in each transaction that this is the right database
//! link, session              the agent's connection, its transactions and their deadlines
//! connect, socket, tls, url  finds a server and logs in, following libpq
//! ```

mod backup;
mod batch;
mod census;
mod connect;
mod database;
mod due;
mod link;
mod session;
mod socket;
mod tables;
mod tls;
mod url;

pub use backup::{PostgresRestore, PostgresSnapshot};
pub use url::{PostgresUrl, UrlError};

use crate::{StoreError, StoreMetrics, postgres_fault::Outcome};
use database::Database;
use odeon_cluster::states::{ListedState, StateReply, StateRequest};
use odeon_convention::ConventionHandle;
use odeon_protocol::workflow::{DueEntry, UnixMillis};
use odeon_sys::task::boxed;
use session::Isolation;
use std::sync::Arc;
use tokio::{task::AbortHandle, try_join};

/// An agent's access to the states in Postgres. Its errors are single lines with the database, the cause and advice.
pub(crate) struct PostgresStore {
    database: Arc<Database>,
    census: AbortHandle,
}

impl Drop for PostgresStore {
    fn drop(&mut self) {
        self.census.abort();
    }
}

impl PostgresStore {
    /// Connects, and keeps `metrics.states` up to date until the store is dropped.
    ///
    /// It fails if the settings cannot work. An unreachable server does not keep the agent from starting.
    pub(super) async fn open(
        url: PostgresUrl,
        convention: ConventionHandle,
        metrics: Arc<StoreMetrics>,
    ) -> Result<Arc<Self>, StoreError> {
        let database = Arc::new(Database::new(url, convention));
        let probe = async {
            let turn = database.turn().await?;
            let outcome = async {
                database.begin_unregistered(&turn.session, Isolation::ReadCommitted).await?;
                turn.session.end().await
            };
            let outcome = outcome.await;
            turn.finish(outcome)
        };
        match probe.await {
            Ok(()) => {}
            Err(fault) if fault.prevents_start() => return Err(database.url.explain(&fault)),
            Err(fault) => tracing::warn!("durable actors are waiting for Postgres: {}", database.url.explain(&fault)),
        }
        let census = tokio::spawn(boxed(census::run(database.clone(), metrics))).abort_handle();
        Ok(Arc::new(Self { database, census }))
    }

    /// Returns one reply for each request.
    ///
    /// The reply is [`StateReply::Failed`] if the server refuses that request, or if the call has already read
    /// [`odeon_protocol::limits::STATE_REQUEST_BYTES`] of states.
    pub(super) async fn answer(&self, requests: &[StateRequest]) -> Result<Vec<StateReply>, StoreError> {
        let mut turn = self.explain(self.database.turn().await)?;
        let outcome = async {
            let replies = batch::answer(&self.database, &mut turn.session, requests).await?;
            self.database.raise_mark(&mut turn.session).await.map(|()| replies)
        };
        let outcome = outcome.await;
        self.explain(turn.finish(outcome))
    }

    /// Lists the next states between two names. It includes their bytes if `whole` is set.
    pub(crate) async fn page(
        &self,
        after: &str,
        before: Option<&str>,
        whole: bool,
    ) -> Result<Vec<ListedState>, StoreError> {
        let mut turn = self.explain(self.database.turn().await)?;
        let outcome = async {
            self.database.begin(&mut turn.session, Isolation::ReadCommitted).await?;
            try_join!(biased; tables::page(&turn.session, after, before, whole), turn.session.end())
        };
        let outcome = outcome.await.map(|(page, ())| page);
        self.explain(turn.finish(outcome))
    }

    /// Reads a page of the due index.
    pub(super) async fn due_page(
        &self,
        after: Option<&DueEntry>,
        until: UnixMillis,
    ) -> Result<Vec<DueEntry>, StoreError> {
        let mut turn = self.explain(self.database.turn().await)?;
        let outcome = async {
            if !self.database.due.exists() {
                return Ok((Vec::new(), ()));
            }
            self.database.begin(&mut turn.session, Isolation::ReadCommitted).await?;
            try_join!(biased; due::page(&turn.session, after, until), turn.session.end())
        };
        let outcome = outcome.await.map(|(page, ())| page);
        self.explain(turn.finish(outcome))
    }

    /// Checks that the database can be used now, and that no commit of this agent is stuck.
    pub(super) async fn check(&self) -> Result<(), StoreError> {
        let mut turn = self.explain(self.database.turn().await)?;
        let outcome = async {
            self.database.begin(&mut turn.session, Isolation::ReadCommitted).await?;
            turn.session.commit().await
        };
        let outcome = outcome.await;
        self.explain(turn.finish(outcome))
    }

    fn explain<T>(&self, outcome: Outcome<T>) -> Result<T, StoreError> {
        outcome.map_err(|fault| self.database.url.explain(&fault))
    }
}
