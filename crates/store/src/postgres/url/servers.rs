//! The list of servers in the parameters `host`, `hostaddr` and `port`.

use super::{UrlError, parameters::Parameters};
use std::{fmt, net::IpAddr, path::Path};

/// One entry of the list.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::postgres) struct Server {
    /// A host name, an IP address, or the directory of a Unix socket. A leading `@` selects an abstract socket.
    pub(in crate::postgres) host: String,
    /// The address to connect to. If it is set, `host` is used only for the certificate and the password file.
    pub(in crate::postgres) address: Option<IpAddr>,
    pub(in crate::postgres) port: u16,
}

/// libpq has this directory compiled in. Linux distributions use the first one, and upstream builds the second.
fn default_socket_directory() -> &'static str {
    const PACKAGED: &str = "/var/run/postgresql";
    if Path::new(PACKAGED).is_dir() { PACKAGED } else { "/tmp" }
}

impl Server {
    /// Returns at least one server.
    pub(super) fn list(parameters: &Parameters) -> Result<Vec<Self>, UrlError> {
        let split = |name| parameters.get(name).map_or_else(Vec::new, |list| list.split(',').collect());
        let hosts = split("host");
        let addresses = split("hostaddr");
        let ports = split("port");
        let count = hosts.len().max(addresses.len()).max(1);
        if !hosts.is_empty() && !addresses.is_empty() && hosts.len() != addresses.len() {
            return Err(UrlError::Invalid("hostaddr", "needs one address for each host"));
        }
        if ports.len() > 1 && ports.len() != count {
            return Err(UrlError::Invalid("port", "needs a single port, or one for each host"));
        }
        let server = |index: usize| {
            let [host, address] = [&hosts, &addresses].map(|list| list.get(index).copied().unwrap_or_default());
            Self::new(host, address, ports.get(index).or(ports.first()).copied().unwrap_or_default())
        };
        (0..count).map(server).collect()
    }

    fn new(host: &str, address: &str, port: &str) -> Result<Self, UrlError> {
        let host = [host, address].into_iter().find(|text| !text.is_empty());
        let address = (!address.is_empty()).then(|| address.parse()).transpose();
        let port = if port.is_empty() { Some(5432) } else { port.trim().parse().ok().filter(|port| *port != 0) };
        Ok(Self {
            host: host.unwrap_or_else(|| default_socket_directory()).to_owned(),
            address: address.map_err(|_| UrlError::Invalid("hostaddr", "must be an IP address"))?,
            port: port.ok_or(UrlError::Invalid("port", "must be a number from 1 to 65535"))?,
        })
    }

    /// Returns the path of the server's Unix socket, or `None` if the server is reached over TCP.
    pub(in crate::postgres) fn socket_path(&self) -> Option<String> {
        let directory = match self.host.strip_prefix('@') {
            _ if self.address.is_some() => return None,
            Some(name) => format!("\0{name}"),
            None if self.host.starts_with('/') => self.host.clone(),
            None => return None,
        };
        Some(format!("{directory}/.s.PGSQL.{}", self.port))
    }

    pub(super) fn name_in_passfile(&self) -> &str {
        if self.host == default_socket_directory() { "localhost" } else { &self.host }
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
