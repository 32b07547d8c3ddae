//! Notifies systemd of the agent's status, as described in `sd_notify(3)`.
//!
//! This does not use the `sd-notify` crate, because that crate cannot send to abstract sockets.

use std::{
    ffi::OsStr,
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixDatagram},
        },
    },
    time::Duration,
};

const SEND_TIMEOUT: Duration = Duration::from_secs(1);

/// The service manager. All methods do nothing unless `NOTIFY_SOCKET` is set.
#[derive(Default)]
pub(crate) struct Systemd {
    sent_ready: bool,
}

impl Systemd {
    /// Reports the agent's status. The first call also reports readiness, so that a missing quorum does not delay the machine's boot.
    pub(crate) fn serves(&mut self, status: &str) {
        let ready = if std::mem::replace(&mut self.sent_ready, true) { "" } else { "READY=1\n" };
        notify(&format!("STATUS={}\n{ready}", status.replace('\n', " ")));
    }

    /// Returns whether readiness has been reported.
    pub(crate) fn sent_ready(&self) -> bool {
        self.sent_ready
    }

    /// Reports that the agent has begun to stop.
    pub(crate) fn stopping() {
        notify("STOPPING=1\n");
    }
}

fn notify(message: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send(&socket, message) {
        tracing::warn!(%error, "failed to notify systemd");
    }
}

/// Sends to a socket's path, or to an abstract socket if `socket` begins with `@`.
fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_socket_are_notified() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify").display().to_string();
        for (variable, address) in [
            (path.clone(), SocketAddr::from_pathname(&path)),
            (format!("@{path}"), SocketAddr::from_abstract_name(&path)),
        ] {
            let manager = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
            let mut received = [0; 8];
            manager.set_nonblocking(true).unwrap();
            send(variable.as_ref(), "READY=1\n").unwrap();
            manager.recv(&mut received).unwrap();
            assert_eq!(&received, b"READY=1\n");
        }
    }
}
