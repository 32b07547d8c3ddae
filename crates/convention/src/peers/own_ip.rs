//! Finds the IP address from which this host reaches other hosts, if its agent listens on all interfaces.

use nix::ifaddrs::getifaddrs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Returns this host's source address according to its routing table. No packet is sent.
pub(crate) fn of(listens: SocketAddr) -> IpAddr {
    let (any, far): (IpAddr, IpAddr) = match listens {
        // These addresses are reserved for documentation, so they resolve to the default route.
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::new(192, 0, 2, 1).into()),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into()),
    };
    let route = || {
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect((far, 9))?;
        socket.local_addr()
    };
    let no_route = |_: std::io::Error| of_an_interface(listens.is_ipv4()).unwrap_or(Ipv4Addr::LOCALHOST.into());
    route().map_or_else(no_route, |address| address.ip())
}

/// Returns the address of an interface. This is the fallback if there is no default route, as in an isolated network.
fn of_an_interface(ipv4: bool) -> Option<IpAddr> {
    let interfaces = getifaddrs().ok()?.filter_map(|interface| interface.address);
    let mut addresses = interfaces.filter_map(|address| match ipv4 {
        true => address.as_sockaddr_in().map(|address| IpAddr::from(address.ip())),
        false => address.as_sockaddr_in6().map(|address| IpAddr::from(address.ip())),
    });
    addresses.find(|ip| !ip.is_loopback() && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()))
}
