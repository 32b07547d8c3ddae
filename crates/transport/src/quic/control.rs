//! Requests, subscriptions and datagrams between two agents.
//!
//! Each request uses its own stream, so requests do not block each other and may arrive in any order. A subscription is a request with many
//! replies, which arrive in order and only as fast as the subscriber reads them. Datagrams may be lost.
//!
//! - **QC-1.** At most [`REQUESTS_MAX`] requests of each urgency are in flight in each direction. Further requests wait at the caller. A
//!   request counts until the peer has replied, even if the caller has stopped waiting.
//! - **QC-2.** An urgent request never waits for ordinary requests, because they may depend on its result.

mod answer;

#[cfg(feature = "simulation")]
use super::simulated;
use super::{
    connection::{CloseCode, Connection, ConnectionClosed, ConnectionInner, ConnectionPurpose, Peer},
    message,
    quiet::InUse,
};
use crate::BoxFuture;
use answer::{answer_all, receive_datagrams};
use bytes::Bytes;
use odeon_protocol::{
    erase::boxed,
    limits::{CONTROL_BYTES_MAX, REQUESTS_MAX},
};
use std::{fmt, io, sync::Arc, time::Duration};
use tokio::{
    runtime,
    sync::Semaphore,
    time::{Instant, timeout_at},
};

const REQUEST: u8 = 1;
const SUBSCRIBE: u8 = 2;
const ANSWER: u8 = 3;
const URGENT: u8 = 4;

/// QUIC sends streams of a higher priority first.
const URGENT_PRIORITY: i32 = 1;

/// Whether a request may wait for others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// The request may wait until the peer has replied to other requests.
    Ordinary,
    /// The request waits only for other urgent requests.
    Urgent,
}

/// The permits for requests in flight, by urgency.
#[derive(Debug)]
struct RequestPermits {
    ordinary: Arc<Semaphore>,
    urgent: Arc<Semaphore>,
}

impl Default for RequestPermits {
    fn default() -> Self {
        let room = || Arc::new(Semaphore::new(REQUESTS_MAX));
        Self { ordinary: room(), urgent: room() }
    }
}

impl RequestPermits {
    fn of(&self, urgency: Urgency) -> Arc<Semaphore> {
        match urgency {
            Urgency::Ordinary => self.ordinary.clone(),
            Urgency::Urgent => self.urgent.clone(),
        }
    }
}

/// Handles a peer's requests, subscriptions and datagrams.
pub trait ServePeer: Send + Sync + 'static {
    /// Replies to a request. The future runs to completion even if the peer has stopped waiting.
    fn request(&self, from: &Peer, body: Bytes) -> BoxFuture<'static, Bytes>;

    /// Serves a subscription until the future completes. The future is dropped if the subscriber disconnects.
    fn subscribe(&self, from: &Peer, body: Bytes, publisher: Publisher) -> BoxFuture<'static, ()>;

    /// Handles a datagram. Must not block.
    fn datagram(&self, from: &Peer, body: Bytes);
}

/// An active control connection, which lasts until either end closes it. Clones share the same connection.
#[derive(Clone, Debug)]
pub struct Control {
    connection: Connection,
    room: Arc<RequestPermits>,
    runtime: runtime::Handle,
}

/// The reason why a request got no reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request exceeds [`CONTROL_BYTES_MAX`], and was not sent.
    #[error("a request of {bytes} bytes exceeds the limit of {CONTROL_BYTES_MAX}")]
    TooBig {
        /// The size in bytes.
        bytes: usize,
    },
    /// The request was not sent, because too many others were in flight for the whole timeout.
    #[error("the peer was busy with {REQUESTS_MAX} other requests for {0:?}")]
    Busy(Duration),
    /// No reply arrived in time. The peer may have executed the request.
    #[error("no reply within {0:?}")]
    Timeout(Duration),
    /// The connection broke.
    #[error("the control connection was lost: {why}")]
    Lost {
        /// The cause.
        why: String,
        /// Whether the whole request had been written to the connection, so that the peer may have executed it.
        may_have_run: bool,
    },
}

impl RequestError {
    /// Returns whether the peer may have executed the request.
    #[must_use]
    pub const fn may_have_run(&self) -> bool {
        match self {
            Self::TooBig { .. } | Self::Busy(_) => false,
            Self::Timeout(_) => true,
            Self::Lost { may_have_run, .. } => *may_have_run,
        }
    }
}

/// Why a datagram was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DatagramError {
    /// The datagram exceeds [`Control::datagram_max`].
    #[error("a datagram of {bytes} bytes exceeds the network path's limit of {max}")]
    TooBig {
        /// The size in bytes.
        bytes: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// The connection broke.
    #[error("the control connection was lost")]
    Lost,
}

impl Control {
    /// Starts to serve the peer with `serve` until the connection closes. Must be called on the runtime that carries the connection.
    #[must_use]
    pub fn start(connection: Connection, serve: Arc<dyn ServePeer>) -> Self {
        debug_assert_eq!(connection.kind(), ConnectionPurpose::Control);
        match connection.inner() {
            ConnectionInner::Quic(quic) => {
                tokio::spawn(boxed(answer_all(quic.clone(), connection.peer().clone(), serve.clone())));
                tokio::spawn(boxed(receive_datagrams(quic.clone(), connection.peer().clone(), serve)));
            }
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(held) => held.0.serve(serve),
        }
        Self { connection, room: Arc::default(), runtime: runtime::Handle::current() }
    }

    /// Returns the connection.
    #[must_use]
    pub const fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Sends a request and waits for the reply. Dropping the future does not cancel the request.
    ///
    /// # Errors
    /// Fails with a [`RequestError`], which shows whether the peer may have executed the request.
    pub async fn request(&self, body: Bytes, within: Duration, urgency: Urgency) -> Result<Bytes, RequestError> {
        if body.len() > CONTROL_BYTES_MAX {
            return Err(RequestError::TooBig { bytes: body.len() });
        }
        let until = Instant::now() + within;
        let Ok(Ok(room)) = timeout_at(until, self.room.of(urgency).acquire_owned()).await else {
            return Err(RequestError::Busy(within));
        };
        let connection = self.connection.clone();
        // Use a separate task, so that the permit is held until the peer replies, even if the caller stops waiting (QC-1).
        let asked = self.runtime.spawn(boxed(async move {
            let answer = exchange(&connection, body, urgency).await;
            drop(room);
            answer
        }));
        match timeout_at(until, asked).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(RequestError::Lost { why: "the agent is stopping".into(), may_have_run: true }),
            Err(_) => Err(RequestError::Timeout(within)),
        }
    }

    /// Requests a stream of replies.
    ///
    /// # Errors
    /// Fails like [`Self::request`].
    pub async fn subscribe(&self, body: Bytes) -> Result<Subscription, RequestError> {
        if body.len() > CONTROL_BYTES_MAX {
            return Err(RequestError::TooBig { bytes: body.len() });
        }
        let in_use = self.connection.begin_use();
        let answers = match self.connection.inner() {
            ConnectionInner::Quic(quic) => {
                ControlAnswers::Quic(ask(quic, SUBSCRIBE, body).await.map_err(|why| lost(quic, &why, false))?)
            }
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(held) => ControlAnswers::Simulated(held.0.subscribe(body)?),
        };
        Ok(Subscription { answers, _connection: self.connection.clone(), _in_use: in_use })
    }

    /// Sends a datagram, which may be lost.
    ///
    /// # Errors
    /// See [`DatagramError`].
    pub fn datagram(&self, body: Bytes) -> Result<(), DatagramError> {
        let bytes = body.len();
        let _in_use = self.connection.begin_use();
        match self.connection.inner() {
            ConnectionInner::Quic(quic) => quic.send_datagram(body).map_err(|error| match error {
                quinn::SendDatagramError::TooLarge => DatagramError::TooBig { bytes, max: self.datagram_max() },
                _ => DatagramError::Lost,
            }),
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(held) => held.0.datagram(body).then_some(()).ok_or(DatagramError::Lost),
        }
    }

    /// Returns the current size limit of a datagram. It is about 1160 bytes at first, and grows once the path's MTU has been measured.
    #[must_use]
    pub fn datagram_max(&self) -> usize {
        match self.connection.inner() {
            ConnectionInner::Quic(quic) => quic.max_datagram_size().unwrap_or(0),
            #[cfg(feature = "simulation")]
            ConnectionInner::Simulated(_) => simulated::DATAGRAM_MAX,
        }
    }

    /// Waits until the connection closes.
    pub async fn closed(&self) -> ConnectionClosed {
        self.connection.closed().await
    }

    /// Closes the connection. Requests in flight fail.
    pub fn close(&self, code: CloseCode, text: &str) {
        self.connection.close(code, text);
    }
}

async fn exchange(connection: &Connection, body: Bytes, urgency: Urgency) -> Result<Bytes, RequestError> {
    let _in_use = connection.begin_use();
    match connection.inner() {
        ConnectionInner::Quic(quic) => exchange_over_quic(quic, body, urgency).await.map_err(|error| match error {
            RequestError::Lost { may_have_run, .. } if connection.has_timed_out() => {
                RequestError::Lost { why: ConnectionClosed::from(quinn::ConnectionError::TimedOut).text, may_have_run }
            }
            error => error,
        }),
        #[cfg(feature = "simulation")]
        ConnectionInner::Simulated(held) => held.0.request(body).await,
    }
}

async fn exchange_over_quic(quic: &quinn::Connection, body: Bytes, urgency: Urgency) -> Result<Bytes, RequestError> {
    let kind = if urgency == Urgency::Urgent { URGENT } else { REQUEST };
    let mut receive = ask(quic, kind, body).await.map_err(|why| lost(quic, &why, false))?;
    match message::read(&mut receive, CONTROL_BYTES_MAX).await {
        Ok(Some((_, answer))) => Ok(answer),
        Ok(None) => Err(lost(quic, &io::ErrorKind::UnexpectedEof.into(), true)),
        Err(why) => Err(lost(quic, &why, true)),
    }
}

/// Sends one message on a new stream. If this fails, the peer has not received the whole message.
async fn ask(quic: &quinn::Connection, kind: u8, body: Bytes) -> io::Result<quinn::RecvStream> {
    let (mut send, receive) = quic.open_bi().await?;
    if kind == URGENT {
        let _ = send.set_priority(URGENT_PRIORITY);
    }
    message::write(&mut send, kind, body).await?;
    let _ = send.finish();
    Ok(receive)
}

/// Prefers the reason for which the connection closed, because it is more informative than the stream's error.
fn lost(quic: &quinn::Connection, why: &io::Error, may_have_run: bool) -> RequestError {
    let end = quic.close_reason().map(|reason| ConnectionClosed::from(reason).to_string());
    RequestError::Lost { why: end.unwrap_or_else(|| why.to_string()), may_have_run }
}

/// An ordered stream of replies to one request.
#[derive(Debug)]
pub struct Subscription {
    answers: ControlAnswers,
    _connection: Connection,
    _in_use: Option<InUse>,
}

#[derive(Debug)]
enum ControlAnswers {
    Quic(quinn::RecvStream),
    #[cfg(feature = "simulation")]
    Simulated(simulated::Subscribed),
}

impl Subscription {
    /// Returns the next reply, or `None` once the publisher has ended the subscription. This method is not cancel safe.
    ///
    /// # Errors
    /// Fails if the connection is lost or the peer violates the protocol.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        match &mut self.answers {
            ControlAnswers::Quic(receive) => Ok(message::read(receive, CONTROL_BYTES_MAX).await?.map(|(_, body)| body)),
            #[cfg(feature = "simulation")]
            ControlAnswers::Simulated(subscribed) => subscribed.next().await,
        }
    }
}

/// The sending end of a subscription.
pub struct Publisher {
    subscriber: Subscriber,
}

enum Subscriber {
    Quic(quinn::SendStream),
    #[cfg(feature = "simulation")]
    Simulated(Arc<simulated::ConnectionEnd>, u64),
}

impl Publisher {
    #[cfg(feature = "simulation")]
    pub(super) const fn simulated(end: Arc<simulated::ConnectionEnd>, id: u64) -> Self {
        Self { subscriber: Subscriber::Simulated(end, id) }
    }

    /// Sends a reply, and waits while the subscriber lags behind. This method is not cancel safe.
    ///
    /// # Errors
    /// Fails if the subscriber is gone or the reply is too big.
    pub async fn send(&mut self, body: Bytes) -> io::Result<()> {
        if body.len() > CONTROL_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the control message exceeds the size limit"));
        }
        match &mut self.subscriber {
            Subscriber::Quic(send) => message::write(send, ANSWER, body).await,
            #[cfg(feature = "simulation")]
            Subscriber::Simulated(end, id) => end.publish(*id, body),
        }
    }
}

impl fmt::Debug for Publisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.subscriber {
            Subscriber::Quic(send) => write!(f, "Publisher({})", send.id()),
            #[cfg(feature = "simulation")]
            Subscriber::Simulated(_, id) => write!(f, "Publisher({id})"),
        }
    }
}
