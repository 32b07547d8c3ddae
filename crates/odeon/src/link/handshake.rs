//! The handshake, which is the first frame in each direction. The process introduces itself, and the agent admits or refuses it.

use crate::error::{Error, Result};
use odeon_protocol::{
    PROTOCOL_VERSION, Reason,
    control::{self, FromAgent, Hello, Role, ToAgent, Welcome},
    frame::{Extension, Frame, Header, flags},
    limits::HELLO_WAIT,
    program::ProgramInfo,
};
pub(crate) use odeon_transport::json_client::control_frame;
use odeon_transport::{shared::MemoryOffer, socket::Socket};
use std::os::fd::{AsFd, OwnedFd};
use tokio::time::timeout;

/// The contents of a process's first frame.
#[derive(Debug)]
pub(crate) struct Introduction {
    pub(crate) hello: Hello,
    pub(crate) program: ProgramInfo,
}

impl From<Hello> for Introduction {
    fn from(hello: Hello) -> Self {
        Self { hello, program: ProgramInfo::default() }
    }
}

impl Introduction {
    fn into_frame(self, shares_memory: bool) -> Frame {
        let plain = control_frame(&ToAgent::Hello(self.hello));
        let shares = if shares_memory { flags::SHARES_MEMORY } else { 0 };
        let flags = flags::RUNS_SYSTEM | shares;
        let program = (self.program != ProgramInfo::default()).then(|| control::encode(&self.program));
        let extension = program.as_deref().map(Extension::Program);
        Frame::new(Header { flags, ..plain.header }, extension.as_slice(), plain.body_slice())
    }
}

/// The information that a process receives when it is admitted.
#[derive(Debug)]
pub(crate) struct Admitted {
    pub(crate) welcome: Welcome,
    /// The listening sockets, in the order of `welcome.listeners`.
    pub(crate) listeners: Vec<OwnedFd>,
    /// See [`flags::STAGED`].
    pub(crate) is_staged: bool,
}

/// Returns a `Hello` without types or listeners.
pub(crate) fn hello(role: Role) -> Hello {
    let name = std::env::current_exe().ok().and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned()));
    Hello {
        protocol: PROTOCOL_VERSION,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        role,
        name: name.unwrap_or_default(),
        pid: std::process::id(),
        types: Vec::new(),
        listeners: Vec::new(),
        capabilities: Vec::new(),
    }
}

/// Creates shared memory for a long-lived link. Returns `None` if the agent is in this process or the memory is unavailable.
pub(crate) fn offer_memory(socket: &Socket) -> Option<MemoryOffer> {
    let offer = (!socket.is_inside()).then(MemoryOffer::new)?;
    offer.inspect_err(|error| tracing::debug!(%error, "failed to create shared memory; using the socket instead")).ok()
}

/// Sends the `Hello` and waits for the agent's response.
pub(crate) async fn handshake(
    socket: &mut Socket,
    hello: impl Into<Introduction>,
    offer: Option<MemoryOffer>,
) -> Result<Admitted> {
    let hello = hello.into().into_frame(offer.is_some());
    let exchange = async {
        let passed: Vec<_> = offer.iter().map(AsFd::as_fd).collect();
        socket.send_first(hello.bytes(), &passed).await?;
        socket.receive_first().await
    };
    let (bytes, mut listeners) = match timeout(HELLO_WAIT, exchange).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) => {
            return Err(Error::new(Reason::Unreachable, format!("the handshake with the agent failed: {error}")));
        }
        Err(_) => {
            let text = format!(
                "the agent did not respond within {HELLO_WAIT:?}. Check that the socket belongs to an Odeon \
                 agent, and that the agent is not overloaded"
            );
            return Err(Error::new(Reason::Unreachable, text));
        }
    };
    let wrong = |text: String| Error::new(Reason::Protocol, format!("invalid handshake from the agent: {text}"));
    let frame = Frame::read(bytes.freeze()).map_err(|error| wrong(error.to_string()))?;
    if let Some(offer) = offer.filter(|_| frame.header.has(flags::SHARES_MEMORY)) {
        let bell = listeners
            .pop()
            .ok_or_else(|| wrong("a file descriptor is missing. Check whether too many files are open".to_owned()))?;
        socket.share(offer.taken(bell));
    }
    match control::decode::<FromAgent>(&frame.body()).map_err(|error| wrong(error.to_string()))? {
        FromAgent::Welcome(welcome) if welcome.listeners.len() == listeners.len() => {
            Ok(Admitted { welcome, listeners, is_staged: frame.header.has(flags::STAGED) })
        }
        FromAgent::Welcome(welcome) => Err(wrong(format!(
            "the number of listeners announced ({}) differs from the number passed ({})",
            welcome.listeners.len(),
            listeners.len()
        ))),
        FromAgent::Refused { text } => {
            Err(Error::new(Reason::Protocol, format!("the agent refused this process: {text}")))
        }
        other => Err(wrong(format!("expected a welcome message, but received {other:?}"))),
    }
}
