//! Finds the user whose process has opened a loopback connection.
//!
//! TCP has no `SO_PEERCRED`, so this asks the kernel for the client's socket through `sock_diag(7)`. Reading `/proc/net/tcp` would visit
//! every socket of the machine for each connection.

use rustix::{
    net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with},
    process::Uid,
};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    ops::Range,
};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;

// The fields of a reply, which is `nlmsghdr` followed by `inet_diag_msg`.
const REPLY_KIND: Range<usize> = 4..6;
const REPLY_DESTINATION_PORT: Range<usize> = 22..24;
const REPLY_UID: usize = 80;
const REPLY_INODE: usize = 84;

/// Returns the owner of the socket at `client` that is connected to `server`.
///
/// # Errors
/// Fails if no process of this network namespace has that socket open, or if the kernel has no `sock_diag` for TCP.
pub(super) fn of(client: SocketAddr, server: SocketAddr) -> io::Result<Uid> {
    let kernel =
        socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG))?;
    send(&kernel, &request(client, server), SendFlags::empty())?;
    let mut reply = [0; 128];
    // The kernel has queued its reply before `send` returns.
    recv(&kernel, &mut reply, RecvFlags::DONTWAIT)?;
    let number_at = |at: usize| u32::from_ne_bytes([reply[at], reply[at + 1], reply[at + 2], reply[at + 3]]);
    let is_socket = reply[REPLY_KIND] == SOCK_DIAG_BY_FAMILY.to_ne_bytes();
    // Without such a connection, the kernel reports a listener on the client's port if there is one.
    let is_connected = reply[REPLY_DESTINATION_PORT] == server.port().to_be_bytes();
    // The kernel reports root as the owner of a socket that was closed.
    let is_open = number_at(REPLY_INODE) != 0;
    match is_socket && is_connected && is_open {
        true => Ok(Uid::from_raw(number_at(REPLY_UID))),
        false => Err(io::Error::new(io::ErrorKind::NotFound, "the kernel does not report the client's socket")),
    }
}

fn request(source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
    let family = if source.ip().to_canonical().is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let sequence_and_sender = [0; 8];
    let all_states = [0xff; 4];
    let any_interface = [0; 4];
    let no_cookie = [0xff; 8];
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_sender,
        &[family.as_raw() as u8, IPPROTO_TCP, 0, 0],
        &all_states,
        &source.port().to_be_bytes(),
        &destination.port().to_be_bytes(),
        &padded(source.ip()),
        &padded(destination.ip()),
        &any_interface,
        &no_cookie,
    ]
    .concat()
}

fn padded(address: IpAddr) -> [u8; 16] {
    match address.to_canonical() {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::geteuid;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn only_an_open_connection_has_an_owner() {
        // A machine may have no IPv6.
        let others = ["[::1]:0", "[::ffff:127.0.0.1]:0"].map(|address| TcpListener::bind(address).ok());
        for listener in others.into_iter().flatten().chain([TcpListener::bind("127.0.0.2:0").unwrap()]) {
            let server = listener.local_addr().unwrap();
            let connection = TcpStream::connect(server).unwrap();
            let (_accepted, client) = listener.accept().unwrap();
            assert_eq!(of(client, server).unwrap(), geteuid(), "{server}");
            drop(connection);
            assert!(of(client, server).is_err(), "{server}");
        }
    }

    #[test]
    fn a_listener_on_the_port_of_the_client_is_not_its_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(of(listener.local_addr().unwrap(), "127.0.0.1:7480".parse().unwrap()).is_err());
    }
}
