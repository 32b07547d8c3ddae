//! The agent's single connection. Callers take turns on it, and it is replaced after any fault.

use super::{connect::Connector, session::Session};
use crate::postgres_fault::{Outcome, within};
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};

/// The time that a caller waits for its turn.
const TURN_LIMIT: Duration = Duration::from_secs(10);

pub(super) struct Link(Mutex<Idle>);

struct Idle {
    connector: Connector,
    session: Option<Session>,
}

/// Exclusive use of the connection. Dropping it without [`Turn::finish`] closes the connection, so a caller that is
/// cancelled never leaves an open transaction to the next one.
pub(super) struct Turn<'a> {
    pub(super) session: Session,
    /// Whether the connection was opened for this turn.
    pub(super) is_new: bool,
    idle: MutexGuard<'a, Idle>,
}

impl Link {
    pub(super) fn new(connector: Connector) -> Self {
        Self(Mutex::new(Idle { connector, session: None }))
    }

    async fn lock(&self) -> Outcome<MutexGuard<'_, Idle>> {
        within(TURN_LIMIT, async { Ok(self.0.lock().await) }).await
    }

    /// Waits for the connection, and opens it if necessary.
    pub(super) async fn turn(&self) -> Outcome<Turn<'_>> {
        let mut idle = self.lock().await?;
        Ok(match idle.session.take().filter(|session| !session.is_closed()) {
            Some(session) => Turn { session, is_new: false, idle },
            None => Turn { session: idle.connector.connect().await?, is_new: true, idle },
        })
    }

    /// Opens another connection, starting with the server that is in use.
    pub(super) async fn separate_session(&self) -> Outcome<Session> {
        let mut connector = self.lock().await?.connector.clone();
        connector.connect().await
    }
}

impl Turn<'_> {
    /// Keeps the connection after a success. After a fault, the next connection starts with the next server.
    pub(super) fn finish<T>(mut self, outcome: Outcome<T>) -> Outcome<T> {
        match outcome {
            Ok(_) => self.idle.session = Some(self.session),
            Err(_) => self.idle.connector.rotate(),
        }
        outcome
    }
}
