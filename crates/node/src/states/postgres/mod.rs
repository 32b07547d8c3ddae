//! States in Postgres, in place of copies on the voters' disks. Each agent has one connection, made again after any fault.
//!
//! - **PG-1.** Nothing is read or written unless the database is this convention's, is the one that the directory names, and has come
//!   as far as the directory knows. Else actors would silently begin anew, or with last week's state.

mod fault;
mod tables;
mod url;

pub use url::PostgresUrl;

use crate::convention::ConventionHandle;
use fault::PostgresFault;
use odeon_cluster::states::{ListedState, StateDatabase, StateReply, StateRequest};
use odeon_protocol::directory::Command;
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tables::{FORMAT, PostgresTables, StoreRow};
use tokio::time::{Instant, timeout};

/// For a connection, and for each answer: longer than the server gives a statement.
const ANSWER: Duration = Duration::from_millis(4500);
/// While states are saved, the mark is raised so often.
const MARK_EVERY: Duration = Duration::from_secs(5);
/// For this agent's copy of the directory to have what it has proposed.
const CATCH_UP: Duration = Duration::from_secs(1);

/// See the module's head.
pub(crate) struct PostgresStore {
    url: PostgresUrl,
    convention: ConventionHandle,
    tables: Mutex<Option<Arc<PostgresTables>>>,
    marked: Mutex<Option<Instant>>,
}

async fn in_time<T>(work: impl Future<Output = Result<T, PostgresFault>>) -> Result<T, PostgresFault> {
    let late = || {
        PostgresFault::passing(format!(
            "no answer within {ANSWER:?}: it is tried again: is the server overloaded, or cut off?"
        ))
    };
    timeout(ANSWER, work).await.unwrap_or_else(|_| Err(late()))
}

impl PostgresUrl {
    /// Has the next convention whose agent uses the database go on with what it holds, whoever saved that and when.
    ///
    /// # Errors
    /// In one line: what, why, what to do.
    pub async fn adopt(&self) -> Result<(), String> {
        let offered = in_time(async {
            let tables = PostgresTables::connect(self).await?;
            tables.create("").await?;
            tables.offer().await
        });
        offered.await.map_err(|fault| format!("{self}: {}", fault.text))
    }
}

impl PostgresStore {
    /// Refuses settings that cannot work. A server that is away does not keep the agent from starting.
    pub(super) async fn open(url: PostgresUrl, convention: ConventionHandle) -> Result<Self, String> {
        let store = Self { url, convention, tables: Mutex::default(), marked: Mutex::default() };
        match in_time(store.own_tables()).await {
            Ok(_) => {}
            Err(fault) if fault.is_of_settings => return Err(store.failed(&fault)),
            Err(fault) => tracing::warn!("durable actors wait for their store: {}", store.failed(&fault)),
        }
        Ok(store)
    }

    pub(super) async fn answer(&self, requests: &[StateRequest]) -> Result<Vec<StateReply>, String> {
        let answered = async {
            let tables = self.checked_tables().await?;
            let replies = in_time(tables.answer(requests)).await?;
            in_time(self.mark(&tables)).await.map(|()| replies)
        };
        answered.await.map_err(|fault| self.failed(&fault))
    }

    pub(crate) async fn page(&self, after: &str, whole: bool) -> Result<Vec<ListedState>, String> {
        async { in_time(self.checked_tables().await?.page(after, whole)).await }
            .await
            .map_err(|fault| self.failed(&fault))
    }

    /// Whether it can be used now.
    pub(super) async fn check(&self) -> Result<(), String> {
        self.checked_tables().await.map(drop).map_err(|fault| self.failed(&fault))
    }

    /// The next connection may reach another server.
    fn failed(&self, fault: &PostgresFault) -> String {
        *self.tables.lock() = None;
        format!("{}: {}", self.url, fault.text)
    }

    fn known(&self) -> Option<StateDatabase> {
        self.convention.directory(|directory| directory.state_database().cloned())
    }

    /// Tables that are no other convention's.
    async fn own_tables(&self) -> Result<(Arc<PostgresTables>, StoreRow), PostgresFault> {
        let (open, own) = (self.tables.lock().clone(), self.convention.id().to_string());
        let tables = match open.filter(|tables| !tables.is_closed()) {
            Some(tables) => tables,
            None => self.connect(&own).await?,
        };
        let row = tables.store().await?;
        if row.format != FORMAT {
            return Err(PostgresFault::of_settings(format!(
                "its tables are of format {}: install a later odeon",
                row.format
            )));
        }
        if row.convention != own && !row.adopted {
            return Err(PostgresFault::of_settings(format!(
                "it has the states of convention {}, and this is {own}: give another database, or, if that convention has ended, take them over with `odeon state adopt URL`",
                row.convention
            )));
        }
        Ok((tables, row))
    }

    async fn connect(&self, convention: &str) -> Result<Arc<PostgresTables>, PostgresFault> {
        let tables = Arc::new(PostgresTables::connect(&self.url).await?);
        // Tables that have gone missing are not made again: that would hide it.
        if self.known().is_none() && !tables.exist().await? {
            tables.create(convention).await?;
        }
        *self.tables.lock() = Some(tables.clone());
        Ok(tables)
    }

    /// See PG-1.
    async fn checked_tables(&self) -> Result<Arc<PostgresTables>, PostgresFault> {
        // Before the database is read: its mark is never behind one that the directory had earlier.
        let mut known = self.known();
        let (tables, mut row) = in_time(self.own_tables()).await?;
        if row.adopted || known.is_none() {
            self.register(&tables, &row).await?;
            known = self.known();
            row = in_time(tables.store()).await?;
        }
        let wrong = match known {
            Some(known) if known.id == row.id && known.mark <= row.mark => return Ok(tables),
            Some(known) if known.id == row.id => {
                "it was set back, and lacks states that were saved: restore its latest backup".to_owned()
            }
            Some(known) => {
                format!("this convention's states are in another database, {}: give that one by --state", known.label)
            }
            None => "this convention's states are on its voters' disks: start the agent without --state".to_owned(),
        };
        Err(PostgresFault::passing(format!("{wrong}, or go on with what it holds by `odeon state adopt URL`")))
    }

    /// Has the directory name this database.
    async fn register(&self, tables: &PostgresTables, row: &StoreRow) -> Result<(), PostgresFault> {
        if row.adopted {
            // With many states it takes its time.
            tables.take_over(&self.convention.id().to_string()).await?;
        }
        let proposed = self.convention.propose(self.command(row)).await;
        proposed.map_err(|error| PostgresFault::passing(error.to_string()))?;
        let mut changes = self.convention.changes();
        let named =
            async { while self.known().is_none_or(|known| known.id != row.id) && changes.changed().await.is_ok() {} };
        if timeout(CATCH_UP, named).await.is_ok() && row.adopted {
            in_time(tables.end_offer(row.id)).await?;
        }
        Ok(())
    }

    async fn mark(&self, tables: &PostgresTables) -> Result<(), PostgresFault> {
        if self.marked.lock().is_some_and(|marked| marked.elapsed() < MARK_EVERY) {
            return Ok(());
        }
        *self.marked.lock() = Some(Instant::now());
        tables.raise_mark().await?;
        self.convention.hand_in(self.command(&tables.store().await?), drop);
        Ok(())
    }

    fn command(&self, row: &StoreRow) -> Command {
        let database = StateDatabase { id: row.id, mark: row.mark, label: self.url.to_string() };
        Command::KeepStatesIn { database: Some(database), adopts: row.adopted }
    }
}
