//! Resolves a server's addresses and opens TCP or Unix sockets to them.

use super::url::Server;
use crate::postgres_fault::{Outcome, PostgresFault};
use nix::unistd::{Uid, User};
use rustix::net::sockopt;
use std::{io, net::SocketAddr, time::Duration};
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio_util::either::Either;

pub(super) type Socket = Either<TcpStream, UnixStream>;

/// The libpq parameters that apply to the socket. `None` keeps the system's default.
#[derive(PartialEq, Eq)]
pub(super) struct SocketOptions {
    pub(super) keepalives: bool,
    pub(super) keepalives_idle: Option<Duration>,
    pub(super) keepalives_interval: Option<Duration>,
    pub(super) keepalives_count: Option<u32>,
    pub(super) user_timeout_millis: Option<u32>,
    /// The user that must run the server behind a Unix socket.
    pub(super) peer: Option<String>,
}

pub(super) enum Address {
    Tcp(SocketAddr),
    Unix(String),
}

impl Address {
    pub(super) async fn resolve(server: &Server) -> Outcome<Vec<Self>> {
        if let Some(path) = server.socket_path() {
            return Ok(vec![Self::Unix(path)]);
        }
        if let Some(address) = server.address {
            return Ok(vec![Self::Tcp((address, server.port).into())]);
        }
        let found = lookup_host((server.host.as_str(), server.port)).await.map_err(|error| {
            PostgresFault::temporary(format!("cannot resolve the host name: {error}"), "Check the name and DNS")
        })?;
        Ok(found.map(Self::Tcp).collect())
    }

    pub(super) async fn open(&self, options: &SocketOptions) -> Outcome<Socket> {
        match self {
            Self::Tcp(address) => {
                let stream = TcpStream::connect(address).await?;
                configure(&stream, options)?;
                Ok(Either::Left(stream))
            }
            Self::Unix(path) => {
                let stream = UnixStream::connect(path).await?;
                if let Some(expected) = &options.peer {
                    check_peer(&stream, expected)?;
                }
                Ok(Either::Right(stream))
            }
        }
    }
}

fn configure(stream: &TcpStream, options: &SocketOptions) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, options.keepalives)?;
    options.keepalives_idle.map(|idle| sockopt::set_tcp_keepidle(stream, idle)).transpose()?;
    options.keepalives_interval.map(|interval| sockopt::set_tcp_keepintvl(stream, interval)).transpose()?;
    options.keepalives_count.map(|count| sockopt::set_tcp_keepcnt(stream, count)).transpose()?;
    options.user_timeout_millis.map(|millis| sockopt::set_tcp_user_timeout(stream, millis)).transpose()?;
    Ok(())
}

fn check_peer(stream: &UnixStream, expected: &str) -> Outcome<()> {
    let uid = Uid::from_raw(stream.peer_cred()?.uid());
    match User::from_uid(uid) {
        Ok(Some(user)) if user.name == expected => Ok(()),
        _ => Err(PostgresFault::settings(
            format!("the server runs as user {uid}, not as {expected}"),
            "Check requirepeer and the socket directory",
        )),
    }
}
