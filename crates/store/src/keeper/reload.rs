//! Reads the state of a deactivated actor. This writes nothing, because the actor still has its grant (TI-2 in `odeon_cluster::tiers`).

use super::StateKeeper;
use odeon_cluster::states::{SaveId, StateAnswers, StateBytes, StateReply, StateRequest, StateSave};
use odeon_protocol::{
    peer::{PeerReply, PeerRequest},
    planted::{self, Fault},
};
use std::{slice, sync::Arc, time::Duration};
use tokio::time::timeout;

/// The other replicas are asked if this host's disk has not answered within this time.
const LOCAL_TIMEOUT: Duration = Duration::from_millis(20);

impl StateKeeper {
    /// Returns the state of exactly this save, or `None` if the store has another one or is unavailable.
    ///
    /// One replica is enough, because a save id identifies its bytes.
    pub async fn reload(&self, name: Arc<str>, id: SaveId) -> Option<StateBytes> {
        let is_wanted = |save: &StateSave| save.id == id || planted::is(Fault::ReloadsAnySave);
        let local = self.read_local(slice::from_ref(&name)).await.pop().flatten();
        match local.filter(is_wanted) {
            Some(save) => save.state,
            None => self.read(name).await.ok()?.filter(is_wanted)?.state,
        }
    }

    /// Returns the saves that this host's replica has of these names. The list is empty if it has not answered in time.
    pub(super) async fn read_local(&self, names: &[Arc<str>]) -> Vec<Option<StateSave>> {
        let number = self.convention.directory(|directory| directory.state_copies().number);
        if !self.has_replicas() {
            return Vec::new();
        }
        let requests = names.iter().map(|name| StateRequest::Read { name: name.clone() }).collect();
        let reply = timeout(LOCAL_TIMEOUT, self.replica.serve(PeerRequest::States { number, requests })).await;
        let Ok(PeerReply::States(StateAnswers::Replies { replies, .. })) = reply else { return Vec::new() };
        replies.into_iter().map(|reply| if let StateReply::Loaded(save) = reply { save } else { None }).collect()
    }
}
