//! The frame format: a fixed little-endian header, typed extensions, and a body.
//!
//! Routers read the header without serde and never decode the body.
//!
//! | offset | size | field |
//! |---|---|---|
//! | 0 | 4 | bytes that follow this field |
//! | 4 | 1 | [`FRAME_VERSION`] |
//! | 5 | 1 | kind |
//! | 6 | 1 | class |
//! | 7 | 1 | codec of the body |
//! | 8 | 2 | flags |
//! | 10 | 2 | bytes of extensions |
//! | 12 | 4 | remaining time in milliseconds, 0 for none |
//! | 16 | 24 | to: node, boot, serial |
//! | 40 | 24 | from: node, boot, serial |
//! | 64 | 8 | epoch of the receiver, 0 for none |
//! | 72 | 8 | epoch of the sender, 0 for none |
//! | 80 | 4 | flow, chosen by the sender's worker |
//! | 84 | 4 | number in the flow |
//! | 88 | 8 | correlation of an ask and its answer |
//! | 96 | 8 | type id of the body |
//! | 104 | 8 | schema fingerprint of the body, 0 where it has none |
//! | 112 | | extensions, then the body |
//!
//! An extension consists of a tag (1 byte), a length (2 bytes) and the data. The high bit of the tag marks the extension as critical. A
//! reader skips an unknown extension unless it is critical.
//!
//! - **F-1.** Parsing never panics, and never allocates memory based on an unchecked length.
//! - **F-2.** [`Header::read`] returns exactly the header that [`Header::write`] wrote.

mod error;
mod extension;
mod header;
mod splitter;
#[cfg(test)]
mod tests;

pub use error::FrameError;
pub use extension::{Extension, Extensions, UnknownFields};
pub use header::{
    Class, Codec, FLOW_ORDER_BITS, FLOW_ORDER_MASK, HEADER_BYTES, Header, Kind, flags, flow_bit, is_bulk, is_urgent,
    kind_of, order_of, set_to, to_of,
};
pub use splitter::{SLACK_BYTES, Splitter};

use crate::{address::Direct, limits::EXTENSION_BYTES_MAX, reason::Reason};
use bytes::{BufMut, Bytes, BytesMut};

/// The version of the header's layout. It is independent of [`PROTOCOL_VERSION`](crate::PROTOCOL_VERSION), so that any two releases can
/// read enough of each other's handshake to explain a refusal.
pub const FRAME_VERSION: u8 = 1;

/// A whole frame. Its header is parsed, and its extensions and body are still the received bytes.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The fixed part.
    pub header: Header,
    bytes: Bytes,
    extension_bytes: usize,
}

impl Frame {
    /// Parses a whole frame, such as one that [`Splitter`] returns.
    ///
    /// # Errors
    /// Fails like [`Header::read`].
    #[inline]
    pub fn read(bytes: Bytes) -> Result<Self, FrameError> {
        let (header, extension_bytes) = Header::read(&bytes)?;
        Ok(Self { header, bytes, extension_bytes })
    }

    /// Creates a frame.
    #[must_use]
    pub fn new(header: Header, extensions: &[Extension<'_>], body: &[u8]) -> Self {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + body.len() + 32);
        let extension_bytes = write(&mut bytes, &header, extensions, body);
        Self { header, bytes: bytes.freeze(), extension_bytes }
    }

    /// Returns the frame's wire form.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Converts the frame into its wire form.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// The body, sharing the frame's memory.
    #[must_use]
    pub fn body(&self) -> Bytes {
        self.bytes.slice(HEADER_BYTES + self.extension_bytes..)
    }

    /// Borrows the body.
    #[must_use]
    pub fn body_slice(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES + self.extension_bytes..]
    }

    /// Returns the known extensions in order. The first malformed one ends the iteration with an error.
    pub fn extensions(&self) -> Extensions<'_> {
        Extensions { rest: &self.bytes[HEADER_BYTES..HEADER_BYTES + self.extension_bytes] }
    }

    /// The global name of the receiver, if the frame has one.
    #[must_use]
    pub fn to_name(&self) -> Option<&str> {
        self.extensions().to_name()
    }

    /// Returns the message's name, if the frame has it instead of a type id.
    #[must_use]
    pub fn message_name(&self) -> Option<&str> {
        self.extensions().flatten().find_map(|extension| match extension {
            Extension::Message(name) => Some(name),
            _ => None,
        })
    }

    /// The troupe through which the message went to its member, if it did.
    #[must_use]
    pub fn troupe(&self) -> Option<Direct> {
        self.extensions().troupe()
    }

    /// Returns the original asker of a forwarded ask, and its correlation id.
    #[must_use]
    pub fn reply_to(&self) -> Option<(Direct, u64)> {
        self.extensions().reply_to()
    }

    /// The global name of the sender, if it has one.
    #[must_use]
    pub fn from_name(&self) -> Option<&str> {
        self.extensions().flatten().find_map(|extension| match extension {
            Extension::From(name) => Some(name),
            _ => None,
        })
    }

    /// Returns the reason and the text of a `Returned` or `Failure` frame.
    #[must_use]
    pub fn reason(&self) -> Option<(Reason, &str)> {
        self.extensions().flatten().find_map(|extension| match extension {
            Extension::Reason { reason, text } => Some((reason, text)),
            _ => None,
        })
    }

    /// The same frame with another header; extensions and body are copied.
    #[must_use]
    pub fn with_header(&self, header: Header) -> Self {
        let rest = &self.bytes[HEADER_BYTES..];
        let mut bytes = BytesMut::with_capacity(self.bytes.len());
        header.write(&mut bytes, self.extension_bytes, rest.len() - self.extension_bytes);
        bytes.put_slice(rest);
        Self { header, bytes: bytes.freeze(), extension_bytes: self.extension_bytes }
    }
}

/// Borrows the extensions of a whole frame. There are none if the bytes are not a frame.
#[must_use]
pub fn extensions_of(frame: &[u8]) -> Extensions<'_> {
    let bytes = frame.get(10..12).map_or(0, |bytes| usize::from(u16::from_le_bytes([bytes[0], bytes[1]])));
    Extensions { rest: frame.get(HEADER_BYTES..HEADER_BYTES + bytes).unwrap_or(&[]) }
}

/// Appends a whole frame to `out`; returns the bytes of its extensions.
///
/// Extensions that exceed [`EXTENSION_BYTES_MAX`] are left out. Those of a well-behaved process always fit.
pub fn write(out: &mut BytesMut, header: &Header, extensions: &[Extension<'_>], body: &[u8]) -> usize {
    let extension_bytes = begin(out, header, extensions, body.len());
    out.extend_from_slice(body);
    extension_bytes
}

/// Does the same as [`write()`] without the body. The caller has to append `body_bytes` bytes.
pub fn begin(out: &mut BytesMut, header: &Header, extensions: &[Extension<'_>], body_bytes: usize) -> usize {
    let start = out.len();
    if extensions.is_empty() {
        header.write(out, 0, body_bytes);
        return 0;
    }
    header.write(out, 0, 0);
    let first = out.len();
    for extension in extensions {
        let before = out.len();
        extension.write(out);
        if out.len() - first > EXTENSION_BYTES_MAX {
            out.truncate(before);
        }
    }
    let extension_bytes = out.len() - first;
    out.reserve(body_bytes);
    header::set_lengths(&mut out[start..], extension_bytes, body_bytes);
    extension_bytes
}
