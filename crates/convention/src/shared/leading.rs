//! The leases of all hosts, while this agent leads. `log::leader` confirms and expires them.

use crate::shared::ConventionCore;
use odeon_cluster::{
    directory::{Directory, Standing},
    lease::{Arrived, LeaseTable, TIMING},
};
use odeon_protocol::{
    Boot, NodeId, Time,
    peer::{Renewal, Renewed},
};
use odeon_sys::clock::now;
use parking_lot::Mutex;
use std::{collections::BTreeMap, time::Duration};
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

/// The leader's state. It is empty on all other agents.
#[derive(Debug, Default)]
pub(crate) struct Leading {
    pub(crate) state: Mutex<Option<LeaderState>>,
    pub(crate) arrived: Notify,
}

#[derive(Debug)]
pub(crate) struct LeaderState {
    pub(crate) leases: LeaseTable,
    waiting: BTreeMap<(NodeId, Boot, u64), oneshot::Sender<Renewed>>,
    /// When each incarnation's lease was last confirmed.
    pub(crate) confirmed: BTreeMap<(NodeId, Boot), Time>,
}

impl LeaderState {
    /// Creates the state of a leader that was elected at `elected`. The name directory must be up to date.
    pub(crate) fn new(elected: Time, directory: &Directory) -> Self {
        let mut leases = LeaseTable::new(TIMING, elected);
        // Treat every member as renewed at the election, rather than at the first check.
        leases.expired(directory, elected);
        Self { leases, waiting: BTreeMap::new(), confirmed: BTreeMap::new() }
    }

    /// Restarts the lease timers after this leader could not reach a quorum.
    pub(crate) fn restart_timers(&mut self) {
        self.leases.begin_anew(now());
        self.waiting.clear();
        self.confirmed.clear();
    }
}

impl Leading {
    /// Handles a renewal. Returns `None` if this agent is not the leader or cannot decide.
    pub(crate) async fn renew(&self, shared: &ConventionCore, renewal: Renewal) -> Option<Renewed> {
        let group = shared.group.as_ref()?;
        let wait = {
            let machine = group.machine.read();
            let mut state = self.state.lock();
            let state = state.as_mut()?;
            match state.leases.arrived(renewal, &machine.directory, now()) {
                Arrived::Answer(Renewed::NotMember) => None,
                Arrived::Answer(answer) => return Some(answer),
                Arrived::Dropped => return None,
                Arrived::Waits => {
                    let (answer, wait) = oneshot::channel();
                    state.waiting.insert((renewal.node, renewal.boot, renewal.number), answer);
                    Some(wait)
                }
            }
        };
        let Some(wait) = wait else {
            // A deposed leader does not know which hosts have joined since, so confirm the leadership first.
            shared.leadership.confirm().await.ok()?;
            let machine = group.machine.read();
            let is_in = machine.directory.member(renewal.node).is_some_and(|member| member.standing == Standing::In);
            return (!is_in).then_some(Renewed::NotMember);
        };
        self.arrived.notify_one();
        held(wait).await
    }

    /// Returns how long a host has been silent and, if applicable, how long it has been renewing without a gap. Returns `None` if this
    /// agent is not the leader.
    pub(crate) fn heard(&self, node: NodeId) -> Option<(Duration, Option<Duration>)> {
        let state = self.state.lock();
        let now = now();
        state.as_ref().map(|state| (state.leases.silent_for(node, now), state.leases.heard_for(node, now)))
    }

    /// Returns whether the incarnation holds a lease that was confirmed in this period of leadership.
    pub(crate) fn holds(&self, node: NodeId, boot: Boot) -> bool {
        let state = self.state.lock();
        let confirmed = state.as_ref().and_then(|state| state.confirmed.get(&(node, boot)).copied());
        confirmed.is_some_and(|when| now().since(when) < TIMING.pause)
    }

    pub(crate) fn begin_round(&self) -> bool {
        self.state.lock().as_mut().is_some_and(|state| state.leases.begin_round())
    }

    pub(crate) fn end_round(&self, confirmed: bool) {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return };
        for renewal in state.leases.end_round(confirmed) {
            state.confirmed.insert((renewal.node, renewal.boot), now());
            if let Some(answer) = state.waiting.remove(&(renewal.node, renewal.boot, renewal.number)) {
                let _ = answer.send(Renewed::Held { number: renewal.number });
            }
        }
        state.waiting.retain(|_, answer| !answer.is_closed());
    }
}

/// Waits for the result of a renewal round. A failed round sends none; after `TIMING.pause` the lease is paused and an answer is
/// useless.
async fn held(wait: oneshot::Receiver<Renewed>) -> Option<Renewed> {
    timeout(TIMING.pause, wait).await.ok()?.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An agent may have only 256 requests in flight, so open renewals would use them all up.
    #[tokio::test(start_paused = true)]
    async fn a_renewal_whose_round_fails_is_not_kept_open() {
        let (answer, wait) = oneshot::channel();
        let held = timeout(2 * TIMING.pause, held(wait)).await.expect("the renewal must time out");
        assert!(held.is_none() && answer.is_closed());
    }
}
