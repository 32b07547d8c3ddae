//! The queue of commands for the name directory. `log::proposals` sends them to the leader.

use crate::error::ProposeError;
use odeon_cluster::directory::{Answer, Command};
use odeon_protocol::limits::BATCH_MAX;
use odeon_sys::task::boxed;
use std::{fmt, time::Duration};
use tokio::{
    sync::{
        mpsc::{self, error::TrySendError},
        oneshot,
    },
    time::{Instant, timeout_at},
};

/// The maximum time from a proposal to its result.
pub(crate) const PROPOSE_WAIT: Duration = Duration::from_secs(5);
/// Proposals waiting for the next batch.
const QUEUE: usize = 4 * BATCH_MAX;

/// The queue that accepts proposals.
#[derive(Clone, Debug)]
pub(crate) struct Proposals {
    queue: mpsc::Sender<Proposal>,
}

#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) command: Command,
    pub(crate) until: Instant,
    pub(crate) proposer: Proposer,
}

/// The result of a proposal.
pub(crate) type ProposalOutcome = Result<Answer, ProposeError>;

/// The proposer's callback. It is called exactly once, even if the proposal is dropped.
pub(crate) struct Proposer(Option<Box<dyn FnOnce(ProposalOutcome) + Send>>);

impl Proposer {
    pub(crate) fn tell(mut self, outcome: ProposalOutcome) {
        if let Some(then) = self.0.take() {
            then(outcome);
        }
    }
}

impl Drop for Proposer {
    fn drop(&mut self) {
        if let Some(then) = self.0.take() {
            then(Err(ProposeError::Stopping));
        }
    }
}

impl fmt::Debug for Proposer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Proposer")
    }
}

impl Proposals {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Proposal>) {
        let (queue, proposals) = mpsc::channel(QUEUE);
        (Self { queue }, proposals)
    }

    /// Submits a command and passes the result to `then`. The callback may run on any thread and must return quickly.
    pub(crate) fn submit(&self, command: Command, then: impl FnOnce(ProposalOutcome) + Send + 'static) {
        let until = Instant::now() + PROPOSE_WAIT;
        let proposer = Proposer(Some(Box::new(then)));
        let Err(TrySendError::Full(proposal)) = self.queue.try_send(Proposal { command, until, proposer }) else {
            return;
        };
        let queue = self.queue.clone();
        tokio::spawn(boxed(async move {
            match timeout_at(until, queue.reserve()).await {
                Ok(Ok(place)) => place.send(proposal),
                // Dropping the proposal reports that the agent is stopping.
                Ok(Err(_)) => {}
                Err(_) => proposal.proposer.tell(Err(ProposeError::NoQuorum)),
            }
        }));
    }

    pub(crate) async fn propose(&self, command: Command) -> ProposalOutcome {
        let (answer, wait) = oneshot::channel();
        self.submit(command, |outcome| drop(answer.send(outcome)));
        wait.await.map_err(|_| ProposeError::Stopping)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::NodeId;

    #[tokio::test(start_paused = true)]
    async fn every_proposal_gets_exactly_one_result() {
        let (proposals, queue) = Proposals::new();
        let (answers, mut results) = mpsc::channel(QUEUE + 3);
        for number in 0..QUEUE + 3 {
            let answers = answers.clone();
            proposals.submit(Command::Leave { node: NodeId(1) }, move |outcome| {
                let why = outcome.expect_err("no task takes it from the queue").to_string();
                answers.try_send((number, why)).expect("there is room");
            });
        }
        // The last proposals do not fit into the queue, and time out.
        for number in QUEUE..QUEUE + 3 {
            assert_eq!(results.recv().await, Some((number, ProposeError::NoQuorum.to_string())));
        }
        assert!(results.try_recv().is_err());
        drop(queue);
        for number in 0..QUEUE {
            assert_eq!(results.recv().await, Some((number, ProposeError::Stopping.to_string())));
        }
        assert_eq!(proposals.propose(Command::Leave { node: NodeId(1) }).await.unwrap_err(), ProposeError::Stopping);
        assert!(results.try_recv().is_err());
    }
}
