//! Collects the message counters of the processes and checks that they add up.

use super::{LinksWorker, LinksWorld};
use crate::balance::{CountedProcess, Life, balance};
use odeon_protocol::{Boot, NodeId, WorkerId};

impl LinksWorld {
    /// Records the final counters of a process that is about to exit.
    pub(super) fn note_counts(&mut self, (node, boot): (NodeId, Boot), id: WorkerId, worker: &LinksWorker) {
        self.ended.push(process((node, boot), id, worker, Life::Ended));
    }

    /// Returns the imbalances of the counters, once the simulation is quiescent.
    pub(super) fn unbalanced(&self) -> Vec<String> {
        let mut all = self.ended.clone();
        for host in self.hosts.values() {
            for (id, worker) in &host.workers {
                let life = if worker.dead { Life::Ended } else { Life::Running };
                all.push(process((host.node, host.boot), *id, worker, life));
            }
        }
        balance(&all, 0).err().unwrap_or_default()
    }
}

fn process((node, boot): (NodeId, Boot), id: WorkerId, worker: &LinksWorker, life: Life) -> CountedProcess {
    CountedProcess { name: format!("{id} of {node} in start {boot}"), life, counts: worker.process.counts() }
}
