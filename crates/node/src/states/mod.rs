//! States of durable actors: those of this host's actors are saved and loaded here, and a copy of all is kept if the directory says so.
//! What is decided is in [`odeon_cluster::states`].
//!
//! ```text
//! worker ─▶ controller ─▶ StateKeeper ── client ──┬─▶ other agents that keep a copy
//!                                                 ├─▶ or Postgres, in place of all copies
//!                                                 └─▶ this agent: Seam ─▶ StateKeeper ── copy ── store ── states.redb
//! ```

mod client;
mod copy;
mod postgres;
mod store;

pub(crate) use client::StateReplyTo;
pub use postgres::PostgresUrl;

use crate::{convention::ConventionHandle, metrics::Metrics, queue::Queue, task::boxed};
use client::ClientMessage;
use odeon_cluster::states::{ClientEvent, StateRequest};
use odeon_protocol::{
    Reason,
    control::Refusal,
    peer::{PeerReply, PeerRequest},
};
use postgres::PostgresStore;
use std::sync::Arc;
use store::StateStore;

/// See the module's head. Clones are the same.
#[derive(Clone)]
pub(crate) struct StateKeeper {
    convention: ConventionHandle,
    asked: Arc<Queue<ClientMessage>>,
    store: StateStore,
    /// Keeps them in place of the copies.
    pub(crate) database: Option<Arc<PostgresStore>>,
}

impl StateKeeper {
    /// Begins on the current runtime, as tasks that end with `self`.
    /// An error is about the database: what, why, what to do.
    pub(crate) async fn start(
        convention: &ConventionHandle,
        metrics: &Arc<Metrics>,
        url: Option<&PostgresUrl>,
    ) -> Result<Self, String> {
        let database = match url {
            Some(url) => Some(PostgresStore::open(url.clone(), convention.clone(), metrics.clone()).await?),
            None => None,
        };
        let (asked, store) = (Arc::<Queue<ClientMessage>>::default(), StateStore::new(convention, metrics.clone()));
        tokio::spawn(boxed(copy::run(convention.clone(), store.clone())));
        let keeper = Self { convention: convention.clone(), asked, store, database };
        tokio::spawn(boxed(client::run(keeper.clone(), metrics.clone())));
        Ok(keeper)
    }

    /// Why this agent may use no copies: the states are in a database that it was not told of.
    pub(crate) fn lacks_database(&self) -> Option<Refusal> {
        if self.database.is_some() {
            return None;
        }
        let label = self.convention.directory(|directory| Some(directory.state_database()?.label.clone()))?;
        let text = format!(
            "this convention's states are in {label}: start the agent of {} with --state",
            self.convention.name()
        );
        Some(Refusal { reason: Reason::Unsupported, text })
    }

    /// Why the database cannot be used now, if there is one.
    pub(crate) async fn database_fault(&self) -> Option<String> {
        match &self.database {
            Some(database) => database.check().await.err(),
            None => self.lacks_database().map(|why| why.text),
        }
    }

    /// Saves or loads a state; `reply` is called once with what came of it, on any thread.
    pub(crate) fn ask(&self, request: StateRequest, reply: StateReplyTo) {
        if let Some(why) = self.lacks_database() {
            return reply(Err(why));
        }
        self.asked.push(ClientMessage::Event(ClientEvent::Ask { request, reply }));
    }

    /// Answers what another agent asks of this host's copy.
    pub(crate) async fn serve(&self, request: PeerRequest) -> PeerReply {
        let copies = self.convention.directory(|directory| directory.state_copies().clone());
        match request {
            PeerRequest::States { number, requests } => {
                PeerReply::States(self.store.answer(copies, number, requests).await)
            }
            PeerRequest::StatePage { number, after, is_list } => {
                PeerReply::StatePage(self.store.page(copies, number, after, is_list).await)
            }
            _ => PeerReply::Done,
        }
    }

    /// Nothing is saved, loaded or kept any more.
    pub(crate) async fn stop(&self) {
        self.asked.push(ClientMessage::Stop);
        self.store.close().await;
    }
}
