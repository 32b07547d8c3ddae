//! The agent's side, which checks a client's token and then relays its link.

use super::{Answer, ClientProof, ClientRefusal, binding, relay};
use crate::{BoxError, BoxFuture, socket::Socket};
use odeon_protocol::{control::encode, directory::TokenId, erase::boxed};
use quinn::{Connection, VarInt};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

const ADMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The bytes of one client that may wait to be read. It is small, because an agent has many clients.
const RECEIVE_WINDOW: VarInt = VarInt::from_u32(1 << 20);

/// Decides whether to admit a remote client.
pub trait AdmitClient: Send + Sync + 'static {
    /// Checks the proof, and opens a link to the agent with the token's rights.
    fn admit(&self, proof: ClientProof, from: SocketAddr) -> BoxFuture<'static, Result<AdmittedClient, ClientRefusal>>;
}

/// See [`AdmitClient::admit`].
#[derive(Debug)]
pub struct AdmittedClient {
    /// The client's end of its link.
    pub socket: Socket,
    /// The addresses at which the client can reconnect.
    pub hosts: Vec<String>,
}

/// Answers a client. If it is admitted, its link is relayed in the background.
pub(crate) async fn admit(connection: Connection, handler: Option<Arc<dyn AdmitClient>>) {
    let from = connection.remote_address();
    match timeout(ADMIT_TIMEOUT, run_protocol(connection, handler)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%from, %error, "a remote client disconnected before it was admitted"),
        Err(_) => tracing::debug!(%from, "the admission of a remote client timed out"),
    }
}

async fn run_protocol(connection: Connection, handler: Option<Arc<dyn AdmitClient>>) -> Result<(), BoxError> {
    let (mut send, mut receive) = connection.accept_bi().await?;
    let token = TokenId(receive.read_u64_le().await?);
    let mut tag = [0; 32];
    receive.read_exact(&mut tag).await?;
    let proof = ClientProof { token, tag, binding: binding(&connection)? };
    let from = connection.remote_address();
    let admitted = handler.ok_or("this agent accepts no clients")?.admit(proof, from).await;
    let answer: Answer = admitted.as_ref().map(|admitted| admitted.hosts.clone()).map_err(Clone::clone);
    let answer = encode(&answer);
    send.write_u32_le(u32::try_from(answer.len())?).await?;
    send.write_all(&answer).await?;
    match admitted {
        Ok(AdmittedClient { socket, .. }) => {
            connection.set_receive_window(RECEIVE_WINDOW);
            tokio::spawn(boxed(relay(connection, send, receive, socket)));
        }
        Err(refusal) => {
            tracing::warn!(%from, %token, why = refusal.text, "refused a remote client");
            // Closing the connection would discard the answer.
            send.finish()?;
            send.stopped().await?;
        }
    }
    Ok(())
}
