//! The operator feature that the next feature level adds: a note in the name directory, and how current each host's view of it is.

use crate::{
    error::ProposeError,
    handle::ConventionHandle,
    wire::{ConventionReply, Request},
};
use odeon_cluster::directory::{Command, Member};
use odeon_protocol::NodeId;
use odeon_sys::task::boxed;
use std::time::Duration;
use tokio::task::JoinSet;

/// The timeout for connecting to a host and receiving its reply.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

impl ConventionHandle {
    /// Stores a one-line note for operators in the name directory.
    ///
    /// # Errors
    /// Fails like [`ConventionHandle::propose`]. The command is denied while any agent has a lower feature level.
    pub async fn set_note(&self, text: String) -> Result<(), ProposeError> {
        self.propose(Command::Note { text }).await.map(drop)
    }

    /// Returns the version of each host's view of the name directory, or `None` for a host that does not report it.
    pub async fn copies(&self) -> Vec<(String, Option<u64>)> {
        let of = |member: &Member| (member.node, member.name.clone());
        let hosts: Vec<(NodeId, String)> = self.directory(|directory| directory.hosts().map(of).collect());
        let mut asked = JoinSet::new();
        for (node, name) in hosts {
            let shared = self.shared.clone();
            asked.spawn(boxed(async move {
                let copy = match shared.peers.ask(node, Request::About, ASK_TIMEOUT).await {
                    Ok(ConventionReply::About(about)) => Some(about.copy).filter(|copy| *copy != 0),
                    _ => None,
                };
                (name, copy)
            }));
        }
        let mut copies = asked.join_all().await;
        copies.sort_unstable();
        copies
    }
}
