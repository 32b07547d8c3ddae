//! A client of an agent that sends JSON messages and control requests, without any actor code. The command line and the agent's HTTP
//! gateway both use it.

mod stream;
mod subscription;

pub use stream::{JsonReply, JsonStream};
pub use subscription::JsonSubscription;

use crate::{
    frame_io::{FrameGate, Inlet, Outbox, ReadError, read_frames, write_frames},
    socket::Socket,
};
use odeon_protocol::{
    Address, Direct, Failure, Reason, Serial,
    control::{self, FromAgent, ToAgent, Welcome},
    erase::boxed,
    fast_hash::FastHash,
    frame::{Class, Codec, Extension, Frame, Header, Kind, UnknownFields, flags},
    limits::BODY_BYTES_MAX,
    stream::STREAM_FINGERPRINT,
    workflow::{KeyedMessage, WORKFLOW_MESSAGE, WorkflowReply, WorkflowRequest},
};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};
use subscription::JsonTopics;
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};

/// A message with a JSON body.
#[derive(Clone, Copy, Debug)]
pub struct JsonMessage<'a> {
    /// The receiver.
    pub target: &'a Address,
    /// The message's name, with or without the crate prefix.
    pub name: &'a str,
    /// The message's fields, as JSON.
    pub body: &'a [u8],
    /// Further extensions of its frame.
    pub extensions: &'a [Extension<'a>],
}

enum Response {
    Reply(JsonReply),
    Control(Box<FromAgent>),
}

#[derive(Default)]
struct Requests {
    /// Pending requests, keyed by correlation, request or flow number. All three come from the same counter.
    waiting: HashMap<u64, oneshot::Sender<Result<Response, Failure>>, FastHash>,
    /// Why the connection was lost.
    lost: Option<String>,
    /// Why the agent has disconnected this client, if its token is no longer valid.
    refusal: Option<String>,
}

/// A connection to an agent. Dropping it closes the connection.
pub struct JsonClient {
    outbox: Outbox,
    me: Direct,
    next: AtomicU32,
    requests: Arc<Mutex<Requests>>,
    topics: Arc<JsonTopics>,
    reader: JoinHandle<()>,
}

impl JsonClient {
    /// Takes over a socket whose handshake has ended with `welcome`.
    ///
    /// # Errors
    /// Fails if the socket cannot be registered with the runtime.
    pub fn start(socket: Socket, welcome: &Welcome) -> io::Result<Self> {
        let (reader, writer) = socket.split()?;
        let outbox = Outbox::default();
        let requests = Arc::<Mutex<Requests>>::default();
        let writing = outbox.clone();
        let reading = outbox.clone();
        let answered = requests.clone();
        let topics = Arc::new(JsonTopics::new(outbox.clone()));
        let subscribed = topics.clone();
        tokio::spawn(boxed(async move { write_frames(&writing, writer).await }));
        let reader = tokio::spawn(boxed(async move {
            let end = read_frames(reader, Inlet::new(reading.clone(), FrameGate::default()), |batch| {
                let frames = batch.into_iter().filter_map(|bytes| Frame::read(bytes.freeze()).ok());
                let frames = frames.inspect(|frame| {
                    subscribed.receive(frame);
                    refusal_in(frame).into_iter().for_each(|text| answered.lock().refusal = Some(text));
                });
                for (number, response) in frames.filter_map(|frame| response(&frame)) {
                    let caller = answered.lock().waiting.remove(&number);
                    // The caller may have stopped waiting.
                    drop(caller.map(|caller| caller.send(response)));
                }
            });
            let lost = why_lost(&end.await);
            reading.close();
            subscribed.close();
            let mut requests = answered.lock();
            requests.lost = requests.refusal.clone().or(Some(lost));
            requests.waiting.clear();
        }));
        let serial = Serial(Serial::first_of(welcome.block).0.max(1));
        let me = Direct { node: welcome.node, boot: welcome.boot, serial };
        Ok(Self { outbox, me, next: AtomicU32::new(1), requests, topics, reader })
    }

    /// Sends an ask, and returns the JSON of the reply.
    ///
    /// # Errors
    /// Fails with [`Reason::Deadline`] if no reply arrives within `wait`, and otherwise with the reason of the failure.
    pub async fn ask(&self, message: JsonMessage<'_>, wait: Duration) -> Result<Vec<u8>, Failure> {
        Ok(self.ask_any(message, wait).await?.json)
    }

    /// Does the same as [`Self::ask`] for a message whose reply may be a stream.
    ///
    /// # Errors
    /// Fails like [`Self::ask`].
    pub async fn ask_any(&self, message: JsonMessage<'_>, wait: Duration) -> Result<JsonReply, Failure> {
        let correlation = u64::from(self.number());
        let remaining_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let header = Header { correlation, remaining_ms, ..Header::new(Kind::Ask) };
        match self.exchange(correlation, self.frame(header, message), wait).await? {
            Response::Reply(reply) => Ok(reply),
            Response::Control(_) => Err(mismatch()),
        }
    }

    /// Sends an ask with an idempotency key, and returns the JSON of the reply.
    ///
    /// # Errors
    /// Fails like [`Self::ask`], and with [`Reason::Unsupported`] if the actor cannot store the key or has it for another message.
    pub async fn ask_keyed(&self, message: JsonMessage<'_>, key: &str, wait: Duration) -> Result<Vec<u8>, Failure> {
        let text = str::from_utf8(message.body)
            .map_err(|error| Failure::not_run(Reason::Decode, format!("the message is not valid UTF-8: {error}")))?;
        let unknown_fields = UnknownFields::of(message.extensions.iter().cloned());
        let inner = KeyedMessage::Json { name: message.name.to_owned(), text: text.to_owned(), unknown_fields };
        let request = WorkflowRequest::Keyed { key: key.into(), message: inner };
        match self.ask_workflow(message.target, &request, message.extensions, wait).await? {
            WorkflowReply::Json(reply) => Ok(reply.into_bytes()),
            _ => Err(mismatch()),
        }
    }

    /// Sends the built-in message of [workflows](odeon_protocol::workflow).
    ///
    /// # Errors
    /// Fails like [`Self::ask`].
    pub async fn ask_workflow(
        &self,
        target: &Address,
        request: &WorkflowRequest,
        extensions: &[Extension<'_>],
        wait: Duration,
    ) -> Result<WorkflowReply, Failure> {
        let body = &request.to_json();
        let reply = self.ask(JsonMessage { target, name: WORKFLOW_MESSAGE, body, extensions }, wait).await;
        let reply = reply?;
        WorkflowReply::from_json(&reply).ok_or_else(mismatch)
    }

    /// Sends a tell, and returns whether it was handled within `wait`.
    ///
    /// # Errors
    /// Fails if the message is returned or its handler fails within that time.
    pub async fn tell(&self, message: JsonMessage<'_>, wait: Duration) -> Result<bool, Failure> {
        let flow = self.number();
        let header = Header { flow, flags: flags::OPENS | flags::REPORT, ..Header::new(Kind::Tell) };
        match self.exchange(flow.into(), self.frame(header, message), wait).await {
            Ok(_) => Ok(true),
            Err(failure) if failure.reason == Reason::Deadline => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Sends the control message that `request` makes for a request number, and returns the agent's response.
    ///
    /// # Errors
    /// Fails if the connection is lost, or if no response arrives within `wait`.
    pub async fn request(&self, request: impl FnOnce(u64) -> ToAgent, wait: Duration) -> Result<FromAgent, Failure> {
        let number = u64::from(self.number());
        match self.exchange(number, control_frame(&request(number)), wait).await? {
            Response::Control(response) => Ok(*response),
            Response::Reply(_) => Err(mismatch()),
        }
    }

    /// Sends a control message that has no response.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub fn notify(&self, message: &ToAgent) -> Result<(), Failure> {
        self.outbox.try_push_bytes(Class::Urgent, control_frame(message).bytes()).map_err(|_| self.gone())
    }

    /// Returns the next request number. It is never zero, because that means "no flow".
    fn number(&self) -> u32 {
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number != 0 {
                return number;
            }
        }
    }

    fn frame(&self, header: Header, message: JsonMessage<'_>) -> Frame {
        let (to, kind) = match message.target {
            Address::Direct(place) => (*place, 0),
            Address::Troupe(troupe) => (*troupe, flags::TROUPE),
            Address::Named { starts, .. } => (Direct::NONE, if *starts { flags::STARTS } else { 0 }),
        };
        let header = Header { codec: Codec::Json, from: self.me, to, flags: header.flags | kind, ..header };
        let mut extensions = vec![Extension::Message(message.name)];
        extensions.extend(message.target.name().map(|name| Extension::To(name)));
        extensions.extend_from_slice(message.extensions);
        Frame::new(header, &extensions, message.body)
    }

    async fn exchange(&self, number: u64, frame: Frame, wait: Duration) -> Result<Response, Failure> {
        // The agent would close the connection, which fails all other requests on it too.
        let bytes = frame.body_slice().len();
        if bytes > BODY_BYTES_MAX {
            let text = format!("the message is {bytes} bytes, but the limit is {BODY_BYTES_MAX}");
            return Err(Failure::not_run(Reason::TooBig, text));
        }
        let (sender, response) = oneshot::channel();
        self.requests.lock().waiting.insert(number, sender);
        let _forget = Forget(&self.requests, number);
        let answered = async {
            self.outbox.push_bytes(Class::Normal, frame.bytes()).await.map_err(|_| self.gone())?;
            response.await.unwrap_or_else(|_| Err(Failure { may_have_run: true, ..self.gone() }))
        };
        timeout(wait, answered).await.unwrap_or_else(|_| {
            Err(Failure { reason: Reason::Deadline, text: format!("no reply within {wait:?}"), may_have_run: true })
        })
    }

    /// Returns why the agent has disconnected this client, if its token has expired or was revoked.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        self.requests.lock().refusal.clone()
    }

    fn gone(&self) -> Failure {
        let lost = self.requests.lock().lost.clone();
        Failure::not_run(Reason::Unreachable, lost.unwrap_or_else(|| "the connection to the agent was lost".to_owned()))
    }
}

impl Drop for JsonClient {
    fn drop(&mut self) {
        self.outbox.close();
        self.reader.abort();
        self.topics.close();
    }
}

impl fmt::Debug for JsonClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonClient").field("me", &self.me).finish_non_exhaustive()
    }
}

/// Removes a pending request when its caller stops waiting.
struct Forget<'a>(&'a Mutex<Requests>, u64);

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.0.lock().waiting.remove(&self.1);
    }
}

/// Encodes a control message as a frame.
#[must_use]
pub fn control_frame(message: &ToAgent) -> Frame {
    const NONE: &[Extension<'_>] = &[];
    Frame::new(Header { class: Class::Urgent, ..Header::new(Kind::Control) }, NONE, &control::encode(message))
}

/// Returns the failure for a response of the wrong kind.
#[must_use]
pub fn mismatch() -> Failure {
    let text = "the agent's response does not match the request".to_owned();
    Failure { reason: Reason::Protocol, text, may_have_run: true }
}

/// Returns the number of the request that a frame answers, and the answer.
fn response(frame: &Frame) -> Option<(u64, Result<Response, Failure>)> {
    let header = &frame.header;
    match header.kind {
        Kind::Reply => {
            let reply =
                JsonReply { json: frame.body_slice().to_vec(), is_stream: header.fingerprint == STREAM_FINGERPRINT };
            Some((header.correlation, Ok(Response::Reply(reply))))
        }
        Kind::Settled => {
            let lost = |text| Err(Failure { reason: Reason::WorkerLost, text, may_have_run: true });
            Some((
                header.flow.into(),
                header.lost_with_member().map_or(Ok(Response::Reply(JsonReply::default())), lost),
            ))
        }
        Kind::Failure | Kind::Returned => {
            let (reason, text) = frame.reason().unwrap_or((Reason::Protocol, "no reason was given"));
            let failure = Failure { reason, text: text.to_owned(), may_have_run: header.has(flags::MAY_HAVE_RUN) };
            Some((if header.correlation == 0 { header.flow.into() } else { header.correlation }, Err(failure)))
        }
        Kind::Control => {
            let message = control::decode(frame.body_slice()).ok()?;
            let (FromAgent::Admin { request, .. }
            | FromAgent::BackupRead { request, .. }
            | FromAgent::Created { request, .. }
            | FromAgent::Found { request, .. }
            | FromAgent::Subscribed { request, .. }) = message
            else {
                return None;
            };
            Some((request, Ok(Response::Control(Box::new(message)))))
        }
        Kind::Tell | Kind::Ask | Kind::Signal | Kind::Void | Kind::Chunk | Kind::Credit | Kind::Publish => None,
    }
}

fn refusal_in(frame: &Frame) -> Option<String> {
    match (frame.header.kind == Kind::Control).then(|| control::decode(frame.body_slice()))? {
        Ok(FromAgent::Refused { text }) => Some(text),
        _ => None,
    }
}

fn why_lost(end: &Result<(), ReadError>) -> String {
    match end {
        Ok(()) => "the agent closed the connection".to_owned(),
        Err(error) => format!("the connection to the agent failed: {error}"),
    }
}
