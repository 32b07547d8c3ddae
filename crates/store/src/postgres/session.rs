//! One connection, and the transactions on it.
//!
//! A pooler in transaction mode can run each transaction on a different server connection. All settings are therefore
//! local to a transaction, and no statement is prepared.

use crate::postgres_fault::{Outcome, PostgresFault, within};
use odeon_sys::task::boxed;
use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::AbortHandle,
    try_join,
};
use tokio_postgres::{
    AsyncMessage, Client, Connection, Row,
    types::{ToSql, Type},
};

/// The default time limit of a statement on the server.
pub(super) const STATEMENT_LIMIT: Duration = Duration::from_secs(4);
/// The client waits this much longer than the server, so that it usually gets the server's more specific error.
const GRACE: Duration = Duration::from_millis(500);

pub(super) type Values<'a> = &'a [(&'a (dyn ToSql + Sync), Type)];

#[derive(Clone, Copy)]
pub(super) enum Isolation {
    ReadCommitted,
    RepeatableRead,
}

/// A connection on which every call has a deadline. Dropping it closes the socket, which rolls back its transaction.
pub(super) struct Session {
    client: Client,
    connection: AbortHandle,
    /// Set when the server has stopped waiting for a synchronous standby.
    is_unreplicated: Arc<AtomicBool>,
    commit_lock: i64,
    /// The time that a statement may take, and that a transaction may be idle.
    pub(super) limit: Duration,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

impl Session {
    pub(super) fn start<S, T>(client: Client, mut connection: Connection<S, T>, commit_lock: i64) -> Self
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let is_unreplicated = Arc::new(AtomicBool::new(false));
        let flag = is_unreplicated.clone();
        let task = tokio::spawn(boxed(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
                // If the wait is cancelled, COMMIT succeeds after a warning. That warning has no code of its own and
                // its text is translated, so it is recognized by its source file.
                if matches!(&message, AsyncMessage::Notice(notice) if notice.file() == Some("syncrep.c")) {
                    flag.store(true, Ordering::SeqCst);
                }
            }
        }));
        Self { client, connection: task.abort_handle(), is_unreplicated, commit_lock, limit: STATEMENT_LIMIT }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Runs one statement. Calls that are polled together are sent in one round trip, in the order of their first poll.
    pub(super) async fn query(&self, statement: &str, values: Values<'_>) -> Outcome<Vec<Row>> {
        within(self.limit + GRACE, async { Ok(self.client.query_typed(statement, values).await?) }).await
    }

    /// Runs statements that have no parameters.
    pub(super) async fn execute(&self, statements: &str) -> Outcome<()> {
        within(self.limit + GRACE, async { Ok(self.client.batch_execute(statements).await?) }).await
    }

    /// Starts a transaction. The server ends it if this agent stalls, so that its locks do not block other agents.
    pub(super) async fn begin(&self, isolation: Isolation) -> Outcome<()> {
        let isolation = match isolation {
            Isolation::ReadCommitted => "READ COMMITTED",
            Isolation::RepeatableRead => "REPEATABLE READ",
        };
        let millis = self.limit.as_millis();
        let begin = format!(
            "BEGIN ISOLATION LEVEL {isolation}; SET LOCAL statement_timeout = {millis}; \
             SET LOCAL idle_in_transaction_session_timeout = {millis}"
        );
        self.execute(&begin).await
    }

    /// Commits, and returns once the changes are on the disks of the primary and its synchronous standbys.
    ///
    /// A backend that waits for a standby ignores `statement_timeout` and does not notice that its client has left.
    /// It does keep its locks. Each agent therefore commits under an advisory lock of its own: while one commit is stuck,
    /// later ones fail at the lock and do not use up the server's connections.
    pub(super) async fn commit(&self) -> Outcome<()> {
        let commit = format!(
            "SET LOCAL client_min_messages = warning; SET LOCAL lock_timeout = '1s'; \
             SELECT pg_advisory_xact_lock({}), set_config('synchronous_commit', \
                 CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true); \
             COMMIT",
            self.commit_lock
        );
        self.execute(&commit).await?;
        if self.is_unreplicated.load(Ordering::SeqCst) {
            let cause = "the wait for a synchronous standby was cancelled, so the commit may not be replicated";
            return Err(PostgresFault::temporary(cause, "Check that the standby is running"));
        }
        Ok(())
    }

    /// Ends a transaction that has only read. It does not roll back, because monitoring tools count that as a failure.
    pub(super) async fn end(&self) -> Outcome<()> {
        self.execute("COMMIT").await
    }

    /// Ends a transaction and discards its changes.
    pub(super) async fn roll_back(&self) -> Outcome<()> {
        self.execute("ROLLBACK").await
    }

    /// Runs the last statement of a transaction and commits, in one round trip.
    pub(super) async fn write_and_commit(&self, statement: &str, values: Values<'_>) -> Outcome<Vec<Row>> {
        Ok(try_join!(biased; self.query(statement, values), self.commit())?.0)
    }

    /// Runs the last statement of a transaction that only reads and ends the transaction, in one round trip.
    pub(super) async fn read_and_end(&self, statement: &str, values: Values<'_>) -> Outcome<Vec<Row>> {
        Ok(try_join!(biased; self.query(statement, values), self.end())?.0)
    }
}
