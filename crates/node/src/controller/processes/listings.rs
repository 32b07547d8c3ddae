//! Collects the lists of actors that this host's workers send.

use odeon_protocol::{WorkerId, control::ActorInfo};
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// Actors, each with the id that `odeon workers` shows for its worker.
type Actors = Vec<(WorkerId, ActorInfo)>;

/// The lists that are being collected, by the number of their request.
#[derive(Debug, Default)]
pub(in crate::controller) struct ActorListings {
    last_request: u64,
    open: BTreeMap<u64, Listing>,
}

#[derive(Debug)]
struct Listing {
    missing: Vec<WorkerId>,
    found: Actors,
    reply: oneshot::Sender<Actors>,
}

impl ActorListings {
    /// Begins a list of the actors of these processes. Returns the number of the request, and the receiver of the list.
    pub(super) fn begin(&mut self, missing: Vec<WorkerId>) -> (u64, oneshot::Receiver<Actors>) {
        let (reply, list) = oneshot::channel();
        self.last_request += 1;
        self.open.insert(self.last_request, Listing { missing, found: Vec::new(), reply });
        self.finish_complete();
        (self.last_request, list)
    }

    pub(in crate::controller) fn answered(&mut self, request: u64, process: WorkerId, actors: Actors) {
        if let Some(listing) = self.open.get_mut(&request) {
            listing.missing.retain(|worker| *worker != process);
            listing.found.extend(actors);
        }
        self.finish_complete();
    }

    /// Stops waiting for a process that has exited.
    pub(super) fn forget(&mut self, process: WorkerId) {
        self.open.values_mut().for_each(|listing| listing.missing.retain(|worker| *worker != process));
        self.finish_complete();
    }

    /// Replies with the actors that are known so far.
    pub(super) fn finish(&mut self, request: u64) {
        self.open.remove(&request).into_iter().for_each(Listing::send);
    }

    fn finish_complete(&mut self) {
        self.open.extract_if(.., |_, listing| listing.missing.is_empty()).for_each(|(_, listing)| listing.send());
    }
}

impl Listing {
    fn send(mut self) {
        self.found.sort_unstable_by_key(|(worker, actor)| (*worker, actor.serial));
        // The caller may be gone.
        let _ = self.reply.send(self.found);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_complete_when_every_process_has_answered_or_exited() {
        let mut listings = ActorListings::default();
        let (request, mut list) = listings.begin(vec![WorkerId(1), WorkerId(2)]);
        listings.answered(request, WorkerId(1), Vec::new());
        listings.answered(request + 1, WorkerId(2), Vec::new());
        assert!(list.try_recv().is_err());
        listings.forget(WorkerId(2));
        assert!(list.try_recv().is_ok() && listings.open.is_empty());
    }

    #[test]
    fn a_list_waits_neither_without_workers_nor_beyond_its_deadline() {
        let mut listings = ActorListings::default();
        assert!(listings.begin(Vec::new()).1.try_recv().is_ok());
        let (request, mut list) = listings.begin(vec![WorkerId(1)]);
        listings.finish(request);
        assert!(list.try_recv().is_ok() && listings.open.is_empty());
    }
}
