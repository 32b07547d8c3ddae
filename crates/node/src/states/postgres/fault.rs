//! What went wrong with Postgres, and what to do about it.

use std::{error::Error, iter};
use tokio_postgres::error::SqlState;

/// See the module's head.
#[derive(Clone, Debug)]
pub(super) struct PostgresFault {
    pub(super) text: String,
    /// Waiting does not help: an agent does not start with it.
    pub(super) is_of_settings: bool,
}

impl PostgresFault {
    pub(super) fn passing(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_of_settings: false }
    }

    pub(super) fn of_settings(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_of_settings: true }
    }
}

/// An error with all its causes.
pub(super) fn words(error: &tokio_postgres::Error) -> String {
    if let Some(said) = error.as_db_error() {
        return said.message().to_owned();
    }
    let causes = iter::successors(Some(error as &dyn Error), |error| (*error).source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

impl From<tokio_postgres::Error> for PostgresFault {
    fn from(error: tokio_postgres::Error) -> Self {
        let (said, is) = (words(&error), |code| error.code() == Some(&code));
        let (is_of_settings, advice) = if is(SqlState::INVALID_PASSWORD) || said.contains("password missing") {
            (true, "mend user and password in --state, or set PGPASSWORD")
        } else if is(SqlState::INVALID_AUTHORIZATION_SPECIFICATION) {
            (true, "mend the user in --state, or let it in by the server's pg_hba.conf")
        } else if is(SqlState::INVALID_CATALOG_NAME) {
            (true, "create it with `createdb`; the tables are made by Odeon")
        } else if is(SqlState::INSUFFICIENT_PRIVILEGE) {
            (true, "grant this user CREATE on the schema, and all rights on odeon_store and odeon_states")
        } else if said.contains("certificate") || said.contains("does not support TLS") {
            (true, "see to sslmode and sslrootcert in --state")
        } else if is(SqlState::UNDEFINED_TABLE) {
            (false, "restore the tables; `odeon state adopt URL` goes on without what they held")
        } else if is(SqlState::READ_ONLY_SQL_TRANSACTION) || said.contains("does not allow writes") {
            (false, "it is read-only: name the primary in --state, or all servers with commas between them")
        } else if is(SqlState::QUERY_CANCELED) {
            (false, "it is too slow: is it overloaded, does somebody hold a lock on odeon_states?")
        } else {
            (false, "it is tried again: see that the server runs, and its log")
        };
        Self { text: format!("{said}: {advice}"), is_of_settings }
    }
}
