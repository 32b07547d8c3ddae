//! Reads the backups of earlier releases, and refuses their workers and clients.

pub(crate) mod backup;
mod handshake;

pub(crate) use handshake::OtherProtocol;
