//! Keeps remote clients within the rights of their tokens.

use crate::workers::{AdmissionError, Kit};
use odeon_convention::{ConventionHandle, RemoteClient, access_of};
use odeon_protocol::{WorkerId, access::Access, control::FromAgent, limits::REMOTE_CLIENTS_MAX};
use odeon_router::RouterHandle;
use std::{collections::BTreeMap, sync::atomic::Ordering};
use tracing::info;

/// The connected remote clients.
#[derive(Debug, Default)]
pub(super) struct RemoteClients(BTreeMap<WorkerId, RemoteClient>);

impl RemoteClients {
    pub(super) fn check_room(&self) -> Result<(), AdmissionError> {
        match self.0.len() < REMOTE_CLIENTS_MAX {
            true => Ok(()),
            false => Err(AdmissionError::TooManyRemoteClients),
        }
    }

    pub(super) fn add(&mut self, process: WorkerId, client: RemoteClient) {
        self.0.insert(process, client);
    }

    pub(super) fn remove(&mut self, process: WorkerId) {
        self.0.remove(&process);
    }

    pub(super) fn access(&self, process: WorkerId) -> Access {
        self.0.get(&process).map_or(Access::Local, |client| client.access)
    }

    /// Describes a remote client for the event log.
    pub(super) fn origin(&self, process: WorkerId) -> Option<String> {
        self.0.get(&process).map(|client| format!("{} with token {}", client.from.ip().to_canonical(), client.token))
    }

    /// Sends the clients to other hosts, because this agent may keep running for a while without being a member.
    pub(super) fn close(&self, kit: &Kit) {
        kit.is_closed.store(true, Ordering::Relaxed);
        self.0.keys().for_each(|process| kit.router.detach(*process));
    }

    /// Disconnects the clients whose tokens have expired or were revoked. They keep their entries until their links have closed.
    pub(super) fn disconnect_invalid(&self, convention: &ConventionHandle, router: &RouterHandle) {
        for (process, client) in &self.0 {
            if let Err(text) = convention.directory(|directory| access_of(directory, client.token)) {
                info!(from = %client.from, "disconnecting a remote client, because {text}");
                router.control(*process, &FromAgent::Refused { text });
                router.detach(*process);
            }
        }
    }
}
