//! Errors that occur when a frame is parsed.

use super::FRAME_VERSION;
use crate::limits::FRAME_BYTES_MAX;

/// The reason why bytes are not a frame. The peer is at fault, so only its socket or stream is closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// Shorter than a header.
    #[error("a frame of {bytes} bytes is shorter than its header")]
    Short {
        /// Its size.
        bytes: usize,
    },
    /// The length field does not match the number of bytes.
    #[error("the frame declares a length of {says} bytes but has {is}")]
    Length {
        /// The value of the length field.
        says: usize,
        /// The actual length.
        is: usize,
    },
    /// Over [`FRAME_BYTES_MAX`].
    #[error("a frame of {bytes} bytes exceeds the limit of {FRAME_BYTES_MAX}")]
    TooBig {
        /// Its size.
        bytes: usize,
    },
    /// The peer is not Odeon.
    #[error(
        "the peer's frame has protocol version {has} instead of {FRAME_VERSION}. Check that the peer is an Odeon process"
    )]
    Version {
        /// The peer's version.
        has: u8,
    },
    /// A field has an unknown value.
    #[error("the frame's {field} has the unknown value {value}")]
    Unknown {
        /// The field.
        field: &'static str,
        /// Its value.
        value: u8,
    },
    /// The extensions are malformed.
    #[error("the frame's extensions are malformed")]
    Extensions,
    /// A critical extension is unknown.
    #[error("the frame requires extension {tag}, which this version of Odeon does not support")]
    Critical {
        /// Its tag.
        tag: u8,
    },
}
