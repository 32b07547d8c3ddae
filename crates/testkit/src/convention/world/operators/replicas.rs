//! Watches each host's replica directly, without trusting `odeon status`.

use crate::convention::machine::SimulatedHost;
use odeon_protocol::{
    erase::boxed,
    peer::{PeerReply, PeerRequest},
    replica::{ReplicaReply, ReplicaReport, ReplicaRequest},
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

#[derive(Default)]
pub(super) struct ReplicaWatch {
    /// The reports that have arrived since the last poll, by host.
    arrived: Arc<Mutex<BTreeMap<usize, ReplicaReport>>>,
    latest: BTreeMap<usize, ReplicaReport>,
}

impl ReplicaWatch {
    /// Checks that no replica has fewer states than before, because nothing deletes any. Then asks for new reports.
    pub(super) fn poll(&mut self, machines: &[SimulatedHost]) -> Result<(), String> {
        for (host, report) in mem::take(&mut *self.arrived.lock()) {
            let before = self.latest.entry(host).or_default();
            match report.digest {
                Some(_) if report.states < before.states => {
                    return Err(format!(
                        "the replica on h{} had {} states, and has erased some",
                        host + 1,
                        before.states
                    ));
                }
                Some(_) => *before = report,
                // Its files are not open.
                None => before.number = 0,
            }
        }
        for (host, machine) in machines.iter().enumerate() {
            machine.within(|handle| {
                let handle = handle.clone();
                let arrived = self.arrived.clone();
                tokio::spawn(boxed(async move {
                    let asked =
                        handle.call(handle.me(), PeerRequest::Replica(ReplicaRequest::Report), Duration::from_secs(1));
                    if let Ok(PeerReply::Replica(ReplicaReply::Report(report))) = asked.await {
                        arrived.lock().insert(host, report);
                    }
                }));
            });
        }
        Ok(())
    }

    /// The host has another disk.
    pub(super) fn forget(&mut self, host: usize) {
        self.arrived.lock().remove(&host);
        self.latest.remove(&host);
    }

    /// Returns whether a replica has written so recently that the same write may still be in flight to a slower one.
    pub(super) fn has_just_written(&self) -> bool {
        self.latest.values().any(|report| report.number != 0 && report.quiet_ms < 400)
    }

    /// Checks that all replicas that serve have the same states.
    pub(super) fn check_convergence(&self) -> Result<(), String> {
        let serving: Vec<_> = self.latest.iter().filter(|(_, report)| report.number != 0).collect();
        match serving.windows(2).find(|pair| pair[0].1.digest != pair[1].1.digest) {
            Some(pair) => Err(format!("the status shows no lag, but h{} and h{} differ", pair[0].0 + 1, pair[1].0 + 1)),
            None => Ok(()),
        }
    }
}
