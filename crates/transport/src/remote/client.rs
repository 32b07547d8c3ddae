//! The client's side, which finds a host that responds and opens a link to its agent.

use super::{Answer, PROTOCOL, binding, relay};
use crate::{
    BoxError,
    join::{JoinToken, TokenError},
    quic::{ConnectionClosed, Settings, endpoint_on, no_common_protocol},
    socket::Socket,
    tls::{self, PinVerifier},
};
use odeon_protocol::{Boot, control::decode, directory::Role, limits::JOIN_ANSWER_BYTES_MAX};
use parking_lot::Mutex;
use quinn::{Connection, Endpoint, RecvStream, SendStream};
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::Arc,
    thread,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::lookup_host,
    runtime::Builder,
    sync::{oneshot, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);
/// The next host is tried after this long, without giving up the previous one.
const NEXT_HOST_DELAY: Duration = Duration::from_millis(300);

/// Why a client is not connected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// The address or the token is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The token does not admit this client.
    #[error("{0}")]
    Refused(String),
    /// No agent has responded.
    #[error("{0}")]
    Unreachable(String),
}

/// The addresses of a cluster and a token for it. Clones share the addresses that were learned from the agents.
#[derive(Clone)]
pub struct RemoteCluster {
    given: Arc<[String]>,
    learned: Arc<Mutex<Vec<String>>>,
    token: JoinToken,
    /// Whether the latest connection has timed out. Each connection's thread holds a receiver.
    connections: watch::Sender<bool>,
}

/// A connection whose client was admitted.
struct Dialled {
    endpoint: Endpoint,
    connection: Connection,
    stream: (SendStream, RecvStream),
    hosts: Vec<String>,
}

impl RemoteCluster {
    /// Parses a list of `HOST:PORT`, separated by commas, and a token.
    ///
    /// # Errors
    /// Fails if either is malformed, or if the token is one for hosts.
    pub fn new(addresses: &str, token: &str) -> Result<Self, RemoteError> {
        let token: JoinToken = token.parse().map_err(|error| {
            RemoteError::Invalid(match error {
                TokenError::Prefix => {
                    "this is not a token. Create one with `odeon token create --role client`".to_owned()
                }
                other => other.to_string(),
            })
        })?;
        if token.role != Role::Client {
            return Err(RemoteError::Refused(format!(
                "a {} token only lets a host join. Create one with `odeon token create --role client` or `--role admin`",
                token.role
            )));
        }
        let given: Arc<[String]> = addresses.split(',').map(|address| address.trim().to_owned()).collect();
        let has_port =
            |address: &&String| address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        if let Some(wrong) = given.iter().find(|address| !has_port(address) || address.contains('/')) {
            return Err(RemoteError::Invalid(format!(
                "{wrong:?} is not an address. Use HOST:PORT, as in 10.0.0.1:7400"
            )));
        }
        Ok(Self { given, learned: Arc::default(), token, connections: watch::Sender::new(false) })
    }

    /// Opens a link to the first host that admits the client.
    ///
    /// The connection runs on its own thread, so that it stays alive while the program's runtime is busy.
    ///
    /// # Errors
    /// Fails if no host admits the client.
    pub async fn connect(&self) -> Result<Socket, RemoteError> {
        let cluster = self.clone();
        let (sender, connected) = oneshot::channel();
        let failed = |error: &dyn fmt::Display| {
            RemoteError::Unreachable(format!("cannot start the connection's thread: {error}"))
        };
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(cluster.run(sender)),
            Err(error) => drop(sender.send(Err(failed(&error)))),
        };
        thread::Builder::new().name("odeon-remote".to_owned()).spawn(run).map_err(|error| failed(&error))?;
        connected.await.map_err(|error| failed(&error))?
    }

    async fn run(self, connected: oneshot::Sender<Result<Socket, RemoteError>>) {
        let Dialled { endpoint, connection, stream, hosts } = match self.dial_any().await {
            Ok(dialled) => dialled,
            Err(error) => return drop(connected.send(Err(error))),
        };
        *self.learned.lock() = hosts;
        let open = self.connections.subscribe();
        let (ours, theirs) = Socket::memory();
        drop(connected.send(Ok(theirs)));
        let (send, receive) = stream;
        let has_timed_out = relay(connection, send, receive, ours).await == Some(quinn::ConnectionError::TimedOut);
        self.connections.send_replace(has_timed_out);
        drop(open);
        endpoint.wait_idle().await;
    }

    /// Waits until the links have closed, and returns `false` if the agent fell silent before that. Unlike a Unix socket, a QUIC stream
    /// loses its buffered bytes when the process exits.
    pub async fn flushed(self) -> bool {
        self.connections.closed().await;
        !*self.connections.borrow()
    }

    async fn dial_any(&self) -> Result<Dialled, RemoteError> {
        let mut addresses = self.given.to_vec();
        addresses.extend(self.learned.lock().iter().filter(|address| !self.given.contains(address)).cloned());
        let mut attempts = JoinSet::new();
        let mut errors = Vec::new();
        for (position, address) in (0..).zip(addresses) {
            let token = self.token.clone();
            attempts.spawn(async move {
                sleep(NEXT_HOST_DELAY * position).await;
                dial(&address, &token).await
            });
        }
        while let Some(Ok(outcome)) = attempts.join_next().await {
            match outcome {
                Ok(dialled) => return Ok(dialled),
                Err(error) => errors.push(error),
            }
        }
        // A refusal explains more than a host that is down.
        let refusal = errors.iter().find(|error| matches!(error, RemoteError::Refused(_))).cloned();
        let texts: Vec<_> = errors.iter().take(3).map(ToString::to_string).collect();
        Err(refusal.unwrap_or_else(|| RemoteError::Unreachable(texts.join(". "))))
    }
}

impl fmt::Debug for RemoteCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RemoteCluster({})", self.given.join(","))
    }
}

/// Tries all IP addresses of a host name at once, because a name often has one of each family and the agent listens on only one.
async fn dial(address: &str, token: &JoinToken) -> Result<Dialled, RemoteError> {
    let unreachable =
        |why: &dyn fmt::Display| RemoteError::Unreachable(format!("cannot reach an agent at {address}: {why}"));
    let mut attempts = JoinSet::new();
    for resolved in lookup_host(address).await.map_err(|error| unreachable(&error))? {
        attempts.spawn(timeout(ATTEMPT_TIMEOUT, run_protocol(resolved, token.clone())));
    }
    let mut last = unreachable(&"the name has no IP address");
    while let Some(Ok(outcome)) = attempts.join_next().await {
        last = match outcome.unwrap_or_else(|_| Err("no reply".into())) {
            Ok(dialled) => return Ok(dialled),
            Err(error) => match error.downcast::<RemoteError>() {
                Ok(refusal) => return Err(RemoteError::Refused(format!("the agent at {address} {refusal}"))),
                Err(error) => unreachable(&error),
            },
        };
    }
    Err(last)
}

async fn run_protocol(address: SocketAddr, token: JoinToken) -> Result<Dialled, BoxError> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let settings = Settings::new(Boot(0));
    let verifier = PinVerifier::new(vec![token.pin]);
    let (endpoint, _) = endpoint_on(UdpSocket::bind((any, 0))?, &settings, None)?;
    let mut config = quinn::ClientConfig::new(Arc::new(tls::joiner(verifier.clone(), PROTOCOL)?));
    config.transport_config(settings.transport());
    // The verifier checks the pinned root instead of the name.
    let connection = endpoint.connect_with(config, address, "client.internal")?.await.map_err(|error| -> BoxError {
        match error {
            _ if verifier.wrong().is_some() => {
                RemoteError::Refused("belongs to a different cluster than the token".into()).into()
            }
            _ if no_common_protocol(&error) => {
                "it does not accept remote clients of this version. Use the same Odeon version on both sides".into()
            }
            quinn::ConnectionError::TimedOut => {
                "no reply. Check that this is the UDP port of --listen, and that it is open".into()
            }
            error => ConnectionClosed::from(error).text.into(),
        }
    })?;
    let (mut send, mut receive) = connection.open_bi().await?;
    send.write_u64_le(token.id.0).await?;
    send.write_all(token.stored().tag(&binding(&connection)?).as_bytes()).await?;
    let mut answer = vec![0; (receive.read_u32_le().await? as usize).min(JOIN_ANSWER_BYTES_MAX)];
    receive.read_exact(&mut answer).await?;
    match decode::<Answer>(&answer)? {
        Ok(hosts) => Ok(Dialled { endpoint, connection, stream: (send, receive), hosts }),
        Err(refusal) if refusal.is_of_token => {
            Err(RemoteError::Refused(format!("refused the token: {}", refusal.text)).into())
        }
        Err(refusal) => Err(refusal.text.into()),
    }
}
