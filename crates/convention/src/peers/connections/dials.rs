//! Dials other agents.
//!
//! - **PE-1.** At most one dial per peer and kind of connection is in flight. A failed dial is retried only after a delay.
//! - **PE-4.** A dial continues after its caller stops waiting. On an overloaded host, handshakes can take longer than callers wait.
//!   Cancelling and restarting them would add load and make them ever slower.

use super::{PeerConnection, PeerConnections};
use crate::error::CallError;
use bytes::Bytes;
use odeon_protocol::NodeId;
use odeon_sys::task::boxed;
use odeon_transport::{
    quic::{CloseCode, Connection, ConnectionPurpose, Control, DialError},
    tls::Recovery,
};
use std::{sync::atomic::Ordering, time::Duration};
use tokio::{
    net::lookup_host,
    sync::OwnedMutexGuard,
    time::{Instant, sleep_until},
};

/// The minimum delay after a failed dial.
const DIAL_PAUSE: Duration = Duration::from_millis(250);
/// This many consecutive refusals mean that this host is no longer a member. One is not enough, because an agent's view may be stale.
const REFUSALS_MAX: u32 = 6;
/// The limit lets an overloaded host finish its handshakes before they time out.
pub(super) const TRIED_DIALS_MAX: usize = 4;

const STOPPING: &str = "the agent is stopping";

/// Why a dial failed.
enum DialFailure {
    Unreached(String),
    Refused(String),
    Recovered(Recovery, String),
}

impl PeerConnections {
    /// Dials the peer in the background, unless it is connected or a dial is in flight.
    pub(crate) fn want(&self, node: NodeId) {
        self.dial_for(node, |_| ());
    }

    /// Like `want`, and then sends a datagram. The datagram is dropped if a dial is already in flight.
    pub(crate) fn want_to_tell(&self, node: NodeId, body: Bytes) {
        self.dial_for(node, |control| drop(control.datagram(body)));
    }

    /// Like `want_to_tell`, unless [`TRIED_DIALS_MAX`] such dials are in flight. Returns whether it has dialled.
    pub(crate) fn try_to_tell(&self, node: NodeId, body: Bytes) -> bool {
        let Ok(turn) = self.tried_dials.clone().try_acquire_owned() else { return false };
        self.dial_for(node, move |control| drop((control.datagram(body), turn)));
        true
    }

    fn dial_for(&self, node: NodeId, then: impl FnOnce(&Control) + Send + 'static) {
        let Some(this) = self.this.upgrade() else { return };
        if self.way(node).dialling.try_lock().is_err() {
            return;
        }
        self.runtime.spawn(boxed(async move {
            match this.control(node).await {
                Ok(control) => then(&control),
                Err(error) => tracing::debug!(%error, "failed to connect to a peer"),
            }
        }));
    }

    /// Returns the open control connection to a peer, or dials a new one.
    pub(crate) async fn control(&self, node: NodeId) -> Result<Control, CallError> {
        let way = self.way(node);
        if let Some(control) = way.open() {
            return Ok(control);
        }
        let dialled = async {
            let turn = way.dialling.clone().lock_owned().await;
            let stopping = || CallError::Unreachable { node, why: STOPPING.into() };
            let this = self.this.upgrade().ok_or_else(stopping)?;
            let way = way.clone();
            let dial = self.runtime.spawn(boxed(async move { this.dial_control(node, &way, turn).await }));
            dial.await.map_err(|_| stopping())?
        };
        // The peer may connect first. For example, a peer that has just started has missed the dial that is in flight.
        tokio::select! {
            biased;
            control = way.opened() => Ok(control),
            dialled = dialled => dialled,
        }
    }

    /// Dials while holding the peer's dial lock. `failed` is that lock's guard, and holds the time of the last failure.
    async fn dial_control(
        &self,
        node: NodeId,
        way: &PeerConnection,
        mut failed: OwnedMutexGuard<Option<Instant>>,
    ) -> Result<Control, CallError> {
        if let Some(when) = *failed {
            sleep_until(when + DIAL_PAUSE).await;
        }
        if let Some(control) = way.open() {
            return Ok(control);
        }
        match self.dial(node, ConnectionPurpose::Control).await {
            Ok(connection) => {
                *failed = None;
                Ok(self.take_control(connection))
            }
            Err(error) => {
                *failed = Some(Instant::now());
                way.fails(&error);
                Err(error)
            }
        }
    }

    /// Dials a peer on the runtime that will run the connection.
    pub(crate) async fn dial(&self, node: NodeId, kind: ConnectionPurpose) -> Result<Connection, CallError> {
        let unreachable = |why: String| CallError::Unreachable { node, why };
        let way = self.home().and_then(|home| home.way_to(node));
        let (address, _) = way.ok_or_else(|| unreachable("unknown host".into()))?;
        // Try the control connection's address first, because a host with several interfaces may advertise one that is unreachable from
        // here.
        let reached = self.connected_to(node).map(|control| control.connection().peer().address);
        let endpoint = self.endpoint.clone();
        let is_quiet =
            kind == ConnectionPurpose::Control && self.home().is_some_and(|home| home.is_rarely_called(node));
        let dialled = self.runtime_of(kind).spawn(boxed(async move {
            let mut why = format!("cannot resolve {address}");
            let mut refused = false;
            let found = match (lookup_host(&address).await, reached) {
                (Ok(found), _) => found.filter(|found| Some(*found) != reached).collect(),
                (Err(_), Some(_)) => Vec::new(),
                (Err(error), None) => return Err(DialFailure::Unreached(format!("{why}: {error}"))),
            };
            for address in reached.into_iter().chain(found) {
                let dialled = if is_quiet {
                    endpoint.dial_quiet(address, node).await
                } else {
                    endpoint.dial(address, node, kind).await
                };
                match dialled {
                    Ok(connection) => return Ok(connection),
                    Err(DialError::OtherRecovery { has, wants, .. }) if has.number > wants => {
                        let why = format!("{address} belongs to a later recovery of the name directory");
                        return Err(DialFailure::Recovered(has, why));
                    }
                    Err(error) => {
                        refused |= matches!(error, DialError::Refused { code: Some(CloseCode::Refused), .. });
                        why = error.to_string();
                    }
                }
            }
            if refused { Err(DialFailure::Refused(why)) } else { Err(DialFailure::Unreached(why)) }
        }));
        let dialled = dialled.await.unwrap_or_else(|_| Err(DialFailure::Unreached(STOPPING.into())));
        dialled.inspect(|_| self.refusals.store(0, Ordering::Relaxed)).map_err(|failed| match failed {
            DialFailure::Unreached(why) => unreachable(why),
            DialFailure::Recovered(later, why) => {
                if let Some(home) = self.home() {
                    home.recovered(later);
                }
                unreachable(why)
            }
            DialFailure::Refused(why) => {
                self.way(node).refuses.store(true, Ordering::Relaxed);
                match self.home() {
                    Some(home) if home.is_leased() => self.refusals.store(0, Ordering::Relaxed),
                    Some(home) if self.refusals.fetch_add(1, Ordering::Relaxed) + 1 >= REFUSALS_MAX => {
                        home.kept_out(&why)
                    }
                    _ => {}
                }
                unreachable(why)
            }
        })
    }
}
