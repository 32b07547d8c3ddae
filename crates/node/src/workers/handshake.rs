//! The handshake with a new process, up to the moment at which the router takes over its link.

use super::{AdmissionError, HelloAnswer, Kit, ProcessGreeting, ProcessHello, WorkerEvent, launch};
use crate::migrate::OtherProtocol;
use odeon_protocol::{
    WorkerId,
    control::{FromAgent, ToAgent, decode, encode},
    frame::{Class, Frame, Header, Kind, flags},
    limits::HELLO_WAIT,
    program::ProgramInfo,
};
use odeon_router::{LinkedKind, LinkedProcess};
use odeon_transport::{shared::SharedMemory, socket::Socket, unix};
use std::{
    io,
    os::fd::{AsFd, OwnedFd},
    time::Duration,
};
use tokio::{sync::oneshot, time};
use tracing::info;

/// Why a process got no link. Each message is one line with the cause and any advice, in which "it" is the process.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("it closed its socket before the handshake")]
    ClosedEarly,
    #[error("no handshake was received within {} s", .0.as_secs())]
    Silent(Duration),
    #[error("failed to read its handshake: {0}")]
    Read(io::Error),
    #[error(transparent)]
    Malformed(Box<dyn std::error::Error + Send + Sync>),
    #[error("its first message is not a handshake")]
    NotAHello,
    #[error(transparent)]
    OtherProtocol(OtherProtocol),
    #[error(transparent)]
    Refused(#[from] AdmissionError),
    #[error("socket error: {0}")]
    Write(io::Error),
    #[error("it is not reading from its socket")]
    NotReading,
}

/// Reads a process's `Hello`, asks the controller to admit it, replies, and hands the link to the router. Runs on the router's thread,
/// which owns the socket.
pub(crate) async fn greet(
    kit: &Kit,
    id: WorkerId,
    greeting: ProcessGreeting,
    mut socket: Socket,
) -> Result<(), HandshakeError> {
    let wait = match greeting {
        // The unit has its own deadline.
        ProcessGreeting::Worker { .. } => launch::START_WAIT_MAX,
        _ => HELLO_WAIT,
    };
    let (hello, memory) = match time::timeout(wait, hello(&mut socket)).await {
        Ok(Ok(received)) => received,
        Ok(Err(why)) => {
            refuse(&mut socket, &why).await;
            return Err(why);
        }
        Err(_) => return Err(HandshakeError::Silent(wait)),
    };
    admit(kit, id, greeting, hello, memory, socket).await
}

async fn admit(
    kit: &Kit,
    id: WorkerId,
    greeting: ProcessGreeting,
    hello: ProcessHello,
    memory: Option<OwnedFd>,
    mut socket: Socket,
) -> Result<(), HandshakeError> {
    let kind = match greeting {
        ProcessGreeting::Worker { .. } => LinkedKind::Supervised,
        ProcessGreeting::Remote(_) => LinkedKind::Remote,
        _ => LinkedKind::Local,
    };
    let process = LinkedProcess { id, kind, caches_names: hello.runs_system };
    let (reply, answer) = oneshot::channel();
    kit.events.push(WorkerEvent::Hello { process: id, greeting, hello: Box::new(hello), reply });
    let admission = answer.await.unwrap_or(Err(AdmissionError::Stopping)).map_err(HandshakeError::Refused);
    let HelloAnswer { welcome, name, descriptors, is_staged } = match admission {
        Ok(admission) => admission,
        Err(why) => {
            refuse(&mut socket, &why).await;
            return Err(why);
        }
    };
    let blocks = [welcome.block, welcome.placed_block];
    let frame = control_frame(&FromAgent::Welcome(*welcome));
    let staged = if is_staged { flags::STAGED } else { 0 };
    let has_room = descriptors.len() < unix::DESCRIPTORS_MAX;
    let bell = memory.filter(|_| has_room).and_then(|memory| share_memory(&mut socket, &memory, &name));
    let shares = if bell.is_some() { flags::SHARES_MEMORY } else { 0 };
    let frame = frame.with_header(Header { flags: frame.header.flags | staged | shares, ..frame.header });
    let passed: Vec<_> = descriptors.iter().map(AsFd::as_fd).chain(bell.iter().map(AsFd::as_fd)).collect();
    let sent = match time::timeout(HELLO_WAIT, socket.send_first(frame.bytes(), &passed)).await {
        Ok(sent) => sent.map_err(HandshakeError::Write),
        Err(_) => Err(HandshakeError::NotReading),
    };
    // The controller has already admitted the process, and there is no link that would report its exit.
    sent.inspect_err(|_| kit.events.push(WorkerEvent::NotWelcomed { process: id }))?;
    kit.router.attach(process, &name, socket, &blocks, || kit.events.push(WorkerEvent::Admitted { process: id }));
    Ok(())
}

/// Switches the link to the shared memory that its process offers. Returns the descriptor that the process needs for it.
fn share_memory(socket: &mut Socket, offered: &OwnedFd, process: &str) -> Option<OwnedFd> {
    let accepted = SharedMemory::accept(offered);
    let (memory, bell) = accepted
        .inspect_err(|error| info!(process, %error, "cannot share memory with the process; its link will be slower"))
        .ok()?;
    socket.share(memory);
    Some(bell)
}

/// Reads a process's `Hello` and the shared memory that it offers.
async fn hello(socket: &mut Socket) -> Result<(ProcessHello, Option<OwnedFd>), HandshakeError> {
    let (bytes, mut descriptors) = socket.receive_first().await.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => HandshakeError::ClosedEarly,
        _ => HandshakeError::Read(error),
    })?;
    let frame = Frame::read(bytes.freeze()).map_err(|error| HandshakeError::Malformed(error.into()))?;
    if let Some(other) = OtherProtocol::of_hello(&frame.body()) {
        return Err(HandshakeError::OtherProtocol(other));
    }
    match decode::<ToAgent>(&frame.body()) {
        Ok(ToAgent::Hello(hello)) => {
            let memory = descriptors.pop().filter(|_| frame.header.has(flags::SHARES_MEMORY));
            let runs_system = frame.header.has(flags::RUNS_SYSTEM);
            let program = ProgramInfo::of_frame(&frame).map_err(|error| HandshakeError::Malformed(error.into()))?;
            Ok((ProcessHello { hello, program, runs_system }, memory))
        }
        Ok(_) => Err(HandshakeError::NotAHello),
        Err(error) => Err(HandshakeError::Malformed(error.into())),
    }
}

async fn refuse(socket: &mut Socket, why: &HandshakeError) {
    let frame = control_frame(&FromAgent::Refused { text: why.to_string() });
    // A process that sent garbage may not read either.
    let _ = time::timeout(Duration::from_secs(1), socket.send_first(frame.bytes(), &[])).await;
}

fn control_frame(message: &FromAgent) -> Frame {
    Frame::new(Header { class: Class::Urgent, ..Header::new(Kind::Control) }, &[], &encode(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_the_form_that_every_protocol_version_reads() {
        let refusal = control_frame(&FromAgent::Refused { text: "no".to_owned() });
        assert_eq!(refusal.bytes()[4], 1, "the frame version");
        assert_eq!(refusal.body_slice(), b"\x01\x02no");
    }
}
