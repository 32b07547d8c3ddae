//! Keeps the pickles of remote clients out of the cluster, because unpickling runs code and a client's token does not permit that.

use super::Router;
use crate::back::Why;
use bytes::BytesMut;
use odeon_protocol::{Reason, WorkerId, access::NOT_PERMITTED, frame::Header, hash::fnv1a};

/// The one message of `odeon.thespian`. It is also internal, so its receiver refuses a frame that selects it by name.
const PICKLED: u64 = fnv1a("odeon.Pickled");

impl Router {
    /// Removes the frames that have a pickle. That includes publications, and messages that the client claims to return.
    pub(crate) fn refuse_pickles(&mut self, client: WorkerId, frames: &mut Vec<BytesMut>) {
        frames.retain(|frame| {
            let Ok((header @ Header { type_id: PICKLED, .. }, _)) = Header::read(frame) else { return true };
            self.metrics.refused.add(1);
            // Returning it to a false sender would deliver the pickle there.
            if self.table.owns(client, header.from) {
                let text = format!("a pickle can run code, so sending one from a remote client {NOT_PERMITTED}");
                self.give_back(frame, &Why::not_run(Reason::Unsupported, text));
            }
            false
        });
    }
}
