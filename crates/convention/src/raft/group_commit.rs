//! Combines the batches of several agents into one log entry while the leader's disk is slow.
//!
//! Raft syncs each entry by itself. With one entry for each agent, their proposals would time out and be repeated faster than a slow disk
//! can write them.

use crate::{
    raft::{confirm::ask_quorum, group::Raft},
    runtime::WRITE_WAIT,
    storage::{CommandBatch, bytes_of},
};
use odeon_cluster::directory::{Answer, Command};
use odeon_protocol::{
    NodeId,
    limits::{BATCH_MAX, HOSTS_MAX, LOG_BYTES},
};
use odeon_sys::task::boxed;
use openraft::errors::ForwardReason;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

/// The next entry is written after this long, because a deposed leader may never learn the outcome of an entry.
const ENTRY_WAIT: Duration = Duration::from_secs(5);

/// The pause after an entry. It lets the agents that were just answered join the next entry, instead of waiting for the one after it.
const BATCH_DELAY: Duration = Duration::from_millis(40);

/// The answers to a batch. If it has failed, the error has the likely leader.
type Outcome = Result<Vec<Answer>, Option<NodeId>>;
type Waiting = (Arc<Vec<Command>>, oneshot::Sender<Outcome>);

/// See the module documentation.
#[derive(Clone)]
pub(crate) struct GroupCommit(mpsc::Sender<Waiting>);

impl GroupCommit {
    /// Starts the task that writes the entries. It exits when the last handle is dropped.
    pub(crate) fn start(raft: Raft) -> Self {
        let (queue, waiting) = mpsc::channel(HOSTS_MAX);
        tokio::spawn(boxed(run(raft, waiting)));
        Self(queue)
    }

    /// Appends a batch together with the others that are waiting.
    pub(crate) async fn append(&self, commands: Arc<Vec<Command>>) -> Outcome {
        let (reply, outcome) = oneshot::channel();
        self.0.send((commands, reply)).await.map_err(|_| None)?;
        outcome.await.map_err(|_| None)?
    }
}

/// Appends a batch as an entry of its own.
pub(crate) async fn append_alone(raft: &Raft, commands: Arc<Vec<Command>>) -> Outcome {
    loop {
        let error = match raft.client_write(CommandBatch(commands.clone())).await {
            Ok(written) => return Ok(written.data.0),
            Err(error) => error,
        };
        match error.forward_to_leader() {
            // Raft appends only if a quorum has replied recently, which is not the case after a slow write.
            Some(forward) if forward.reason == ForwardReason::LeaseExpired => ask_quorum(raft, WRITE_WAIT).await?,
            Some(forward) => return Err(forward.leader_id.map(NodeId)),
            None => {
                tracing::warn!(%error, "failed to append a proposal to the name directory's log");
                return Err(None);
            }
        }
    }
}

async fn run(raft: Raft, mut queue: mpsc::Receiver<Waiting>) {
    let mut waiting = Vec::new();
    while !waiting.is_empty() || queue.recv_many(&mut waiting, HOSTS_MAX).await > 0 {
        let batches = take_entry(&mut waiting);
        if batches.is_empty() {
            continue;
        }
        let commands = Arc::new(batches.iter().flat_map(|(commands, _)| commands.iter().cloned()).collect());
        let mut answers =
            timeout(ENTRY_WAIT, append_alone(&raft, commands)).await.unwrap_or(Err(None)).map(Vec::into_iter);
        for (commands, reply) in batches {
            let own = answers.as_mut().map(|answers| answers.take(commands.len()).collect());
            drop(reply.send(own.map_err(|leader| *leader)));
        }
        sleep(BATCH_DELAY).await;
    }
}

/// Takes the batches that fit into one entry. It drops those whose proposer has stopped waiting.
fn take_entry(waiting: &mut Vec<Waiting>) -> Vec<Waiting> {
    waiting.retain(|(_, reply)| !reply.is_closed());
    let mut count = 0;
    let mut bytes = 0;
    let fits = |(commands, _): &&Waiting| {
        let is_first = count == 0;
        count += commands.len();
        bytes += commands.iter().map(bytes_of).sum::<usize>();
        is_first || count <= BATCH_MAX && bytes <= LOG_BYTES
    };
    let taken = waiting.iter().take_while(fits).count();
    waiting.drain(..taken).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_has_whole_batches_in_order_and_none_that_was_abandoned() {
        let batch = |count| {
            let (reply, outcome) = oneshot::channel();
            ((Arc::new(vec![Command::Leave { node: NodeId(1) }; count]), reply), outcome)
        };
        let (mut waiting, mut outcomes): (Vec<_>, Vec<_>) = [1, 2, 3, BATCH_MAX, 4].map(batch).into_iter().unzip();
        drop(outcomes.remove(1));
        let mut next = || Vec::from_iter(take_entry(&mut waiting).iter().map(|(commands, _)| commands.len()));
        assert_eq!([next(), next(), next()], [vec![1, 3], vec![BATCH_MAX], vec![4]]);
    }
}
