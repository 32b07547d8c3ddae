//! Publishes dead letters (returned messages) to listeners on this host and on other hosts.
//!
//! ```text
//! router, processes ──▶ publish ──┬──▶ listening processes of this host
//!                                 └──▶ hosts with listeners ──▶ their listening processes
//! ```
//!
//! - **L-1.** Each host announces whether it has listeners, in the same way as it announces its capabilities.
//! - **L-2.** While no host has a listener, no dead letters are sent or stored.
//! - **L-3.** Each dead letter carries the number of letters that were skipped for that listener since the previous one.

mod listeners;

use crate::observe::{letters::RecentLetters, metrics::Metrics};
use listeners::Listeners;
use odeon_cluster::Liveness;
use odeon_convention::{CALL_WAIT, ConventionHandle};
use odeon_protocol::{
    DeadLetter, NodeId, WorkerId,
    api::DeadLetterRow,
    control::FromAgent,
    erase::CollectTree,
    peer::{PeerReply, PeerRequest},
};
use odeon_router::RouterHandle;
use odeon_sys::{clock::now, task::boxed};
use parking_lot::Mutex;
use std::sync::Arc;

/// See the module documentation.
pub(crate) struct DeadLetterHub {
    convention: ConventionHandle,
    router: RouterHandle,
    metrics: Arc<Metrics>,
    /// Shared with the requests to other hosts that are in flight.
    listeners: Arc<Mutex<Listeners>>,
    recent: RecentLetters,
    /// Whether all processes have been notified that there is a listener.
    is_wanted: bool,
    /// Whether the other hosts have been notified that this host has a listener.
    is_announced: bool,
}

impl DeadLetterHub {
    pub(crate) fn new(convention: &ConventionHandle, router: &RouterHandle, metrics: &Arc<Metrics>) -> Self {
        Self {
            convention: convention.clone(),
            router: router.clone(),
            metrics: metrics.clone(),
            listeners: Arc::default(),
            recent: RecentLetters::default(),
            is_wanted: false,
            is_announced: false,
        }
    }

    /// Subscribes a process to dead letters, or unsubscribes it.
    pub(crate) fn listen(&mut self, process: WorkerId, listen: bool) {
        if listen {
            self.listeners.lock().local.entry(process).or_default();
        } else if self.listeners.lock().local.remove(&process).is_none() {
            return;
        }
        self.announce();
    }

    /// Returns the recorded dead letters, and keeps recording for a while.
    pub(crate) fn recent(&mut self) -> Vec<DeadLetterRow> {
        let letters = self.recent.request(now());
        self.announce();
        letters
    }

    /// Asks a newly admitted process to report its dead letters if there is a listener.
    pub(crate) fn greet(&self, process: WorkerId) {
        if self.is_wanted {
            self.router.control(process, &FromAgent::DeadLettersWanted { wanted: true });
        }
    }

    /// Updates the set of hosts that have listeners. It must be called periodically.
    pub(crate) fn reconcile(&mut self) {
        let mut hosts = self.convention.hosts();
        hosts.retain(|host| {
            host.node != self.convention.me() && host.hears_dead_letters && host.liveness != Liveness::Down
        });
        self.listeners.lock().set_remote(hosts.iter().map(|host| host.node).collect_tree());
        self.announce();
    }

    /// Tells the other hosts and the router whether dead letters are wanted.
    pub(crate) fn announce(&mut self) {
        let has_local = !self.listeners.lock().local.is_empty() || self.recent.is_recording(now());
        if std::mem::replace(&mut self.is_announced, has_local) != has_local {
            self.convention.set_hears_dead_letters(has_local);
        }
        let is_wanted = has_local || self.listeners.lock().has_remote();
        if std::mem::replace(&mut self.is_wanted, is_wanted) != is_wanted {
            self.router.want_letters(is_wanted);
        }
    }

    /// Sends a dead letter of this host to the listeners on all hosts.
    pub(crate) fn publish(&mut self, letter: &DeadLetter) {
        self.metrics.letters_missed.add(self.listeners.lock().queue(letter));
        send_queued(&self.convention, &self.listeners);
        self.publish_locally(letter);
    }

    /// Sends a dead letter to the listeners on this host.
    pub(crate) fn publish_locally(&mut self, letter: &DeadLetter) {
        self.recent.record(letter, now());
        let send = |process, letter| self.router.control_if_room(process, &FromAgent::DeadLetter(Box::new(letter)));
        self.metrics.letters_missed.add(self.listeners.lock().offer(letter, send));
    }
}

impl Drop for DeadLetterHub {
    fn drop(&mut self) {
        // This ends the chains of requests, which would otherwise keep the agent's connections open.
        *self.listeners.lock() = Listeners::default();
    }
}

/// Sends the queued letters, with one request at a time to each host.
fn send_queued(convention: &ConventionHandle, listeners: &Arc<Mutex<Listeners>>) {
    let requests = listeners.lock().begin_requests();
    for (node, letters) in requests {
        tokio::spawn(boxed(send(convention.clone(), listeners.clone(), node, letters)));
    }
}

async fn send(convention: ConventionHandle, listeners: Arc<Mutex<Listeners>>, node: NodeId, letters: Vec<DeadLetter>) {
    let count = letters.iter().map(DeadLetter::stands_for).fold(0, u64::saturating_add);
    let reply = convention.call(node, PeerRequest::DeadLetters(letters), CALL_WAIT).await;
    listeners.lock().end_request(node, if matches!(reply, Ok(PeerReply::Done)) { 0 } else { count });
    send_queued(&convention, &listeners);
}
