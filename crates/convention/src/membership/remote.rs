//! Decides which remote clients may connect.
//!
//! Only voters have the secrets of tokens. A voter therefore verifies a proof itself, even without a quorum, and any other host asks the
//! leader. The token's role and expiry come from the local view of the name directory.

use crate::{
    peers::service::RemoteClient,
    shared::ConventionCore,
    wire::{ConventionReply, Request},
};
use odeon_cluster::directory::{Directory, Role, TokenId};
use odeon_protocol::access::Access;
use odeon_sys::{clock::unix_now, task::boxed};
use odeon_transport::{
    BoxFuture,
    join::StoredSecret,
    remote::{AdmitClient, AdmittedClient, ClientProof, ClientRefusal},
};
use std::{net::SocketAddr, sync::Weak, time::Duration};
use tokio::{runtime, time::sleep};

const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// A token that was just created on another host may not be in the local view yet, so it is looked up this often.
const LOOKUPS: u32 = 10;
const LOOKUP_INTERVAL: Duration = Duration::from_millis(50);
/// The number of addresses that a client learns.
const HOSTS_LISTED: usize = 16;

/// Returns the rights of a token, or the reason why it admits no client now.
pub fn access_of(directory: &Directory, id: TokenId) -> Result<Access, String> {
    let token =
        directory.token(id).ok_or_else(|| format!("token {id} is unknown, was revoked, or expired and was removed"))?;
    if unix_now() >= token.expires {
        return Err(format!("token {id} has expired. Create another one with a longer --ttl"));
    }
    if token.role != Role::Client {
        return Err(format!("token {id} only lets a host join"));
    }
    if token.is_for_backups() {
        return Ok(Access::Backup);
    }
    if token.uses.is_some() {
        return Err(format!(
            "token {id} has a limit on its uses, which clients cannot count. Create one without --uses"
        ));
    }
    Ok(if token.admin { Access::Admin } else { Access::Client })
}

/// Handles the connections of remote clients.
#[derive(Debug)]
pub(crate) struct ClientDesk {
    pub(crate) shared: Weak<ConventionCore>,
    /// The convention's runtime.
    pub(crate) runtime: runtime::Handle,
}

impl AdmitClient for ClientDesk {
    fn admit(&self, proof: ClientProof, from: SocketAddr) -> BoxFuture<'static, Result<AdmittedClient, ClientRefusal>> {
        let shared = self.shared.clone();
        let admitted = self
            .runtime
            .spawn(boxed(async move { admit(&*shared.upgrade().ok_or_else(not_serving)?, proof, from).await }));
        Box::pin(async move { admitted.await.unwrap_or_else(|_| Err(not_serving())) })
    }
}

fn not_serving() -> ClientRefusal {
    ClientRefusal { text: "the agent is starting or stopping".to_owned(), is_of_token: false }
}

async fn admit(shared: &ConventionCore, proof: ClientProof, from: SocketAddr) -> Result<AdmittedClient, ClientRefusal> {
    let token = proof.token;
    let of_token = |text| ClientRefusal { text, is_of_token: true };
    for _ in 0..LOOKUPS {
        if shared.copies.read(|directory| directory.token(token).is_some()) {
            break;
        }
        sleep(LOOKUP_INTERVAL).await;
    }
    // A client gives up when its token is refused, so an agent whose view may be incomplete does not call a token unknown.
    if shared.leadership.leader().is_none() && shared.copies.read(|directory| directory.token(token).is_none()) {
        let text = format!("it does not know token {token}, and cannot reach the leader");
        return Err(ClientRefusal { text, is_of_token: false });
    }
    let access = shared.copies.read(|directory| access_of(directory, token)).map_err(of_token)?;
    if !is_proven(shared, proof).await? {
        return Err(of_token("its secret is wrong".to_owned()));
    }
    let socket = shared.peers.service().and_then(|service| service.open_client(RemoteClient { token, access, from }));
    let hosts = shared.copies.read(|directory| {
        directory.hosts().filter(|host| !host.dead).take(HOSTS_LISTED).map(|host| host.address.clone()).collect()
    });
    Ok(AdmittedClient { socket: socket.ok_or_else(not_serving)?, hosts })
}

async fn is_proven(shared: &ConventionCore, proof: ClientProof) -> Result<bool, ClientRefusal> {
    if let Some(is_proven) = verify(shared, &proof) {
        return Ok(is_proven);
    }
    let reply = match shared.leadership.leader() {
        Some(leader) => shared.peers.ask(leader, Request::VerifyClient(proof), LEADER_TIMEOUT).await.ok(),
        None => None,
    };
    let text = "it cannot verify tokens, because the leader is unreachable. Connect to a voter";
    match reply {
        Some(ConventionReply::Verified(Some(is_proven))) => Ok(is_proven),
        _ => Err(ClientRefusal { text: text.to_owned(), is_of_token: false }),
    }
}

/// Returns whether the proof is valid, or `None` if this agent does not have the token's secret.
pub(crate) fn verify(shared: &ConventionCore, proof: &ClientProof) -> Option<bool> {
    let machine = shared.group.as_ref()?.machine.read();
    let stored = machine.directory.token_secret(proof.token)?.0.as_slice().try_into().ok()?;
    Some(proof.proves(&StoredSecret(stored)))
}
