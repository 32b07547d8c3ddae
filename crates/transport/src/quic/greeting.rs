//! The greeting, which is the first exchange on a connection.
//!
//! Each side sends its boot (agent incarnation), which scopes sequence numbers and links. It also sends the directory recovery that it
//! follows, so that data from before a recovery never mixes with data from after it.
//!
//! In TLS 1.3 the client finishes its handshake before the server has verified the client's certificate. The welcome message tells the
//! client that it was accepted.

use super::message;
use crate::tls::Recovery;
use odeon_protocol::{
    Boot, PROTOCOL_VERSION,
    control::{DecodeError, decode, encode},
};
use std::io;

const KIND: u8 = 0;
const BYTES_MAX: usize = 1024;

/// The message that each side sends first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConnectionGreeting {
    pub(super) protocol: u8,
    /// The Odeon version, for display only.
    pub(super) version: String,
    pub(super) boot: Boot,
    /// See [`super::Settings::recovery`]. It is omitted if its number is 0.
    pub(super) recovery: Recovery,
}

impl ConnectionGreeting {
    pub(super) fn new(boot: Boot, recovery: Recovery) -> Self {
        Self { protocol: PROTOCOL_VERSION, version: env!("CARGO_PKG_VERSION").to_owned(), boot, recovery }
    }

    pub(super) fn write(&self) -> Vec<u8> {
        let Self { protocol, version, boot, recovery } = self;
        match recovery {
            Recovery { number: 0, .. } => encode(&(protocol, version, boot)),
            Recovery { number, proof } => encode(&(protocol, version, boot, number, proof)),
        }
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let short = || decode(bytes).map(|(protocol, version, boot)| (protocol, version, boot, 0, Vec::new()));
        let (protocol, version, boot, number, proof) = decode(bytes).or_else(|_| short())?;
        Ok(Self { protocol, version, boot, recovery: Recovery { number, proof } })
    }
}

/// Sends the dialler's greeting, and returns the acceptor's.
pub(super) async fn greet(connection: &quinn::Connection, own: &ConnectionGreeting) -> io::Result<ConnectionGreeting> {
    let (mut send, mut receive) = connection.open_bi().await?;
    send_greeting(&mut send, own).await?;
    receive_greeting(&mut receive).await
}

/// Receives the dialler's greeting. If the acceptor admits the peer, it passes the returned stream to [`welcome`].
pub(super) async fn await_greeting(
    connection: &quinn::Connection,
) -> io::Result<(ConnectionGreeting, quinn::SendStream)> {
    let (send, mut receive) = connection.accept_bi().await?;
    Ok((receive_greeting(&mut receive).await?, send))
}

/// Sends the acceptor's greeting.
pub(super) async fn welcome(mut send: quinn::SendStream, own: &ConnectionGreeting) -> io::Result<()> {
    send_greeting(&mut send, own).await
}

async fn send_greeting(send: &mut quinn::SendStream, own: &ConnectionGreeting) -> io::Result<()> {
    message::write(send, KIND, own.write().into()).await?;
    send.finish().map_err(io::Error::other)
}

async fn receive_greeting(receive: &mut quinn::RecvStream) -> io::Result<ConnectionGreeting> {
    let (_, body) = message::read(receive, BYTES_MAX).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    ConnectionGreeting::read(&body).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_vector() {
        let greeting = ConnectionGreeting {
            protocol: 1,
            version: "0.1.0".into(),
            boot: Boot(0x0102),
            recovery: Recovery::default(),
        };
        assert_eq!(greeting.write(), [1, 5, b'0', b'.', b'1', b'.', b'0', 0x82, 0x02]);
        let recovered = ConnectionGreeting { recovery: Recovery { number: 0x0103, proof: vec![7, 8] }, ..greeting };
        assert_eq!(recovered.write(), [1, 5, b'0', b'.', b'1', b'.', b'0', 0x82, 0x02, 0x83, 0x02, 2, 7, 8]);
    }

    #[test]
    fn greeting_round_trips_with_and_without_a_recovery() {
        for number in [0, 1, u64::MAX] {
            let proof = if number == 0 { Vec::new() } else { vec![7; 64] };
            let greeting = ConnectionGreeting::new(Boot(7), Recovery { number, proof });
            assert_eq!(ConnectionGreeting::read(&greeting.write()), Ok(greeting));
        }
    }
}
