//! PgBouncer in transaction mode, in front of a test's Postgres server.

use super::server::Postgres;
use crate::harness::{free_address, wait_for};
use std::{
    net::TcpStream,
    process::{Child, Stdio},
};

/// It has a single server connection, so every client sees any setting that another one leaves behind.
pub(super) struct Pooler {
    address: String,
    process: Child,
}

impl Pooler {
    pub(super) fn new(server: &Postgres) -> Self {
        let address = free_address("127.0.0.1");
        let (host, port) = address.split_once(':').expect("a port");
        server.write("users", "\"odeon\" \"hush\"\n");
        let settings = format!(
            "[databases]\npostgres = host=127.0.0.1 port={}\n\
             [pgbouncer]\nlisten_addr = {host}\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = scram-sha-256\nauth_file = users\nadmin_users = odeon\n\
             pool_mode = transaction\ndefault_pool_size = 1\nserver_login_retry = 1\n",
            server.port()
        );
        server.write("pgbouncer.ini", &settings);
        let process = server.command("pgbouncer").arg("pgbouncer.ini").stderr(Stdio::null()).spawn();
        let pooler = Self { address, process: process.expect("PgBouncer is installed") };
        wait_for("PgBouncer to listen", || TcpStream::connect(&pooler.address).ok());
        pooler
    }

    /// The database `pgbouncer` is the admin console.
    pub(super) fn url(&self, database: &str) -> String {
        format!("postgres://odeon:hush@{}/{database}", self.address)
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
