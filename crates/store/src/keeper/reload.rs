//! Reads the state of a deactivated actor. This writes nothing, because the actor still has its grant (TI-2 in `odeon_cluster::tiers`).

use super::StateKeeper;
use odeon_cluster::states::{SaveId, StateAnswers, StateBytes, StateReply, StateRequest, StateSave};
use odeon_protocol::{
    peer::{PeerReply, PeerRequest},
    planted::{self, Fault},
};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// The other replicas are asked if this host's disk has not answered within this time.
const LOCAL_TIMEOUT: Duration = Duration::from_millis(20);

impl StateKeeper {
    /// Returns the state of exactly this save, or `None` if the store has another one or is unavailable.
    ///
    /// One replica is enough, because a save id identifies its bytes.
    pub async fn reload(&self, name: Arc<str>, id: SaveId) -> Option<StateBytes> {
        let is_wanted = |save: &StateSave| save.id == id || planted::is(Fault::ReloadsAnySave);
        let local = timeout(LOCAL_TIMEOUT, self.read_local(name.clone())).await.ok().flatten();
        match local.filter(is_wanted) {
            Some(save) => save.state,
            None => self.read(name).await.ok()?.filter(is_wanted)?.state,
        }
    }

    async fn read_local(&self, name: Arc<str>) -> Option<StateSave> {
        let number = self.convention.directory(|directory| directory.state_copies().number);
        if !self.has_replicas() {
            return None;
        }
        let reply =
            self.replica.serve(PeerRequest::States { number, requests: vec![StateRequest::Read { name }] }).await;
        let PeerReply::States(StateAnswers::Replies { mut replies, .. }) = reply else { return None };
        match replies.pop()? {
            StateReply::Loaded(save) => save,
            _ => None,
        }
    }
}
