//! The settings of an agent's cluster layer.

use std::{
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    path::PathBuf,
};

/// The part of the agent's configuration that determines how it forms or joins its convention (cluster).
#[derive(Clone, Debug)]
pub struct ConventionConfig {
    /// The host's name.
    pub name: String,
    /// The data directory.
    pub data: PathBuf,
    /// The UDP address on which to listen for other agents.
    pub listen: Bind,
    /// The `host:port` that other agents dial. If it is `None`, the agent learns it from a peer.
    pub advertise: Option<String>,
    /// Whether to form a new cluster if the data directory belongs to none.
    pub bootstrap: bool,
    /// The `host:port` addresses of members to join through.
    pub join: Vec<String>,
    /// The join token.
    pub token: Option<String>,
    /// A file that contains the join token.
    pub token_file: Option<PathBuf>,
    /// A file that contains the cluster's secret.
    pub secret_file: Option<PathBuf>,
    /// The number of seeds that form a new cluster together.
    pub expect: Option<usize>,
    /// The files in which the agent keeps a valid join token, each with its role.
    pub token_out: Vec<(String, PathBuf)>,
    /// Whether the host votes but runs no actors.
    pub witness: bool,
}

/// An address to bind, and whether it was requested explicitly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bind {
    /// The address.
    pub address: SocketAddr,
    /// Whether the address was requested explicitly. If not, a free port is used when this one is in use.
    pub asked: bool,
}

impl Bind {
    /// Binds exactly this address.
    #[must_use]
    pub const fn asked(address: SocketAddr) -> Self {
        Self { address, asked: true }
    }

    /// Binds this address, or a free port if this port is in use.
    #[must_use]
    pub const fn default_at(ip: Ipv4Addr, port: u16) -> Self {
        Self { address: SocketAddr::V4(SocketAddrV4::new(ip, port)), asked: false }
    }

    /// Returns the same IP address with port 0 as a fallback, or `None` if the port was requested explicitly.
    #[must_use]
    pub fn fallback(&self) -> Option<SocketAddr> {
        (!self.asked).then(|| SocketAddr::new(self.address.ip(), 0))
    }
}
