//! Finds out which hosts are still reachable. This check runs before a new Raft group shuts them out, and before a second cluster is formed
//! next to theirs.

use odeon_cluster::directory::{Directory, Member, Standing};
use odeon_protocol::{Boot, ConventionId, NodeId, directory::Role, erase::boxed};
use odeon_sys::clock::{random, wall};
use odeon_transport::{
    quic::{ConnectionPurpose, DialError, Endpoint, Settings},
    tls::{Authority, GoesBy, Identity, NodeKey, Recovery, TlsError},
};
use std::{
    fmt,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};
use tokio::{net::lookup_host, task::JoinSet, time::timeout};

/// The timeout for one host to respond.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The maximum number of hosts to probe. Voters are probed first.
const ASKED_MAX: usize = 64;

/// A reachable host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Living {
    /// Its id.
    pub node: NodeId,
    name: String,
    address: String,
    /// The recovery that the host belongs to, if it reports one.
    pub recovery: Option<u64>,
}

impl fmt::Display for Living {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.address)
    }
}

/// Creates the identity for the probes. It gets a new certificate, because that of a stopped agent may have expired.
pub fn asker(key: NodeKey, authority: &Authority) -> Result<Arc<Identity>, TlsError> {
    let leaf = authority.issue(key.public(), Role::Voter, wall())?;
    Identity::new(key, leaf, vec![authority.certificate().clone()])
}

/// Probes the hosts in the name directory, starting with `first`, and the addresses in `others`. It finds any host of the cluster that is
/// there now. This takes at most three seconds and does not affect them.
pub async fn living(asker: &Arc<Identity>, directory: &Directory, first: &[NodeId], others: &[String]) -> Vec<Living> {
    let me = asker.node();
    let mut hosts: Vec<&Member> =
        directory.hosts().filter(|host| host.node != me && host.standing == Standing::In).collect();
    hosts.sort_by_key(|host| !first.contains(&host.node));
    let known = hosts.into_iter().take(ASKED_MAX).map(|host| (host.node, host.address.clone()));
    let mut asked = JoinSet::new();
    for (node, address) in known.chain(others.iter().take(ASKED_MAX).map(|address| (NodeId(0), address.clone()))) {
        let asker = asker.clone();
        asked.spawn(boxed(async move {
            Some((timeout(2 * PROBE_TIMEOUT, ask(&asker, node, &address)).await.ok()??, address))
        }));
    }
    let found = asked.join_all().await.into_iter().flatten().map(|((node, recovery), address)| {
        let name = directory.member(node).map_or("a newer host", |member| &member.name).to_owned();
        Living { node, name, address, recovery }
    });
    let mut living: Vec<Living> = found.filter(|host| host.node != me).collect();
    living.sort_by_key(|host| (host.name.clone(), host.node));
    living.dedup_by_key(|host| host.node);
    living
}

/// Returns the host of this cluster that responds at the address, and its recovery if it reports one.
async fn ask(asker: &Arc<Identity>, expected: NodeId, address: &str) -> Option<(NodeId, Option<u64>)> {
    for address in lookup_host(address).await.ok()? {
        // A host has a new id after it was restored or replaced.
        let (node, outcome) = match dial(asker, expected, address).await? {
            Err(DialError::OtherNode { has, .. }) => (has, dial(asker, has, address).await?),
            outcome => (expected, outcome),
        };
        match outcome {
            Err(DialError::OtherRecovery { has, .. }) => return Some((node, Some(has.number))),
            Ok(()) | Err(DialError::Refused { .. } | DialError::OtherVersion { .. }) => return Some((node, None)),
            Err(_) => {}
        }
    }
    None
}

/// Dials from a new port. Returns `None` if no port can be opened.
pub(crate) async fn dial(asker: &Arc<Identity>, node: NodeId, address: SocketAddr) -> Option<Result<(), DialError>> {
    let own: SocketAddr = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let recovery = GoesBy::new(Recovery::ASKS);
    let settings = Settings { recovery, dial_within: PROBE_TIMEOUT, ..Settings::new(Boot(0)) };
    let socket = UdpSocket::bind(own).ok()?;
    let endpoint = Endpoint::on(socket, asker.clone(), settings).ok()?;
    Some(endpoint.dial(address, node, ConnectionPurpose::Control).await.map(drop))
}

/// Returns a description and the address of an agent at one of these addresses, or `None` if none responds within 1.5 s. Each name that is
/// slow to resolve can add another 1.5 s.
pub async fn convention_at(join_addresses: &[String]) -> Result<Option<(String, String)>, TlsError> {
    // An identity from a throwaway cluster is enough, because the peer presents its certificate first.
    let throwaway = asker(NodeKey::create()?, &Authority::create(ConventionId(random().max(1)), wall())?)?;
    let mut asked = JoinSet::new();
    for join_address in join_addresses {
        let Ok(Ok(found)) = timeout(PROBE_TIMEOUT, lookup_host(join_address)).await else { continue };
        for address in found.take(ASKED_MAX) {
            let throwaway = throwaway.clone();
            let join_address = join_address.clone();
            asked.spawn(boxed(async move {
                let who = match dial(&throwaway, NodeId(0), address).await? {
                    Err(DialError::OtherConvention { has, .. }) => format!("an agent of cluster {has}"),
                    Err(DialError::OtherVersion { .. }) => "an agent with another protocol version".to_owned(),
                    _ => return None,
                };
                Some((who, join_address))
            }));
        }
    }
    while let Some(answer) = asked.join_next().await {
        if let Ok(Some(found)) = answer {
            return Ok(Some(found));
        }
    }
    Ok(None)
}
