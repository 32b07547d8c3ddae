//! An in-process link for tests and embedded agents. It carries the same frames in the same encoding, but bypasses the kernel.
//!
//! File descriptors are passed separately from the bytes, in one queue for each direction.

use crate::lending::LendingRuntime;
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    io,
    os::fd::{BorrowedFd, OwnedFd},
    sync::Arc,
};
use tokio::{io::DuplexStream, runtime::Handle};

/// The maximum number of bytes in flight in one direction, like a socket's buffer.
const BUFFER_BYTES: usize = 256 << 10;

type Descriptors = Arc<Mutex<VecDeque<OwnedFd>>>;

/// One end of a memory link.
#[derive(Debug)]
pub struct MemoryStream {
    pub(crate) stream: DuplexStream,
    /// The runtime that serves the other end, if it may serve this end too.
    pub(crate) runtime: Option<Handle>,
    /// The same runtime, if it lends its thread.
    pub(crate) lender: Option<LendingRuntime>,
    outgoing: Descriptors,
    incoming: Descriptors,
}

/// Creates both ends of an in-process link.
#[must_use]
pub fn pair() -> (MemoryStream, MemoryStream) {
    let (left, right) = tokio::io::duplex(BUFFER_BYTES);
    let one = Descriptors::default();
    let two = Descriptors::default();
    (
        MemoryStream { stream: left, runtime: None, lender: None, outgoing: one.clone(), incoming: two.clone() },
        MemoryStream { stream: right, runtime: None, lender: None, outgoing: two, incoming: one },
    )
}

impl MemoryStream {
    pub(crate) fn pass(&self, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
        let copies: Vec<_> = descriptors.iter().map(BorrowedFd::try_clone_to_owned).collect::<Result<_, _>>()?;
        self.outgoing.lock().extend(copies);
        Ok(())
    }

    pub(crate) fn passed(&self) -> Vec<OwnedFd> {
        self.incoming.lock().drain(..).collect()
    }
}
