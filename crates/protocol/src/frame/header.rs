//! The fixed-size header of a frame.

use super::FrameError;
use crate::{
    address::Direct,
    frame::FRAME_VERSION,
    id::{Boot, NodeId, Serial},
    limits::{EXTENSION_BYTES_MAX, FRAME_BYTES_MAX},
};
use bytes::{Buf, BytesMut};
use serde::{Deserialize, Serialize};

/// The header's size, its length field included.
pub const HEADER_BYTES: usize = 112;
pub(super) const LENGTH_BYTES: usize = 4;

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Kind {
    /// A message without a reply.
    Tell = 1,
    /// A message that is answered by `Reply` or `Failure` with the same correlation.
    Ask = 2,
    /// The answer to an ask; the body is the reply.
    Reply = 3,
    /// The error of a failed ask. It has a [`super::Extension::Reason`], and the body is the error's text.
    Failure = 4,
    /// A message that is returned unhandled. It has the message's body and type, and a [`super::Extension::Reason`]. `to` and `from` are
    /// swapped.
    Returned = 5,
    /// Reports that `correlation` messages of `flow`, beginning with number `sequence`, are settled because their handlers have finished.
    /// `from` is their receiver, and `from_epoch` its epoch. With [`flags::MAY_HAVE_RUN`], they were instead lost with that member of a
    /// troupe ([`super::Extension::Troupe`]).
    Settled = 6,
    /// A lifecycle signal to an actor: the body is a [`crate::control::Signal`].
    Signal = 7,
    /// Between a process and its agent: the body is a message of [`crate::control`].
    Control = 8,
    /// Between agents: a placeholder for a withdrawn frame, which preserves the lane's numbering. It is never delivered.
    Void = 9,
    /// Between a process and its agent: the body is the next piece of a stream of large frames, see
    /// [`crate::limits::LARGE_FRAME_BYTES`].
    Chunk = 10,
    /// Between a process and its agent: `correlation` chunks were consumed, so that many more may be sent.
    Credit = 11,
    /// A message for all subscribers of a topic. See [`crate::topic`].
    Publish = 12,
}

impl Kind {
    const fn from_wire(number: u8) -> Option<Self> {
        Some(match number {
            1 => Self::Tell,
            2 => Self::Ask,
            3 => Self::Reply,
            4 => Self::Failure,
            5 => Self::Returned,
            6 => Self::Settled,
            7 => Self::Signal,
            8 => Self::Control,
            9 => Self::Void,
            10 => Self::Chunk,
            11 => Self::Credit,
            12 => Self::Publish,
            _ => return None,
        })
    }
}

/// The traffic class of a frame, which keeps it from waiting behind other traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Class {
    /// Messages.
    #[default]
    Normal = 0,
    /// Chunks of large frames, and frames that must not overtake any large frame.
    Bulk = 1,
    /// Settled reports, signals, control.
    Urgent = 2,
}

/// The encoding of a message body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Codec {
    /// Raw bytes without an encoding.
    #[default]
    Raw = 0,
    /// postcard, which is used between processes.
    Postcard = 1,
    /// CBOR, which is reserved for other languages. The Rust runtime rejects it.
    Cbor = 2,
    /// JSON, which is used by external clients such as the command line and HTTP.
    Json = 3,
}

/// Flag bits of a header.
pub mod flags {
    /// The first frame of a flow: sequence numbers restart.
    pub const OPENS: u16 = 1;
    /// The message starts its actor if the actor is not running.
    pub const STARTS: u16 = 1 << 1;
    /// On a returned message or a failure: the handler may have run. On a settled report: the messages are lost.
    pub const MAY_HAVE_RUN: u16 = 1 << 2;
    /// The message type allows a second run.
    pub const IDEMPOTENT: u16 = 1 << 3;
    /// `to` is a troupe; its agent picks the member.
    pub const TROUPE: u16 = 1 << 4;
    /// The sender wants a `Settled` report as soon as this message is settled.
    pub const REPORT: u16 = 1 << 5;
    /// The frame is a barrier, not a message. It keeps its position among the messages of its flow. Its actor never sees it.
    pub const FENCE: u16 = 1 << 6;
    /// On a message: its flow uses [`FLOW_WINDOW`](crate::limits::FLOW_WINDOW).
    pub const WIDE: u16 = 1 << 7;
    /// On a failure: the body is the serialized pair of its text and a traceback, instead of the text alone.
    pub const TRACED: u16 = 1 << 7;
    /// On a greeting: the process runs an actor system, which can have inboxes.
    pub const RUNS_SYSTEM: u16 = 1 << 8;
    /// On the agent's reply to a greeting: the worker is a new version that is being checked, and does not serve yet.
    pub const STAGED: u16 = 1 << 9;
    /// On a greeting: its descriptor is shared memory for the link's frames. On the agent's reply: the memory is accepted, and the last
    /// descriptor is the socket on which either side signals that there is room again.
    pub const SHARES_MEMORY: u16 = 1 << 10;
    /// The lowest of four bits: see [`super::Header::bounced`].
    pub const BOUNCED_LOW: u16 = 1 << 8;
    /// The lowest of four bits: see [`super::Header::copy`].
    pub const COPY_LOW: u16 = 1 << 12;
}

/// The fixed part of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The kind of frame.
    pub kind: Kind,
    /// Its traffic class.
    pub class: Class,
    /// The encoding of the body.
    pub codec: Codec,
    /// Bits of [`flags`].
    pub flags: u16,
    /// The remaining time in milliseconds, or 0 for no limit.
    pub remaining_ms: u32,
    /// The receiver, or [`Direct::NONE`] if only [`super::Extension::To`] names it.
    pub to: Direct,
    /// The sender.
    pub from: Direct,
    /// The receiver's epoch as far as the sender knows it, or 0.
    pub to_epoch: u64,
    /// The sender's epoch; 0 for none.
    pub from_epoch: u64,
    /// The flow, chosen by the sender's process; 0 for none. See [`FLOW_ORDER_BITS`].
    pub flow: u32,
    /// The message's number in its flow, from 0.
    pub sequence: u32,
    /// Matches a reply with its ask.
    pub correlation: u64,
    /// FNV-1a of the message's wire name.
    pub type_id: u64,
    /// The message's schema; 0 with JSON and CBOR.
    pub fingerprint: u64,
}

impl Header {
    /// A header of that kind with everything else zero.
    #[must_use]
    pub const fn new(kind: Kind) -> Self {
        Self {
            kind,
            class: Class::Normal,
            codec: Codec::Raw,
            flags: 0,
            remaining_ms: 0,
            to: Direct::NONE,
            from: Direct::NONE,
            to_epoch: 0,
            from_epoch: 0,
            flow: 0,
            sequence: 0,
            correlation: 0,
            type_id: 0,
            fingerprint: 0,
        }
    }

    /// Whether a bit of [`flags`] is set.
    #[must_use]
    pub const fn has(&self, flag: u16) -> bool {
        self.flags & flag != 0
    }

    /// Returns the error text for messages that were lost with a troupe member, or `None` if this is not such a report.
    #[must_use]
    pub fn lost_with_member(&self) -> Option<String> {
        let is_lost = self.kind == Kind::Settled && self.has(flags::MAY_HAVE_RUN);
        is_lost.then(|| format!("odeon:{}, a member of a troupe, was lost with its process or host", self.from))
    }

    /// Returns how often agents have forwarded this frame to another instance (0 to 15).
    #[must_use]
    pub const fn bounced(&self) -> u16 {
        self.flags / flags::BOUNCED_LOW % 16
    }

    /// Returns the retransmission number, which wraps after 15. The sender's agent increments it each time the message is returned and sent
    /// elsewhere.
    #[must_use]
    pub const fn copy(&self) -> u16 {
        self.flags / flags::COPY_LOW
    }

    /// Writes the header of a frame with that many bytes of extensions and body.
    pub fn write(&self, out: &mut BytesMut, extension_bytes: usize, body_bytes: usize) {
        debug_assert!(extension_bytes <= EXTENSION_BYTES_MAX, "the extensions exceed their size limit");
        let length = HEADER_BYTES - LENGTH_BYTES + extension_bytes + body_bytes;
        debug_assert!(length + LENGTH_BYTES <= FRAME_BYTES_MAX, "the frame exceeds its size limit");
        out.reserve(length + LENGTH_BYTES);
        // Write whole words, because a copy that reads across several smaller recent stores has to wait for all of them.
        let halves = |low: u32, high: u32| u64::from(low) | u64::from(high) << 32;
        let small = u32::from_le_bytes([FRAME_VERSION, self.kind as u8, self.class as u8, self.codec as u8]);
        let words = [
            halves(length as u32, small),
            halves(u32::from(self.flags) | (extension_bytes as u32) << 16, self.remaining_ms),
            self.to.node.0,
            self.to.boot.0,
            self.to.serial.0,
            self.from.node.0,
            self.from.boot.0,
            self.from.serial.0,
            self.to_epoch,
            self.from_epoch,
            halves(self.flow, self.sequence),
            self.correlation,
            self.type_id,
            self.fingerprint,
        ];
        let words: [[u8; 8]; HEADER_BYTES / 8] = words.map(u64::to_le_bytes);
        out.extend_from_slice(words.as_flattened());
    }

    /// Reads the header of a whole frame and the size of its extensions.
    ///
    /// # Errors
    /// Fails if the frame is shorter than its length field or than a header, has another protocol version, or has a field with an unknown
    /// value.
    #[inline]
    pub fn read(frame: &[u8]) -> Result<(Self, usize), FrameError> {
        let Some(head) = frame.first_chunk::<HEADER_BYTES>() else {
            return Err(FrameError::Short { bytes: frame.len() });
        };
        // See the table in the module documentation of `frame`.
        let u16_at = |at| u16::from_le_bytes(bytes_at(head, at));
        let u32_at = |at| u32::from_le_bytes(bytes_at(head, at));
        let u64_at = |at| u64::from_le_bytes(bytes_at(head, at));
        let place_at =
            |at| Direct { node: NodeId(u64_at(at)), boot: Boot(u64_at(at + 8)), serial: Serial(u64_at(at + 16)) };
        let length = u32_at(0) as usize + LENGTH_BYTES;
        if length != frame.len() {
            return Err(FrameError::Length { says: length, is: frame.len() });
        }
        let [version, kind, class, codec] = bytes_at(head, 4);
        if version != FRAME_VERSION {
            return Err(FrameError::Version { has: version });
        }
        let kind = Kind::from_wire(kind).ok_or(FrameError::Unknown { field: "kind", value: kind })?;
        let class = match class {
            0 => Class::Normal,
            1 => Class::Bulk,
            2 => Class::Urgent,
            value => return Err(FrameError::Unknown { field: "class", value }),
        };
        let codec = match codec {
            0 => Codec::Raw,
            1 => Codec::Postcard,
            2 => Codec::Cbor,
            3 => Codec::Json,
            value => return Err(FrameError::Unknown { field: "codec", value }),
        };
        let extension_bytes = usize::from(u16_at(10));
        if extension_bytes > EXTENSION_BYTES_MAX || HEADER_BYTES + extension_bytes > frame.len() {
            return Err(FrameError::Extensions);
        }
        let header = Self {
            kind,
            class,
            codec,
            flags: u16_at(8),
            remaining_ms: u32_at(12),
            to: place_at(16),
            from: place_at(40),
            to_epoch: u64_at(64),
            from_epoch: u64_at(72),
            flow: u32_at(80),
            sequence: u32_at(84),
            correlation: u64_at(88),
            type_id: u64_at(96),
            fingerprint: u64_at(104),
        };
        Ok((header, extension_bytes))
    }
}

#[inline(always)]
fn bytes_at<const N: usize>(head: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut bytes = [0; N];
    bytes.copy_from_slice(&head[at..at + N]);
    bytes
}

pub(super) fn read_place(at: &mut &[u8]) -> Direct {
    Direct { node: NodeId(at.get_u64_le()), boot: Boot(at.get_u64_le()), serial: Serial(at.get_u64_le()) }
}

/// Sets the length fields of a header that is already written.
pub(super) fn set_lengths(header: &mut [u8], extension_bytes: usize, body_bytes: usize) {
    let length = HEADER_BYTES - LENGTH_BYTES + extension_bytes + body_bytes;
    header[..LENGTH_BYTES].copy_from_slice(&(length as u32).to_le_bytes());
    header[10..12].copy_from_slice(&(extension_bytes as u16).to_le_bytes());
}

/// Rewrites `to` and `to_epoch` of a frame in place, as routers do when they have resolved a name or picked a member.
///
/// # Panics
/// In debug builds, if the frame is shorter than a header: a router must hold only complete frames.
pub fn set_to(frame: &mut [u8], to: Direct, to_epoch: u64) {
    debug_assert!(frame.len() >= HEADER_BYTES, "a router must hold only complete frames");
    frame[16..24].copy_from_slice(&to.node.0.to_le_bytes());
    frame[24..32].copy_from_slice(&to.boot.0.to_le_bytes());
    frame[32..40].copy_from_slice(&to.serial.0.to_le_bytes());
    frame[64..72].copy_from_slice(&to_epoch.to_le_bytes());
}

/// Reads only `to` of a whole frame.
#[must_use]
pub fn to_of(frame: &[u8]) -> Option<Direct> {
    let mut at = frame.get(16..40)?;
    Some(read_place(&mut at))
}

/// Reads only the kind of a whole frame.
#[must_use]
pub fn kind_of(frame: &[u8]) -> Option<Kind> {
    Kind::from_wire(*frame.get(5)?)
}

/// Whether a whole frame is of class urgent.
#[must_use]
pub fn is_urgent(frame: &[u8]) -> bool {
    frame.get(6) == Some(&(Class::Urgent as u8))
}

/// Whether a whole frame is of class bulk.
#[must_use]
pub fn is_bulk(frame: &[u8]) -> bool {
    frame.get(6) == Some(&(Class::Bulk as u8))
}

/// The number of low bits of a flow's id that all flows from one sender to one receiver share. These flows are ordered together.
pub const FLOW_ORDER_BITS: u32 = 26;
/// The bits of a flow's id that are its ordering id.
pub const FLOW_ORDER_MASK: u32 = (1 << FLOW_ORDER_BITS) - 1;

/// Returns the bit that stands for a flow in a set of flows that share an ordering id.
#[must_use]
pub const fn flow_bit(flow: u32) -> u64 {
    1 << (flow >> FLOW_ORDER_BITS)
}

/// Returns a number that is the same for all frames that must stay in order. These are the messages of one flow with the signal that
/// follows them, or the replies to them. Outside of flows, they are the frames from one location to another. Unrelated frames may have the
/// same number by chance.
#[must_use]
pub fn order_of(frame: &[u8]) -> u64 {
    let word = |at: usize| frame.get(at..at + 8).and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_le_bytes);
    // See the table in the module documentation of `frame`.
    let to = word(32);
    let from = word(56);
    let flow = word(80) & u64::from(FLOW_ORDER_MASK);
    let answers = !matches!(kind_of(frame), Some(Kind::Tell | Kind::Ask | Kind::Signal));
    let (one, other) = match (flow, answers) {
        (0, _) => (to, from),
        (flow, false) => (flow << 1, from),
        (flow, true) => (flow << 1 | 1, to),
    };
    let mixed = (one ^ other.rotate_left(32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ mixed >> 32
}
