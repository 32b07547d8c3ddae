//! A client that runs inside the agent's process and sends JSON messages to actors. The HTTP interface and the workflows each have one.

use odeon_protocol::{
    PROTOCOL_VERSION,
    control::{FromAgent, Hello, Role, ToAgent, decode},
    frame::Frame,
};
use odeon_transport::{
    json_client::{JsonClient, control_frame},
    socket::Socket,
};
use std::io;

/// Performs the handshake with the agent.
pub(crate) async fn connect(mut socket: Socket, name: &str) -> io::Result<JsonClient> {
    let hello = Hello {
        protocol: PROTOCOL_VERSION,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        role: Role::Client,
        name: name.to_owned(),
        pid: std::process::id(),
        types: Vec::new(),
        listeners: Vec::new(),
        capabilities: Vec::new(),
    };
    socket.send_first(control_frame(&ToAgent::Hello(hello)).bytes(), &[]).await?;
    let (bytes, _) = socket.receive_first().await?;
    let frame = Frame::read(bytes.freeze()).map_err(io::Error::other)?;
    match decode(&frame.body()) {
        Ok(FromAgent::Welcome(welcome)) => JsonClient::start(socket, &welcome),
        Ok(FromAgent::Refused { text }) => Err(io::Error::other(text)),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
