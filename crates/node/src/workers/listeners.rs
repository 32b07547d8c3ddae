//! The workers' listening sockets. The agent binds them, passes them to workers, and keeps them open across worker restarts.
//!
//! A connection that arrives while a worker restarts waits in the kernel's queue for the next one. The processes of one worker
//! share their sockets under the id of their first unit.

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs},
    os::fd::{AsFd, OwnedFd},
};
use tracing::{info, warn};

/// Why a worker cannot have one of its listeners.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ListenerError {
    /// Its deployment has an address for a listener that it does not declare.
    #[error("it has no listener {name:?}. Its listeners are {declared:?}")]
    Unknown { name: String, declared: Vec<String> },
    #[error("listener {name:?}: another worker already uses this name (on {address}). Rename one of the two listeners")]
    NameInUse { name: String, address: SocketAddr },
    /// The address from `--worker-listen` cannot be bound.
    #[error("listener {name:?} on {address}: {why}. Choose another address with --worker-listen {name}=ADDR")]
    Chosen { name: String, address: String, why: io::Error },
    /// The address that the worker or its deployment declares cannot be bound.
    #[error("listener {name:?} on {address}: {why}. Choose an address with --worker-listen {name}=ADDR")]
    Declared { name: String, address: String, why: io::Error },
    #[error("listener {name:?}: {error}")]
    Socket { name: String, error: io::Error },
}

#[derive(Debug)]
struct Bound {
    socket: TcpListener,
    address: SocketAddr,
    name: String,
    /// The address as it was asked for or declared.
    wanted: String,
    /// The units that share the socket. There are several while two versions of a deployment run.
    units: Vec<u32>,
}

/// How a worker's deployment affects its listeners.
#[derive(Debug, Default)]
pub(crate) struct DeployedListeners {
    /// The units of its other versions, whose sockets it shares.
    pub(crate) other_versions: Vec<u32>,
    /// Addresses by name, in place of the declared ones.
    pub(crate) addresses: BTreeMap<String, String>,
}

/// All listening sockets of this agent's workers.
#[derive(Debug)]
pub(crate) struct Listeners {
    asked: BTreeMap<String, String>,
    host: Option<Ipv4Addr>,
    bound: Vec<Bound>,
}

impl Listeners {
    /// `asked` overrides declared addresses by name. Declared loopback addresses are bound on `host` instead.
    pub(crate) fn new(asked: BTreeMap<String, String>, host: Option<Ipv4Addr>) -> Self {
        Self { asked, host, bound: Vec::new() }
    }

    /// Returns the sockets that a unit's worker declares, and binds them if necessary.
    pub(crate) fn take(
        &mut self,
        unit: u32,
        declared: &[(String, String)],
        deployed: &DeployedListeners,
    ) -> Result<Vec<OwnedFd>, ListenerError> {
        let names: Vec<&String> = declared.iter().map(|(name, _)| name).collect();
        if let Some(unknown) = deployed.addresses.keys().find(|name| !names.contains(name)) {
            return Err(ListenerError::Unknown {
                name: unknown.clone(),
                declared: names.into_iter().cloned().collect(),
            });
        }
        declared.iter().map(|(name, default)| self.one(unit, name, default, deployed)).collect()
    }

    /// Returns the names and addresses of a unit's sockets.
    pub(crate) fn of(&self, unit: u32) -> Vec<(String, String)> {
        let mut own: Vec<_> = self
            .bound
            .iter()
            .filter(|bound| bound.units.contains(&unit))
            .map(|bound| (bound.name.clone(), bound.address.to_string()))
            .collect();
        own.sort();
        own
    }

    /// Closes the sockets of a unit that has stopped, unless another version shares them.
    pub(crate) fn release(&mut self, unit: u32) {
        self.bound.retain_mut(|bound| {
            bound.units.retain(|other| *other != unit);
            !bound.units.is_empty()
        });
    }

    fn one(
        &mut self,
        unit: u32,
        name: &str,
        default: &str,
        deployed: &DeployedListeners,
    ) -> Result<OwnedFd, ListenerError> {
        let wanted = self.asked.get(name).or(deployed.addresses.get(name)).map_or(default, String::as_str);
        for bound in self.bound.iter_mut().filter(|bound| bound.name == name) {
            if bound.units.contains(&unit) {
                return copy(&bound.socket, name);
            }
            if !bound.units.iter().all(|other| deployed.other_versions.contains(other)) {
                let address = bound.address;
                return Err(ListenerError::NameInUse { name: name.to_owned(), address });
            }
            if bound.wanted == wanted {
                bound.units.push(unit);
                return copy(&bound.socket, name);
            }
        }
        let socket = match self.asked.get(name) {
            Some(asked) => resolve(asked).and_then(TcpListener::bind).map_err(|why| ListenerError::Chosen {
                name: name.to_owned(),
                address: asked.clone(),
                why,
            })?,
            None => self.bind_default(name, wanted, !deployed.addresses.contains_key(name))?,
        };
        let address = socket.local_addr().map_err(|error| ListenerError::Socket { name: name.to_owned(), error })?;
        info!(listener = name, %address, "listening");
        let passed = copy(&socket, name);
        self.bound.push(Bound { socket, address, name: name.to_owned(), wanted: wanted.to_owned(), units: vec![unit] });
        passed
    }

    /// Binds a declared address. If that fails and `may_move` is set, binds a free port instead.
    fn bind_default(&self, name: &str, default: &str, may_move: bool) -> Result<TcpListener, ListenerError> {
        let fault = |why| ListenerError::Declared { name: name.to_owned(), address: default.to_owned(), why };
        let mut address = resolve(default).map_err(fault)?;
        if let Some(host) = self.host
            && address.ip().is_loopback()
        {
            address.set_ip(host.into());
        }
        TcpListener::bind(address).or_else(|taken| {
            if !may_move {
                return Err(fault(taken));
            }
            let socket = TcpListener::bind((address.ip(), 0)).map_err(fault)?;
            warn!(listener = name, %address, why = %taken, "the declared port is unavailable; using another port");
            Ok(socket)
        })
    }
}

fn resolve(address: &str) -> io::Result<SocketAddr> {
    address.to_socket_addrs()?.next().ok_or_else(|| io::Error::other("the host name does not resolve to an address"))
}

fn copy(socket: &TcpListener, name: &str) -> Result<OwnedFd, ListenerError> {
    socket.as_fd().try_clone_to_owned().map_err(|error| ListenerError::Socket { name: name.to_owned(), error })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listeners(asked: &[(&str, &str)]) -> Listeners {
        Listeners::new(asked.iter().map(|(name, address)| ((*name).to_owned(), (*address).to_owned())).collect(), None)
    }

    fn declared(address: &str) -> Vec<(String, String)> {
        vec![("http".to_owned(), address.to_owned())]
    }

    #[test]
    fn a_socket_is_kept_for_the_next_worker_of_the_unit() {
        let mut listeners = listeners(&[]);
        listeners.take(1, &declared("127.0.0.1:0"), &DeployedListeners::default()).unwrap();
        let address = listeners.of(1);
        listeners.take(1, &declared("127.0.0.1:0"), &DeployedListeners::default()).unwrap();
        assert_eq!(listeners.of(1), address);
        assert!(
            listeners
                .take(2, &declared("127.0.0.1:0"), &DeployedListeners::default())
                .unwrap_err()
                .to_string()
                .contains("another worker")
        );
        listeners.release(1);
        assert!(listeners.take(2, &declared("127.0.0.1:0"), &DeployedListeners::default()).is_ok());
    }

    #[test]
    fn only_a_declared_port_falls_back_to_a_free_one() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap().to_string();
        assert!(listeners(&[]).take(1, &declared(&address), &DeployedListeners::default()).is_ok());
        let refused = listeners(&[("http", &address)])
            .take(1, &declared("127.0.0.1:0"), &DeployedListeners::default())
            .unwrap_err()
            .to_string();
        assert!(refused.contains("--worker-listen"), "{refused}");
    }

    #[test]
    fn a_declared_loopback_address_is_bound_on_the_hosts_address() {
        let mut listeners = Listeners::new(BTreeMap::new(), Some(Ipv4Addr::new(127, 0, 0, 2)));
        listeners.take(1, &declared("127.0.0.1:0"), &DeployedListeners::default()).unwrap();
        assert!(listeners.of(1)[0].1.starts_with("127.0.0.2:"));
    }
}
