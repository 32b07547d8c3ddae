//! Connects a `System` to the host's agent as a client.

use super::{agent::AgentLocation, rejoin::Rejoining, socket_path};
use crate::{
    error::Result,
    link::{
        backend::LinkBackend,
        handshake::hello,
        system_of,
        thread::{AgentDial, greet},
    },
    runtime::{
        core::current,
        system::{System, SystemConfig},
    },
};
use odeon_protocol::{control::Role, erase::boxed};
use odeon_transport::socket::Socket;
use std::{path::Path, sync::Arc};

impl System {
    /// Connects to this host's agent, using the socket path in `ODEON_AGENT` or the default path.
    ///
    /// When called inside an actor, this returns the actor's own system and opens no connection.
    ///
    /// If the agent restarts, the system reconnects automatically, and existing references and subscriptions remain valid. Until it has
    /// reconnected, operations that need the agent fail with [`Error::Unreachable`](crate::Error::Unreachable).
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unreachable`](crate::Error::Unreachable), with a suggested fix, if no agent is listening. Also fails if the
    /// agent rejects the connection.
    ///
    /// # Examples
    ///
    /// ```
    /// # use odeon::prelude::*;
    /// # #[message(reply = u64)] pub struct Count;
    /// # #[derive(Default)] pub struct Counter { count: u64 }
    /// # #[actor("web.counter")] impl Counter { fn count(&mut self, _: Count) -> u64 { self.count } }
    /// # async fn example() -> odeon::Result {
    /// let system = System::connect().await?;
    /// let count = system.named::<Counter>("visits").ask(Count).await?;
    /// # Ok(()) }
    /// ```
    pub async fn connect() -> Result<Self> {
        if let Some(inner) = current::system() {
            return Ok(Self { inner });
        }
        Self::connect_to(&socket_path()).await
    }

    /// Connects to the agent that listens at `path`.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`System::connect`].
    pub async fn connect_to(path: &Path) -> Result<Self> {
        reconnecting_client(AgentLocation::Socket(path.to_owned()), SystemConfig::default()).await
    }

    /// Connects like [`System::connect_to`] with few threads, for the bindings of other languages. Its only actors may be inboxes.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`System::connect`].
    #[doc(hidden)]
    pub async fn connect_light(path: &Path) -> Result<Self> {
        reconnecting_client(AgentLocation::Socket(path.to_owned()), SystemConfig::light()).await
    }

    /// Connects from a machine without an agent. It needs the Cargo feature `remote`.
    ///
    /// `addresses` is the `HOST:PORT` of one or more agents, separated by commas. `token` comes from `odeon token create --role client`
    /// or `--role admin`, and its role determines the client's rights.
    ///
    /// If its host fails, the client reconnects to another one, and references, watches and subscriptions remain valid. Until then,
    /// operations fail with [`Error::Unreachable`](crate::Error::Unreachable). The system stops when its token expires or is revoked.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unreachable`](crate::Error::Unreachable) if no agent responds, and [`Error::Other`](crate::Error::Other) if
    /// the token is malformed or refused.
    #[cfg(feature = "remote")]
    pub async fn connect_remote(addresses: &str, token: &str) -> Result<Self> {
        let cluster = odeon_transport::remote::RemoteCluster::new(addresses, token);
        reconnecting_client(
            AgentLocation::Remote(cluster.map_err(super::agent::remote_error)?),
            SystemConfig::default(),
        )
        .await
    }

    /// Connects like [`System::connect_to`], but does not reconnect. This is for tools that exit when the agent does.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`System::connect`].
    #[doc(hidden)]
    pub async fn connect_once(path: &Path) -> Result<Self> {
        client(AgentDial::Path(path.to_owned()), None, SystemConfig::default()).await
    }

    /// Connects as a client to the agent at the other end of `socket`, which is a connection within this process.
    ///
    /// # Errors
    ///
    /// Fails if the agent rejects the connection.
    pub async fn connect_in(socket: Socket) -> Result<Self> {
        client(AgentDial::Given(socket), None, SystemConfig::default()).await
    }
}

async fn reconnecting_client(agent: AgentLocation, config: SystemConfig) -> Result<System> {
    client(agent.dial().await?, Some(agent), config).await
}

async fn client(dial: AgentDial, reconnects_to: Option<AgentLocation>, config: SystemConfig) -> Result<System> {
    let greeted = greet(dial, hello(Role::Client)).await?;
    let link = &greeted.link;
    let welcome = &greeted.admitted.welcome;
    let system = match reconnects_to {
        Some(agent) => {
            let rejoining = Rejoining::new(link.clone(), agent);
            let system = system_of(rejoining.clone(), welcome, config)?;
            system.inner.tokio.spawn(boxed(rejoining.stay_connected(Arc::downgrade(&system.inner))));
            system
        }
        None => system_of(Arc::new(LinkBackend(link.clone())), welcome, config)?,
    };
    greeted.begin(&system.inner);
    Ok(system)
}
