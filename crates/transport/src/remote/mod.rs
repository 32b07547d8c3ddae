//! The link between an agent and a client on another machine.
//!
//! ```text
//! client                                          agent
//!   dials `odeon-client/1`                  ──▶
//!                                           ◀──   leaf and root: the root's hash must be the token's pin
//!   the token's id, and a proof of its secret ─▶  a voter verifies the proof
//!                                           ◀──   the addresses of the hosts, or why the client is refused
//!   frames, as on a Unix socket             ◀─▶
//! ```
//!
//! As in the [join protocol](crate::join), the proof is a keyed hash of the TLS exporter value, so the secret is never transmitted and
//! the proof cannot be replayed. Each side copies the bytes between the QUIC stream and an in-memory [`Socket`].

mod client;
mod server;

pub use client::{RemoteCluster, RemoteError};
pub(crate) use server::admit;
pub use server::{AdmitClient, AdmittedClient};

use crate::{join::StoredSecret, socket::Socket};
use odeon_protocol::directory::TokenId;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use serde::{Deserialize, Serialize};
use std::{io, time::Duration};
use tokio::{
    io::{AsyncWriteExt, copy},
    time::timeout,
};

/// The ALPN name of the protocol.
pub const PROTOCOL: &[u8] = b"odeon-client/1";
const EXPORTER_LABEL: &[u8] = b"EXPORTER odeon client v1";
/// How long the last frames in one direction may take after the other direction has ended.
const LAST_FRAMES: Duration = Duration::from_secs(2);

/// The agent's answer: the addresses of the hosts, or the reason for the refusal.
type Answer = Result<Vec<String>, ClientRefusal>;

/// Why an agent refuses a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRefusal {
    /// The cause and the advice.
    pub text: String,
    /// Whether the token is at fault, and not the agent.
    pub is_of_token: bool,
}

/// A client's proof that it has a token. An agent without the tokens' secrets forwards it to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientProof {
    /// The token's public id.
    pub token: TokenId,
    tag: [u8; 32],
    binding: [u8; 32],
}

impl ClientProof {
    /// Returns whether the client has the secret that is stored as `stored`.
    #[must_use]
    pub fn proves(&self, stored: &StoredSecret) -> bool {
        // Hashes of blake3 are compared in constant time.
        stored.tag(&self.binding) == self.tag
    }
}

/// Returns the value that ties a proof to this TLS session.
fn binding(connection: &Connection) -> io::Result<[u8; 32]> {
    let mut binding = [0; 32];
    let exported = connection.export_keying_material(&mut binding, EXPORTER_LABEL, b"");
    exported.map(|()| binding).map_err(|_| io::Error::other("cannot export keying material from the TLS session"))
}

/// Copies the bytes in both directions until either side closes the link. Returns the cause if the connection has ended first.
async fn relay(
    connection: Connection,
    mut send: SendStream,
    mut receive: RecvStream,
    socket: Socket,
) -> Option<ConnectionError> {
    let (mut reader, mut writer) = socket.split().ok()?;
    // Both ends of the link notice a failure by themselves, so the errors are not reported here.
    let outgoing = async move {
        if copy(&mut reader, &mut send).await.is_ok() && send.finish().is_ok() {
            drop(send.stopped().await);
        }
    };
    let incoming = async move {
        drop(copy(&mut receive, &mut writer).await);
        drop(writer.shutdown().await);
    };
    tokio::pin!(outgoing, incoming);
    tokio::select! {
        () = &mut outgoing => drop(timeout(LAST_FRAMES, incoming).await),
        () = &mut incoming => drop(timeout(LAST_FRAMES, outgoing).await),
    }
    let cause = connection.close_reason();
    connection.close(0_u32.into(), b"done");
    cause
}
