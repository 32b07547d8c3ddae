//! One request and one reply between hosts that share the cluster's secret, but no certificate authority yet.
//!
//! The caller accepts any certificate. It proves the secret with a keyed hash, and the seed signs its reply with a key that is derived from
//! the secret. The request is sent before the seed is authenticated, so only the reply may be confidential.

mod proof;
mod secret;

#[cfg(feature = "simulation")]
pub(crate) use proof::fuzz;
pub use secret::{ClusterSecret, SecretError};

use crate::{
    BoxError, BoxFuture,
    quic::{ConnectionClosed, certificate, no_common_protocol},
    tls::{self, AnyCertificate},
};
use odeon_protocol::{NodeId, control::encode, directory::Role, limits::JOIN_REQUEST_BYTES_MAX};
use proof::Reply;
use std::{
    fmt::Display,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;

/// The ALPN name of the protocol.
pub const PROTOCOL: &[u8] = b"odeon-seed/1";
const EXPORTER_LABEL: &[u8] = b"EXPORTER odeon seed v1";
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// A seed's side of the protocol.
pub trait ServeSeed: Send + Sync + 'static {
    /// Returns the current secret, if it can be read.
    fn secret(&self) -> BoxFuture<'_, Option<ClusterSecret>>;

    /// Replies to a host that has proved the secret of this role.
    fn reply<'a>(&'a self, role: Role, request: &'a [u8]) -> BoxFuture<'a, Vec<u8>>;
}

/// Why a seed gave no authentic reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SeedError {
    /// Nothing replied at this UDP port.
    #[error("no reply. Check that its agent runs, and that UDP port {0} is published and open in the firewall")]
    Silent(u16),
    /// The two hosts have different secrets.
    #[error("it has a different secret than this host. Copy the same secret file to every host")]
    OtherSecret,
    /// The agent is not a seed.
    #[error("it cannot admit hosts, because it has no readable --secret-file with a voter's secret")]
    NoSecret,
    /// The agent does not speak this protocol.
    #[error("it runs an incompatible release of Odeon. Upgrade it, or join with a token")]
    OtherVersion,
    /// The connection failed for this reason.
    #[error("the connection failed: {0}")]
    Connection(String),
}

fn failed(error: impl Display) -> SeedError {
    SeedError::Connection(error.to_string())
}

/// Sends a request to the seed at `address`, and returns its reply.
///
/// # Errors
/// See [`SeedError`].
pub async fn ask(address: SocketAddr, secret: &ClusterSecret, request: &[u8]) -> Result<Vec<u8>, SeedError> {
    let connection = connect(address).await?;
    let session = session(&connection).map_err(failed)?;
    let exchange = async {
        let (mut send, mut receive) = connection.open_bi().await?;
        send.write_all(&proof::prove(secret, &session, request)).await?;
        send.finish()?;
        Ok::<_, BoxError>(receive.read_to_end(JOIN_REQUEST_BYTES_MAX).await?)
    };
    proof::verify(secret, &session, &timeout(EXCHANGE_TIMEOUT, exchange).await.map_err(failed)?.map_err(failed)?)
}

/// Returns the node whose key the agent at `address` has.
///
/// # Errors
/// Fails if there is no handshake.
pub async fn node_at(address: SocketAddr) -> Result<NodeId, SeedError> {
    Ok(certificate(&connect(address).await?).map_err(failed)?.node)
}

/// Dials from a new port, which is closed when the connection is dropped.
async fn connect(address: SocketAddr) -> Result<quinn::Connection, SeedError> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let config = quinn::ClientConfig::new(Arc::new(tls::joiner(Arc::new(AnyCertificate), PROTOCOL).map_err(failed)?));
    let endpoint = quinn::Endpoint::client((any, 0).into()).map_err(failed)?;
    let connecting = endpoint.connect_with(config, address, "seed.internal").map_err(failed)?;
    match timeout(HANDSHAKE_TIMEOUT, connecting).await {
        Ok(Ok(connection)) => Ok(connection),
        Ok(Err(error)) if no_common_protocol(&error) => Err(SeedError::OtherVersion),
        Ok(Err(error)) => Err(failed(ConnectionClosed::from(error).text)),
        Err(_) => Err(SeedError::Silent(address.port())),
    }
}

/// Replies to one request, and waits until the host has received the reply.
pub(crate) async fn answer(connection: &quinn::Connection, seed: Option<Arc<dyn ServeSeed>>) {
    let exchange = async {
        let (mut send, mut receive) = connection.accept_bi().await?;
        let request = receive.read_to_end(JOIN_REQUEST_BYTES_MAX).await?;
        let reply = reply_to(&request, &session(connection)?, seed.as_deref()).await;
        send.write_all(&reply.unwrap_or_else(|refusal| encode(&refusal))).await?;
        send.finish()?;
        Ok::<_, BoxError>(send.stopped().await?)
    };
    // The caller reports a failure.
    let _ = timeout(EXCHANGE_TIMEOUT, exchange).await;
}

async fn reply_to(request: &[u8], session: &[u8; 32], seed: Option<&dyn ServeSeed>) -> Result<Vec<u8>, Reply> {
    let seed = seed.ok_or(Reply::NoSecret)?;
    let secret = seed.secret().await.filter(|secret| secret.role() == Role::Voter).ok_or(Reply::NoSecret)?;
    let (role, body) = proof::check(&secret, session, request).ok_or(Reply::NotProven)?;
    Ok(proof::sign(&secret, session, seed.reply(role, body).await))
}

fn session(connection: &quinn::Connection) -> Result<[u8; 32], &'static str> {
    let mut session = [0; 32];
    let exported = connection.export_keying_material(&mut session, EXPORTER_LABEL, b"");
    exported.map(|()| session).map_err(|_| "cannot export keying material from the TLS session")
}
