//! Checks that a transaction runs on the right database.
//!
//! - **PG-1.** No state is read or written unless the database belongs to this convention, is the one that the name
//!   directory records, and has reached the mark that is recorded there. Otherwise actors would silently restart with
//!   an empty or outdated state. The check is part of each transaction, because a pooler can switch servers between two.

use super::{
    PostgresUrl,
    connect::Connector,
    due::DueColumn,
    link::{Link, Turn},
    session::{Isolation, STATEMENT_LIMIT, Session},
    tables::{self, StoreRow},
};
use crate::{
    StoreError,
    postgres_fault::{Outcome, PostgresFault},
};
use odeon_cluster::states::StateDatabase;
use odeon_convention::ConventionHandle;
use odeon_protocol::{directory::Command, limits::DIAL_BYTES_MAX};
use odeon_sys::clock::random;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_postgres::types::Type;

/// How often the mark is raised while states are saved.
const MARK_EVERY: Duration = Duration::from_secs(5);
/// The time for this agent's view of the name directory to include a command that it has proposed.
const CATCH_UP: Duration = Duration::from_secs(1);

/// Epochs of another convention mean nothing to this one, so they are reset.
const TAKE_OVER: &str = "
    WITH taken AS (UPDATE odeon_store SET convention = $1 WHERE adopted AND convention <> $1 RETURNING 1)
    UPDATE odeon_states SET promised = 0, epoch = 0, number = 0 WHERE EXISTS (SELECT FROM taken)";

/// The database as one agent uses it.
pub(super) struct Database {
    pub(super) url: PostgresUrl,
    pub(super) link: Link,
    pub(super) due: DueColumn,
    convention: ConventionHandle,
    convention_id: String,
    marked: Mutex<Option<Instant>>,
}

impl PostgresUrl {
    /// Lets the next convention that uses the database continue with the states in it, wherever they came from.
    ///
    /// # Errors
    /// Fails if the database cannot be reached or changed.
    pub async fn adopt(&self) -> Result<(), StoreError> {
        let offer = async {
            let session = Connector::new(self, "operator").connect().await?;
            session.begin(Isolation::ReadCommitted).await?;
            tables::create(&session, "").await?;
            let update = "UPDATE odeon_store SET adopted = true, id = $1";
            session.write_and_commit(update, &[(&random().cast_signed(), Type::INT8)]).await
        };
        offer.await.map(drop).map_err(|fault| self.explain(&fault))
    }

    pub(super) fn explain(&self, fault: &PostgresFault) -> StoreError {
        StoreError::Postgres { database: self.to_string(), fault: fault.clone() }
    }
}

impl Database {
    pub(super) fn new(url: PostgresUrl, convention: ConventionHandle) -> Self {
        let convention_id = convention.id().to_string();
        let link = Link::new(Connector::new(&url, &format!("{convention_id} {}", convention.me())));
        Self { url, link, due: DueColumn::default(), convention, convention_id, marked: Mutex::default() }
    }

    /// Takes a turn on the connection, and creates the tables if this convention has never used a database.
    pub(super) async fn turn(&self) -> Outcome<Turn<'_>> {
        let turn = self.link.turn().await?;
        // Creating tables that have gone missing would hide the loss.
        if turn.is_new
            && self.recorded().is_none()
            && let Err(fault) = self.create_tables(&turn.session).await
        {
            return turn.finish(Err(fault));
        }
        match self.due.ensure(&turn.session, turn.is_new).await {
            Ok(()) => Ok(turn),
            Err(fault) => turn.finish(Err(fault)),
        }
    }

    async fn create_tables(&self, session: &Session) -> Outcome<()> {
        session.begin(Isolation::ReadCommitted).await?;
        if tables::exist(session).await? {
            return session.end().await;
        }
        tables::create(session, &self.convention_id).await?;
        session.commit().await
    }

    fn recorded(&self) -> Option<StateDatabase> {
        self.convention.directory(|directory| directory.state_database().cloned())
    }

    /// Starts a transaction, and only checks that the database is not another convention's. It changes nothing.
    pub(super) async fn begin_unregistered(&self, session: &Session, isolation: Isolation) -> Outcome<StoreRow> {
        let row = tables::begin(session, isolation).await?;
        if row.convention != self.convention_id && !row.adopted {
            return Err(PostgresFault::settings(
                format!(
                    "the database belongs to cluster {}, but this is cluster {}",
                    row.convention, self.convention_id
                ),
                "Use another database. If that cluster no longer runs, take over its states with \
                 `odeon state adopt URL`",
            ));
        }
        Ok(row)
    }

    /// Starts a transaction that satisfies PG-1. It first records a new or adopted database in the name directory.
    pub(super) async fn begin(&self, session: &mut Session, isolation: Isolation) -> Outcome<()> {
        // The name directory is read first, because the mark there is raised after the one in the database.
        let mut recorded = self.recorded();
        let mut row = self.begin_unregistered(session, isolation).await?;
        if row.adopted || recorded.is_none() {
            session.end().await?;
            self.register(session, &row).await?;
            recorded = self.recorded();
            row = self.begin_unregistered(session, isolation).await?;
        }
        let (cause, advice) = match recorded {
            Some(recorded) if recorded.id == row.id && recorded.mark <= row.mark => return Ok(()),
            Some(recorded) if recorded.id == row.id => (
                "the database was restored to an older point, and lacks states that were saved".to_owned(),
                "Restore its latest backup, or accept its contents with `odeon state adopt URL`",
            ),
            Some(recorded) => (
                format!("this cluster's states are in another database, {}", recorded.label),
                "Pass that database to --state, or switch to this one with `odeon state adopt URL`",
            ),
            None => (
                "this cluster's states are on its voters' disks".to_owned(),
                "Start the agent without --state, or switch to this database with `odeon state adopt URL`",
            ),
        };
        Err(PostgresFault::temporary(cause, advice))
    }

    /// Records this database in the name directory.
    async fn register(&self, session: &mut Session, row: &StoreRow) -> Outcome<()> {
        if row.convention != self.convention_id {
            self.take_over(session).await?;
        }
        self.convention.propose(self.command(row)).await.map_err(|error| {
            PostgresFault::temporary(format!("cannot record the database: {error}"), "Check `odeon status`")
        })?;
        let mut changes = self.convention.changes();
        let is_recorded = || self.recorded().is_some_and(|recorded| recorded.id == row.id);
        let caught_up = async { while !is_recorded() && changes.changed().await.is_ok() {} };
        if timeout(CATCH_UP, caught_up).await.is_ok() && row.adopted {
            session.begin(Isolation::ReadCommitted).await?;
            let update = "UPDATE odeon_store SET adopted = false WHERE id = $1";
            session.write_and_commit(update, &[(&row.id.cast_signed(), Type::INT8)]).await?;
        }
        Ok(())
    }

    /// Rewrites every row, so the time limit grows by one second for each MiB of the table.
    async fn take_over(&self, session: &mut Session) -> Outcome<()> {
        session.begin(Isolation::ReadCommitted).await?;
        let size = session.read_and_end("SELECT pg_relation_size('odeon_states') >> 20", &[]).await?;
        let mebibytes = size.first().map_or(Ok(0), |row| tables::number(row, 0))?;
        session.limit = STATEMENT_LIMIT + Duration::from_secs(mebibytes.min(86_400));
        session.begin(Isolation::ReadCommitted).await?;
        session.write_and_commit(TAKE_OVER, &[(&self.convention_id, Type::TEXT)]).await?;
        session.limit = STATEMENT_LIMIT;
        Ok(())
    }

    /// Raises the mark in the database and then in the name directory, at most once in [`MARK_EVERY`].
    pub(super) async fn raise_mark(&self, session: &mut Session) -> Outcome<()> {
        if self.marked.lock().is_some_and(|marked| marked.elapsed() < MARK_EVERY) {
            return Ok(());
        }
        *self.marked.lock() = Some(Instant::now());
        self.begin(session, Isolation::ReadCommitted).await?;
        let raise = "UPDATE odeon_store SET mark = mark + 1 RETURNING id, mark";
        for raised in session.write_and_commit(raise, &[]).await? {
            let id = tables::number(&raised, 0)?;
            let mark = tables::number(&raised, 1)?;
            let row = StoreRow { convention: self.convention_id.clone(), id, mark, adopted: false };
            self.convention.submit(self.command(&row), drop);
        }
        Ok(())
    }

    fn command(&self, row: &StoreRow) -> Command {
        let mut label = self.url.to_string();
        label.truncate(label.floor_char_boundary(DIAL_BYTES_MAX));
        Command::KeepStatesIn {
            database: Some(StateDatabase { id: row.id, mark: row.mark, label }),
            adopts: row.adopted,
        }
    }
}
