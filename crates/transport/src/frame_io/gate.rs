//! Backpressure for large frames. While the gate is closed, no chunk is credited and the lane of large frames is not read.

use super::Outbox;
use parking_lot::Mutex;
use std::{fmt, mem, sync::Arc};
use tokio::sync::watch;

/// See the module documentation. Clones share the same gate, which is initially open.
#[derive(Clone)]
pub struct FrameGate {
    shared: Arc<FrameGateState>,
}

struct FrameGateState {
    is_open: watch::Sender<bool>,
    /// The credits to send when the gate opens.
    due: Mutex<Vec<(Outbox, u64)>>,
}

impl Default for FrameGate {
    fn default() -> Self {
        Self { shared: Arc::new(FrameGateState { is_open: watch::Sender::new(true), due: Mutex::default() }) }
    }
}

impl fmt::Debug for FrameGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gate").field("is_open", &self.is_open()).finish_non_exhaustive()
    }
}

impl FrameGate {
    /// Returns whether the gate is open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        *self.shared.is_open.borrow()
    }

    /// Opens or closes the gate.
    pub fn set(&self, open: bool) {
        // Change the state under the lock, so that no credit is deferred after the list has been taken.
        let due = {
            let mut due = self.shared.due.lock();
            self.shared.is_open.send_if_modified(|is_open| mem::replace(is_open, open) != open);
            if open { mem::take(&mut *due) } else { Vec::new() }
        };
        due.into_iter().for_each(|(outbox, chunks)| outbox.credit_peer(chunks));
    }

    /// Waits until the gate is open.
    pub async fn opened(&self) {
        let mut is_open = self.shared.is_open.subscribe();
        // This cannot fail, because `self` owns the sender.
        let _ = is_open.wait_for(|open| *open).await;
    }

    /// Credits chunks to the peer that reads `outbox`, now or when the gate opens.
    pub(super) fn credit(&self, outbox: &Outbox, chunks: u64) {
        let mut due = self.shared.due.lock();
        if self.is_open() {
            drop(due);
            return outbox.credit_peer(chunks);
        }
        due.retain(|(outbox, _)| !outbox.is_closed());
        due.push((outbox.clone(), chunks));
    }
}
