//! A consistent cut of the built-in store, for a backup: snapshots of several replicas, merged page by page.

use super::{engine::StatePage, observe};
use crate::StoreError;
use odeon_cluster::states::{
    ReplicaReply, ReplicaReport, ReplicaRequest, ReplicaView, StateSave, merged, sources_needed,
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::{clock::random, task::boxed};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;

const ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(300);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Snapshots that are being read. They are released when this is dropped.
pub struct ReplicaCut {
    convention: ConventionHandle,
    id: u64,
    sources: Vec<NodeId>,
    /// The last name that was returned, or `None` after the last page.
    position: Option<Option<Arc<str>>>,
    /// Whether the snapshots have every committed save of one moment.
    pub(crate) is_consistent: bool,
    /// The number of states, roughly.
    pub(crate) states: u64,
}

impl ReplicaCut {
    /// Takes a consistent cut if a quorum is up. Otherwise it takes the snapshots of the replicas that are up.
    pub(crate) async fn take(convention: &ConventionHandle) -> Result<Self, StoreError> {
        let mut attempt = 1;
        loop {
            let view = convention.directory(odeon_cluster::Directory::replicas);
            let cut = Self::try_to_take(convention, &view).await;
            if attempt == ATTEMPTS || cut.as_ref().is_ok_and(|cut| cut.is_consistent) {
                return cut;
            }
            drop(cut);
            attempt += 1;
            sleep(RETRY_DELAY).await;
        }
    }

    async fn try_to_take(convention: &ConventionHandle, view: &ReplicaView) -> Result<Self, StoreError> {
        let number = view.copies.number;
        let needed = sources_needed(view.copies.now.len());
        let members = view.copies.now.clone();
        let mut reports = observe::reports_until(convention, &members, |_| false).await;
        if reports.values().filter(|report| observe::is_source(report, number)).count() >= needed {
            reports.retain(|_, report| observe::is_source(report, number));
            // Reading further sources would add nothing. The local one is the cheapest.
            while reports.len() > needed
                && let Some(spare) = reports.keys().copied().find(|node| *node != convention.me())
            {
                reports.remove(&spare);
            }
        }
        let sources = reports.into_keys().collect();
        let mut cut = Self {
            convention: convention.clone(),
            id: random(),
            sources,
            position: Some(None),
            is_consistent: false,
            states: 0,
        };
        let taken = cut.ask_all(&ReplicaRequest::Snapshot(cut.id)).await;
        let resumed = cut.ask_all(&ReplicaRequest::Resume(cut.id)).await;
        let report = |(node, reply)| if let ReplicaReply::Report(report) = reply { Some((node, report)) } else { None };
        let taken: BTreeMap<NodeId, ReplicaReport> = taken.into_iter().filter_map(report).collect();
        let has_quorum =
            taken.iter().filter(|(node, report)| resumed.contains_key(node) && observe::is_source(report, number));
        let is_current = convention.directory(|directory| directory.state_copies().number) == number;
        cut.is_consistent = needed > 0 && has_quorum.count() >= needed && is_current;
        if !cut.is_consistent && !taken.values().any(|report| report.condition.was_complete()) {
            return Err(StoreError::NoCompleteReplica);
        }
        cut.states = taken.values().map(|report| report.states).max().unwrap_or(0);
        cut.sources = taken.into_keys().collect();
        Ok(cut)
    }

    fn ask_all(&self, request: &ReplicaRequest) -> impl Future<Output = BTreeMap<NodeId, ReplicaReply>> + use<> {
        let convention = self.convention.clone();
        let sources = self.sources.clone();
        let request = request.clone();
        let ask = move |node| {
            let convention = convention.clone();
            let request = PeerRequest::Replica(request.clone());
            async move {
                match convention.call(node, request, REQUEST_TIMEOUT).await {
                    Ok(PeerReply::Replica(reply)) => Some(reply),
                    _ => None,
                }
            }
        };
        async move { observe::gather(&sources, ask, |_| false).await }
    }

    async fn read_all(&self, request: ReplicaRequest) -> Result<Vec<StatePage>, StoreError> {
        let mut replies = self.ask_all(&request).await;
        let page_of = |node: &NodeId| match replies.remove(node) {
            Some(ReplicaReply::Page(page)) => Ok(page),
            _ => Err(StoreError::SourceLost(self.convention.host_name(*node))),
        };
        self.sources.iter().map(page_of).collect()
    }

    /// Returns the saves that any of the snapshots has of these names.
    pub(crate) async fn saves_of(&self, names: &[Arc<str>]) -> Result<Vec<StateSave>, StoreError> {
        let pages = self.read_all(ReplicaRequest::SnapshotRecords { id: self.id, names: names.to_vec() }).await?;
        Ok(pages.into_iter().flatten().filter_map(|(_, record)| record.save).collect())
    }

    /// Returns the next states in the order of their names, and an empty page at the end.
    pub(crate) async fn next_page(&mut self) -> Result<Vec<StateSave>, StoreError> {
        while let Some(after) = self.position.clone() {
            let (states, next) = merged(self.read_all(ReplicaRequest::SnapshotPage { id: self.id, after }).await?);
            self.position = next.map(Some);
            if !states.is_empty() {
                return Ok(states.into_iter().map(|state| state.save).collect());
            }
        }
        Ok(Vec::new())
    }
}

impl Drop for ReplicaCut {
    fn drop(&mut self) {
        // Without a runtime, the snapshots expire.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let released = self.ask_all(&ReplicaRequest::DropSnapshot(self.id));
            runtime.spawn(boxed(async move { drop(released.await) }));
        }
    }
}
