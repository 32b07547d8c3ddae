//! Reads all states for a backup, and writes them back in a restore. Each is one transaction on its own connection.

use super::{
    PostgresStore, PostgresUrl,
    connect::Connector,
    session::{Isolation, Session},
    tables::{self, RESTORE, SaveColumns},
};
use crate::{
    StoreError,
    postgres_fault::{Outcome, PostgresFault},
};
use odeon_cluster::states::{StateDatabase, StateSave};
use odeon_protocol::ConventionId;
use std::{sync::Arc, time::Duration};
use tokio_postgres::types::Type;

/// The time that one page may take, and that the caller may spend between two pages.
const PAGE_LIMIT: Duration = Duration::from_secs(120);

/// All states as they were at one moment.
pub struct PostgresSnapshot {
    url: PostgresUrl,
    /// `None` after the last page or a fault.
    session: Option<Session>,
    after: Arc<str>,
    is_complete: bool,
}

/// A restore in progress. Dropping it before [`Self::finish`] leaves the database unchanged.
pub struct PostgresRestore {
    url: PostgresUrl,
    /// `None` after a fault.
    session: Option<Session>,
}

/// Takes the session for one step. It is only put back if the step succeeds.
fn take(session: &mut Option<Session>) -> Outcome<Session> {
    session.take().ok_or_else(|| PostgresFault::temporary("an earlier step has failed", "Run the command again"))
}

impl PostgresStore {
    /// Starts a `REPEATABLE READ` transaction. Saves continue while it is open.
    pub(crate) async fn snapshot(&self) -> Result<PostgresSnapshot, StoreError> {
        let database = &self.database;
        let begin = async {
            // This creates the tables if the server was unreachable when the agent started.
            database.turn().await?.finish(Ok(()))?;
            let mut session = database.link.separate_session().await?;
            session.limit = PAGE_LIMIT;
            database.begin(&mut session, Isolation::RepeatableRead).await?;
            Ok(session)
        };
        let session = begin.await.map_err(|fault| database.url.explain(&fault))?;
        Ok(PostgresSnapshot { url: database.url.clone(), session: Some(session), after: "".into(), is_complete: false })
    }
}

impl PostgresSnapshot {
    /// Returns about 1 MiB of the next states in name order, without deleted ones. An empty page marks the end.
    pub async fn next_page(&mut self) -> Result<Vec<StateSave>, StoreError> {
        if self.is_complete {
            return Ok(Vec::new());
        }
        self.read().await.map_err(|fault| self.url.explain(&fault))
    }

    /// Returns the saves of those names that have one.
    pub(crate) async fn saves_of(&mut self, names: &[Arc<str>]) -> Result<Vec<StateSave>, StoreError> {
        const SELECT: &str = "SELECT name, epoch, number, type, saved, state FROM odeon_states WHERE name = ANY($1)";
        let names = Vec::from_iter(names.iter().map(|name| &**name));
        let read = async {
            let session = take(&mut self.session)?;
            let rows = session.query(SELECT, &[(&names, Type::TEXT_ARRAY)]).await?;
            self.session = Some(session);
            rows.iter().map(tables::save_of).collect::<Outcome<_>>()
        };
        read.await.map_err(|fault| self.url.explain(&fault))
    }

    async fn read(&mut self) -> Outcome<Vec<StateSave>> {
        let session = take(&mut self.session)?;
        let page = tables::page(&session, &self.after, None, true).await?;
        match page.last() {
            Some(last) => (self.after, self.session) = (last.save.name.clone(), Some(session)),
            None => {
                session.end().await?;
                self.is_complete = true;
            }
        }
        Ok(page.into_iter().map(|listed| listed.save).collect())
    }
}

impl PostgresUrl {
    /// Starts to restore a backup whose name directory records `database`.
    ///
    /// Returns `None` and changes nothing if the database has any state. Rows of deleted states do not count, and the
    /// restore removes them.
    pub async fn begin_restore(
        &self,
        convention: ConventionId,
        database: &StateDatabase,
    ) -> Result<Option<PostgresRestore>, StoreError> {
        let session = claim(self, &convention.to_string(), database).await.map_err(|fault| self.explain(&fault))?;
        Ok(session.map(|session| PostgresRestore { url: self.clone(), session: Some(session) }))
    }
}

/// Opens the transaction of a restore, with empty tables that are locked against other writers.
async fn claim(url: &PostgresUrl, convention: &str, database: &StateDatabase) -> Outcome<Option<Session>> {
    let mut session = Connector::new(url, "operator").connect().await?;
    session.limit = PAGE_LIMIT;
    session.begin(Isolation::ReadCommitted).await?;
    tables::create(&session, convention).await?;
    // This fails if the tables have a newer format.
    tables::store_row(&session).await?;
    // The first check avoids blocking the saves of a running convention. Only the second one is free of races.
    for prepare in ["", "LOCK TABLE odeon_store, odeon_states IN EXCLUSIVE MODE"] {
        session.execute(prepare).await?;
        if !session.query("SELECT FROM odeon_states WHERE state IS NOT NULL LIMIT 1", &[]).await?.is_empty() {
            return session.roll_back().await.map(|()| None);
        }
    }
    session.execute("DELETE FROM odeon_states").await?;
    let identify = "UPDATE odeon_store SET convention = $1, id = $2, mark = $3, adopted = false";
    let id = database.id.cast_signed();
    let mark = database.mark.cast_signed();
    session.query(identify, &[(&convention, Type::TEXT), (&id, Type::INT8), (&mark, Type::INT8)]).await?;
    Ok(Some(session))
}

impl PostgresRestore {
    /// Adds states. If a name occurs more than once, its latest save wins.
    pub async fn write(&mut self, saves: &[StateSave]) -> Result<(), StoreError> {
        let write = async {
            let session = take(&mut self.session)?;
            session.query(RESTORE, &SaveColumns::new(saves).values()).await?;
            Ok(session)
        };
        self.session = Some(write.await.map_err(|fault| self.url.explain(&fault))?);
        Ok(())
    }

    /// Commits the tables and all states. It fails if any [`Self::write`] has failed.
    pub async fn finish(mut self) -> Result<(), StoreError> {
        let commit = async { take(&mut self.session)?.commit().await };
        commit.await.map_err(|fault| self.url.explain(&fault))
    }
}
