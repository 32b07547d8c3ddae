//! Frame extensions: optional, tagged fields that follow the header.

use super::{FrameError, header::read_place};
use crate::{address::Direct, limits::EXTENSION_TEXT_BYTES_MAX, reason::Reason, trace::TraceContext};
use bytes::{Buf, BytesMut};

/// One typed extension of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Extension<'a> {
    /// The global name of the receiver.
    To(&'a str),
    /// The global name of the sender, which it uses as its own address.
    From(&'a str),
    /// The receiver of the reply, instead of `from`. It is used for a forwarded ask, and for a `ReplyTo` that is sent to another process.
    ReplyTo {
        /// The asker.
        to: Direct,
        /// Its correlation.
        correlation: u64,
    },
    /// Why a message was returned or an ask failed.
    Reason {
        /// The typed reason.
        reason: Reason,
        /// A human-readable description.
        text: &'a str,
    },
    /// The message's name, if the sender does not know its type id. Clients that send JSON use it.
    Message(&'a str),
    /// The troupe through which the message came.
    Troupe(Direct),
    /// The asks that wait for one another, outermost first. Another ask to one of their actors would form a cycle.
    Chain(&'a [u8]),
    /// The receiver refuses a JSON body that has unknown fields.
    Strict,
    /// The receiver ignores every unknown field of a JSON body.
    Lenient,
    /// The ask belongs to a sampled trace, and this span has caused it.
    Trace(TraceContext),
    /// In the handshake: see [`program`](crate::program).
    Program(&'a [u8]),
}

const CRITICAL: u8 = 0x80;
const TAG_TO: u8 = CRITICAL | 1;
const TAG_FROM: u8 = 2;
const TAG_REPLY_TO: u8 = CRITICAL | 3;
const TAG_REASON: u8 = 4;
const TAG_MESSAGE: u8 = CRITICAL | 5;
// Tag 6 was reserved for traces, but has never been sent.
const TAG_TROUPE: u8 = 7;
const TAG_CHAIN: u8 = 8;
const TAG_STRICT: u8 = 9;
const TAG_TRACE: u8 = 10;
const TAG_PROGRAM: u8 = 11;
const TAG_LENIENT: u8 = 12;

/// What the receiver of JSON does about a field that it does not know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum UnknownFields {
    /// It refuses the JSON if the same object also omits a field, because that is usually a misspelling.
    #[default]
    RefuseMisspelled,
    /// It refuses the JSON.
    Refuse,
    /// It ignores the field.
    Ignore,
}

impl UnknownFields {
    /// Returns the rule that a frame's extensions ask for.
    pub fn of<'a>(extensions: impl IntoIterator<Item = Extension<'a>>) -> Self {
        let rule = |extension| match extension {
            Extension::Strict => Some(Self::Refuse),
            Extension::Lenient => Some(Self::Ignore),
            _ => None,
        };
        extensions.into_iter().find_map(rule).unwrap_or_default()
    }
}

impl<'a> Extension<'a> {
    #[inline]
    fn read(tag: u8, bytes: &'a [u8]) -> Result<Option<Self>, FrameError> {
        let short = |bytes: &'a [u8]| {
            if bytes.len() > EXTENSION_TEXT_BYTES_MAX { Err(FrameError::Extensions) } else { Ok(bytes) }
        };
        let text = |bytes| std::str::from_utf8(short(bytes)?).map_err(|_| FrameError::Extensions);
        Ok(Some(match tag {
            TAG_TO => Self::To(text(bytes)?),
            TAG_FROM => Self::From(text(bytes)?),
            TAG_MESSAGE => Self::Message(text(bytes)?),
            TAG_REPLY_TO => {
                let mut at = sized(bytes, 32)?;
                Self::ReplyTo { to: read_place(&mut at), correlation: at.get_u64_le() }
            }
            TAG_REASON => {
                let (number, words) = bytes.split_at_checked(2).ok_or(FrameError::Extensions)?;
                let number = u16::from_le_bytes([number[0], number[1]]);
                let reason = Reason::from_wire(number).ok_or(FrameError::Extensions)?;
                Self::Reason { reason, text: text(words)? }
            }
            TAG_TROUPE => Self::Troupe(read_place(&mut sized(bytes, 24)?)),
            TAG_CHAIN => Self::Chain(short(bytes)?),
            TAG_STRICT => Self::Strict,
            TAG_LENIENT => Self::Lenient,
            TAG_TRACE => {
                let mut at = sized(bytes, 24)?;
                Self::Trace(TraceContext { trace: [at.get_u64_le(), at.get_u64_le()], span: at.get_u64_le() })
            }
            TAG_PROGRAM => Self::Program(short(bytes)?),
            unknown if unknown & CRITICAL != 0 => return Err(FrameError::Critical { tag: unknown }),
            _ => return Ok(None),
        }))
    }

    /// Appends the extension to `out`. Strings are truncated to [`EXTENSION_TEXT_BYTES_MAX`] at a character boundary.
    pub fn write(&self, out: &mut BytesMut) {
        let mut put = |tag: u8, parts: &[&[u8]]| {
            let [low, high] = (parts.iter().map(|part| part.len()).sum::<usize>() as u16).to_le_bytes();
            out.extend_from_slice(&[tag, low, high]);
            parts.iter().for_each(|part| out.extend_from_slice(part));
        };
        match self {
            Self::To(name) => put(TAG_TO, &[cut(name).as_bytes()]),
            Self::From(name) => put(TAG_FROM, &[cut(name).as_bytes()]),
            Self::Message(name) => put(TAG_MESSAGE, &[cut(name).as_bytes()]),
            Self::ReplyTo { to, correlation } => put(TAG_REPLY_TO, &[&place_bytes(*to), &correlation.to_le_bytes()]),
            Self::Reason { reason, text } => put(TAG_REASON, &[&(*reason as u16).to_le_bytes(), cut(text).as_bytes()]),
            Self::Troupe(place) => put(TAG_TROUPE, &[&place_bytes(*place)]),
            Self::Trace(TraceContext { trace: [high, low], span }) => {
                put(TAG_TRACE, &[[*high, *low, *span].map(u64::to_le_bytes).as_flattened()])
            }
            Self::Program(bytes) => put(TAG_PROGRAM, &[&bytes[..bytes.len().min(EXTENSION_TEXT_BYTES_MAX)]]),
            Self::Strict => put(TAG_STRICT, &[]),
            Self::Lenient => put(TAG_LENIENT, &[]),
            Self::Chain(chain) => put(TAG_CHAIN, &[&chain[..chain.len().min(EXTENSION_TEXT_BYTES_MAX)]]),
        }
    }
}

fn sized(bytes: &[u8], size: usize) -> Result<&[u8], FrameError> {
    if bytes.len() == size { Ok(bytes) } else { Err(FrameError::Extensions) }
}

fn place_bytes(place: Direct) -> [u8; 24] {
    let mut bytes = [0; 24];
    bytes[..8].copy_from_slice(&place.node.0.to_le_bytes());
    bytes[8..16].copy_from_slice(&place.boot.0.to_le_bytes());
    bytes[16..].copy_from_slice(&place.serial.0.to_le_bytes());
    bytes
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(EXTENSION_TEXT_BYTES_MAX)]
}

/// An iterator over the extensions of a frame.
#[derive(Clone, Debug)]
pub struct Extensions<'a> {
    pub(super) rest: &'a [u8],
}

impl<'a> Iterator for Extensions<'a> {
    type Item = Result<Extension<'a>, FrameError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() { None } else { self.next_known() }
    }
}

impl<'a> Extensions<'a> {
    #[inline]
    fn next_known(&mut self) -> Option<Result<Extension<'a>, FrameError>> {
        while !self.rest.is_empty() {
            match self.take() {
                Ok((tag, bytes)) => match Extension::read(tag, bytes) {
                    Ok(None) => {}
                    Ok(Some(extension)) => return Some(Ok(extension)),
                    Err(error) => return Some(Err(self.fail(error))),
                },
                Err(error) => return Some(Err(self.fail(error))),
            }
        }
        None
    }

    /// The global name of the receiver, if it is among them.
    #[must_use]
    pub fn to_name(self) -> Option<&'a str> {
        self.flatten().find_map(|extension| match extension {
            Extension::To(name) => Some(name),
            _ => None,
        })
    }

    /// The troupe through which the message went to its member, if it did.
    #[must_use]
    pub fn troupe(self) -> Option<Direct> {
        self.flatten().find_map(|extension| match extension {
            Extension::Troupe(troupe) => Some(troupe),
            _ => None,
        })
    }

    /// Returns why the message was returned, if it was.
    #[must_use]
    pub fn reason(self) -> Option<Reason> {
        self.flatten().find_map(|extension| match extension {
            Extension::Reason { reason, .. } => Some(reason),
            _ => None,
        })
    }

    /// Returns the original asker of a forwarded ask, and its correlation id.
    #[must_use]
    pub fn reply_to(self) -> Option<(Direct, u64)> {
        self.flatten().find_map(|extension| match extension {
            Extension::ReplyTo { to, correlation } => Some((to, correlation)),
            _ => None,
        })
    }

    #[inline]
    fn take(&mut self) -> Result<(u8, &'a [u8]), FrameError> {
        let (head, rest) = self.rest.split_at_checked(3).ok_or(FrameError::Extensions)?;
        let length = usize::from(u16::from_le_bytes([head[1], head[2]]));
        let (bytes, rest) = rest.split_at_checked(length).ok_or(FrameError::Extensions)?;
        self.rest = rest;
        Ok((head[0], bytes))
    }

    fn fail(&mut self, error: FrameError) -> FrameError {
        self.rest = &[];
        error
    }
}
