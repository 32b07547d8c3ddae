//! Classifies Postgres errors, and adds advice for the operator.

use std::{error::Error, fmt, io, iter, time::Duration};
use tokio::time::timeout;
use tokio_postgres::error::{DbError, SqlState};

pub(crate) type Outcome<T> = Result<T, PostgresFault>;

const CHECK_SERVER: &str = "Check that Postgres is running, and read its log";
const CHECK_PASSWORD: &str = "Check the user and password in the URL, PGPASSWORD or ~/.pgpass (which needs mode 0600)";
const CHECK_TLS: &str = "Check sslmode, sslrootcert, sslcert and sslkey, or their PGSSL* variables. By default, a server on \
    another machine needs verified TLS. To send the password and the states in plain text, set sslmode=disable";
const CHECK_LOAD: &str = "Check whether the server is overloaded, waits for a synchronous standby, \
    or has a session that locks odeon_states";
const NAME_PRIMARY: &str = "Put the primary in the URL, or list all servers separated by commas";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultKind {
    /// A later attempt may succeed.
    Temporary,
    /// The settings cannot work, so an agent does not start with them.
    Settings,
    /// Like `Settings`, but the connection may succeed with TLS turned on or off.
    Encryption,
    /// The server refused the data of one statement. The connection is still usable.
    Data,
}

/// A failure of the database, with advice for the operator.
#[derive(Clone, Debug)]
pub struct PostgresFault {
    pub(crate) kind: FaultKind,
    pub(crate) cause: String,
    pub(crate) advice: &'static str,
}

impl PostgresFault {
    pub(crate) fn temporary(cause: impl Into<String>, advice: &'static str) -> Self {
        Self { kind: FaultKind::Temporary, cause: cause.into(), advice }
    }

    pub(crate) fn settings(cause: impl Into<String>, advice: &'static str) -> Self {
        Self { kind: FaultKind::Settings, cause: cause.into(), advice }
    }

    pub(crate) fn tls(cause: impl Into<String>) -> Self {
        Self { kind: FaultKind::Encryption, cause: cause.into(), advice: CHECK_TLS }
    }

    pub(crate) fn read_only() -> Self {
        Self::temporary("the server is read-only", NAME_PRIMARY)
    }

    pub(crate) fn prevents_start(&self) -> bool {
        matches!(self.kind, FaultKind::Settings | FaultKind::Encryption)
    }

    /// Combines the faults of several connection attempts, and keeps the advice of the most informative one.
    pub(crate) fn combine(faults: &[Self]) -> Self {
        let mut causes: Vec<&str> = faults.iter().map(|fault| fault.cause.as_str()).collect();
        causes.dedup();
        // A standby in the list is expected to be read-only.
        let main = faults.iter().min_by_key(|fault| (!fault.prevents_start(), fault.advice == NAME_PRIMARY));
        match main {
            Some(main) => Self { cause: causes.join("; "), ..*main },
            None => Self::temporary("the host name has no address", "Check the name and DNS"),
        }
    }
}

impl fmt::Display for PostgresFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.cause, self.advice)
    }
}

/// Fails if `work` takes longer than `limit`.
pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    timeout(limit, work).await.unwrap_or_else(|_| {
        let advice = "Check whether the server is unreachable, is overloaded or waits for a synchronous standby";
        Err(PostgresFault::temporary(format!("no reply within {limit:?}"), advice))
    })
}

impl From<io::Error> for PostgresFault {
    fn from(error: io::Error) -> Self {
        Self::temporary(format!("cannot connect: {error}"), CHECK_SERVER)
    }
}

impl From<&DbError> for PostgresFault {
    fn from(error: &DbError) -> Self {
        use FaultKind::{Data, Encryption, Settings, Temporary};
        let code = error.code();
        let message = error.message();
        // PgBouncer reports every refusal with this one code.
        let from_pooler = |text| *code == SqlState::PROTOCOL_VIOLATION && message.contains(text);
        let (kind, advice) = if *code == SqlState::INVALID_PASSWORD || from_pooler("authentication failed") {
            (Settings, CHECK_PASSWORD)
        } else if *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION || from_pooler("SSL required") {
            (Encryption, "Check the user, sslmode and client certificate against the server's pg_hba.conf")
        } else if *code == SqlState::INVALID_CATALOG_NAME || from_pooler("no such database") {
            (Settings, "Create the database with `createdb`. Odeon creates the tables")
        } else if from_pooler("unsupported startup parameter") {
            (Settings, "Remove `options` from the URL and unset PGOPTIONS")
        } else if *code == SqlState::INSUFFICIENT_PRIVILEGE {
            (Settings, "Grant this user CREATE on the schema, and all privileges on odeon_store and odeon_states")
        } else if *code == SqlState::UNDEFINED_TABLE {
            (Temporary, "Either restore the tables, or run `odeon state adopt URL` to continue without their states")
        } else if *code == SqlState::READ_ONLY_SQL_TRANSACTION {
            return Self::read_only();
        } else if *code == SqlState::QUERY_CANCELED || *code == SqlState::LOCK_NOT_AVAILABLE {
            (Temporary, CHECK_LOAD)
        } else if *code == SqlState::UNTRANSLATABLE_CHARACTER {
            (Data, "Use another actor name, or move the tables with `pg_dump` to a database that has the encoding UTF8")
        } else if ["22", "23", "54", "P0", "XX001"].iter().any(|class| code.code().starts_with(class)) {
            // An invalid value, a violated constraint, an exceeded limit, an exception in a trigger, or a corrupt row.
            (Data, "Check the server's log, and any constraints or triggers on odeon_states")
        } else {
            (Temporary, CHECK_SERVER)
        };
        Self { kind, cause: message.to_owned(), advice }
    }
}

impl From<tokio_postgres::Error> for PostgresFault {
    fn from(error: tokio_postgres::Error) -> Self {
        if let Some(reported) = error.as_db_error() {
            return reported.into();
        }
        let causes = || iter::successors(Some(&error as &(dyn Error + 'static)), |error| (*error).source());
        let tls = causes().find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref());
        let text = causes().map(ToString::to_string).collect::<Vec<_>>().join(": ");
        // tokio-postgres does not expose the kind of its errors.
        match tls {
            Some(rustls::Error::General(why)) => Self::tls(why),
            Some(_) => Self::tls(text),
            None if text.contains("does not support TLS") => Self::tls(text),
            None if text.contains("password missing") => Self::settings(text, CHECK_PASSWORD),
            None if text.contains("channel binding") || text.contains("unsupported authentication") => {
                Self::settings(text, "Check channel_binding, and the method in the server's pg_hba.conf")
            }
            None => Self::temporary(text, CHECK_SERVER),
        }
    }
}
