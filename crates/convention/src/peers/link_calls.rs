//! Requests that travel as frames over the data link: batches of saves, and placements of global names.
//!
//! A request on a control connection costs a QUIC stream, three tasks and several thread switches. A frame needs no task, and shares its
//! packet with other frames. This type only keeps the books, and [`super::links`] moves the frames.
//!
//! - **LC-1.** A reply completes a request only if it comes from the host that was asked and names this incarnation. Request numbers
//!   start again with each incarnation, so an old reply could otherwise acknowledge a new save.
//! - **LC-2.** Only requests that are safe to repeat use the link, because they are repeated if it breaks.
//! - **LC-3.** At most [`LINK_CALLS_MAX`] requests are in flight to each peer, and at most that many are served for each peer.

use bytes::Bytes;
use odeon_protocol::{
    Boot, Direct, NodeId, Reason,
    appended::decode_known,
    control::{Refusal, encode, encode_with_capacity},
    frame::{Class, Frame, Header, Kind, flags, kind_of},
    limits::{LARGE_FRAME_BYTES, LINK_CALLS_MAX},
    peer::{PeerReply, PeerRequest},
    state::StateRequest,
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, fmt, mem, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

/// After a batch of saves has timed out, the link to that peer is avoided for this long, because its replies may be queued behind many messages.
const AVOID_AFTER_TIMEOUT: Duration = Duration::from_secs(10);

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct LinkCalls {
    me: Direct,
    state: Arc<Mutex<CallsState>>,
}

#[derive(Debug, Default)]
struct CallsState {
    last_number: u64,
    peers: BTreeMap<NodeId, PeerCalls>,
}

/// Takes the reply to a request, or `None` if the link has broken. It runs on the router's thread and must not block.
pub type ReplyTo = Box<dyn FnOnce(Option<PeerReply>) + Send>;

struct PeerCalls {
    waiting: BTreeMap<u64, ReplyTo>,
    serving: Arc<Semaphore>,
    avoided_until: Option<Instant>,
}

impl fmt::Debug for PeerCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerCalls").field("waiting", &self.waiting.len()).finish_non_exhaustive()
    }
}

impl Default for PeerCalls {
    fn default() -> Self {
        Self { waiting: BTreeMap::new(), serving: Arc::new(Semaphore::new(LINK_CALLS_MAX)), avoided_until: None }
    }
}

/// A request that is waiting for its reply. Dropping it frees its place.
#[derive(Debug)]
pub struct OpenCall {
    calls: Arc<Mutex<CallsState>>,
    node: NodeId,
    number: u64,
    /// Whether the peer replies promptly. A placement waits for the actor to start, so its timeout does not imply a slow link.
    is_prompt: bool,
}

/// A peer's request.
pub(crate) struct IncomingCall {
    /// The request and its place among those being served, or the reason why it is refused.
    pub(crate) request: Result<(PeerRequest, OwnedSemaphorePermit), Refusal>,
    pub(crate) reply_to: ReplyAddress,
}

/// The header of the reply to a request.
pub(crate) struct ReplyAddress(Header);

/// Returns whether a frame from another agent is a request or a reply of this module.
pub(crate) fn is_call(frame: &[u8]) -> bool {
    kind_of(frame) == Some(Kind::Control)
}

/// Returns whether a frame is a request of this module.
pub(crate) fn is_request(frame: &[u8]) -> bool {
    is_call(frame) && Header::read(frame).is_ok_and(|(header, _)| header.has(flags::OPENS))
}

/// Returns the rough size of a request, if it is safe to repeat (LC-2) and has a small reply.
fn size_on_link(request: &PeerRequest) -> Option<usize> {
    match request {
        PeerRequest::States { requests, .. } => size_of_small_saves(requests),
        PeerRequest::Place { spec, .. } => spec.global_name.as_ref().map(|name| name.len() + spec.args.len()),
        _ => None,
    }
}

fn size_of_small_saves(requests: &[StateRequest]) -> Option<usize> {
    let bytes = |request: &StateRequest| if let StateRequest::Save(save) = request { Some(save.bytes()) } else { None };
    requests.iter().map(bytes).sum::<Option<usize>>().filter(|bytes| *bytes <= LARGE_FRAME_BYTES)
}

/// Returns whether both a batch and its reply are small. The reply to a load may be large.
pub fn are_small_saves(requests: &[StateRequest]) -> bool {
    size_of_small_saves(requests).is_some()
}

impl LinkCalls {
    pub(crate) fn new(node: NodeId, boot: Boot) -> Self {
        Self { me: Direct { node, boot, ..Direct::NONE }, state: Arc::default() }
    }

    /// Registers a request and returns its frame, or `None` if it has to use the control connection.
    pub(crate) fn begin(&self, node: NodeId, request: &PeerRequest, then: ReplyTo) -> Option<(OpenCall, Bytes)> {
        let body = encode_with_capacity(request, size_on_link(request)?);
        let number = {
            let CallsState { last_number, peers } = &mut *self.state.lock();
            let peer = peers.entry(node).or_default();
            peer.avoided_until.take_if(|until| *until <= Instant::now());
            if peer.avoided_until.is_some() || peer.waiting.len() >= LINK_CALLS_MAX {
                return None;
            }
            *last_number += 1;
            peer.waiting.insert(*last_number, then);
            *last_number
        };
        let is_prompt = matches!(request, PeerRequest::States { .. });
        let call = OpenCall { calls: self.state.clone(), node, number, is_prompt };
        let header = Header { flags: flags::OPENS, from: self.me, correlation: number, ..call_header() };
        let frame = Frame::new(header, &[], &body).into_bytes();
        (frame.len() <= LARGE_FRAME_BYTES).then_some((call, frame))
    }

    /// Takes a frame for which [`is_call`] is true. A reply completes its request, and a request is returned.
    pub(crate) fn receive(&self, from: NodeId, frame: Bytes) -> Option<IncomingCall> {
        let frame = Frame::read(frame).ok()?;
        let Header { to, correlation, .. } = frame.header;
        if frame.header.has(flags::OPENS) {
            let reply_to = ReplyAddress(Header { to: frame.header.from, correlation, ..call_header() });
            return Some(IncomingCall { request: self.admit(from, &frame), reply_to });
        }
        if to == self.me {
            let waiting = self.state.lock().peers.get_mut(&from)?.waiting.remove(&correlation)?;
            // If the reply cannot be decoded, the caller repeats the request.
            waiting(decode_known(frame.body_slice()).ok());
        }
        None
    }

    fn admit(&self, from: NodeId, frame: &Frame) -> Result<(PeerRequest, OwnedSemaphorePermit), Refusal> {
        let request = (frame.bytes().len() <= LARGE_FRAME_BYTES).then(|| decode_known(frame.body_slice()).ok());
        let request = request.flatten().filter(|request| size_on_link(request).is_some());
        let request =
            request.ok_or_else(|| Refusal::new(Reason::Protocol, "this request is not valid on a data link"))?;
        let serving = self.state.lock().peers.entry(from).or_default().serving.clone();
        let busy = |_| Refusal::new(Reason::Unreachable, "the agent is busy with too many requests from this host");
        Ok((request, serving.try_acquire_owned().map_err(busy)?))
    }

    /// Ends the wait of all requests to a peer, because its link is broken.
    pub(crate) fn abandon(&self, node: NodeId) {
        let waiting = self.state.lock().peers.get_mut(&node).map(|peer| mem::take(&mut peer.waiting));
        waiting.into_iter().flatten().for_each(|(_, then)| then(None));
    }

    /// Like [`Self::abandon`], for a peer whose incarnation is dead.
    pub(crate) fn forget(&self, node: NodeId) {
        let peer = self.state.lock().peers.remove(&node);
        peer.into_iter().flat_map(|peer| peer.waiting).for_each(|(_, then)| then(None));
    }
}

/// Calls are urgent, so that a lane that is full of messages still accepts them.
fn call_header() -> Header {
    Header { class: Class::Urgent, ..Header::new(Kind::Control) }
}

impl OpenCall {
    /// Records that the reply did not arrive in time.
    pub fn timed_out(self) {
        if let Some(peer) = self.calls.lock().peers.get_mut(&self.node).filter(|_| self.is_prompt) {
            peer.avoided_until = Some(Instant::now() + AVOID_AFTER_TIMEOUT);
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        if let Some(peer) = self.calls.lock().peers.get_mut(&self.node) {
            peer.waiting.remove(&self.number);
        }
    }
}

impl ReplyAddress {
    /// Returns the frame that carries the reply.
    pub(crate) fn frame(self, reply: &PeerReply) -> Bytes {
        Frame::new(self.0, &[], &encode(reply)).into_bytes()
    }
}

#[cfg(test)]
mod tests;
