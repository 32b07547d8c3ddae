//! The agent's side of the join protocol, which reads one request, asks for an admission decision and replies.

use super::{EXPORTER_LABEL, JoinAnswer, JoinRequest, Proof, Refused, StoredSecret, wire::read_request};
use crate::{BoxFuture, join::JoinGrant, tls::PublicKey};
use odeon_protocol::{
    control::encode,
    directory::{Joiner, TokenId},
    limits::{HOST_NAME_BYTES_MAX, JOIN_REQUEST_BYTES_MAX},
    migrate::Revision,
};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// The time limit from a joining host's connection until it has received the reply.
const JOIN_WAIT: Duration = Duration::from_secs(15);

/// Decides whether to admit a joining host.
pub trait Admit: Send + Sync + 'static {
    /// Checks the proof, and admits or refuses the host. Repeating a request with the same key has no further effect.
    fn join(&self, attempt: JoinAttempt) -> BoxFuture<'static, Result<JoinGrant, Refused>>;
}

/// A received join request. It is serializable, so that an agent without the tokens can forward it to one that has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinAttempt {
    /// The request.
    pub request: JoinRequest,
    /// The TLS exporter value of the connection on which the request arrived.
    pub binding: [u8; 32],
    /// The sender's address.
    pub from: SocketAddr,
}

impl JoinAttempt {
    /// Returns the joining host's public key, and its details for the name directory.
    ///
    /// # Errors
    /// Fails if the certificate request is malformed or is not signed by its own key.
    pub fn joiner(&self) -> Result<(PublicKey, Joiner), Refused> {
        let request = &self.request;
        let key = PublicKey::from_request(&request.request).map_err(|error| Refused::Malformed(error.to_string()))?;
        let joiner = Joiner {
            node: key.node(),
            key_hash: key.hash(),
            name: request.name.clone(),
            address: request.address.clone(),
            boot: request.boot,
            role: request.role,
            witness: request.witness,
            revision: Revision::CURRENT,
        };
        Ok((key, joiner))
    }

    /// Returns the token that the request uses, or `None` if it uses a member's key.
    #[must_use]
    pub fn token(&self) -> Option<TokenId> {
        match self.request.proof {
            Proof::Token { id, .. } => Some(id),
            Proof::Key { .. } => None,
        }
    }

    /// Checks that the joining host has the secret of the token that is stored as `stored`.
    ///
    /// # Errors
    /// Fails with [`Refused::NotProven`].
    pub fn check_token(&self, stored: &StoredSecret) -> Result<(), Refused> {
        // Hashes of blake3 are compared in constant time.
        match &self.request.proof {
            Proof::Token { tag, .. } if stored.tag(&self.request.transcript(&self.binding)) == *tag => Ok(()),
            _ => Err(Refused::NotProven),
        }
    }

    /// Checks that the joining host has the key for which it requests a certificate. The caller must compare the returned key with the
    /// member's.
    ///
    /// # Errors
    /// Fails with [`Refused::NotProven`], or like [`Self::joiner`].
    pub fn check_key(&self) -> Result<PublicKey, Refused> {
        let (key, _) = self.joiner()?;
        match &self.request.proof {
            Proof::Key { signature } if key.verify(&self.request.transcript(&self.binding), signature) => Ok(key),
            _ => Err(Refused::NotProven),
        }
    }
}

/// Replies to one join request, and waits until the host has received the reply.
pub(crate) async fn answer(connection: &quinn::Connection, admit: Option<Arc<dyn Admit>>) {
    match tokio::time::timeout(JOIN_WAIT, run_protocol(connection, admit)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(from = %connection.remote_address(), %error, "join attempt aborted"),
        Err(_) => tracing::debug!(from = %connection.remote_address(), "join attempt timed out"),
    }
}

async fn run_protocol(connection: &quinn::Connection, admit: Option<Arc<dyn Admit>>) -> Result<(), crate::BoxError> {
    let (mut send, mut receive) = connection.accept_bi().await?;
    let bytes = receive.read_to_end(JOIN_REQUEST_BYTES_MAX).await?;
    let answer = match decide(connection, &bytes, admit).await {
        Ok(grant) => JoinAnswer::Granted(grant),
        Err(refused) => JoinAnswer::Refused(refused),
    };
    send.write_all(&encode(&answer)).await?;
    send.finish()?;
    // Wait until the host has received everything, because closing discards the data in flight.
    send.stopped().await?;
    Ok(())
}

async fn decide(
    connection: &quinn::Connection,
    bytes: &[u8],
    admit: Option<Arc<dyn Admit>>,
) -> Result<JoinGrant, Refused> {
    let request = read_request(bytes)?;
    let binding = binding(connection)
        .ok_or_else(|| Refused::Other("cannot export keying material from the TLS session".into()))?;
    let admit =
        admit.ok_or_else(|| Refused::Other("this agent does not accept join requests. Try another agent".into()))?;
    let from = connection.remote_address();
    let id = request.proof.clone();
    let name = printable(&request.name);
    let role = request.role;
    let outcome = admit.join(JoinAttempt { request, binding, from }).await;
    let by = match id {
        Proof::Token { id, .. } => format!("token {id}"),
        Proof::Key { .. } => "its key".to_owned(),
    };
    match &outcome {
        Ok(_) => tracing::info!(%name, %role, %from, %by, "host joined"),
        Err(why) => tracing::warn!(%name, %role, %from, %by, %why, "rejected a join request"),
    }
    outcome
}

/// Truncates and escapes a name for the log, because its sender is not authenticated yet.
fn printable(name: &str) -> String {
    name.chars().take(HOST_NAME_BYTES_MAX).flat_map(char::escape_debug).collect()
}

/// Returns the value that ties a proof to this TLS session.
pub(super) fn binding(connection: &quinn::Connection) -> Option<[u8; 32]> {
    let mut binding = [0; 32];
    connection.export_keying_material(&mut binding, EXPORTER_LABEL, b"").ok()?;
    Some(binding)
}
