//! The link's own thread, which drives reading, writing and delayed reports independently of the runners and the program's tasks.

use super::{
    Link, LinkState,
    handshake::{Admitted, Introduction, handshake, offer_memory},
    reading::{self, BorrowedReader},
    receiving::LAZY,
};
use crate::{
    error::{Error, Result},
    runtime::system::{SystemInner, own_serial},
};
use odeon_protocol::{
    Direct, Reason,
    control::{Role, ToAgent},
    erase::boxed,
};
use odeon_transport::{
    frame_io::{read_frames, write_frames},
    socket::{Socket, SocketWriter},
    unix,
};
use std::{
    future::Future,
    io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    thread,
    time::Duration,
};
use tokio::{
    runtime::Builder,
    sync::oneshot,
    task::JoinHandle,
    time::{sleep, timeout},
};

/// How long each side waits for the other to finish when the link is being closed.
const FAREWELL: Duration = Duration::from_secs(1);

/// How often the load is measured.
const LOAD_EVERY: Duration = Duration::from_secs(1);
/// With more actors than this, mailbox lengths are not measured, because the cost would outweigh the benefit.
const WEIGHED_MAX: u64 = 4096;
const CLOSED: &str = "this process has closed its connection to the agent";

/// How to connect to the agent.
#[derive(Debug)]
pub(crate) enum AgentDial {
    /// Over a socket that this process inherited.
    Inherited(OwnedFd),
    /// Through the path of the agent's socket.
    Path(PathBuf),
    /// Over an existing connection.
    Given(Socket),
}

/// A link that has completed its handshake. It is not read yet, because its system does not exist yet.
pub(crate) struct Greeted {
    pub(crate) link: Arc<Link>,
    pub(crate) admitted: Admitted,
    begin: oneshot::Sender<()>,
}

impl Greeted {
    /// Binds the link to `system` and starts reading.
    pub(crate) fn begin(self, system: &Arc<SystemInner>) {
        self.link.bind(system);
        // Set this before the thread is signalled, because the program may stop immediately.
        self.link.has_thread.store(true, Ordering::Relaxed);
        let _ = self.begin.send(());
    }
}

/// Performs the handshake on a new thread, which then serves the link until either side closes it.
///
/// If the agent is in this process, the thread of its router is used instead.
pub(crate) async fn greet(dial: AgentDial, hello: impl Into<Introduction>) -> Result<Greeted> {
    let hello = hello.into();
    let (sender, greeted) = oneshot::channel();
    if let AgentDial::Given(socket) = &dial
        && let Some(runtime) = socket.runtime().cloned()
    {
        runtime.spawn(boxed(keep(dial, hello, sender)));
        return greeted.await.unwrap_or_else(|_| Err(Error::new(Reason::Unreachable, "the agent has stopped")));
    }
    let started =
        thread::Builder::new().name("odeon-link".to_owned()).spawn(move || {
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(keep(dial, hello, sender)),
                Err(error) => drop(sender.send(Err(Error::other(error)))),
            }
        });
    started.map_err(Error::other)?;
    match greeted.await {
        Ok(greeted) => greeted,
        Err(_) => Err(Error::new(
            Reason::Unreachable,
            "the connection thread exited before the handshake with the agent finished",
        )),
    }
}

async fn keep(dial: AgentDial, introduction: Introduction, sender: oneshot::Sender<Result<Greeted>>) {
    let is_worker = introduction.hello.role == Role::Worker;
    let greeting = async {
        let mut socket = dial.connect().await?;
        let offer = offer_memory(&socket);
        let admitted = handshake(&mut socket, introduction, offer).await?;
        Ok((socket, admitted))
    };
    let (socket, admitted) = match greeting.await {
        Ok(greeting) => greeting,
        Err(error) => return drop(sender.send(Err(error))),
    };
    let welcome = &admitted.welcome;
    let link = Link::new(Direct { node: welcome.node, boot: welcome.boot, serial: own_serial(welcome.block) });
    link.is_worker.store(is_worker, Ordering::Relaxed);
    let (begin, begun) = oneshot::channel();
    if sender.send(Ok(Greeted { link: link.clone(), admitted, begin })).is_err() || begun.await.is_err() {
        return;
    }
    serve(link, socket, is_worker).await;
}

/// A guard that marks the link as lost and notifies its waiters, no matter how the link's task ends.
struct Served(Option<Arc<Link>>);

impl Served {
    fn end(mut self, why: &str) {
        self.0.take().into_iter().for_each(|link| link.lose(why));
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|link| link.lose("the agent in this process has stopped"));
    }
}

async fn serve(link: Arc<Link>, socket: Socket, is_worker: bool) {
    let served = Served(Some(link.clone()));
    let broke = |error: io::Error| format!("the connection to the agent failed: {error}");
    let (mut reading, writer) = match begin_reading(&link, socket) {
        Ok(begun) => begun,
        Err(error) => return served.end(&broke(error)),
    };
    let outbox = link.outbox.clone();
    outbox.write_directly(&writer);
    let mut writing = tokio::spawn(boxed(async move { write_frames(&outbox, writer).await }));
    let reporting = tokio::spawn(boxed(report_lazily(link.clone())));
    let weighing = is_worker.then(|| tokio::spawn(boxed(report_load(link.clone()))));
    let counting = tokio::spawn(boxed(link.clone().report_counts()));
    let observing = link.is_worker.load(Ordering::Relaxed).then(|| tokio::spawn(boxed(link.clone().report_activity())));
    let said = |end| match end {
        Ok(()) => "the agent closed the connection".to_owned(),
        Err(error) => format!("the connection to the agent failed: {error}"),
    };
    let why = tokio::select! {
        end = &mut reading => said(end),
        () = link.broken.notified() => CLOSED.to_owned(),
        written = &mut writing => {
            // The link was closed from this side or is no longer writable. Still read what the agent has already sent.
            link.mark_lost(CLOSED);
            match (written, timeout(FAREWELL, reading).await) {
                // The agent closes its side in turn, which would hide the cause.
                (Ok(Err(error)), _) if error.kind() != io::ErrorKind::BrokenPipe => broke(error),
                (_, Ok(end)) => said(end),
                (_, Err(_)) => CLOSED.to_owned(),
            }
        }
    };
    // `close_with_error` can end the wait in any of these ways, and has recorded the real cause, such as a revoked token.
    let why = match &*link.state.borrow() {
        LinkState::Lost(cause) if cause != CLOSED => cause.clone(),
        _ => why,
    };
    reporting.abort();
    weighing.inspect(JoinHandle::abort);
    counting.abort();
    observing.inspect(JoinHandle::abort);
    served.end(&why);
    if !writing.is_finished() {
        // Give the frames that are already queued a chance to be written.
        let _ = timeout(FAREWELL, writing).await;
    }
}

/// A future that completes when the stream ends.
type ReadingFuture = Pin<Box<dyn Future<Output = reading::ReadEnd> + Send>>;

/// Starts reading on a dedicated thread. A link inside the process is read by the returned future instead.
fn begin_reading(link: &Arc<Link>, socket: Socket) -> io::Result<(ReadingFuture, SocketWriter)> {
    if let Some(system) = link.system().filter(|_| !socket.is_inside()) {
        let (frames, writer) = socket.split_blocking(link.inlet())?;
        let guard = frames.guard();
        let ended = reading::start(link, &system, frames)?;
        let reading = async move {
            // The guard stops the reader threads when this future completes or is dropped.
            let _guard = guard;
            ended.await.unwrap_or(Ok(()))
        };
        return Ok((Box::pin(reading), writer));
    }
    let borrowed =
        link.system().zip(socket.lender().cloned()).map(|(system, lender)| BorrowedReader::new(&system, lender));
    let (reader, writer) = socket.split()?;
    let taking = link.clone();
    let inlet = link.inlet();
    let reading = read_frames(reader, inlet, move |batch| {
        match &borrowed {
            Some(borrowed) => borrowed.take(|| taking.take_batch(batch)),
            None => taking.take_batch(batch),
        }
        taking.start_reading_large();
    });
    Ok((Box::pin(reading), writer))
}

async fn report_lazily(link: Arc<Link>) {
    loop {
        link.reports.notified().await;
        sleep(LAZY).await;
        link.report();
    }
}

/// Reports the load of this process to the agent whenever it has changed, and reports the states whose saves fail.
async fn report_load(link: Arc<Link>) {
    let mut reported = (0, 0);
    loop {
        sleep(LOAD_EVERY).await;
        let Some(system) = link.system() else { continue };
        link.send_unsaved();
        let actors = system.registry.len() as u64;
        let cells = if actors <= WEIGHED_MAX { system.registry.all() } else { Vec::new() };
        let waiting = cells.iter().map(|cell| cell.head().load().0 as u64).sum();
        drop((cells, system));
        let (actors, waiting) = link.external.get().map_or((actors, waiting), |external| external.lock().load());
        if reported != (actors, waiting) {
            reported = (actors, waiting);
            link.say(&ToAgent::Load { actors, waiting });
        }
    }
}

impl AgentDial {
    async fn connect(self) -> Result<Socket> {
        match self {
            Self::Given(socket) => Ok(socket),
            Self::Inherited(descriptor) => match unix::adopt(descriptor) {
                Ok(stream) => Ok(stream.into()),
                Err(error) => {
                    Err(Error::new(Reason::Unreachable, format!("the inherited socket is not usable: {error}")))
                }
            },
            Self::Path(path) => match unix::connect(&path).await {
                Ok(stream) => Ok(stream.into()),
                Err(error) => Err(Error::new(Reason::Unreachable, no_agent(&path, &error))),
            },
        }
    }
}

/// Returns the error text for a failed connection to the agent's socket.
pub(crate) fn no_agent(path: &Path, error: &io::Error) -> String {
    let path = path.display();
    match error.kind() {
        // An agent is probably running. Do not suggest starting another one, because that would form a second cluster.
        io::ErrorKind::PermissionDenied => {
            format!(
                "this user cannot access the agent's socket {path}: {error}. Run the program as root or as the \
                 agent's user"
            )
        }
        _ => format!(
            "no agent is listening at {path}: {error}. Start one with `odeon agent`, or set ODEON_AGENT to the \
             path of its socket"
        ),
    }
}
