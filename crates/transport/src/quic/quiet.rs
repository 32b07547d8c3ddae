//! Quiet connections, which send a keep-alive packet only rarely.
//!
//! Gossip connects every pair of hosts sooner or later. With a keep-alive packet each second, an idle host's cost would grow with the
//! size of the cluster. QUIC's idle timeout is long on a quiet connection, so this module detects a lost peer instead.
//!
//! - **QU-1.** While a quiet connection is in use, it is closed after [`Settings::idle`](super::Settings::idle) without a packet from the
//!   peer, like any other connection.

use super::connection::CloseCode;
use bytes::Bytes;
use odeon_protocol::erase::boxed;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{sync::mpsc, time::sleep};

/// The number of checks in a row that have to find no new packet. A stall of this process therefore counts as only one.
const CHECKS: u32 = 3;

/// Watches one quiet connection. Clones share the watch, which ends with the last one.
#[derive(Clone, Debug)]
pub(super) struct QuietWatch {
    /// Carries the number of packets that had been received before a use.
    used: mpsc::Sender<u64>,
    waiters: Arc<()>,
    has_timed_out: Arc<AtomicBool>,
}

/// The connection counts as in use until this is dropped, and until the peer has sent a packet.
#[derive(Debug)]
pub(super) struct InUse {
    _waiter: Arc<()>,
}

fn received(connection: &quinn::Connection) -> u64 {
    connection.stats().udp_rx.datagrams
}

impl QuietWatch {
    pub(super) fn start(connection: quinn::Connection, idle: Duration) -> Self {
        let (used, mut uses) = mpsc::channel(1);
        let has_timed_out = Arc::<AtomicBool>::default();
        let watch = Self { used, waiters: Arc::default(), has_timed_out: has_timed_out.clone() };
        let waiters = Arc::downgrade(&watch.waiters);
        tokio::spawn(boxed(async move {
            while let Some(before) = uses.recv().await {
                // Each clone of the watch has one reference and one sender.
                let is_awaited = || waiters.strong_count() > uses.sender_strong_count();
                if !responds(&connection, before, idle / CHECKS, is_awaited).await {
                    has_timed_out.store(connection.close_reason().is_none(), Ordering::Release);
                    return connection.close(CloseCode::Done.into(), b"the connection timed out");
                }
            }
        }));
        watch
    }

    /// Call it before sending anything.
    pub(super) fn begin_use(&self, connection: &quinn::Connection) -> InUse {
        let in_use = InUse { _waiter: self.waiters.clone() };
        // If the channel is full, a check is already pending.
        if let Ok(place) = self.used.try_reserve() {
            place.send(received(connection));
        }
        in_use
    }

    pub(super) fn has_timed_out(&self) -> bool {
        self.has_timed_out.load(Ordering::Acquire)
    }
}

/// Returns `true` when the peer has sent a packet and nothing is awaited from it, and `false` if it is silent.
async fn responds(
    connection: &quinn::Connection,
    mut before: u64,
    interval: Duration,
    is_awaited: impl Fn() -> bool,
) -> bool {
    let mut silent = 0;
    while silent < CHECKS {
        sleep(interval).await;
        let now = received(connection);
        if std::mem::replace(&mut before, now) == now {
            silent += 1;
        } else if is_awaited() {
            silent = 0;
        } else {
            return true;
        }
        // The peer's QUIC stack acknowledges it, however long its reply takes.
        drop(connection.send_datagram(Bytes::new()));
    }
    false
}
