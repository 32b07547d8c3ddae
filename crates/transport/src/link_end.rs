//! Access to a link, over a socket or shared memory, for threads that have no async runtime.

use bytes::BytesMut;
use std::{fmt, io};

/// One end of a link, for threads that use it without a runtime.
pub(crate) trait LinkEnd: fmt::Debug + Send + Sync {
    /// Writes as many bytes as possible without blocking. Fails with `WouldBlock` if none can be written.
    fn write_now(&self, bytes: &[u8]) -> io::Result<usize>;

    /// Appends at most `most` received bytes. Fails with `WouldBlock` if there are none, and returns 0 at the end of the stream.
    fn read_now(&self, into: &mut BytesMut, most: usize) -> io::Result<usize>;

    /// Blocks until data may be available.
    fn sleep(&self) -> io::Result<()>;

    /// Makes the reader see the end of the stream after the bytes that have already arrived.
    fn end_reading(&self);
}
