//! Confirms with a quorum that this agent is still the leader. One round serves all callers that asked before it began.

use crate::raft::{
    group::{Raft, RaftGroup},
    pulse,
};
use odeon_cluster::lease::TIMING;
use odeon_protocol::{NodeId, Time};
use odeon_sys::{clock::now, task::boxed};
use openraft::{ReadPolicy, raft::linearizable_read::LinearizerOption};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

/// The timeout of one round.
const ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of callers that wait for a round.
const WAITING_MAX: usize = 8192;

type ConfirmationReply = oneshot::Sender<Result<(), Option<NodeId>>>;

/// See the module documentation.
#[derive(Clone, Debug)]
pub(crate) struct Confirmations {
    queue: mpsc::Sender<ConfirmationReply>,
    /// The start time of the last round or write that a quorum confirmed.
    last: Arc<Mutex<Time>>,
}

impl Confirmations {
    /// Starts the task that runs the rounds. It exits when the last handle is dropped.
    pub(crate) fn start(group: &RaftGroup) -> Self {
        let (queue, asked) = mpsc::channel(WAITING_MAX);
        let last = Arc::default();
        tokio::spawn(boxed(rounds(group.clone(), asked, Arc::clone(&last))));
        Self { queue, last }
    }

    /// Waits until a quorum has confirmed this agent as the leader, in a round that began after this call, and until all earlier commits
    /// are applied. On failure, returns the leader if it is known.
    pub(crate) async fn confirm(&self) -> Result<(), Option<NodeId>> {
        let (asked, answer) = oneshot::channel();
        self.queue.send(asked).await.map_err(|_| None)?;
        answer.await.map_err(|_| None)?
    }

    /// Returns whether a quorum has confirmed a round or a write that began at most `age` ago.
    pub(crate) fn is_recent(&self, age: Duration) -> bool {
        now().since(*self.last.lock()) <= age
    }

    /// Records that a quorum accepted a write that this leader began at `began`. That counts as a round.
    pub(crate) fn confirmed(&self, began: Time) {
        raise(&self.last, began);
    }
}

fn raise(last: &Mutex<Time>, began: Time) {
    let mut last = last.lock();
    *last = began.max(*last);
}

async fn rounds(group: RaftGroup, mut queue: mpsc::Receiver<ConfirmationReply>, last: Arc<Mutex<Time>>) {
    let mut asked = Vec::new();
    while queue.recv_many(&mut asked, WAITING_MAX).await > 0 {
        let began = now();
        let outcome = round(&group).await;
        if outcome.is_ok() {
            raise(&last, began);
        }
        for asked in asked.drain(..) {
            let _ = asked.send(outcome);
        }
    }
}

/// Asks through Raft, and also with pulses if Raft takes longer than a heartbeat.
async fn round(group: &RaftGroup) -> Result<(), Option<NodeId>> {
    let by_pulses = async {
        loop {
            sleep(TIMING.heartbeat).await;
            if pulse::confirm(group).await {
                return Ok(());
            }
        }
    };
    tokio::select! {
        biased;
        outcome = ask_raft(group) => outcome,
        outcome = by_pulses => outcome,
    }
}

async fn ask_raft(group: &RaftGroup) -> Result<(), Option<NodeId>> {
    timeout(ROUND_TIMEOUT, ask_quorum(&group.raft, ROUND_TIMEOUT)).await.unwrap_or(Err(None))
}

/// Sends heartbeats, and waits at most `within` for a quorum to acknowledge them.
pub(super) async fn ask_quorum(raft: &Raft, within: Duration) -> Result<(), Option<NodeId>> {
    let read = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(within);
    let confirmed = raft.ensure_linearizable(read).await;
    confirmed.map(drop).map_err(|error| error.forward_to_leader()?.leader_id.map(NodeId))
}
