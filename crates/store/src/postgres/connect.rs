//! Finds the server that accepts writes among those in the URL, and logs in.

use super::{
    PostgresUrl,
    session::Session,
    socket::{Address, Socket},
    tables,
    tls::SslMode,
    url::Server,
};
use crate::postgres_fault::{FaultKind, Outcome, PostgresFault, within};
use odeon_sys::{clock::random, task::run_blocking};
use rustls::pki_types::ServerName;
use tokio_postgres::{
    NoTls,
    config::{SslMode as Encryption, SslNegotiation},
    tls::MakeTlsConnect,
};
use tokio_postgres_rustls::MakeRustlsConnect;

/// Opens connections, and remembers which server to try first.
#[derive(Clone)]
pub(super) struct Connector {
    url: PostgresUrl,
    /// See [`Session::commit`].
    commit_lock: i64,
    first: usize,
}

impl Connector {
    /// Connections with the same `owner` commit one at a time.
    pub(super) fn new(url: &PostgresUrl, owner: &str) -> Self {
        let mut key = [0; 8];
        blake3::Hasher::new().update(owner.as_bytes()).finalize_xof().fill(&mut key);
        let settings = &url.settings;
        let first = if settings.starts_at_random_server { random() as usize % settings.servers.len() } else { 0 };
        Self { url: url.clone(), commit_lock: i64::from_le_bytes(key) & i64::MAX, first }
    }

    /// Moves the server of the last connection to the end of the order, because it has failed.
    pub(super) fn rotate(&mut self) {
        self.first = (self.first + 1) % self.url.settings.servers.len();
    }

    /// Tries each server once. Every address has its own deadline, so a frozen server cannot hide the others.
    pub(super) async fn connect(&mut self) -> Outcome<Session> {
        let settings = self.url.settings.clone();
        let mut faults = Vec::new();
        for (index, server) in settings.servers.iter().enumerate().cycle().skip(self.first).take(settings.servers.len())
        {
            match self.try_server(server).await {
                Ok(session) => {
                    self.first = index;
                    return Ok(session);
                }
                Err(fault) if settings.servers.len() == 1 => return Err(fault),
                Err(fault) => faults.push(PostgresFault { cause: format!("{server}: {}", fault.cause), ..fault }),
            }
        }
        Err(PostgresFault::combine(&faults))
    }

    async fn try_server(&self, server: &Server) -> Outcome<Session> {
        let limit = self.url.settings.connect_timeout;
        let mut faults = Vec::new();
        for address in within(limit, Address::resolve(server)).await? {
            // Boxed, because the handshake would make every future that can reconnect many kilobytes large.
            match within(limit, Box::pin(self.try_address(server, &address))).await {
                Ok(session) => return Ok(session),
                Err(fault) => faults.push(fault),
            }
        }
        Err(PostgresFault::combine(&faults))
    }

    fn mode(&self, address: &Address) -> SslMode {
        match address {
            Address::Tcp(address) => self.url.settings.tls.mode(address.ip()),
            // Postgres has no TLS on Unix sockets, and libpq ignores `sslmode` for them.
            Address::Unix(_) => SslMode::Disable,
        }
    }

    async fn try_address(&self, server: &Server, address: &Address) -> Outcome<Session> {
        let (first, fallback) = match self.mode(address) {
            SslMode::Disable => (Encryption::Disable, None),
            SslMode::Allow => (Encryption::Disable, Some(Encryption::Prefer)),
            SslMode::Prefer => (Encryption::Prefer, Some(Encryption::Disable)),
            SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => (Encryption::Require, None),
        };
        let session = match (self.log_in(server, address, first).await, fallback) {
            (Err(fault), Some(fallback)) if fault.kind == FaultKind::Encryption => {
                let second = self.log_in(server, address, fallback).await;
                if second.is_ok() && fallback == Encryption::Disable {
                    tracing::warn!(%server, "connected to Postgres without TLS, as sslmode=prefer allows: {}", fault.cause);
                }
                // The second attempt decides whether waiting can help.
                second
                    .map_err(|last| PostgresFault { kind: last.kind, ..PostgresFault::combine(&[fault, last.clone()]) })
            }
            (outcome, _) => outcome,
        }?;
        check_suitable(&session).await?;
        Ok(session)
    }

    async fn log_in(&self, server: &Server, address: &Address, encryption: Encryption) -> Outcome<Session> {
        let settings = &self.url.settings;
        let socket = address.open(&settings.socket).await?;
        let mode = self.mode(address);
        let read_files = {
            let settings = settings.clone();
            let server = server.clone();
            move || {
                let tls = (encryption != Encryption::Disable).then(|| settings.tls.client_config(&server.host, mode));
                (settings.login(&server), tls)
            }
        };
        let stopping = || PostgresFault::temporary("the agent is stopping", "Start it again");
        let (mut login, tls) = run_blocking(read_files).await.ok_or_else(stopping)?;
        login.ssl_mode(encryption);
        let (Some(tls), Address::Tcp(address)) = (tls, address) else {
            let (client, connection) = login.connect_raw(socket, NoTls).await?;
            return Ok(Session::start(client, connection, self.commit_lock));
        };
        if settings.tls.is_direct {
            login.ssl_negotiation(SslNegotiation::Direct);
        }
        // This name is only sent to the server. The verifier compares the certificate with the host as it was given.
        let is_sendable = ServerName::try_from(server.host.as_str()).is_ok();
        let name = if is_sendable { server.host.clone() } else { address.ip().to_string() };
        let mut tls = MakeRustlsConnect::new(tls.map_err(|error| PostgresFault::tls(error.to_string()))?);
        let Ok(tls) = MakeTlsConnect::<Socket>::make_tls_connect(&mut tls, &name);
        let (client, connection) = login.connect_raw(socket, tls).await?;
        Ok(Session::start(client, connection, self.commit_lock))
    }
}

/// Checks that the database accepts writes. One that has no tables yet must also be able to store every actor name.
async fn check_suitable(session: &Session) -> Outcome<()> {
    let probe = "SELECT current_setting('transaction_read_only')::boolean, current_setting('server_encoding')";
    for row in session.query(probe, &[]).await? {
        let encoding: &str = row.try_get(1)?;
        // SQL_ASCII stores any bytes unchanged.
        if !["UTF8", "SQL_ASCII"].contains(&encoding) && !tables::exist(session).await? {
            return Err(PostgresFault::settings(
                format!("the database has the encoding {encoding}, which cannot store every actor name"),
                "Create one with `createdb --encoding=UTF8 --template=template0`",
            ));
        }
        if row.try_get(0)? {
            return Err(PostgresFault::read_only());
        }
    }
    Ok(())
}
