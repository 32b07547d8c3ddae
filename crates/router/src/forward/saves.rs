//! Passes saves directly to the state client, so that they need not wait for the controller's thread.
//!
//! Only the holder of a name may save its state. The router checks that for a running actor, whose address and epoch it has. Every other
//! save goes to the controller, which also knows the actors that are starting or stopping. A later save may therefore overtake an earlier
//! one, which is safe because replicas keep the save with the higher id.

use super::Router;
use odeon_protocol::{
    WorkerId,
    control::{ToAgent, decode, is_save},
    limits::LARGE_FRAME_BYTES,
    state::StateSave,
};

/// A worker's request to save the state of an actor that holds its name.
pub struct WorkerSave {
    /// The worker.
    pub process: WorkerId,
    /// The number that the reply has to carry.
    pub request: u64,
    /// The state, with its name and its id.
    pub save: StateSave,
}

/// Takes a save. It is called under the router's lock, so it must neither block nor call the router.
pub type SaveSink = Box<dyn Fn(WorkerSave) + Send>;

impl Router {
    /// Returns whether the control message was a save that has been passed on.
    pub(super) fn pass_save(&self, process: WorkerId, body: &[u8]) -> bool {
        // Copying a large state would delay other frames.
        let is_small_save = is_save(body) && body.len() <= LARGE_FRAME_BYTES;
        let Some(sink) = self.saves.as_ref().filter(|_| is_small_save) else { return false };
        let Ok(ToAgent::SaveState { request, save }) = decode(body) else { return false };
        let holder = self.table.name(&save.name);
        if !holder.is_some_and(|holder| holder.epoch == save.id.epoch && self.table.owns(process, holder.place)) {
            return false;
        }
        sink(WorkerSave { process, request, save: *save });
        true
    }
}
